//! The requests that reach an S3 store, and their repetition. The store is a mock in this process; `buckets.rs` has a real one.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use eagledb_tests::Certificates;
use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::{QUICK, assert_same, facts, stop, text, wait_archived};
use eagledb_tests::buckets::{Request, answer, listen, response, s3_error};
use eagledb_tests::sketches::must_run;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use crate::buckets::{acceptor, first, run, server};

const PLACE: &str = "s3://bucket/place";

/// A bucket with Object Lock: it takes no upload without a checksum. It checks no signature.
#[derive(Default)]
struct Store {
    objects: BTreeMap<String, Vec<u8>>,
    /// The parts of the one upload, in the order of their arrival.
    parts: Vec<u8>,
}

impl Store {
    fn serve(&mut self, request: &Request) -> Vec<u8> {
        let (method, target) = request.line.split_once(" /bucket").unwrap();
        let (name, query) = target.split_once('?').unwrap_or((target, ""));
        let name = name.trim_start_matches('/').to_owned();
        let checksum = openssl::base64::encode_block(&openssl::sha::sha256(&request.body));
        match method {
            "PUT" if request.header("x-amz-checksum-sha256") != Some(&checksum) => {
                s3_error(400, "InvalidRequest")
            }
            "PUT"
                if request.header("if-none-match").is_some()
                    && self.objects.contains_key(&name) =>
            {
                s3_error(412, "PreconditionFailed")
            }
            "PUT" => {
                match query.contains("partNumber") {
                    true => self.parts.extend_from_slice(&request.body),
                    false => _ = self.objects.insert(name, request.body.clone()),
                }
                tagged("200 -", b"")
            }
            "POST" if query.starts_with("uploads") => {
                response(200, "<Result><UploadId>1</UploadId></Result>")
            }
            "POST" if query.starts_with("uploadId") => {
                self.objects.insert(name, std::mem::take(&mut self.parts));
                response(200, "<Result><ETag>1</ETag></Result>")
            }
            "GET" if name.is_empty() => self.list(query),
            "GET" => match self.objects.get(&name) {
                Some(object) => range_of(object, request.header("range").unwrap()),
                None => s3_error(404, "NoSuchKey"),
            },
            _ => s3_error(400, "NotImplemented"),
        }
    }

    fn list(&self, query: &str) -> Vec<u8> {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix="));
        let prefix = prefix.unwrap_or_default().replace("%2F", "/");
        let entry = |(name, bytes): (&String, &Vec<u8>)| {
            Some(match name.strip_prefix(&prefix)?.split_once('/') {
                Some((folder, _)) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
                }
                None => format!(
                    "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    bytes.len()
                ),
            })
        };
        let mut entries: Vec<String> = self.objects.iter().filter_map(entry).collect();
        entries.sort();
        entries.dedup();
        response(200, &format!("<Result>{}</Result>", entries.concat()))
    }
}

/// A response with an ETag. More headers may follow the status.
fn tagged(status: &str, body: &[u8]) -> Vec<u8> {
    let len = body.len();
    let head = format!(
        "HTTP/1.1 {status}\r\netag: \"1\"\r\nconnection: close\r\ncontent-length: {len}\r\n\r\n"
    );
    [head.as_bytes(), body].concat()
}

fn range_of(object: &[u8], range: &str) -> Vec<u8> {
    let (first, last) = range["bytes=".len()..].split_once('-').unwrap();
    let (first, len) = (first.parse::<usize>().unwrap(), object.len());
    let last = last.parse::<usize>().unwrap().min(len - 1);
    let status = format!("206 -\r\ncontent-range: bytes {first}-{last}/{len}");
    tagged(&status, &object[first..=last])
}

/// Starts an empty store, and returns its port. `fault` may answer a request in its place.
fn start(fault: impl Fn(&Request) -> Option<Vec<u8>> + Send + Sync + 'static) -> u16 {
    let store = Mutex::new(Store::default());
    listen(move |connection| {
        answer(connection, |request| {
            fault(request).unwrap_or_else(|| store.lock().unwrap().serve(request))
        });
    })
}

/// A home directory, whose profile has keys and a store on this machine. So no command can fall back to another address.
struct Home {
    folder: TempDir,
    port: u16,
}

impl Home {
    fn with_store(port: u16) -> Home {
        let folder = TempDir::new().unwrap();
        fs::create_dir(folder.path().join(".aws")).unwrap();
        let home = Home { folder, port };
        home.set_key("first");
        home
    }

    fn set_key(&self, id: &str) {
        let profile = format!(
            "[default]\nendpoint_url = http://127.0.0.1:{}\naws_access_key_id = {id}\naws_secret_access_key = secret\n",
            self.port
        );
        fs::write(self.folder.path().join(".aws/credentials"), profile).unwrap();
    }

    fn variables(&self) -> Vec<String> {
        vec![format!("HOME={}", text(self.folder.path()))]
    }

