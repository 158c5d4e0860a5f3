//! The scripts of the Helm chart, without Kubernetes.

use crate::passwords::{call, login, restart};
use eagledb_tests::inputs::input;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, tool, wait_until};
use std::fs;

fn script(name: &str) -> String {
    fs::read_to_string(input("docker/helm/eagledb/files").join(name)).unwrap()
}

#[test]
fn a_pod_does_not_return_with_retired_secrets() {
    let start = |variables: &str| {
        let script = script("secrets.sh") + "echo starts \"$@\"";
        let mut line = vec![
            "OWN_PASSWORD=b",
            "REDISCLI_AUTH=new",
            "PREVIOUS_PASSWORD=old",
        ];
        line.extend(variables.split(',').chain(["sh", "-c", &script]));
        tool::run("env", &line, "", LONG)
    };
    let both = "starts --user default on >new >old ~* &* +@all\n";
    assert_eq!(start("OWN_PREVIOUS=a,VALID_PASSWORDS=b a").success(), both);
    assert_eq!(start("OWN_PREVIOUS=a").success(), both);
    assert_eq!(
        start("OWN_PREVIOUS=a,VALID_PASSWORDS=b").success(),
        "starts\n"
    );
    assert_eq!(
        start("VALID_PASSWORDS=c b,OWN_BUS=x,VALID_BUS=x").success(),
        "starts\n"
    );
    for retired in [
        "VALID_PASSWORDS=bc",
        "OWN_PASSWORD=,VALID_PASSWORDS=b",
        "OWN_BUS=x,VALID_BUS=y",
        "VALID_BUS=y",
        "VALID_PASSWORDS=b,NEXT_PASSWORDS=c",
        "OWN_PASSWORD=,NEXT_PASSWORDS=b",
        "OWN_BUS=x,VALID_BUS=x,NEXT_BUS=y",
    ] {
        assert!(start(retired).failure().contains("retired"), "{retired}");
    }
}

/// Runs the job before an upgrade. Functions in place of programs lead it from the names of pods to the ports of `nodes`.
fn prepare(nodes: &[Server], variables: &[&str]) {
    let ports = Vec::from_iter(nodes.iter().map(|it| it.port().to_string())).join(" ");
    let stand_ins = format!(
        "ports=({ports}); getent() {{ true; }}; timeout() {{ redis-cli --user default -p \"${{ports[${{6:3:1}}]}}\" \"${{@:7}}\"; }}\n"
    );
    let script = stand_ins + &script("job.sh");
    let shape = ["NAME=db", "DOMAIN=localhost", "SHARDS=3", "REPLICAS=0"];
    let line = [
        &shape,
        variables,
        &["bash", "-c", &script, "job.sh", "prepare"],
    ]
    .concat();
    tool::run("env", &line, "", LONG).success();
}

fn wait_linked(nodes: &[Server], password: &str) {
    wait_until("the links", LONG, || {
        nodes.iter().all(|node| {
            let info = call(node, password, "CLUSTER INFO").text();
            info.contains("state:ok")
                && info.contains("links_without_secret:0")
                && call(node, password, "INFO health")
                    .text()
                    .contains("health_ready:1")
                && call(node, password, "CLUSTER NODES")
                    .text()
                    .matches(" connected")
                    .count()
                    == nodes.len()
        })
    });
}

#[test]
fn the_job_changes_the_secrets_of_a_cluster_that_has_only_a_password() {
    const BOTH: &str = "user default on >new >old ~* &*";
    let mut nodes = [0, 1, 2].map(|pod| {
        let launch =
            Launch::eagledb().option("cluster-announce-hostname", &format!("db-{pod}.localhost"));
        launch
            .option("requirepass", "old")
            .option("masterauth", "old")
            .cluster_node(60_000)
            .start()
    });
    let addresses = nodes.each_ref().map(Server::address);
    let mut create = vec!["-a", "old", "--cluster", "create", "--cluster-yes"];
    create.extend(addresses.iter().map(String::as_str));
    tool::run("redis-cli", &create, "", LONG).success();
    wait_linked(&nodes, "old");
    nodes[0]
        .cli(&["-a", "old", "-c", "SET", "key", "value"])
        .success();
    let secret = |node: &Server| {
        fs::read(node.dir().join("nodes.conf.secret"))
            .ok()
            .filter(|stored| stored.len() == 64)
    };
    wait_until("the bus to close", LONG, || {
        nodes.iter().all(|it| secret(it).is_some())
    });
    let first = secret(&nodes[0]);

    prepare(&nodes, &["REDISCLI_AUTH=new", "PREVIOUS_PASSWORD=old"]);
    for pod in (0..3).rev() {
        assert!(login(&nodes[pod], "default", "old").is_some());
        nodes[pod].set_option("requirepass", "new");
        nodes[pod].set_option("masterauth", "new");
        nodes[pod].set_option(BOTH, "+@all");
        restart(&mut nodes[pod]);
        wait_linked(&nodes, "new");
    }
    wait_until("the new bus secret", LONG, || {
        nodes
            .iter()
            .all(|it| secret(it).is_some() && secret(it) != first)
    });

    prepare(
        &nodes,
        &["REDISCLI_AUTH=new", "BUS_SECRET=a-secret-of-sixteen-bytes"],
    );
    assert!(nodes.iter().all(|it| login(it, "default", "old").is_none()));
    for node in &nodes {
        let reply = call(node, "new", "CONFIG GET cluster-bus-secret");
        assert_eq!(reply.items()[1].text(), "a-secret-of-sixteen-bytes");
    }
    nodes[2].unset_option(BOTH);
    nodes[2].set_option("cluster-bus-secret", "a-secret-of-sixteen-bytes");
    restart(&mut nodes[2]);
    wait_linked(&nodes, "new");
}
