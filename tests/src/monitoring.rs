//! Reading the monitoring pages of a server that was started with `metrics-port`.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::port::Port;
use crate::replicas::LONG;
use crate::{Client, Launch, Server, wait_for, wait_until};

/// Returns how many rounds the server's keyspace thread has begun, according to `INFO jobs`.
pub fn keyspace_rounds(client: &mut Client) -> u64 {
    let jobs = client.call(&["INFO", "jobs"]).text();
    let (_, rest) = jobs.split_once("job_keyspace:steps=").expect("the job");
    let steps = rest.split(',').next().and_then(|steps| steps.parse().ok());
    steps.expect("a number")
}

/// The complete response to a GET request.
#[track_caller]
pub fn page(port: u16, path: &str) -> String {
    page_with(port, path, "Host: localhost")
}

/// The same with these lines in the request's head.
#[track_caller]
pub fn page_with(port: u16, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the metrics port is open");
    stream.set_read_timeout(Some(LONG)).expect("a time above 0");
    // The server may close the connection in the middle of the request, once it has read enough.
    let _ = write!(
        stream,
        "GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n"
    );
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

/// A document that the page for people draws.
#[track_caller]
pub fn document(port: u16, path: &str) -> serde_json::Value {
    let answer = page(port, path);
    let (_, body) = answer.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).unwrap_or_else(|error| panic!("{error} in\n{answer}"))
}

/// Waits until the timeline has a mark with `words` in it. Returns all marks.
#[track_caller]
pub fn wait_mark(port: u16, words: &str) -> Vec<String> {
    wait_for(&format!("a mark with '{words}'"), LONG, || {
        let timeline = document(port, "/timeline.json?span=3600");
        let marks = timeline["marks"].as_array()?.iter();
        let texts: Vec<String> = marks
            .filter_map(|mark| Some(mark["text"].as_str()?.to_owned()))
            .collect();
        texts
            .iter()
            .any(|text| text.contains(words))
            .then_some(texts)
    })
}

/// The value of a metric; `name` includes its labels.
#[track_caller]
pub fn metric(port: u16, name: &str) -> f64 {
    let page = page(port, "/metrics");
    let sample = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let value = sample.unwrap_or_else(|| panic!("no {name} in\n{page}"));
    value.parse().expect("a number")
}

/// A server with its monitoring pages.
#[derive(Debug)]
pub struct Watched {
    pub server: Server,
    port: Port,
}

impl Watched {
    pub fn start(launch: Launch) -> Watched {
        let port = Port::claim();
        let server = launch.option("metrics-port", &port.number().to_string());
        Watched {
            server: server.start(),
            port,
        }
    }

    /// The port of the pages.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// See [`wait_finding`].
    #[track_caller]
    pub fn wait_finding(&self, reason: &str, level: &str, is_ready: bool) -> String {
        wait_finding(&self.server, self.port(), reason, (level, is_ready))
    }

    /// See [`wait_well`].
    #[track_caller]
    pub fn wait_well(&self) {
        wait_well(&self.server, self.port());
    }
}

/// Waits until INFO, the metrics, the page and `/readyz` all show `reason` at this level, and agree whether the server is ready.
/// Returns the finding's line of `/readyz`.
#[track_caller]
pub fn wait_finding(
    server: &Server,
    port: u16,
    reason: &str,
    (level, is_ready): (&str, bool),
) -> String {
    let mut client = server.client();
    let number = if level == "warning" { 1.0 } else { 2.0 };
    wait_for(
        &format!("{reason} to be {level}, and ready to be {is_ready}"),
        LONG,
        || {
            let info = client.call(&["INFO", "health"]).text();
            let (_, rest) = info.split_once(&format!("finding_{reason}:level={level},"))?;
            let summary = rest
                .split(',')
                .find_map(|part| part.strip_prefix("summary="))?;
            let readyz = page(port, "/readyz");
            let line = readyz
                .lines()
                .find(|line| line.starts_with(&format!("{level}: {summary}. ")))?;
            let status = document(port, "/status.json");
            let mut findings = status["findings"].as_array()?.iter();
            findings.find(|found| found["reason"] == reason && found["level"] == level)?;
            let agree = status["ready"] == is_ready
                && info.contains(&format!("health_ready:{}", u8::from(is_ready)))
                && readyz.starts_with(if is_ready {
                    "HTTP/1.1 200"
                } else {
                    "HTTP/1.1 503"
                })
                && metric(
                    port,
                    &format!("eagledb_health_finding{{reason=\"{reason}\"}}"),
                ) == number
                && metric(port, "eagledb_health_level") >= number
                && metric(port, "eagledb_ready") == f64::from(u8::from(is_ready));
            agree.then(|| line.to_owned())
        },
    )
}

/// Waits until INFO, the metrics, the page and `/readyz` all find nothing.
#[track_caller]
pub fn wait_well(server: &Server, port: u16) {
    let mut client = server.client();
    wait_until("all to be well", LONG, || {
        client
            .call(&["INFO", "health"])
            .text()
            .contains("health_status:ok")
            && page(port, "/readyz").ends_with("\r\n\r\nready\n")
            && metric(port, "eagledb_health_level") == 0.0
            && document(port, "/status.json")["level"] == "ok"
    });
}
