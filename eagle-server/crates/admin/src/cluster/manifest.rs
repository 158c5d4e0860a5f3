//! A small file that records how a local cluster was started, so that later starts are the same.
//!
//! ```text
//! magic "EAGLELC2" (8)   crc32 of the body, little-endian (4)   body: `Manifest` in bincode
//! ```
//! The last character of the magic is the version of the body. Version 1 has no replicas; it can be read. Version 3
//! has the body of version 2, and is written for a cluster with a witness.

use crc::{CRC_32_ISO_HDLC, Crc};
use eagle_base::whole_file::{Draft, sync_folder};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::path::Path;

const MAGIC: &[u8; 8] = b"EAGLELC2";
const MAGIC_WITH_WITNESS: &[u8; 8] = b"EAGLELC3";
const MAGIC_WITHOUT_REPLICAS: &[u8; 8] = b"EAGLELC1";
const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
/// The largest file accepted, far above any real one.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The size of a local cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// Number of primaries.
    pub nodes: u16,
    pub base_port: u16,
    /// Replicas of each primary.
    pub replicas: u16,
    /// One more node is a witness.
    #[serde(skip)]
    pub has_witness: bool,
}

impl Manifest {
    /// The ports of all nodes: primaries, replicas and the witness.
    pub fn ports(&self) -> impl Iterator<Item = u16> + use<> {
        (self.base_port..).take(self.node_count() as usize)
    }

    pub fn node_count(&self) -> u32 {
        u32::from(self.nodes) * (1 + u32::from(self.replicas)) + u32::from(self.has_witness)
    }

    pub fn witness_port(&self) -> Option<u16> {
        self.ports().last().filter(|_| self.has_witness)
    }

    /// Reads the manifest; `None` if there is none.
    pub fn read(path: &Path) -> io::Result<Option<Manifest>> {
        match std::fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
            Ok(metadata) if metadata.len() > FILE_BYTES_MAX => return Err(damaged("too long")),
            Ok(_) => {}
        }
        Manifest::decode(&std::fs::read(path)?).map(Some)
    }

    /// Writes the manifest durably, and as a whole.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut draft = Draft::create(path.with_extension("tmp"), path, 0o666)?;
        draft.write_all(&self.encode()?)?;
        draft.replace()?;
        sync_folder(path)
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let body = bincode::serialize(self).map_err(io::Error::other)?;
        let magic = if self.has_witness {
            MAGIC_WITH_WITNESS
        } else {
            MAGIC
        };
        Ok([magic.as_slice(), &CRC.checksum(&body).to_le_bytes(), &body].concat())
    }

    fn decode(bytes: &[u8]) -> io::Result<Manifest> {
        let (magic, rest) = bytes
            .split_first_chunk::<8>()
            .ok_or_else(|| damaged("truncated"))?;
        let (crc, body) = rest
            .split_first_chunk::<4>()
            .ok_or_else(|| damaged("truncated"))?;
        if CRC.checksum(body) != u32::from_le_bytes(*crc) {
            return Err(damaged("checksum mismatch"));
        }
        let unreadable = |error: bincode::Error| damaged(&error.to_string());
        match magic {
            MAGIC => bincode::deserialize(body).map_err(unreadable),
            MAGIC_WITH_WITNESS => Ok(Manifest {
                has_witness: true,
                ..bincode::deserialize(body).map_err(unreadable)?
            }),
            MAGIC_WITHOUT_REPLICAS => {
                let (nodes, base_port) = bincode::deserialize(body).map_err(unreadable)?;
                Ok(Manifest {
                    nodes,
                    base_port,
                    replicas: 0,
                    has_witness: false,
                })
            }
            _ => Err(damaged("not a manifest that this version knows")),
        }
    }
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the cluster manifest is damaged: {why}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::whole_file::testing;

    #[test]
    fn round_trip_and_any_damage_is_noticed() {
        let manifest = Manifest {
            nodes: 3,
            base_port: 7000,
            replicas: 1,
            has_witness: false,
        };
        let bytes = manifest.encode().unwrap();
        assert_eq!(Manifest::decode(&bytes).unwrap(), manifest);
        for index in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[index] ^= 4;
            assert!(Manifest::decode(&bad).is_err(), "byte {index}");
            assert!(Manifest::decode(&bytes[..index]).is_err(), "cut at {index}");
        }
    }

    #[test]
    fn a_manifest_of_version_1_is_read() {
        // Written by version 144db84: `cluster start --nodes 5 --base-port 7100`.
        let bytes = b"EAGLELC1CRC4\x05\x00\xbc\x1b";
        let body = &bytes[12..];
        let bytes = [&bytes[..8], &CRC.checksum(body).to_le_bytes(), body].concat();
        let found = Manifest::decode(&bytes).unwrap();
        let wanted = Manifest {
            nodes: 5,
            base_port: 7100,
            replicas: 0,
            has_witness: false,
        };
        assert_eq!(found, wanted);
    }

    #[test]
    fn whatever_fails_the_manifest_is_whole() {
        let folder = testing::folder();
        let path = folder.path().join("cluster.manifest");
        testing::every_call_fails(&path, |number| {
            let manifest = Manifest {
                nodes: 3,
                base_port: 7000 + number as u16,
                replicas: 0,
                has_witness: false,
            };
            manifest.write(&path)
        });
    }

    #[test]
    fn a_missing_file_is_no_manifest() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.manifest");
        assert_eq!(Manifest::read(&path).unwrap(), None);
        let manifest = Manifest {
            nodes: 5,
            base_port: 9000,
            replicas: 2,
            has_witness: true,
        };
        manifest.write(&path).unwrap();
        assert_eq!(Manifest::read(&path).unwrap(), Some(manifest));
    }
}
