//! The Helm chart and the Compose file, as Helm and Compose render them. Each container is a process on a host of its own.

use eagledb_tests::failures::Network;
use eagledb_tests::inputs::input;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, binary, peers, skip, tool, wait_for, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const DOMAIN: &str = "db-nodes.default.svc.cluster.local";

/// What the image's entry point gets.
#[derive(Clone, Default)]
struct Container {
    words: Vec<String>,
    variables: BTreeMap<String, String>,
}

/// Hosts with names and volumes. The last one has no name, and is for jobs and clients.
struct Site {
    running: BTreeMap<usize, Child>,
    nodes: usize,
    network: Network,
    folder: TempDir,
}

impl Site {
    fn new(test: &str, names: &[String]) -> Option<Site> {
        let network = Some(Network::named(test, names.len() + 1)).filter(Network::has_faults)?;
        let folder = TempDir::new().unwrap();
        let programs = folder.path().join("bin");
        fs::create_dir(&programs).unwrap();
        symlink(binary::eagledb(), programs.join("eagledb")).unwrap();
        symlink(
            input("docker/entrypoint.sh"),
            programs.join("docker-entrypoint.sh"),
        )
        .unwrap();
        let lines = (0..)
            .zip(names)
            .map(|(host, name)| format!("{} {name}\n", network.hosts.address(host)));
        fs::write(folder.path().join("hosts"), String::from_iter(lines)).unwrap();
        fs::write(folder.path().join("nsswitch.conf"), "hosts: files\n").unwrap();
        Some(Site {
            running: BTreeMap::new(),
            nodes: names.len(),
            network,
            folder,
        })
    }

    fn volume(&self, host: usize) -> PathBuf {
        self.folder.path().join(format!("volume-{host}"))
    }

    fn log(&self, host: usize) -> String {
        fs::read_to_string(self.volume(host).with_extension("log")).unwrap_or_default()
    }

    /// The command line that runs a container. `ip netns exec` gives it mounts of its own.
    fn line(&self, host: usize, container: &Container) -> Vec<String> {
        const ENTER: &str = "for name in hosts nsswitch.conf; do mount --bind \"$0/../$name\" /etc/$name || exit; done; \
                             cd \"$0\" && exec \"$@\"";
        fs::create_dir_all(self.volume(host)).unwrap();
        let volume = self.volume(host).display().to_string();
        let path = format!("PATH={volume}/../bin:{}", std::env::var("PATH").unwrap());
        let mut line = self.network.hosts.on(host);
        // The image's user does not exist here.
        line.extend(
            [
                "sh",
                "-c",
                ENTER,
                &volume,
                "env",
                "-i",
                &path,
                "SKIP_DROP_PRIVS=1",
            ]
            .map(String::from),
        );
        let dockerfile = fs::read_to_string(input("docker/Dockerfile")).unwrap();
        let of_image = dockerfile
            .lines()
            .filter_map(|line| line.strip_prefix("ENV "));
        line.extend(of_image.map(|variable| variable.replace('"', "")));
        line.extend(
            container
                .variables
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        );
        line.push("docker-entrypoint.sh".to_owned());
        line.extend(container.words.iter().cloned());
        line
    }

    fn run(&self, host: usize, container: &Container) -> tool::Finished {
        let line = self.line(host, container);
        tool::run(&line[0], &line[1..], "", 3 * LONG)
    }

    fn start(&mut self, host: usize, container: &Container) {
        let log = File::create(self.volume(host).with_extension("log")).unwrap();
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .args(self.line(host, container));
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        assert!(
            self.running
                .insert(host, command.spawn().unwrap())
                .is_none()
        );
    }

    fn stop(&mut self, host: usize, signal: Signal) {
        if let Some(mut process) = self.running.remove(&host) {
            kill_process(Pid::from_child(&process), signal).unwrap();
            process.wait().unwrap();
        }
    }

