//! The HTTP client of a bucket. It makes object_store repeat two more kinds of request: one that gets no answer, and one that S3 has
//! ended with `400 RequestTimeout`.

use futures_util::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A request has stalled if its response has not begun after so long, plus the time that its body takes.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The speed that is expected at first. It leaves time to repeat a stalled part of an upload.
const BYTES_A_SECOND: u64 = 2_000_000;
/// The speed that is expected after a long body has missed that one.
const BYTES_A_SECOND_MIN: u64 = 150_000;

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Transport {
            client: ReqwestConnector::default().connect(options)?,
            is_slow: AtomicBool::new(false),
        }))
    }
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    /// The last long body has missed the time for `BYTES_A_SECOND`, or nearly so.
    is_slow: AtomicBool,
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // All requests may be repeated: a conditional write that finds its name taken compares the bytes.
        let repeat = |why: &str| HttpError::new(HttpErrorKind::Request, io::Error::other(why));
        let bytes = request.body().content_length() as u64;
        let time_at = |bytes_a_second| Duration::from_millis(1000 * bytes / bytes_a_second);
        let time_max = if request.method() == "POST" && bytes > 0 {
            // A store may take long to join the parts of an upload, or to delete many objects.
            Duration::MAX
        } else if self.is_slow.load(Relaxed) {
            STALL_TIME + time_at(BYTES_A_SECOND_MIN)
        } else {
            STALL_TIME + time_at(BYTES_A_SECOND)
        };
        let began_at = Instant::now();
        let answered = tokio::time::timeout(time_max, self.client.execute(request)).await;
        // A shorter body arrives in time at either speed.
        if time_at(BYTES_A_SECOND_MIN) > STALL_TIME / 2 {
            let is_slow = began_at.elapsed() > STALL_TIME / 2 + time_at(BYTES_A_SECOND);
            self.is_slow.store(is_slow, Relaxed);
        }
        let response = answered.map_err(|_| repeat("the store does not answer"))??;
        if response.status() != 400 {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        match String::from_utf8_lossy(&body).contains("<Code>RequestTimeout</Code>") {
            true => Err(repeat("the store replies RequestTimeout")),
            false => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }
}

impl HttpService for Transport {
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
    {
        Box::pin(self.send(request))
    }
}
