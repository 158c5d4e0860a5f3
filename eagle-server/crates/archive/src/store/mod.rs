//! Named objects in a directory or in an S3 bucket. An object appears whole or not at all, and is durable once it has appeared.
//!
//! All calls block. Names have `/` between their folders. Each error names its object.

#[cfg(feature = "openssl")]
mod bucket;
#[cfg(feature = "openssl")]
mod credentials;
mod directory;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod memory;
#[cfg(feature = "openssl")]
mod transport;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// The kinds of store.
trait Objects: Send + Sync {
    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload>>;
    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)>;
    fn list(&self, folder: &str) -> io::Result<Vec<String>>;
    fn stamps(&self, folder: &str) -> io::Result<Vec<(String, Stamp)>>;
    fn delete(&self, names: &[String]) -> io::Result<()>;
}

/// It changes when its object does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    bytes: u64,
    modified: std::time::SystemTime,
}

/// An object that is being written. Dropping it before `finish` leaves nothing.
pub trait Upload: Write + Send {
    fn finish(self: Box<Self>) -> io::Result<()>;
}

#[derive(Clone)]
pub struct Store {
    location: String,
    objects: Arc<dyn Objects>,
}

/// Whether a location is meant as a URL, of any scheme, and not as a path. That includes mistyped ones, such as `s3:/bucket`.
pub fn is_url(location: &str) -> bool {
    let Some((first, rest)) = location.split_once('/') else {
        return begins_with_s3(location);
    };
    let is_s3 = begins_with_s3(first) || first.eq_ignore_ascii_case("s3") && rest.starts_with('/');
    is_s3 || first.ends_with(':')
}

fn begins_with_s3(text: &str) -> bool {
    text.get(..3)
        .is_some_and(|it| it.eq_ignore_ascii_case("s3:"))
}

impl Store {
    /// `location` is a directory, or `s3://BUCKET/PREFIX`. Waits for a bucket fail once `is_interrupted` returns true.
    pub fn open(location: &str, is_interrupted: fn() -> bool) -> io::Result<Store> {
        let at_location = |error| within(location, error);
        let objects: Arc<dyn Objects> = match location.split_once("://") {
            Some((scheme, path)) if scheme.eq_ignore_ascii_case("s3") => {
                open_bucket(path, is_interrupted).map_err(at_location)?
            }
            _ if is_url(location) => {
                let why = "of URLs, only s3://BUCKET/PREFIX is supported. For a directory of this name, begin with ./";
                return Err(at_location(io::Error::other(why)));
            }
            _ => Arc::new(directory::Directory::at(location)),
        };
        Ok(Store {
            location: location.trim_end_matches('/').to_owned(),
            objects,
        })
    }

    /// The path or URL of an object, for messages.
    pub fn locate(&self, name: &str) -> String {
        format!("{}/{name}", self.location)
    }

    /// Stores an object, unless there is one of that name: that is an error of the kind `AlreadyExists`.
    pub fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.objects.create(name, bytes).map_err(self.at(name))
    }

    /// Like `create`, but succeeds if the object has these bytes already: an earlier request may have stored them without saying so.
    /// Returns false if it has other bytes.
    pub fn create_again(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
        match self.create(name, bytes) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let mut stored = Vec::new();
                let (object, _) = self.open_object(name)?;
                let read = object.take(bytes.len() as u64 + 1).read_to_end(&mut stored);
                read.map_err(self.at(name))?;
                Ok(stored == bytes)
            }
            created => created.map(|()| true),
        }
    }

    /// Begins an object of any size. The memory for it is bounded.
    pub fn begin(&self, name: &str) -> io::Result<Box<dyn Upload>> {
        self.objects.begin(name).map_err(self.at(name))
    }

    /// A reader of an object, and its length. The error for a missing object has the kind `NotFound`.
    pub fn open_object(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        self.objects.open(name).map_err(self.at(name))
    }

    /// The sorted names of the objects and folders in a folder; none if there is no such folder.
    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = self.objects.list(folder).map_err(self.at(folder))?;
        names.sort_unstable();
        Ok(names)
    }

    /// The objects of a folder, by their full names.
    pub(crate) fn stamps(&self, folder: &str) -> io::Result<BTreeMap<String, Stamp>> {
        let stamps = self.objects.stamps(folder).map_err(self.at(folder))?;
        Ok(stamps
            .into_iter()
            .map(|(name, stamp)| (format!("{folder}/{name}"), stamp))
            .collect())
    }

    pub fn is_bucket(&self) -> bool {
        is_url(&self.location)
    }

    /// Deletes these objects, as far as they exist.
    pub fn delete(&self, names: &[String]) -> io::Result<()> {
        let deleted = self.objects.delete(names);
        deleted.map_err(|error| within(&self.location, error))
    }

    /// Makes an error name an object.
    pub fn at(&self, name: &str) -> impl FnOnce(io::Error) -> io::Error {
        move |error| within(&self.locate(name), error)
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

#[cfg(feature = "openssl")]
fn open_bucket(path: &str, is_interrupted: fn() -> bool) -> io::Result<Arc<dyn Objects>> {
    Ok(Arc::new(bucket::Bucket::open(path, is_interrupted)?))
}

#[cfg(not(feature = "openssl"))]
fn open_bucket(_: &str, _: fn() -> bool) -> io::Result<Arc<dyn Objects>> {
    Err(io::Error::other(
        "buckets need OpenSSL, which this build lacks; `cargo build --release` includes it",
    ))
}

fn within(place: &str, error: io::Error) -> io::Error {
    let text = match error.kind() {
        io::ErrorKind::NotFound => format!("{place} is missing"),
        _ => format!("{place}: {error}"),
    };
    io::Error::new(error.kind(), text)
}
