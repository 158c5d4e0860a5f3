//! Backups and archives in an S3 store, also one that throttles, fails and loses replies.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::{assert_same, facts, standby, text, wait_applied, wait_archived};
use eagledb_tests::buckets::{Bucket, KEY_ID, Request, SECRET, answer, listen, response, s3_error};
use eagledb_tests::replicas::{LONG, fill};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::tool::Finished;
use eagledb_tests::{Certificates, Launch, Server, wait_until};
use openssl::ssl::{SslAcceptor, SslFiletype, SslMethod};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tempfile::TempDir;

pub(crate) fn server() -> Server {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    launch.start()
}

/// Runs a command line with a server's port.
pub(crate) fn run(variables: &[String], line: &str, server: &Server) -> Finished {
    let line = format!("{line} -p {}", server.port());
    admin::run_with(variables, &line.split(' ').collect::<Vec<_>>())
}

/// True for the first so many requests that are meant.
pub(crate) fn first(count: usize, is_meant: fn(&Request) -> bool) -> impl Fn(&Request) -> bool {
    let left = AtomicUsize::new(count);
    move |request| {
        is_meant(request)
            && left
                .try_update(Relaxed, Relaxed, |n| n.checked_sub(1))
                .is_ok()
    }
}

pub(crate) fn acceptor(certificates: &Certificates) -> SslAcceptor {
    let mut acceptor = SslAcceptor::mozilla_intermediate(SslMethod::tls()).unwrap();
    acceptor
        .set_certificate_chain_file(certificates.path("server.crt"))
        .unwrap();
    acceptor
        .set_private_key_file(certificates.path("server.key"), SslFiletype::PEM)
        .unwrap();
    acceptor.build()
}

/// One store serves all cases, since it takes long to start.
#[test]
fn backups_and_archives_work_in_a_bucket() {
    let Some(bucket) = Bucket::start() else {
        return;
    };
    large_backups_go_in_parts_through_faults(&bucket);
    credentials_come_from_files_a_web_identity_or_on_request_an_instance(&bucket);
    an_archive_outlasts_an_outage_and_lost_replies(&bucket);
}

fn large_backups_go_in_parts_through_faults(bucket: &Bucket) {
    let (source, variables) = (server(), bucket.variables());
    fill(&source);
    let mut value = vec![0u8; 1 << 20];
    SmallRng::seed_from_u64(1).fill(&mut value[..]);
    for key in 0..34 {
        source
            .client()
            .call(&[b"SET", key.to_string().as_bytes(), &value])
            .assert_ok();
    }
    let throttles = first(1, |request| request.line.contains("partNumber="));
    let times_out = first(1, |request| request.line.contains("partNumber="));
    let completes =
        |request: &Request| request.line.starts_with("POST") && request.line.contains("uploadId=");
    let fails_within = first(1, completes);
    bucket.misbehave(move |request, _| {
        let throttled = throttles(request).then(|| s3_error(503, "SlowDown"));
        throttled
            .or_else(|| times_out(request).then(|| s3_error(400, "RequestTimeout")))
            .or_else(|| fails_within(request).then(|| s3_error(200, "InternalError")))
    });
    let place = bucket.url("large");
    run(&variables, &format!("backup {place}"), &source).success();
    let requests = bucket.take_requests();
    let sizes = |words: &str| -> Vec<usize> {
        let meant = requests.iter().filter(|(line, _)| line.contains(words));
        meant.map(|(_, bytes)| bytes >> 20).collect()
    };
    assert_eq!(sizes("partNumber="), [16, 16, 16, 16, 2], "{requests:?}");
    assert_eq!(
        sizes("POST /bucket/large/dump.rdb?uploadId").len(),
        2,
        "{requests:?}"
    );
    let said = run(&variables, &format!("backup {place}"), &source).failure();
    assert!(said.contains("is not empty"), "{said}");

    // A response that ends early is continued, and a request without a response is repeated.
    let cuts = first(2, |request| request.line == "GET /bucket/large/dump.rdb");
    let stalls = first(1, |request| request.line.ends_with("/backup.manifest"));
    bucket.misbehave(move |request, store| {
        if stalls(request) {
            loop {
                std::thread::park();
            }
        }
        cuts(request).then(|| request.pass_to(store)[..100_000].to_vec())
    });
    let target = server();
    run(&variables, &format!("restore {place}"), &target).success();
    assert_same(&facts([source.client()]), &facts([target.client()]));
    run(
        &variables,
        &format!("restore {place}/dump.rdb --merge --match 7"),
        &target,
    )
    .success();

    // A failure leaves neither objects nor parts.
    bucket.misbehave(move |request, _| completes(request).then(|| s3_error(403, "AccessDenied")));
    let place = bucket.url("refused");
    let said = run(&variables, &format!("backup {place}"), &source).failure();
    assert!(
        said.contains("AccessDenied") && said.contains("No backup was made"),
        "{said}"
    );
    let aborts =
        |(line, _): &(String, usize)| line.starts_with("DELETE /bucket/refused/dump.rdb?uploadId");
    assert!(bucket.take_requests().iter().any(aborts));
    bucket.behave();
    let said = run(&variables, &format!("restore {place} --replace"), &target).failure();
    assert!(
        said.contains("is missing") && said.contains("Nothing was changed"),
        "{said}"
    );
}

