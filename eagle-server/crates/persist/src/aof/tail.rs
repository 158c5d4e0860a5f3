//! Truncating a file. The removed bytes are first copied to a file beside it, unless they are all zeros. They are
//! probably the remains of a crash, but if they have another cause, the operator will want them back.

use eagle_base::whole_file::{disk, sync_folder};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Bytes to copy at once.
const PIECE_BYTES: usize = 1 << 20;

/// Truncates the file at `path` to `whole` bytes. Returns the path of the copy of the removed bytes, if one was made.
pub fn cut_back(path: &Path, whole: u64) -> io::Result<Option<PathBuf>> {
    let copy = match is_empty(&mut behind(path, whole)?)? {
        true => None,
        false => Some(keep(path, whole)?),
    };
    let file = OpenOptions::new().write(true).open(path)?;
    disk::set_len(&file, whole)?;
    disk::sync_all(&file)?;
    Ok(copy)
}

fn behind(path: &Path, whole: u64) -> io::Result<BufReader<File>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(whole))?;
    Ok(BufReader::new(file))
}

/// Whether nothing but zeros is left to read.
fn is_empty(rest: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let bytes = rest.fill_buf()?;
        if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
            return Ok(bytes.is_empty());
        }
        let len = bytes.len();
        rest.consume(len);
    }
}

/// Durably copies the bytes from offset `whole` on to `<file>.behind-<whole>`. If that file exists with other content,
/// from an earlier truncation at the same offset, a number is appended to the name.
fn keep(path: &Path, whole: u64) -> io::Result<PathBuf> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    for number in 1_u32.. {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".behind-{whole}"));
        if number > 1 {
            name.push(format!("-{number}"));
        }
        let copy = PathBuf::from(name);
        match disk::create(&options, &copy) {
            Ok(file) => {
                if let Err(error) = fill(&file, &mut behind(path, whole)?) {
                    let _ = disk::remove(&copy);
                    return Err(error);
                }
                sync_folder(&copy)?;
                return Ok(copy);
            }
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            // A crash may have come between the copy and the cut.
            Err(_) if is_same(behind(&copy, 0)?, behind(path, whole)?)? => return Ok(copy),
            Err(_) => {}
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

fn fill(copy: &File, from: &mut impl Read) -> io::Result<()> {
    let mut piece = Vec::new();
    while from.take(PIECE_BYTES as u64).read_to_end(&mut piece)? > 0 {
        let mut written = 0;
        while written < piece.len() {
            written += disk::append(copy, &piece[written..])?;
        }
        piece.clear();
    }
    disk::sync_all(copy)
}

pub(crate) fn is_same(mut one: impl BufRead, mut other: impl BufRead) -> io::Result<bool> {
    loop {
        let (left, right) = (one.fill_buf()?, other.fill_buf()?);
        let len = left.len().min(right.len());
        if len == 0 || left[..len] != right[..len] {
            return Ok(left.is_empty() && right.is_empty());
        }
        one.consume(len);
        other.consume(len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn what_is_cut_off_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let copies = ["file.behind-4", "file.behind-4-2"].map(|name| folder.path().join(name));
        for (rest, copy) in [
            (&b"rest"[..], Some(&copies[0])),
            (b"rest", Some(&copies[0])),
            (b"other", Some(&copies[1])),
            (&[0; 5000], None),
            (b"", None),
        ] {
            fs::write(&path, [b"kept", rest].concat()).unwrap();
            assert_eq!(cut_back(&path, 4).unwrap().as_ref(), copy);
            assert_eq!(fs::read(&path).unwrap(), b"kept");
            if let Some(copy) = copy {
                assert_eq!(fs::read(copy).unwrap(), rest);
            }
        }
    }
}
