//! Tests that a build without OpenSSL refuses TLS and S3 buckets with a clear message, and never falls back to plain text.

use eagledb_tests::port::Port;
use eagledb_tests::server::run_to_exit;
use eagledb_tests::{Launch, Reply, admin};

#[test]
fn tls_and_buckets_are_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [Port::claim(), Port::claim()];
    let [first, second] = ports.each_ref().map(|port| port.number().to_string());
    for options in [
        &["--tls-port", &second][..],
        &["--tls-cluster", "yes"],
        &["--tls-replication", "yes"],
        &["--metrics-tls", "yes", "--metrics-port", &second],
    ] {
        let said = run_to_exit(dir.path(), &[&["--port", &first], options].concat()).failure();
        let refusal = format!("'{}': this build lacks OpenSSL", &options[0][2..]);
        assert!(said.contains(&refusal), "{said}");
    }

    let server = Launch::eagledb().start();
    let reply = server
        .client()
        .call(&["CONFIG", "SET", "tls-replication", "yes"]);
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");

    let (port, folder) = (server.port().to_string(), dir.path().join("cluster"));
    // Point S3 at a local port, so that no request leaves this machine even if the server fails to refuse the bucket.
    let endpoint = [format!("AWS_ENDPOINT_URL=http://127.0.0.1:{second}")];
    for line in [
        &[
            "cluster",
            "start",
            "--tls",
            "--nodes",
            "1",
            "--base-port",
            &first,
            "--dir",
            folder.to_str().unwrap(),
        ][..],
        &[
            "cluster", "status", "--port", &port, "--tls", "--cacert", "ca.crt",
        ],
        &["backup", "--port", &port, "s3://bucket/place"],
    ] {
        let said = admin::run_with(&endpoint, line).failure();
        assert!(said.contains("this build lacks"), "{said}");
    }
}