    /// Waits until a container has ended or has a client port. Returns whether it runs.
    fn comes_up(&mut self, host: usize) -> bool {
        wait_for("the start", LONG, || {
            if self.running.get_mut(&host)?.try_wait().unwrap().is_some() {
                self.running.remove(&host);
                return Some(false);
            }
            self.connect(host).map(|_| true)
        })
    }

    fn connect(&self, host: usize) -> Option<Client> {
        let hosts = &self.network.hosts;
        hosts
            .connect(self.nodes, (hosts.address(host), 6379).into(), LONG)
            .ok()
    }

    fn login(&self, host: usize, password: &str) -> Option<Client> {
        let mut client = self.connect(host)?;
        let reply = client.try_call(&["AUTH", "default", password]).ok()?;
        reply.error().is_none().then_some(client)
    }

    /// Whether a node's reply to INFO or CLUSTER INFO has all these parts.
    fn says(&self, host: usize, password: &str, command: [&str; 2], parts: &[&str]) -> bool {
        let reply = self
            .login(host, password)
            .and_then(|mut client| client.try_call(&command).ok());
        reply.is_some_and(|reply| {
            reply.error().is_none() && parts.iter().all(|part| reply.text().contains(part))
        })
    }

    #[track_caller]
    fn wait_ready(&self, password: &str) {
        wait_until("all nodes to be ready", 2 * LONG, || {
            (0..self.nodes).all(|host| {
                let mut client = self.login(host, password);
                let nodes = client.as_mut().map(|it| it.call(&["CLUSTER", "NODES"]));
                let is_linked = nodes.is_some_and(|it| {
                    it.error().is_none() && it.text().matches(" connected").count() == self.nodes
                });
                is_linked
                    && self.says(host, password, ["CLUSTER", "INFO"], &["cluster_state:ok"])
                    && self.says(host, password, ["INFO", "health"], &["health_ready:1"])
            })
        });
    }

    fn cli(&self, host: usize, password: &str, words: &str) -> String {
        let line = format!("redis-cli --no-auth-warning -a {password} -c {words}");
        self.run(host, &program(&line)).success()
    }

    /// Waits until the first node has stored one derived bus secret, and so has ended any change.
    #[track_caller]
    fn wait_secret_settled(&self) {
        let stored = self.volume(0).join("nodes.conf.secret");
        wait_until("the bus to close", LONG, || {
            fs::read(&stored).is_ok_and(|it| it.len() == 64)
        });
    }

    /// Checks that the first node admits neither a client nor a node that lacks the password.
    #[track_caller]
    fn check_closed(&mut self, password: &str) {
        let reply = self.connect(0).unwrap().call(&["GET", "key"]);
        assert!(reply.error().is_some_and(|it| it.starts_with("NOAUTH")));
        let stranger = self.nodes;
        self.start(stranger, &program("eagledb --cluster-enabled yes"));
        assert!(self.comes_up(stranger));
        let first = self.network.hosts.address(0).to_string();
        let mut client = self.connect(stranger).unwrap();
        client
            .call(&["CLUSTER", "MEET", &first, "6379"])
            .assert_ok();
        let has_joined = || {
            let count = self
                .login(0, password)
                .unwrap()
                .cluster_info("cluster_known_nodes");
            count != self.nodes.to_string()
        };
        wait_until("an answer to MEET", LONG, || {
            has_joined() || self.says(0, password, ["INFO", "health"], &["finding_node_refused"])
        });
        assert!(!has_joined(), "a node without the password has joined");
        self.stop(stranger, Signal::KILL);
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for host in 0..=self.nodes {
            self.stop(host, Signal::KILL);
            if std::thread::panicking() {
                eprintln!("The log of host {host}:\n{}", self.log(host));
            }
        }
    }
}

fn program(line: &str) -> Container {
    Container {
        words: line.split(' ').map(String::from).collect(),
        ..Container::default()
    }
}

