//! An S3 store on the loopback address: SeaweedFS, behind a proxy that a test can make misbehave. And mocks of the services that give
//! out credentials.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use tempfile::TempDir;

use crate::port::Port;
use crate::replicas::LONG;
use crate::{admin, peers, skip, wait_until};

pub const KEY_ID: &str = "test-key";
pub const SECRET: &str = "test-secret";
pub const BUCKET: &str = "bucket";

/// An HTTP request. The names of its headers are in lower case.
pub struct Request {
    /// Such as `PUT /bucket/name?uploads`.
    pub line: String,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Request {
    fn read(input: &mut impl BufRead) -> io::Result<Request> {
        let mut lines = input.by_ref().lines();
        let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let mut headers = Vec::new();
        while let Some((name, value)) = lines
            .next()
            .transpose()?
            .unwrap_or_default()
            .split_once(": ")
        {
            headers.push((name.to_ascii_lowercase(), value.to_owned()));
        }
        let mut request = Request {
            line: first.trim_end_matches(" HTTP/1.1").to_owned(),
            headers,
            body: Vec::new(),
        };
        let len = request.header("content-length").map_or(Ok(0), str::parse);
        let len = len.map_err(io::Error::other)?;
        input.take(len).read_to_end(&mut request.body)?;
        Ok(request)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Sends the request to a port of this machine, and returns the whole response.
    pub fn pass_to(&self, port: u16) -> Vec<u8> {
        let mut head = format!("{} HTTP/1.1\r\nconnection: close\r\n", self.line);
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        let mut response = Vec::new();
        let mut pass = || {
            let mut socket = TcpStream::connect(("127.0.0.1", port))?;
            socket.write_all(&[head.as_bytes(), b"\r\n", &self.body].concat())?;
            socket.read_to_end(&mut response)
        };
        let _ = pass();
        response
    }
}

pub fn response(status: u16, body: &str) -> Vec<u8> {
    let len = body.len();
    format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {len}\r\n\r\n{body}")
        .into()
}

/// The response of S3 for an error.
pub fn s3_error(status: u16, code: &str) -> Vec<u8> {
    response(
        status,
        &format!("<Error><Code>{code}</Code><Message>test</Message></Error>"),
    )
}

/// Answers one request on a connection.
pub fn answer(connection: impl Read + Write, respond: impl Fn(&Request) -> Vec<u8>) {
    let mut connection = BufReader::new(connection);
    if let Ok(request) = Request::read(&mut connection) {
        let connection = connection.get_mut();
        let _ = (connection.write_all(&respond(&request))).and_then(|()| connection.flush());
    }
}

/// Serves each connection to a new port with `serve`, until the process ends.
pub fn listen(serve: impl Fn(TcpStream) + Send + Sync + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let (port, serve) = (
        listener.local_addr().expect("bound").port(),
        Arc::new(serve),
    );
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let serve = serve.clone();
            std::thread::spawn(move || serve(connection));
        }
    });
    port
}

/// Gets a request and the port of the real store. `None` passes the request on.
type Fault = Arc<dyn Fn(&Request, u16) -> Option<Vec<u8>> + Send + Sync>;

pub struct Bucket {
    process: Child,
    /// The port of the proxy.
    port: u16,
    fault: Arc<Mutex<Option<Fault>>>,
    /// The line of each request, with the length of its body.
    requests: Arc<Mutex<Vec<(String, usize)>>>,
    folder: TempDir,
    _ports: Vec<Port>,
}