    fn start_archiver(&self, port: u16) -> Running {
        let line = ["archive", "run", PLACE, "-p", &port.to_string()];
        Running::start_with(&self.variables(), &[&line[..], &QUICK[..4]].concat())
    }
}

fn never_answer() -> Vec<u8> {
    loop {
        std::thread::park();
    }
}

#[test]
fn a_failing_request_is_repeated_for_30_seconds() {
    let home = Home::with_store(start(|_| Some(s3_error(503, "SlowDown"))));
    let began_at = Instant::now();
    let said = admin::run_with(&home.variables(), &["archive", "list", PLACE]).failure();
    assert!(said.contains("SlowDown"), "{said}");
    assert!(began_at.elapsed() >= Duration::from_secs(30), "{said}");
}

/// A request that stalls for longer than the time for repetitions would end the backup.
#[test]
fn a_backup_outlasts_requests_that_stall_or_time_out() {
    let begins = first(1, |request| request.line.contains("?uploads"));
    let stalls = first(1, |request| request.body.len() == 16 << 20);
    let times_out = first(1, |request| request.line.ends_with("manifest"));
    let home = Home::with_store(start(move |request| {
        let stalled = (begins(request) || stalls(request)).then(never_answer);
        stalled.or_else(|| times_out(request).then(|| s3_error(400, "RequestTimeout")))
    }));
    let (source, mut value) = (server(), vec![0u8; 1 << 20]);
    SmallRng::seed_from_u64(1).fill(&mut value[..]);
    must_run(&mut source.client(), "CONFIG SET rdbcompression no");
    for key in 0..17 {
        source
            .client()
            .call(&[&b"SET"[..], &[key], &value])
            .assert_ok();
    }
    run(&home.variables(), &format!("backup {PLACE}"), &source).success();
    let said = admin::run_with(&home.variables(), &["backup", "--check", PLACE]).success();
    assert!(said.contains("is complete: 17 keys"), "{said}");
}

#[test]
fn an_archiver_repeats_an_unanswered_segment_and_takes_new_keys() {
    let valid = Arc::new(Mutex::new("Credential=first/"));
    let key = valid.clone();
    let stalls = first(1, |request| {
        request.line.starts_with("PUT") && request.line.ends_with("/000000000001")
    });
    let home = Home::with_store(start(move |request| {
        let is_known = request
            .header("authorization")?
            .contains(*key.lock().unwrap());
        let refusal = (!is_known).then(|| s3_error(403, "InvalidAccessKeyId"));
        refusal.or_else(|| stalls(request).then(never_answer))
    }));
    let source = server();
    let mut archiver = home.start_archiver(source.port());
    archiver.wait_said("The archive begins at");

    *valid.lock().unwrap() = "Credential=second/";
    must_run(&mut source.client(), "SET key 1");
    archiver.wait_said("the archive waits");
    home.set_key("second");
    wait_archived(&mut source.client());
    let said = stop(archiver);
    // The stalled request has ended within the time for repetitions, or it would be a cause too.
    let mut causes = said.lines().filter(|it| it.contains("the archive waits"));
    assert!(causes.all(|it| it.contains("InvalidAccessKeyId")), "{said}");
    let target = server();
    run(
        &home.variables(),
        &format!("restore {PLACE} --at latest"),
        &target,
    )
    .success();
    assert_same(&facts([source.client()]), &facts([target.client()]));
}

#[test]
fn variables_choose_the_endpoint_its_authority_and_the_checksums() {
    let home = Home::with_store(start(|_| Some(s3_error(403, "WrongEndpoint"))));
    let certificates = Certificates::make();
    let (acceptor, store) = (acceptor(&certificates), Mutex::new(Store::default()));
    let port = listen(move |connection| {
        if let Ok(connection) = acceptor.accept(connection) {
            answer(connection, |request| store.lock().unwrap().serve(request));
        }
    });
    let mut variables = home.variables();
    variables.push(format!("AWS_ENDPOINT=https://localhost:{port}"));
    variables.push(format!("AWS_CA_BUNDLE={}", certificates.path("ca.crt")));
    let source = server();
    run(&variables, &format!("backup {PLACE}"), &source).success();
    variables.push("AWS_REQUEST_CHECKSUM_CALCULATION=when_required".to_owned());
    let said = run(&variables, &format!("backup {PLACE}-2"), &source).failure();
    assert!(said.contains("InvalidRequest"), "{said}");
}

#[test]
fn an_archiver_refuses_a_store_that_ignores_conditions() {
    let home = Home::with_store(start(|request| {
        request
            .line
            .starts_with("PUT")
            .then(|| tagged("200 -", b""))
    }));
    let source = server();
    let said = home.start_archiver(source.port()).finish().failure();
    assert!(said.contains("ignores conditional writes"), "{said}");
}