fn fetch(option: &str, name: &str) -> Option<PathBuf> {
    let folder = peers::fetch(option);
    if folder.is_none() {
        skip(format_args!("redis-tests/peers.sh cannot fetch {name}"));
    }
    Some(folder?.join(name))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// A release with three pods. It plays Helm and Kubernetes. A Secret with the name `a` has the value `secret-value-of-a`.
struct Release {
    site: Site,
    helm: PathBuf,
    config_maps: BTreeMap<String, Value>,
    /// The template that the running pods were made from.
    template: Value,
}

fn secret(name: &str) -> String {
    format!("secret-value-of-{name}")
}

impl Release {
    fn install(test: &str, values: &str) -> Option<Release> {
        let names = [0, 1, 2].map(|pod| format!("db-{pod}.{DOMAIN} {DOMAIN}"));
        let mut release = Release {
            helm: fetch("--helm", "helm")?,
            site: Site::new(test, &names)?,
            config_maps: BTreeMap::new(),
            template: Value::Null,
        };
        release.apply(&release.render(values));
        (0..3).for_each(|pod| release.start(pod));
        Some(release)
    }

    fn render(&self, values: &str) -> Vec<Value> {
        let template = |chart: PathBuf, values: &str| {
            let words = ["template", "db", chart.to_str().unwrap(), "--set", values];
            tool::run(&self.helm, &words, "", LONG).success()
        };
        let yaml = template(
            input("docker/helm/eagledb"),
            &format!("shards=3,replicas=0,{values}"),
        );
        // A second chart turns the YAML into JSON.
        let chart = self.site.folder.path().join("to-json");
        fs::create_dir_all(chart.join("templates")).unwrap();
        let to_json = r#"{{ range .Files.Get "yaml" | splitList "\n---\n" }}{{ print "\n---\n" (fromYaml . | toJson) }}{{ end }}"#;
        for (name, content) in [
            ("Chart.yaml", "{apiVersion: v2, name: a, version: 1.0.0}"),
            ("templates/a.yaml", to_json),
            ("yaml", &yaml),
        ] {
            fs::write(chart.join(name), content).unwrap();
        }
        let json = template(chart, "a=b");
        let objects = json.lines().filter(|line| line.starts_with('{'));
        objects
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    /// Applies the objects that are no hooks. The pods keep running.
    fn apply(&mut self, objects: &[Value]) {
        for object in objects.iter().filter(|it| hook(it, "").is_empty()) {
            match text(&object["kind"]) {
                "ConfigMap" => self.put(object),
                "StatefulSet" => self.template = object["spec"]["template"].clone(),
                _ => {}
            }
        }
    }

    fn put(&mut self, config_map: &Value) {
        let name = text(&config_map["metadata"]["name"]).to_owned();
        self.config_maps.insert(name, config_map["data"].clone());
    }

    /// Runs the hooks of a phase in Helm's order. The error is the output of the job that has failed.
    fn run_hooks(&mut self, objects: &[Value], phase: &str) -> Result<(), String> {
        let mut hooks = Vec::from_iter(objects.iter().filter(|it| hook(it, "").contains(phase)));
        hooks.sort_by_key(|it| hook(it, "-weight").parse::<i32>().unwrap_or(0));
        for object in &hooks {
            if object["kind"] == "ConfigMap" {
                self.put(object);
                continue;
            }
            let job = self
                .site
                .run(3, &self.container(&object["spec"]["template"], 3));
            if job.code != 0 {
                return Err(job.in_time().text);
            }
        }
        for object in hooks
            .iter()
            .filter(|it| hook(it, "-delete-policy").contains("hook-succeeded"))
        {
            self.config_maps.remove(text(&object["metadata"]["name"]));
        }
        Ok(())
    }

    fn container(&self, template: &Value, pod: usize) -> Container {
        let spec = &template["spec"]["containers"][0];
        let value = |variable: &Value| {
            let from = &variable["valueFrom"];
            let (map, field) = (
                &from["configMapKeyRef"],
                text(&from["fieldRef"]["fieldPath"]),
            );
            Some(match field {
                "metadata.name" => format!("db-{pod}"),
                "spec.nodeName" => format!("machine-{pod}"),
                "status.podIP" => self.site.network.hosts.address(pod).to_string(),
                _ if map.is_object() => {
                    let data = self.config_maps.get(text(&map["name"]));
                    assert!(data.is_some() || map["optional"] == true, "{variable}");
                    text(&data?[text(&map["key"])]).to_owned()
                }
                _ if from.is_object() => secret(text(&from["secretKeyRef"]["name"])),
                _ => text(&variable["value"]).to_owned(),
            })
        };
        let variables: BTreeMap<_, _> = items(&spec["env"])
            .filter_map(|it| Some((text(&it["name"]).to_owned(), value(it)?)))
            .collect();
        let expand = |word: &Value| {
            (variables.iter()).fold(text(word).to_owned(), |word, (name, value)| {
                word.replace(&format!("$({name})"), value)
            })
        };
        Container {
            words: items(&spec["args"]).map(expand).collect(),
            variables,
        }
    }

    fn start(&mut self, pod: usize) {
        self.site.start(pod, &self.container(&self.template, pod));
    }

    /// Kills a container, and starts it again. Returns whether it runs.
    fn crash(&mut self, pod: usize) -> bool {
        self.site.stop(pod, Signal::KILL);
        self.start(pod);
        self.site.comes_up(pod)
    }

    /// The steps of an upgrade after its first hooks. All pods accept `password` throughout.
    #[track_caller]
    fn finish_upgrade(&mut self, objects: &[Value], password: &str) {
        self.apply(objects);
        for pod in (0..3).rev() {
            self.site.stop(pod, Signal::TERM);
            self.start(pod);
            self.site.wait_ready(password);
        }
        self.run_hooks(objects, "post-upgrade").unwrap();
    }

    #[track_caller]
    fn upgrade(&mut self, values: &str, password: &str) {
        let objects = self.render(values);
        self.run_hooks(&objects, "pre-upgrade").unwrap();
        self.finish_upgrade(&objects, password);
    }
}

/// The annotation of a hook whose name has this ending.
fn hook<'a>(object: &'a Value, ending: &str) -> &'a str {
    text(&object["metadata"]["annotations"][format!("helm.sh/hook{ending}")])
}