impl Bucket {
    /// `None` if SeaweedFS cannot be fetched: that counts as a [`skip()`].
    pub fn start() -> Option<Bucket> {
        crate::binary::require_openssl();
        let Some(programs) = peers::fetch("--seaweedfs") else {
            skip("redis-tests/peers.sh cannot fetch SeaweedFS");
            return None;
        };
        let folder = TempDir::new().expect("the temporary directory is writable");
        let identity = serde_json::json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        std::fs::write(folder.path().join("s3.json"), identity.to_string()).expect("own folder");
        // Each service also takes its port plus 10000, as a cluster node does.
        let ports: Vec<Port> = (0..4).map(|_| Port::claim()).collect();
        let [master, volume, filer, store] = [0, 1, 2, 3].map(|at| ports[at].number());
        // With an idle timeout, SeaweedFS sometimes closes a connection only after that time, and the proxy waits for the close.
        let options = format!(
            "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.port={master} -volume.port={volume} \
             -filer.port={filer} -s3 -s3.port={store} -s3.port.iceberg=0 -s3.config=s3.json -master.volumeSizeLimitMB=1024 \
             -volume.max=20 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3.localSocket=s3.sock -s3.idleTimeout=0"
        );
        let process = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .arg(programs.join("weed"))
            .args(options.split_whitespace())
            .current_dir(folder.path())
            .stdout(Stdio::null())
            .stderr(File::create(folder.path().join("log")).expect("own folder"))
            .spawn()
            .expect("setpriv(1) runs");
        let (fault, requests) = (
            Arc::<Mutex<Option<Fault>>>::default(),
            Arc::<Mutex<Vec<_>>>::default(),
        );
        let (faults, seen) = (fault.clone(), requests.clone());
        let port = listen(move |connection| {
            answer(connection, |request| {
                let noted = (request.line.clone(), request.body.len());
                seen.lock().expect("no panic").push(noted);
                let fault = faults.lock().expect("no panic").clone();
                let instead = fault.and_then(|fault| fault(request, store));
                instead.unwrap_or_else(|| request.pass_to(store))
            });
        });
        let bucket = Bucket {
            process,
            port,
            fault,
            requests,
            folder,
            _ports: ports,
        };
        // SeaweedFS makes a bucket at the first write of an administrator.
        let server = crate::Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .start();
        wait_until("the store to listen", LONG, || {
            TcpStream::connect(("127.0.0.1", store)).is_ok()
        });
        let create = Request {
            line: format!("POST /buckets/{BUCKET}/"),
            headers: vec![("host".to_owned(), "127.0.0.1".to_owned())],
            body: Vec::new(),
        };
        create.pass_to(filer);
        let mut attempts = 0;
        wait_until("the store to take writes", 2 * LONG, || {
            attempts += 1;
            let (place, port) = (
                bucket.url(&format!("probe-{attempts}")),
                server.port().to_string(),
            );
            admin::run_with(&bucket.variables(), &["backup", "-p", &port, &place]).code == 0
        });
        bucket.take_requests();
        Some(bucket)
    }

    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The variables for the store, without credentials. The home directory is the store's own folder.
    pub fn endpoint(&self) -> Vec<String> {
        vec![
            format!("AWS_ENDPOINT_URL=http://127.0.0.1:{}", self.port),
            format!("HOME={}", self.folder.path().display()),
        ]
    }

    /// The same with credentials.
    pub fn variables(&self) -> Vec<String> {
        let keys = [
            format!("AWS_ACCESS_KEY_ID={KEY_ID}"),
            format!("AWS_SECRET_ACCESS_KEY={SECRET}"),
        ];
        [self.endpoint(), keys.into()].concat()
    }

    /// Lets `fault` answer requests in place of the store. It also gets the store's port.
    pub fn misbehave(
        &self,
        fault: impl Fn(&Request, u16) -> Option<Vec<u8>> + Send + Sync + 'static,
    ) {
        *self.fault.lock().expect("no panic") = Some(Arc::new(fault));
    }

    pub fn behave(&self) {
        *self.fault.lock().expect("no panic") = None;
    }

    /// The requests since the last call, each with the length of its body.
    pub fn take_requests(&self) -> Vec<(String, usize)> {
        std::mem::take(&mut self.requests.lock().expect("no panic"))
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
            let last: Vec<&str> = log.lines().rev().take(30).collect();
            eprintln!("--- the store's log, backwards:\n{}", last.join("\n"));
        }
    }
}
