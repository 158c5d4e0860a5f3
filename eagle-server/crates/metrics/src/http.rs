//! The monitoring pages: `/metrics`, `/nodes`, `/healthz`, `/readyz`, and the [status page](super::page).
//!
//! They have their own thread and runtime. So a slow scraper does not slow down clients, and a busy server can still
//! say that it is alive. The content comes from [`Pages`]; this module knows only HTTP.

use super::bounded::BoundedListener;
use super::export::CONTENT_TYPE;
use super::health::Judgement;
use super::page::Content;
use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use eagle_tls::LiveTls;
use std::io;
use std::net::{TcpListener, ToSocketAddrs};
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The most bytes to read of a request's body, which no page uses.
const BODY_BYTES_MAX: usize = 4096;

/// The content of the pages. Each function is called for every request.
pub struct Pages {
    /// The text of `/metrics`.
    pub metrics: Box<dyn Fn() -> Vec<u8> + Send + Sync>,
    /// The text of `/nodes`: CLUSTER NODES; empty without a cluster.
    pub nodes: Box<dyn Fn() -> String + Send + Sync>,
    /// The server's current problems, for `/readyz`.
    pub health: Box<dyn Fn() -> Judgement + Send + Sync>,
    /// The data of the status page.
    pub content: Arc<dyn Content>,
}

/// The thread that serves the pages.
pub struct Monitoring {
    stop: CancellationToken,
    thread: JoinHandle<()>,
}

impl Monitoring {
    /// Listens on `address` (a name or an IP address) and `port`, and starts to serve. It uses TLS if `metrics-tls` says so.
    pub fn start(
        address: &str,
        port: u16,
        pages: Pages,
        tls: Arc<LiveTls>,
    ) -> io::Result<Monitoring> {
        let addresses: Vec<_> = (address, port).to_socket_addrs()?.collect();
        let listener = TcpListener::bind(&*addresses)?;
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let thread = std::thread::Builder::new()
            .name("metrics".into())
            .spawn(move || {
                let served = runtime.block_on(serve(listener, tls, router(pages), stopped));
                if let Err(error) = served {
                    tracing::warn!("The metrics pages are no longer served: {error}");
                }
            })?;
        Ok(Monitoring { stop, thread })
    }

    /// Stops serving. Requests in progress are aborted.
    pub fn join(self) {
        self.stop.cancel();
        let _ = self.thread.join();
    }
}

async fn serve(
    listener: TcpListener,
    tls: Arc<LiveTls>,
    router: Router,
    stop: CancellationToken,
) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let server = axum::serve(BoundedListener::new(listener, tls), router);
    tokio::select! {
        served = async { server.await } => served,
        () = stop.cancelled() => Ok(()),
    }
}

fn router(pages: Pages) -> Router {
    super::page::routes()
        .route("/metrics", get(metrics))
        .route("/nodes", get(nodes))
        .route("/healthz", get(async || "alive\n"))
        .route("/readyz", get(readyz))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(Arc::new(pages))
}

async fn nodes(State(pages): State<Arc<Pages>>) -> String {
    (pages.nodes)()
}

async fn metrics(State(pages): State<Arc<Pages>>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], (pages.metrics)())
}