fn the_chart_needs_only_a_password(preset: &str) {
    let values = format!("preset={preset},passwordSecret=a");
    let Some(mut release) = Release::install(&format!("chart-{preset}-"), &values) else {
        return;
    };
    let (old, new) = (secret("a"), secret("b"));
    release.site.wait_ready(&old);
    release.run_hooks(&release.render(&values), "test").unwrap();
    assert_eq!(release.site.cli(0, &old, "set key value"), "OK\n");
    // Without a preset, the bus closes once there are data.
    if preset.is_empty() {
        release.site.wait_secret_settled();
    }
    release.site.check_closed(&old);

    release.upgrade(
        &format!("preset={preset},passwordSecret=b,previousPasswordSecret=a"),
        &new,
    );
    release.site.check_closed(&new);
    assert_eq!(release.site.cli(0, &new, "get key"), "value\n");
}

#[test]
fn the_chart_closes_the_bus_without_a_preset() {
    the_chart_needs_only_a_password("");
}

#[test]
fn the_chart_closes_the_bus_with_the_preset_durable() {
    the_chart_needs_only_a_password("durable");
}

#[test]
fn the_chart_closes_the_bus_with_the_preset_cache() {
    the_chart_needs_only_a_password("cache");
}

#[test]
fn an_upgrade_closes_an_open_bus_and_keeps_the_cluster_whole() {
    let values = "preset=durable,passwordSecret=a";
    let open = format!("{values},extraArgs[0]=--cluster-bus-secret,extraArgs[1]=");
    let Some(mut release) = Release::install("chart-open-", &open) else {
        return;
    };
    release.site.wait_ready(&secret("a"));
    release.upgrade(values, &secret("a"));
    release.site.wait_secret_settled();
    release.site.check_closed(&secret("a"));
}

