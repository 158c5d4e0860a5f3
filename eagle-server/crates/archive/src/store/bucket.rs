//! Objects in an S3 bucket, through the crate object_store. That crate signs the requests, follows paged lists, and repeats a request
//! after throttling, a server's error, or an error in the body of a 200. Its futures run on a thread of their own.

use super::{Objects, Stamp, Upload, credentials, transport};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{
    BackoffConfig, GetOptions, GetRange, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    RetryConfig,
};
use std::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// For so long a failing request is repeated. A server gives up a snapshot that is not read for `repl-timeout`, a minute by default.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The bytes that one request reads.
const RANGE_BYTES: u64 = 8 << 20;
/// How often a wait checks for an interruption.
const LOOK: Duration = Duration::from_millis(100);

/// The lengths of the parts of an upload. S3 takes 10,000 parts of at least 5 MiB.
#[derive(Clone, Copy)]
enum PartLengths {
    /// They grow from 80 GB on, and the largest object has over a terabyte.
    Growing,
    /// Cloudflare R2 demands that of all parts but the last.
    Equal,
}

impl PartLengths {
    fn of(settings: &AmazonS3Builder) -> PartLengths {
        let keys = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
        match keys.iter().find_map(|key| settings.get_config_value(key)) {
            Some(endpoint) if endpoint.contains(".r2.cloudflarestorage.com") => PartLengths::Equal,
            _ => PartLengths::Growing,
        }
    }

    fn bytes(self, index: usize) -> io::Result<usize> {
        const FIRST_BYTES: usize = 16 << 20;
        match (self, index) {
            (PartLengths::Growing, ..10_000) => Ok(FIRST_BYTES << (index / 1000).saturating_sub(4)),
            (PartLengths::Equal, ..10_000) => Ok(FIRST_BYTES),
            (PartLengths::Growing, _) => Err(io::Error::other(
                "it is too large for the 10,000 parts of an upload",
            )),
            (PartLengths::Equal, _) => Err(io::Error::other(
                "it is too large for Cloudflare R2, which takes 10,000 parts of one length",
            )),
        }
    }
}

#[derive(Clone)]
pub(super) struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    part_lengths: PartLengths,
    runtime: Handle,
    is_interrupted: fn() -> bool,
    /// The thread of the runtime ends when this is dropped.
    _running: Arc<oneshot::Sender<()>>,
}

impl Bucket {
    /// `path` is `BUCKET/PREFIX`.
    pub fn open(path: &str, is_interrupted: fn() -> bool) -> io::Result<Bucket> {
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() {
            return Err(io::Error::other("the name of the bucket is missing"));
        }
        let retry = RetryConfig {
            retry_timeout: RETRY_TIME,
            // Only the time ends them: each pause lasts 100 ms or more.
            max_retries: 1000,
            backoff: BackoffConfig {
                max_backoff: PAUSE_MAX,
                ..BackoffConfig::default()
            },
        };
        let builder = credentials::configured(&|name| std::env::var(name).ok())?;
        let part_lengths = PartLengths::of(&builder);
        let builder = builder.with_http_connector(transport::Connector);
        let store = builder.with_bucket_name(bucket).with_retry(retry).build();
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (running, ended) = oneshot::channel();
        let bucket = Bucket {
            store: Arc::new(store.map_err(converted)?),
            prefix: Path::parse(prefix).map_err(io::Error::other)?,
            part_lengths,
            runtime: runtime.handle().clone(),
            is_interrupted,
            _running: Arc::new(running),
        };
        std::thread::Builder::new()
            .name("bucket".to_owned())
            .spawn(move || runtime.block_on(ended))?;
        Ok(bucket)
    }

    fn path(&self, name: &str) -> Path {
        let name = Path::from(name);
        self.prefix.parts().chain(name.parts()).collect()
    }

    fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(async {
            let mut request = pin!(request);
            loop {
                match tokio::time::timeout(LOOK, &mut request).await {
                    Ok(outcome) => return outcome.map_err(converted),
                    Err(_) if (self.is_interrupted)() => {
                        return Err(io::Error::other("interrupted"));
                    }
                    Err(_) => {}
                }
            }
        })
    }
}

