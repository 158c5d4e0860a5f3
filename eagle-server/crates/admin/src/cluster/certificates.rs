//! The certificates of a local cluster: a small authority, one certificate for all nodes, and one for clients.
//!
//! The authority's key is never written. So trusting the authority means trusting only these two certificates.

use crate::access::TlsOptions;
use crate::outcome::{Failure, say};
use chrono::{Datelike, Days, Utc};
use eagle_base::whole_file::{Draft, sync_folder};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use std::error::Error;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const FOLDER: &str = "tls";
const VALID_DAYS: u64 = 3650;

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

/// Creates the certificates in a temporary directory, which is renamed to `folder` when all files are written.
fn make(folder: &Path) -> Result<(), Box<dyn Error>> {
    let draft = folder.with_extension("partial");
    fs::create_dir_all(&draft)?;
    let mut authority = named("EagleDB local authority", &[])?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let authority_key = Zeroizing::new(KeyPair::generate()?);
    write(
        &draft.join("ca.crt"),
        &authority.self_signed(&*authority_key)?.pem(),
        0o644,
    )?;
    let issuer = Issuer::from_params(&authority, &*authority_key);
    // A node is the client of other nodes too.
    let for_nodes = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let holders = [
        ("node", &["localhost", "127.0.0.1", "::1"][..], for_nodes),
        ("client", &[], vec![ExtendedKeyUsagePurpose::ClientAuth]),
    ];
    for (name, hosts, purposes) in holders {
        let mut holder = named(name, hosts)?;
        holder.is_ca = IsCa::ExplicitNoCa;
        holder.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        holder.extended_key_usages = purposes;
        // Strict verifiers, such as that of Python 3.13, require this extension.
        holder.use_authority_key_identifier_extension = true;
        let key = Zeroizing::new(KeyPair::generate()?);
        write(
            &draft.join(format!("{name}.crt")),
            &holder.signed_by(&*key, &issuer)?.pem(),
            0o644,
        )?;
        write(
            &draft.join(format!("{name}.key")),
            &Zeroizing::new(key.serialize_pem()),
            0o600,
        )?;
    }
    sync_folder(&draft.join("ca.crt"))?;
    fs::rename(&draft, folder)?;
    Ok(sync_folder(folder)?)
}

/// A certificate for this common name and these hosts, valid from yesterday on.
fn named(name: &str, hosts: &[&str]) -> Result<CertificateParams, rcgen::Error> {
    let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let today = Utc::now().date_naive();
    [params.not_before, params.not_after] = [today - Days::new(1), today + Days::new(VALID_DAYS)]
        .map(|day| rcgen::date_time_ymd(day.year(), day.month() as u8, day.day() as u8));
    Ok(params)
}

fn write(path: &Path, pem: &str, mode: u32) -> io::Result<()> {
    let mut draft = Draft::create(path.with_extension("tmp"), path, mode)?;
    draft.write_all(pem.as_bytes())?;
    draft.replace().map(drop)
}