/// Replies with a line for each finding, and a last line that says whether the server is ready.
async fn readyz(State(pages): State<Arc<Pages>>) -> impl IntoResponse {
    let judgement = (pages.health)();
    let lines = judgement.findings.iter().map(|found| {
        let (level, summary) = (found.level.name(), found.reason.summary());
        format!("{level}: {summary}. {}\n", found.detail)
    });
    let (status, answer) = match judgement.unready() {
        None => (StatusCode::OK, "ready"),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason.summary()),
    };
    (status, format!("{}{answer}\n", lines.collect::<String>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::CONNECTIONS_MAX;
    use crate::health::{Finding, Reason};
    use eagledb_tests::port::Port;
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, Instant};

    struct Echo;

    impl Content for Echo {
        fn status(&self, is_local: bool) -> String {
            is_local.to_string()
        }

        fn timeline(&self, span_s: u64) -> String {
            span_s.to_string()
        }
    }

    fn ask(port: u16, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        // The server may reset the connection once it has read enough, before the end of the request or after its
        // reply.
        let _ = stream.write_all(request);
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        String::from_utf8_lossy(&answer).into_owned()
    }

    fn page(port: u16, path: &str) -> String {
        ask(
            port,
            format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes(),
        )
    }

    #[test]
    fn pages_answer_and_bad_requests_harm_nothing() {
        let ready = Arc::new(AtomicBool::new(false));
        let is_ready = ready.clone();
        let pages = Pages {
            metrics: Box::new(|| b"eagledb_up 1\n".to_vec()),
            nodes: Box::new(|| "a line\n".to_owned()),
            content: Arc::new(Echo),
            health: Box::new(move || {
                let starting = Finding::warning(Reason::Starting, "");
                let findings = vec![starting.sending_away(!is_ready.load(Ordering::Relaxed))];
                Judgement { findings }
            }),
        };
        let claim = Port::claim();
        let port = claim.number();
        let monitoring = Monitoring::start("127.0.0.1", port, pages, Arc::default()).unwrap();

        assert!(page(port, "/healthz").starts_with("HTTP/1.1 200"));
        let unready = page(port, "/readyz");
        assert!(
            unready.starts_with("HTTP/1.1 503") && unready.ends_with("starting\n"),
            "{unready}"
        );
        ready.store(true, Ordering::Relaxed);
        assert!(page(port, "/readyz").starts_with("HTTP/1.1 200"));
        let metrics = page(port, "/metrics");
        assert!(metrics.contains("text/plain; version=0.0.4"), "{metrics}");
        assert!(metrics.ends_with("\r\n\r\neagledb_up 1\n"), "{metrics}");
        assert!(page(port, "/nodes").ends_with("\r\n\r\na line\n"));
        assert!(page(port, "/").contains("<!doctype html>"));
        assert!(page(port, "/page.js").contains("text/javascript"));
        assert!(page(port, "/status.json").ends_with("false"));
        assert!(page(port, "/timeline.json?span=900").ends_with("900"));
        assert!(page(port, "/timeline.json?span=-1").ends_with("3600"));
        assert!(page(port, "/elsewhere").starts_with("HTTP/1.1 404"));

        let long = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(1 << 20));
        assert!(!ask(port, long.as_bytes()).starts_with("HTTP/1.1 200"));
        assert!(!ask(port, b"\x16\x03\x01\0\0\r\n\r\n").starts_with("HTTP/1.1 200"));
        assert!(ask(port, b"POST /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx").starts_with("HTTP/1.1 405"));
        assert!(page(port, "/healthz").starts_with("HTTP/1.1 200"));

        // The most connections possible, each with half a request.
        let half_sent: Vec<TcpStream> = (0..CONNECTIONS_MAX)
            .map(|_| {
                let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
                stream.write_all(b"GET /healthz HTTP/1.1\r\nHost:").unwrap();
                stream
            })
            .collect();
        assert!(page(port, "/healthz").starts_with("HTTP/1.1 200"));
        // The old connections are still open, so the reply did not come only because they had timed out.
        let last = half_sent.last().unwrap();
        last.set_nonblocking(true).unwrap();
        let waiting = last.peek(&mut [0]).unwrap_err();
        assert_eq!(waiting.kind(), io::ErrorKind::WouldBlock);

        monitoring.join();
        // Another test may just be starting a process, which inherits the socket until it executes its program.
        let deadline = Instant::now() + Duration::from_secs(60);
        while TcpStream::connect(("127.0.0.1", port)).is_ok() {
            assert!(Instant::now() < deadline, "somebody still listens");
            std::thread::yield_now();
        }
    }
}
