//! Where a backup is written to: a [directory](super::folder), or a prefix in a bucket. In both, the manifest comes last, and a failure
//! removes the other files.

use super::folder::Folder;
use super::manifest::{self, Manifest};
use crate::waiting;
use eagle_archive::store::{Store, Upload, is_url};
use eagle_base::whole_file::Draft;
use std::io::{self, Write};
use std::path::Path;

pub enum Place {
    /// The drafts are dropped first, as only an empty folder is removed.
    Folder(Vec<Draft>, Folder),
    Bucket(Store, Vec<Box<dyn Upload>>),
}

impl Place {
    /// Fails unless the place is empty. An error names it.
    pub fn claim(location: &Path) -> io::Result<Place> {
        let text = location.to_string_lossy();
        if !is_url(&text) {
            let folder = Folder::claim(location);
            let folder = folder.map_err(|error| io::Error::other(format!("{text}: {error}")))?;
            return Ok(Place::Folder(Vec::new(), folder));
        }
        let store = Store::open(&text, waiting::is_interrupted)?;
        if !store.list("")?.is_empty() {
            return Err(io::Error::other(format!(
                "{store}: it is not empty, and a backup overwrites nothing; name a new prefix"
            )));
        }
        Ok(Place::Bucket(store, Vec::new()))
    }

    /// Begins these files, and returns their writers.
    pub fn begin<'n>(
        &mut self,
        names: impl Iterator<Item = &'n str>,
    ) -> io::Result<Vec<&mut (dyn Write + Send)>> {
        Ok(match self {
            Place::Folder(drafts, folder) => {
                *drafts = names
                    .map(|name| folder.draft(name))
                    .collect::<Result<_, _>>()?;
                drafts.iter_mut().map(|draft| draft as _).collect()
            }
            Place::Bucket(store, uploads) => {
                *uploads = names
                    .map(|name| store.begin(name))
                    .collect::<Result<_, _>>()?;
                uploads.iter_mut().map(|upload| upload as _).collect()
            }
        })
    }

    /// The files must have been begun in the order of the manifest.
    pub fn complete(self, manifest: &Manifest) -> io::Result<()> {
        let (store, uploads) = match self {
            Place::Folder(drafts, folder) => return folder.complete(drafts, manifest),
            Place::Bucket(store, uploads) => (store, uploads),
        };
        let names: Vec<String> = manifest.files.iter().map(|it| it.name.clone()).collect();
        let finish =
            |(upload, name): (Box<dyn Upload>, &String)| upload.finish().map_err(store.at(name));
        if let Err(error) = uploads.into_iter().zip(&names).try_for_each(finish) {
            let _ = waiting::uninterrupted(|| store.delete(&names));
            return Err(error);
        }
        // The files stay if this fails: the manifest may have been stored all the same.
        let text = manifest.to_string();
        match waiting::uninterrupted(|| store.create_again(manifest::NAME, text.as_bytes()))? {
            true => Ok(()),
            false => Err(io::Error::other(
                "another backup was written there at the same time, and neither can be trusted",
            )),
        }
    }
}
