//! Where a file of a backup is read from.

use crate::waiting;
use eagle_archive::store::{Store, is_url};
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

#[derive(Clone)]
pub enum Origin {
    File(PathBuf),
    Object(Store, String),
}

/// The location that a user has named.
pub enum Named {
    File(Origin),
    Folder(PathBuf),
    Prefix(Store),
}

impl Named {
    pub fn of(location: &Path) -> io::Result<Named> {
        let text = location.to_string_lossy();
        if !is_url(&text) {
            return Ok(match location.is_dir() {
                true => Named::Folder(location.to_owned()),
                false => Named::File(Origin::File(location.to_owned())),
            });
        }
        let open = |url| Store::open(url, waiting::is_interrupted);
        let store = open(&text)?;
        // A bucket has no folders, only names that begin alike.
        match text.rsplit_once('/') {
            Some((parent, name)) if parent.contains("://") && store.list("")?.is_empty() => {
                Ok(Named::File(Origin::Object(open(parent)?, name.to_owned())))
            }
            _ => Ok(Named::Prefix(store)),
        }
    }

    /// A file in this folder, or this file itself.
    pub fn file(&self, name: &str) -> Origin {
        match self {
            Named::File(origin) => origin.clone(),
            Named::Folder(path) => Origin::File(path.join(name)),
            Named::Prefix(store) => Origin::Object(store.clone(), name.to_owned()),
        }
    }

    pub fn is_archive(&self) -> bool {
        match self {
            Named::File(_) => false,
            Named::Folder(path) => path.join("log").is_dir(),
            Named::Prefix(store) => store.list("log").is_ok_and(|names| !names.is_empty()),
        }
    }
}

impl Origin {
    /// The file's content and its length. An error names the file.
    pub fn open(&self) -> io::Result<(Box<dyn Read + Send>, u64)> {
        match self {
            Origin::Object(store, name) => store.open_object(name),
            Origin::File(path) => {
                let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
                let (bytes, file) = opened
                    .map_err(|error| io::Error::new(error.kind(), format!("{self}: {error}")))?;
                Ok((Box::new(file), bytes))
            }
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(path) => path.display().fmt(f),
            Origin::Object(store, name) => f.write_str(&store.locate(name)),
        }
    }
}
