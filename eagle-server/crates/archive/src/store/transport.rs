//! The HTTP client of a bucket. It makes object_store repeat two more kinds of request: one that gets no answer, and one that S3 has
//! ended with `400 RequestTimeout`.

use futures_util::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::io;
use std::time::Duration;

/// A request has stalled if its response has not begun after so long, and a second more for so many bytes of its body.
const STALL_TIME: Duration = Duration::from_secs(10);
const BYTES_A_SECOND_MIN: u64 = 150_000;

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Transport(
            ReqwestConnector::default().connect(options)?,
        )))
    }
}

#[derive(Debug)]
struct Transport(HttpClient);

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // All requests may be repeated: a conditional write that finds its name taken compares the bytes.
        let repeat = |why: &str| HttpError::new(HttpErrorKind::Request, io::Error::other(why));
        let sending_s = request.body().content_length() as u64 / BYTES_A_SECOND_MIN;
        let time_max = match request.method().as_str() {
            // A store may take minutes to join the parts of an upload.
            "POST" => Duration::MAX,
            _ => STALL_TIME + Duration::from_secs(sending_s),
        };
        let answered = tokio::time::timeout(time_max, self.0.execute(request)).await;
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