#[test]
fn a_first_password_closes_the_bus_and_no_pod_returns_without_it() {
    let Some(mut release) = Release::install("chart-first-", "preset=durable") else {
        return;
    };
    let password = secret("a");
    // Without a password, the default user accepts any.
    release.site.wait_ready(&password);
    let objects = release.render("preset=durable,passwordSecret=a");
    release.run_hooks(&objects, "pre-upgrade").unwrap();
    assert!(!release.crash(2), "the pod has returned without a password");
    release.finish_upgrade(&objects, &password);
    release.site.wait_secret_settled();
    release.site.check_closed(&password);
}

#[test]
fn a_pod_that_crashes_before_helm_applies_the_values_admits_no_retired_secret() {
    let Some(mut release) = Release::install(
        "chart-crash-",
        "passwordSecret=b,previousPasswordSecret=a,busSecret=x",
    ) else {
        return;
    };
    let password = secret("b");
    release.site.wait_ready(&password);

    let objects = release.render("passwordSecret=b,busSecret=x");
    release.run_hooks(&objects, "pre-upgrade").unwrap();
    assert!(release.crash(2));
    release.site.wait_ready(&password);
    assert!(release.site.login(2, &secret("a")).is_none());

    let objects = release.render("passwordSecret=b,busSecret=y");
    release.run_hooks(&objects, "pre-upgrade").unwrap();
    assert!(
        !release.crash(2),
        "the pod has returned with the old bus secret"
    );
    assert!(release.site.log(2).contains("ConfigMap db-upgrade"));
    release.finish_upgrade(&objects, &password);

    // An upgrade that is refused retires nothing, and neither does an earlier one once an upgrade has skipped the hooks.
    let objects = release.render("passwordSecret=b,busSecret=z,resources.limits.memory=1k");
    let refusal = release.run_hooks(&objects, "pre-upgrade").unwrap_err();
    assert!(refusal.contains("memory limit"), "{refusal}");
    assert!(release.crash(2));
    release.apply(&release.render("passwordSecret=b,busSecret=z"));
    assert!(release.crash(2));
}

#[test]
fn the_compose_file_needs_only_a_password() {
    const PASSWORD: &str = "the-password";
    let names = Vec::from_iter((1..=6).map(|number| format!("node-{number}")));
    let Some((compose, mut site)) =
        fetch("--compose", "docker-compose").zip(Site::new("compose-", &names))
    else {
        return;
    };
    let (variable, file) = (
        format!("REDISCLI_AUTH={PASSWORD}"),
        input("docker/compose.yml"),
    );
    let words = [
        "-i",
        &variable,
        // env would take a path with `=` for a variable.
        "/bin/sh",
        "-c",
        "exec \"$0\" \"$@\"",
        compose.to_str().unwrap(),
        "--env-file",
        "/dev/null",
        "--file",
        file.to_str().unwrap(),
        "config",
        "--format",
        "json",
    ];
    let rendered: Value =
        serde_json::from_str(&tool::run("env", &words, "", LONG).success()).unwrap();
    let services = Vec::from_iter(names.iter().map(|name| &rendered["services"][name]));
    let container = |service: &Value, words: Vec<&str>| Container {
        words: words.iter().map(|word| word.replace("$$", "$")).collect(),
        variables: serde_json::from_value(service["environment"].clone()).unwrap(),
    };
    for (host, service) in services.iter().enumerate() {
        site.start(
            host,
            &container(service, items(&service["command"]).map(text).collect()),
        );
    }
    site.wait_ready(PASSWORD);
    for (host, service) in services.iter().enumerate() {
        let check = container(
            service,
            vec!["sh", "-c", text(&service["healthcheck"]["test"][1])],
        );
        wait_until("the health check", LONG, || {
            site.run(host, &check).code == 0
        });
    }
    assert_eq!(site.cli(0, PASSWORD, "set key value"), "OK\n");
    wait_until("the replicas", LONG, || {
        let is_linked = |host: &usize| {
            site.says(
                *host,
                PASSWORD,
                ["INFO", "replication"],
                &["master_link_status:up"],
            )
        };
        (0..6).filter(is_linked).count() == 3
    });
    site.check_closed(PASSWORD);
}