impl Objects for Bucket {
    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (path, payload) = (self.path(name), bytes.to_vec().into());
        let put = self.store.put_opts(&path, payload, PutMode::Create.into());
        self.wait(put).map(drop).map_err(without_bucket)
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(Parts {
            bucket: self.clone(),
            path: self.path(name),
            filling: Vec::new(),
            upload: None,
            count: 0,
            in_flight: None,
        }))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let mut ranges = Ranges {
            bucket: self.clone(),
            path: self.path(name),
            tag: None,
            unread: Bytes::new(),
            fetched: 0,
            len: 0,
        };
        ranges.fetch()?;
        let len = ranges.len;
        Ok((Box::new(ranges), len))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = self.path(folder);
        let found = self.wait(self.store.list_with_delimiter(Some(&folder)))?;
        let objects = found.objects.into_iter().map(|object| object.location);
        let paths = objects.chain(found.common_prefixes);
        // A console marks a folder by an empty object of the folder's name.
        Ok(paths
            .filter(|path| *path != folder)
            .filter_map(|path| path.filename().map(str::to_owned))
            .collect())
    }

    fn stamps(&self, folder: &str) -> io::Result<Vec<(String, Stamp)>> {
        let found = self.wait(self.store.list_with_delimiter(Some(&self.path(folder))))?;
        let stamps = found.objects.iter().filter_map(|object| {
            let (bytes, modified) = (object.size, object.last_modified.into());
            Some((
                object.location.filename()?.to_owned(),
                Stamp { bytes, modified },
            ))
        });
        Ok(stamps.collect())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        self.wait(async {
            let mut deleted = self.store.delete_stream(stream::iter(paths).boxed());
            while let Some(outcome) = deleted.next().await {
                match outcome {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }
}

/// Keeps the kinds that callers act on, and puts the causes on one line.
fn converted(error: object_store::Error) -> io::Error {
    let kind = match error {
        object_store::Error::NotFound { .. } => ErrorKind::NotFound,
        object_store::Error::AlreadyExists { .. } => ErrorKind::AlreadyExists,
        _ => ErrorKind::Other,
    };
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
        if !text.contains(&cause.to_string()) {
            text = format!("{text}: {cause}");
        }
    }
    io::Error::new(kind, text.replace(char::is_control, " "))
}

/// For a write, "not found" can only mean the bucket.
fn without_bucket(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::NotFound => io::Error::other(error.to_string()),
        _ => error,
    }
}

/// Reads an object range by range, so that a slow reader keeps no request open.
struct Ranges {
    bucket: Bucket,
    path: Path,
    /// All ranges must be of the object that had this ETag.
    tag: Option<String>,
    unread: Bytes,
    fetched: u64,
    len: u64,
}

impl Ranges {
    fn fetch(&mut self) -> io::Result<()> {
        let options = GetOptions {
            range: Some(GetRange::Bounded(self.fetched..self.fetched + RANGE_BYTES)),
            if_match: self.tag.clone(),
            ..GetOptions::default()
        };
        let get = self.bucket.store.get_opts(&self.path, options);
        let got = self.bucket.wait(get)?;
        self.tag.clone_from(&got.meta.e_tag);
        self.len = got.meta.size;
        self.unread = self.bucket.wait(got.bytes())?;
        self.fetched += self.unread.len() as u64;
        Ok(())
    }
}

impl Read for Ranges {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() && self.fetched < self.len {
            self.fetch()?;
        }
        let count = self.unread.len().min(into.len());
        self.unread.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

/// Writes an object in parts. One part is sent while the next is filled. An object of one part takes one request.
struct Parts {
    bucket: Bucket,
    path: Path,
    filling: Vec<u8>,
    upload: Option<Box<dyn MultipartUpload>>,
    /// The parts that were begun.
    count: usize,
    in_flight: Option<JoinHandle<object_store::Result<()>>>,
}

impl Parts {
    fn send_part(&mut self) -> io::Result<()> {
        self.await_part()?;
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => {
                let begun = self.bucket.store.put_multipart(&self.path);
                none.insert(self.bucket.wait(begun).map_err(without_bucket)?)
            }
        };
        let part = upload.put_part(std::mem::take(&mut self.filling).into());
        self.in_flight = Some(self.bucket.runtime.spawn(part));
        self.count += 1;
        Ok(())
    }

    fn await_part(&mut self) -> io::Result<()> {
        match self.in_flight.take() {
            Some(part) => self
                .bucket
                .wait(async { Ok(part.await) })??
                .map_err(converted),
            None => Ok(()),
        }
    }
}

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let lengths = self.bucket.part_lengths;
        if self.filling.len() == lengths.bytes(self.count)? {
            self.send_part()?;
        }
        let room = lengths.bytes(self.count)? - self.filling.len();
        let count = bytes.len().min(room);
        self.filling.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Parts {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let bucket = self.bucket.clone();
        if self.upload.is_none() {
            let payload = std::mem::take(&mut self.filling).into();
            let put = bucket.wait(bucket.store.put(&self.path, payload));
            return put.map(drop).map_err(without_bucket);
        }
        self.send_part()?;
        self.await_part()?;
        if let Some(upload) = &mut self.upload {
            bucket.wait(upload.complete())?;
        }
        self.upload = None;
        Ok(())
    }
}

impl Drop for Parts {
    /// A bucket keeps the parts of an upload, and bills them, until it is aborted.
    fn drop(&mut self) {
        const ABORT_TIME: Duration = Duration::from_secs(5);
        if let Some(part) = self.in_flight.take() {
            part.abort();
        }
        if let Some(mut upload) = self.upload.take() {
            let aborted = async { tokio::time::timeout(ABORT_TIME, upload.abort()).await };
            let _ = self.bucket.runtime.block_on(aborted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_keep_the_limits_of_s3_and_hold_a_terabyte() {
        let parts = parts_at("https://s3.example");
        assert_eq!(parts.len(), 10_000);
        assert!(
            parts
                .iter()
                .all(|bytes| (5 << 20..=5 << 30).contains(bytes))
        );
        assert!(parts.iter().sum::<usize>() > 1_000_000_000_000);
    }

    #[test]
    fn the_parts_for_r2_have_one_length() {
        let parts = parts_at("https://account.eu.r2.cloudflarestorage.com");
        assert_eq!(parts, [16 << 20; 10_000]);
    }

    /// All parts of the largest object. No request is sent.
    fn parts_at(endpoint: &str) -> Vec<usize> {
        let lengths = PartLengths::of(&AmazonS3Builder::new().with_endpoint(endpoint));
        (0..).map_while(|index| lengths.bytes(index).ok()).collect()
    }
}
