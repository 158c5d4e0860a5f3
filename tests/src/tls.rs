//! Certificates for tests, made by `openssl` as people make them, and the TLS side of the tests' client.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tempfile::TempDir;

use crate::timeout::marked;

/// The arguments of `openssl req` for a new key that is quick to make.
pub const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// An authority (`ca.crt`, `ca.key`) and two certificates that it has issued (`server.crt`, `client.crt`, with their
/// keys), in a folder that lives as long as any clone. Both are good for either side, `localhost` and `127.0.0.1`.
#[derive(Clone, Debug)]
pub struct Certificates {
    dir: Arc<TempDir>,
}

impl Certificates {
    /// Makes a new authority, which knows nothing of any other.
    pub fn make() -> Certificates {
        crate::binary::require_openssl();
        let dir = TempDir::new().expect("the temporary directory is writable");
        let certificates = Certificates { dir: Arc::new(dir) };
        let name = certificates.dir().file_name().expect("a name").display();
        certificates.openssl(&format!(
            "req -x509 {NEW_KEY} -keyout ca.key -out ca.crt -days 3650 -subj /CN=authority{name}"
        ));
        certificates.issue("server");
        certificates.issue("client");
        certificates
    }

    /// Makes `name.crt` and `name.key`, with `name` as the common name.
    pub fn issue(&self, name: &str) {
        self.openssl(&format!(
            "req -x509 {NEW_KEY} -keyout {name}.key -out {name}.crt -days 365 -subj /CN={name} \
             -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
             -addext subjectAltName=DNS:localhost,IP:127.0.0.1,URI:urn:test:{name}"
        ));
    }

    /// Runs `openssl` in the folder, with arguments that blanks separate. Returns what it prints.
    #[track_caller]
    pub fn openssl(&self, arguments: &str) -> String {
        crate::binary::require("openssl");
        let output = Command::new("openssl")
            .args(arguments.split_whitespace())
            .current_dir(self.dir())
            .output()
            .expect("openssl(1) runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "openssl {arguments}: {errors}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The folder.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The whole path of a file in the folder.
    pub fn path(&self, file: &str) -> String {
        self.dir().join(file).display().to_string()
    }

    /// The directives that give a server of either kind its certificate and the authority.
    pub fn directives(&self) -> [(&'static str, String); 3] {
        [
            ("tls-cert-file", self.path("server.crt")),
            ("tls-key-file", self.path("server.key")),
            ("tls-ca-cert-file", self.path("ca.crt")),
        ]
    }

    /// The arguments that make `redis-cli` and `redis-benchmark` speak TLS.
    pub fn cli_args(&self) -> Vec<String> {
        let mut args = vec!["--tls".to_owned()];
        for (flag, file) in [
            ("--cacert", "ca.crt"),
            ("--cert", "client.crt"),
            ("--key", "client.key"),
        ] {
            args.extend([flag.to_owned(), self.path(file)]);
        }
        args
    }

    /// A client's configuration that verifies servers, and shows the certificate `name.crt` if there is a name.
    #[expect(deprecated, reason = "ring has no post-quantum key exchange")]
    pub fn client_config(&self, name: Option<&str>) -> Arc<ClientConfig> {
        let chain = |file: &str| -> Vec<CertificateDer<'static>> {
            let all = CertificateDer::pem_file_iter(self.path(file)).expect("the file exists");
            all.map(|der| der.expect("a certificate")).collect()
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain("ca.crt"));
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has suites for them")
            .with_root_certificates(roots);
        Arc::new(match name {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let key = PrivateKeyDer::from_pem_file(self.path(&format!("{name}.key")));
                let chain = chain(&format!("{name}.crt"));
                let config = builder.with_client_auth_cert(chain, key.expect("a key"));
                config.expect("the key fits")
            }
        })
    }
}

/// One direction of a client's connection, which is plain or TLS.
#[derive(Debug)]
pub(crate) struct Wire {
    pub socket: TcpStream,
    /// Shared with the other direction.
    pub tls: Option<Arc<Mutex<ClientConnection>>>,
}

impl Wire {
    /// Makes the handshake, if there is a configuration.
    pub fn new(mut socket: TcpStream, config: Option<Arc<ClientConfig>>) -> io::Result<Wire> {
        let Some(config) = config else {
            return Ok(Wire { socket, tls: None });
        };
        let name = ServerName::try_from("localhost").expect("a valid name");
        let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(marked)?;
        }
        let tls = Some(Arc::new(Mutex::new(connection)));
        Ok(Wire { socket, tls })
    }

    pub fn try_clone(&self) -> io::Result<Wire> {
        Ok(Wire {
            socket: self.socket.try_clone()?,
            tls: self.tls.clone(),
        })
    }
}

impl Read for Wire {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.socket.read(into).map_err(marked);
        };
        let mut connection = tls.lock().expect("no panic");
        match rustls::Stream::new(&mut *connection, &mut self.socket).read(into) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read.map_err(marked),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.socket.write(bytes).map_err(marked);
        };
        let mut connection = tls.lock().expect("no panic");
        let count = connection.writer().write(bytes)?;
        while connection.wants_write() {
            connection.write_tls(&mut self.socket).map_err(marked)?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
