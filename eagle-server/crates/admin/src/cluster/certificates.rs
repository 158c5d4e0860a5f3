//! The certificates of a local cluster: a small authority, one certificate for all nodes, and one for clients.
//!
//! The authority's key is never written. So trusting the authority means trusting only these two certificates.

use crate::access::TlsOptions;
use crate::outcome::{Failure, say};
use std::error::Error;
use std::path::{Path, PathBuf};

const FOLDER: &str = "tls";

/// The certificate files of a cluster's nodes, and the TLS options with which this command connects to them.
pub struct Certificates {
    pub ca: PathBuf,
    pub node_cert: PathBuf,
    pub node_key: PathBuf,
    pub for_clients: TlsOptions,
}

impl Certificates {
    /// The certificates that the user has named, or else those in the cluster's directory, which `--tls` creates if
    /// they are missing. `None` if the cluster does not use TLS.
    pub fn find(dir: &Path, given: &TlsOptions) -> Result<Option<Certificates>, Failure> {
        match (&given.cacert, &given.cert, &given.key, &given.cacertdir) {
            (Some(ca), Some(cert), Some(key), None) => {
                return Ok(Some(Certificates {
                    ca: ca.clone(),
                    node_cert: cert.clone(),
                    node_key: key.clone(),
                    for_clients: given.clone(),
                }));
            }
            (None, None, None, None) => {}
            _ => {
                let rule = "give --cacert, --cert and --key for the nodes to use, or only --tls to generate them";
                return Err(rule.to_owned().into());
            }
        }
        let folder = dir.join(FOLDER);
        if !folder.exists() {
            if !given.tls {
                return Ok(None);
            }
            make(&folder).map_err(|error| {
                format!(
                    "can't generate certificates in {}: {error}",
                    folder.display()
                )
            })?;
            say(&format!(
                "Generated a CA and certificates in {}",
                folder.display()
            ));
        }
        let for_clients = TlsOptions::of_files(
            folder.join("ca.crt"),
            folder.join("client.crt"),
            folder.join("client.key"),
        );
        Ok(Some(Certificates {
            ca: folder.join("ca.crt"),
            node_cert: folder.join("node.crt"),
            node_key: folder.join("node.key"),
            for_clients,
        }))
    }
}

#[cfg(not(feature = "openssl"))]
fn make(_: &Path) -> Result<(), Box<dyn Error>> {
    Err(eagle_tls::NO_OPENSSL.into())
}

/// Creates the certificates in a temporary directory, which is renamed to `folder` when all files are written.
#[cfg(feature = "openssl")]
fn make(folder: &Path) -> Result<(), Box<dyn Error>> {
    use eagle_base::whole_file::{Draft, sync_folder};
    use eagle_tls::{Issued, Purpose};
    use std::{fs, io::Write};

    let write = |path: &Path, pem: &[u8], mode| {
        let mut draft = Draft::create(path.with_extension("tmp"), path, mode)?;
        draft.write_all(pem)?;
        draft.replace().map(drop)
    };
    let draft = folder.with_extension("partial");
    fs::create_dir_all(&draft)?;
    let authority = Issued::new(
        "EagleDB local authority",
        Purpose::Authority { depth: 0 },
        None,
    )?;
    write(
        &draft.join("ca.crt"),
        &authority.certificate.to_pem()?,
        0o644,
    )?;
    for (name, purpose) in [("node", Purpose::LocalNode), ("client", Purpose::Client)] {
        let holder = Issued::new(name, purpose, Some(&authority))?;
        let path = draft.join(name);
        write(
            &path.with_extension("crt"),
            &holder.certificate.to_pem()?,
            0o644,
        )?;
        write(&path.with_extension("key"), &holder.key_pem()?, 0o600)?;
    }
    sync_folder(&draft.join("ca.crt"))?;
    fs::rename(&draft, folder)?;
    Ok(sync_folder(folder)?)
}