fn credentials_come_from_files_a_web_identity_or_on_request_an_instance(bucket: &Bucket) {
    let (source, folder) = (server(), TempDir::new().unwrap());
    let back_up = |name: &str, more: &[String]| {
        let variables = [&bucket.endpoint(), more].concat();
        run(&variables, &format!("backup {}", bucket.url(name)), &source)
    };
    let file = folder.path().join("credentials");
    let shared = [format!("AWS_SHARED_CREDENTIALS_FILE={}", text(&file))];
    for (secret, is_right) in [("wrong", false), (SECRET, true)] {
        let keys = format!(
            "[default]\r\naws_access_key_id = {KEY_ID}\r\naws_secret_access_key = {secret}\r\n"
        );
        fs::write(&file, keys).unwrap();
        let finished = back_up("filed", &shared);
        assert_eq!(finished.code == 0, is_right, "{}", finished.text);
    }

    // SeaweedFS has issued no session, so the mocks give out its permanent keys.
    const LATER: &str = "2999-01-01T00:00:00Z";
    let asked = Arc::new(AtomicUsize::new(0));
    let counter = asked.clone();
    let instance = listen(move |connection| {
        counter.fetch_add(1, Relaxed);
        answer(connection, |request| {
            match request.line.rsplit('/').next() {
                Some("token") => response(200, "session"),
                _ if request.header("x-aws-ec2-metadata-token") != Some("session") => {
                    response(401, "")
                }
                Some("") => response(200, "role"),
                _ => {
                    let keys = serde_json::json!({"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "", "Expiration": LATER});
                    response(200, &keys.to_string())
                }
            }
        });
    });
    let endpoint = format!("AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:{instance}");
    let disabled = [
        endpoint.clone(),
        "AWS_EC2_METADATA_DISABLED=true".to_owned(),
    ];
    assert!(
        back_up("instance", &disabled)
            .failure()
            .contains("no credentials")
    );
    assert_eq!(asked.load(Relaxed), 0);
    back_up("instance", &[endpoint]).success();

    let certificates = Certificates::make();
    let acceptor = acceptor(&certificates);
    let tokens = listen(move |connection| {
        let Ok(connection) = acceptor.accept(connection) else {
            return;
        };
        answer(connection, |request| {
            match request.line.contains("WebIdentityToken=of-the-pod") {
                false => s3_error(403, "InvalidIdentityToken"),
                true => response(
                    200,
                    &format!(
                        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{KEY_ID}</AccessKeyId>\
                 <SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken></SessionToken><Expiration>{LATER}</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
                    ),
                ),
            }
        });
    });
    fs::write(&file, "of-the-pod").unwrap();
    let identity = [
        format!("AWS_WEB_IDENTITY_TOKEN_FILE={}", text(&file)),
        "AWS_ROLE_ARN=arn:aws:iam::1:role/backup".to_owned(),
        format!("AWS_ENDPOINT_URL_STS=https://localhost:{tokens}"),
        format!("SSL_CERT_FILE={}", certificates.path("ca.crt")),
    ];
    back_up("identity", &identity).success();
    let bundle = identity.map(|it| it.replace("SSL_CERT_FILE", "AWS_CA_BUNDLE"));
    back_up("bundle", &bundle).success();
}

fn an_archive_outlasts_an_outage_and_lost_replies(bucket: &Bucket) {
    let (source, second, variables) = (server(), standby().start(), bucket.variables());
    let start = |line: &str, server: &Server| {
        let line = format!("{line} -p {}", server.port());
        Running::start_with(&variables, &line.split(' ').collect::<Vec<_>>())
    };
    let is_conditional = |request: &Request| request.header("if-none-match") == Some("*");
    // The store takes every third segment and reports an error; it calls the next a conflict and takes nothing.
    let count = AtomicUsize::new(0);
    bucket.behave();
    let place = bucket.url("archive");
    let mut archiver = start(
        &format!("archive run {place} --snapshot-every 2s --keep 4s"),
        &source,
    );
    archiver.wait_said("The archive begins at");
    let _follower = start(&format!("standby follow {place}"), &second);
    bucket.misbehave(move |request, store| {
        match is_conditional(request).then(|| count.fetch_add(1, Relaxed) % 5)? {
            0 => {
                request.pass_to(store);
                Some(s3_error(500, "InternalError"))
            }
            2 => Some(s3_error(409, "ConditionalRequestConflict")),
            _ => None,
        }
    });
    let mut client = source.client();
    for _ in 0..3 {
        must_run(&mut client, "INCR count");
        wait_archived(&mut client);
    }
    bucket.misbehave(|_, _| Some(s3_error(403, "AccountProblem")));
    archiver.wait_said("the archive waits");
    must_run(&mut client, "INCR count");
    bucket.behave();
    archiver.wait_said("The store works again");
    wait_applied(&mut second.client());
    assert_eq!(must(&mut second.client(), "GET count").text(), "4");
    wait_until("old objects to be deleted", LONG, || {
        bucket
            .take_requests()
            .iter()
            .any(|(line, _)| line.starts_with("POST /bucket?delete"))
    });
    archiver.signal(Signal::TERM);
    assert!(!archiver.finish().success().contains("GAP"));

    // Each list comes in pages of one name, the last name on the last page.
    bucket.misbehave(|request, store| {
        let (line, page) = match request.line.split_once("continuation-token=") {
            Some((_, rest)) => (true, rest.split('&').next()?.parse().ok()?),
            None => (request.line.contains("list-type=2"), 0),
        };
        line.then(|| paged(request, store, page))
    });
    let said = admin::run_with(&variables, &["archive", "verify", &place]).success();
    assert!(
        bucket
            .take_requests()
            .iter()
            .any(|(line, _)| line.contains("continuation-token=3")),
        "{said}"
    );
    let target = server();
    run(&variables, &format!("restore {place} --at latest"), &target).success();
    assert_eq!(must(&mut target.client(), "GET count").text(), "4");
}

/// One entry of a list. A signed request cannot be changed, so the whole list is remembered from its first page.
fn paged(request: &Request, store: u16, page: usize) -> Vec<u8> {
    static ENTRIES: std::sync::Mutex<Vec<String>> = std::sync::Mutex::new(Vec::new());
    let mut entries = ENTRIES.lock().unwrap();
    if page == 0 {
        let whole = String::from_utf8(request.pass_to(store)).unwrap();
        // Chunks of the response may end anywhere.
        let whole = regex::Regex::new(r"\r\n[0-9a-f]+\r\n")
            .unwrap()
            .replace_all(&whole, "");
        let entry =
            regex::Regex::new("<Contents>.*?</Contents>|<CommonPrefixes>.*?</CommonPrefixes>")
                .unwrap();
        *entries = entry
            .find_iter(&whole)
            .map(|it| it.as_str().to_owned())
            .collect();
    }
    let next = (page + 1 < entries.len()).then(|| {
        format!(
            "<NextContinuationToken>{}</NextContinuationToken>",
            page + 1
        )
    });
    let entry = entries.get(page).map_or("", String::as_str);
    response(
        200,
        &format!(
            "<ListBucketResult>{entry}{}</ListBucketResult>",
            next.unwrap_or_default()
        ),
    )
}
