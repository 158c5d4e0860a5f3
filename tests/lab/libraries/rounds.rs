//! What `rounds.py` does, with the cluster client of redis-rs. `libraries.sh` builds it.
//!
//! usage: rounds HOST PORT [CA CERTIFICATE KEY]

use redis::cluster::ClusterClientBuilder;
use redis::{ClientTlsConfig, Commands, RedisResult, TlsCertificates};

fn main() -> RedisResult<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let url = |scheme: &str| [format!("{scheme}://{}:{}", words[0], words[1])];
    let builder = match &words[2..] {
        [ca, certificate, key] => ClusterClientBuilder::new(url("rediss")).certs(TlsCertificates {
            root_cert: Some(std::fs::read(ca)?),
            client_tls: Some(ClientTlsConfig {
                client_cert: std::fs::read(certificate)?,
                client_key: std::fs::read(key)?,
            }),
        }),
        _ => ClusterClientBuilder::new(url("redis")),
    };
    let mut client = builder.build()?.get_connection()?;
    let mut keys: Vec<String> = (0..20).map(|number| format!("redis-rs:{number}")).collect();
    keys.push("redis-rs:{06S}".to_owned());
    for done in 1u64.. {
        for key in &keys {
            let () = client.set(key, done)?;
        }
        for key in &keys {
            assert_eq!(client.get::<_, u64>(key)?, done);
        }
        let () = client.set("rounds:redis-rs", done)?;
        if client.exists("stop")? {
            break;
        }
    }
    println!("ok");
    Ok(())
}
