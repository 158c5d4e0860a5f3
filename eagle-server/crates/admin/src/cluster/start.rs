//! `eagledb cluster start`.

use super::control::{self, Caller, Control};
use super::manifest::Manifest;
use super::settings::{self, Settings};
use super::supervisor::Supervisor;
use super::{DEFAULT_DIR, READY_TIMEOUT, form, node};
use crate::access::Access;
use crate::layout::wait_until_synchronous;
use crate::outcome::{Failure, fail, program, say, warn};
use crate::waiting::wait_for;
use clap::Args;
use std::io;
use std::path::PathBuf;

const PORT_MAX: u32 = 55_535;

/// Start a local cluster, which runs until Ctrl-C and keeps its data for the next start.
///
/// A node that crashes is restarted while the others keep running. A node that is shut down stays down until `cluster
/// restart`.
///
/// `-- --requirepass PASSWORD` sets a password, which the nodes also use to authenticate to each other. Options after
/// `--` are not remembered for the next start, which fails if it would drop the password.
///
/// With --tls, clients and nodes use only TLS. A CA and certificates are generated in the cluster's directory `tls`,
/// and the cluster uses TLS as long as that directory exists. With --cacert, --cert and --key, the nodes use your
/// certificates instead.
#[derive(Args)]
pub struct Start {
    /// The number of primaries. Default: as at the last start, or 3.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000))]
    nodes: Option<u16>,
    /// The number of replicas of each primary. Default: as at the last start, or 0.
    #[arg(long, value_parser = clap::value_parser!(u16).range(0..=10))]
    replicas: Option<u16>,
    /// Start a primary, a replica and a witness with lossless failover, which answer clients of Sentinel for a service of
    /// this name. Default: as at the last start.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["nodes", "replicas"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    sentinel: Option<String>,
    /// The port of the first node's sentinel. The other nodes get the next ports. Without it, each node is a sentinel on its usual port.
    /// Default: as at the last start.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..65534))]
    sentinel_port: Option<u16>,
    /// The directory for the data and logs of the nodes.
    #[arg(long, default_value = DEFAULT_DIR)]
    dir: PathBuf,
    /// The port of the first node. The other nodes get the next ports. Bus ports are 10000 higher. Default: as at
    /// the last start, or 7000.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    base_port: Option<u16>,
    /// The port of the first node's status page and metrics. The other nodes get the next ports. Without it, no node
    /// serves them.
    #[arg(long)]
    metrics_port: Option<u16>,
    /// Server options for every node, as in `-- --maxclients 100`.
    #[arg(last = true)]
    options: Vec<String>,
    #[command(flatten)]
    access: Access,
}

impl Start {
    pub fn run(&self) -> Result<(), Failure> {
        let found =
            Manifest::read(&self.manifest_path()).map_err(|error| self.at_manifest(&error))?;
        let manifest = self.shape(found)?;
        control::check_unused(&self.dir)?;
        node::check_ports(&manifest, &self.dir, found.is_none())?;
        std::fs::create_dir_all(settings::folder(&self.dir, manifest.base_port))
            .map_err(|error| format!("can't create {}: {error}", self.dir.display()))?;
        let control = Control::open(&self.dir)?;
        if control.is_none() {
            warn(
                "the directory cannot hold a Unix socket, so `cluster stop` and `cluster restart` will not work.",
            );
        }
        let options = [self.service_options(&manifest)?, self.options.clone()].concat();
        let mut settings = Settings::new(&self.dir, manifest.base_port, &options, &self.access)?;
        settings.witness_port = manifest.witness_port();
        settings.sentinel_offset = (self.first_sentinel_port(&manifest)?)
            .map(|first| i32::from(first) - i32::from(manifest.base_port));
        settings.metrics_offset = self
            .metrics_port
            .map(|first| i32::from(first) - i32::from(manifest.base_port));
        self.check_lost_options(&settings)?;
        if let Some(advice) = eagle_base::build::advice() {
            say(&advice);
        }
        let mut supervisor = Supervisor::start(&settings, &self.dir, &manifest)?;
        let served = self
            .bring_up(&mut supervisor, &settings, &manifest, found.is_none())
            .and_then(|()| supervisor.run(control.as_ref()));
        let caller: Option<Caller> = match served {
            Ok(caller) => Some(caller),
            Err(failure) if failure.is_interrupted() => None,
            Err(failure) => return Err(failure),
        };
        say("\nStopping the cluster");
        drop((supervisor, control));
        say("Stopped.");
        if let Some(caller) = caller {
            caller.answer(&Ok("The cluster is stopped.".to_owned()));
        }
        Ok(())
    }

    /// Waits for the nodes, and forms a cluster from them unless that was done before.
    fn bring_up(
        &self,
        supervisor: &mut Supervisor<'_>,
        settings: &Settings,
        manifest: &Manifest,
        is_new: bool,
    ) -> Result<(), Failure> {
        let (ports, deaths) = supervisor.wait_until_ready()?;
        let formed_node = form::formed_node(settings, &ports)?;
        let is_formed = formed_node.is_some();
        if let Some(death) = deaths.first().filter(|_| !is_formed) {
            return fail(death.reason.clone());
        }
        // The manifest is written only now: if no node ever ran, the next start need not keep the same size.
        if is_new {
            manifest
                .write(&self.manifest_path())
                .map_err(|error| self.at_manifest(&error))?;
        }
        if !is_formed {
            form::form(settings, manifest)?;
            say(&format!(
                "{} slots assigned to {}",
                form::SLOTS,
                members(manifest)
            ));
        }
        // Prefer a node that is known to belong to the formed cluster. The first node may have lost its directory, and then knows nothing
        // about the cluster.
        let port = formed_node.unwrap_or(ports[0]);
        let state = match deaths.len() {
            0 => match wait_until_serving(supervisor, settings, manifest, &ports) {
                Ok(()) => "The cluster is ready: cluster_state:ok".to_owned(),
                // The cluster was formed earlier, but is not ready. Keep its nodes running, because the operator needs them to repair it.
                Err(failure) if is_formed && !failure.is_interrupted() => {
                    supervisor.look_after_nodes()?;
                    warn(&failure.to_string());
                    format!(
                        "The cluster is NOT READY. Its nodes keep running, and `cluster status -p {port}` names the cause."
                    )
                }
                Err(failure) => return Err(failure),
            },
            count => format!(
                "The cluster runs WITHOUT {count} of its {} nodes",
                manifest.node_count()
            ),
        };
        deaths
            .iter()
            .for_each(|death| supervisor.tell_left_down(death));
        say(&format!(
            "\n{state}\n{}",
            self.how_to_use(settings, manifest, port)
        ));
        Ok(())
    }

    /// Fails if an earlier start had a password and this start has none, and warns of a lost preset. The empty files `had-password` and
    /// `had-preset` record what earlier starts had.
    fn check_lost_options(&self, settings: &Settings) -> Result<(), Failure> {
        for (is_set, name, earlier) in [
            (settings.has_login, "password", "a password or users"),
            (settings.has_preset, "preset", "a preset"),
        ] {
            let mark = self.dir.join(format!("had-{name}"));
            if is_set {
                std::fs::write(&mark, "")
                    .map_err(|error| format!("{}: {error}", mark.display()))?;
            } else if mark.exists() {
                let loss = format!(
                    "this cluster had {earlier}, and this start gives it NO {}: options after `--` are not \
                     remembered. Give them again, or delete {} if you want no {name}.",
                    name.to_uppercase(),
                    mark.display()
                );
                if name == "password" {
                    return fail(loss);
                }
                warn(&loss);
            }
        }
        Ok(())
    }

    /// The name for clients of Sentinel, if the cluster has one. A file keeps it for the next start.
    fn service(&self, manifest: &Manifest) -> Result<Option<String>, Failure> {
        let file = self.dir.join("sentinel-name");
        let name = match &self.sentinel {
            _ if !manifest.has_witness => return Ok(None),
            Some(name) => std::fs::write(&file, name).map(|()| name.clone()),
            None => std::fs::read_to_string(&file),
        };
        let name = name.map_err(|error| format!("{}: {error}", file.display()))?;
        Ok(Some(name.trim().to_owned()))
    }

    /// Returns the sentinel port of the first node, or `None` if the sentinels have no separate ports. The port is saved in a file, so that
    /// the next start uses it too.
    fn first_sentinel_port(&self, manifest: &Manifest) -> Result<Option<u16>, Failure> {
        let file = self.dir.join("sentinel-port");
        let failed = |error: io::Error| format!("{}: {error}", file.display());
        match self.sentinel_port {
            Some(_) if !manifest.has_witness => return fail("--sentinel-port needs --sentinel"),
            Some(port) => std::fs::write(&file, port.to_string()).map_err(failed)?,
            None if !file.exists() => return Ok(None),
            None => {}
        }
        let port = std::fs::read_to_string(&file)
            .map_err(failed)?
            .trim()
            .parse();
        Ok(Some(port.map_err(io::Error::other).map_err(failed)?))
    }

    fn service_options(&self, manifest: &Manifest) -> Result<Vec<String>, Failure> {
        let options = |name: String| {
            [
                "--cluster-sentinel-name",
                &name,
                "--cluster-lossless",
                "yes",
            ]
            .map(str::to_owned)
        };
        Ok(self
            .service(manifest)?
            .into_iter()
            .flat_map(options)
            .collect())
    }

    fn manifest_path(&self) -> PathBuf {
        self.dir.join("cluster.manifest")
    }

    fn at_manifest(&self, error: &io::Error) -> String {
        format!("{}: {error}", self.manifest_path().display())
    }

    /// The size of the cluster: from the folder if there is one, else from the options.
    fn shape(&self, found: Option<Manifest>) -> Result<Manifest, Failure> {
        let base = found.unwrap_or(Manifest {
            nodes: 3,
            base_port: 7000,
            replicas: 0,
            has_witness: false,
        });
        let one = self.sentinel.as_ref().map(|_| 1);
        let wanted = Manifest {
            nodes: self.nodes.or(one).unwrap_or(base.nodes),
            base_port: self.base_port.unwrap_or(base.base_port),
            replicas: self.replicas.or(one).unwrap_or(base.replicas),
            has_witness: base.has_witness || one.is_some(),
        };
        if found.is_some() && wanted != base {
            return fail(format!(
                "{} holds a cluster of {} from port {}; start it without --nodes, --replicas, --sentinel and --base-port, \
                 or choose another --dir",
                self.dir.display(),
                members(&base),
                base.base_port
            ));
        }
        let last = u32::from(wanted.base_port) + wanted.node_count() - 1;
        if last > PORT_MAX {
            return fail(format!(
                "port {last} is too high: its bus port would be above 65535"
            ));
        }
        Ok(wanted)
    }

    fn how_to_use(&self, settings: &Settings, manifest: &Manifest, port: u16) -> String {
        let options = settings.access.options_to_type();
        let last_port = manifest.ports().last().unwrap_or(port);
        let order = |order: &str| control::command_line(&format!("{order} {last_port}"), &self.dir);
        let first = match (self.service(manifest), settings.sentinel_offset) {
            (Ok(Some(name)), Some(offset)) => (
                format!(
                    "redis-cli -p {}{options} sentinel get-master-addr-by-name {name}",
                    i32::from(port) + offset
                ),
                "find the primary; the next two ports are sentinels too",
            ),
            (Ok(Some(name)), None) => (
                format!("redis-cli -p {port}{options} sentinel get-master-addr-by-name {name}"),
                "find the primary; each port is a sentinel",
            ),
            _ => (
                format!("redis-cli -c -p {port}{options}"),
                "connect; any of the ports will do",
            ),
        };
        let mut lines = vec![
            first,
            (
                format!("{} cluster status -p {port}{options}", program()),
                "show roles, load and health",
            ),
            (order("stop"), "stop one node"),
            (order("restart"), "restart it"),
        ];
        if let Some(offset) = settings.metrics_offset {
            lines.push((
                format!("http://127.0.0.1:{}/", i32::from(port) + offset),
                "the status page",
            ));
        }
        // A command longer than this gets its comment on the line above instead of after it.
        const WIDTH_MAX: usize = 80;
        let widths = lines.iter().map(|(command, _)| command.len());
        let width = widths
            .filter(|width| *width <= WIDTH_MAX)
            .max()
            .unwrap_or(0);
        let row = |(command, purpose): &(String, &str)| match command.len() <= WIDTH_MAX {
            true => format!("  {command:width$}   # {purpose}\n"),
            false => format!("  # {purpose}\n  {command}\n"),
        };
        let mut text: String = lines.iter().map(row).collect();
        let mut node = settings.peer(port);
        if node.cluster_info().is_ok() && node.has_password() {
            text.push_str(
                "redis-cli and eagledb take the password from the variable REDISCLI_AUTH.\n",
            );
        }
        format!(
            "{text}Data and logs are in {}. Ctrl-C stops the cluster; this command starts it again.",
            self.dir.display()
        )
    }
}

fn wait_until_serving(
    supervisor: &mut Supervisor<'_>,
    settings: &Settings,
    manifest: &Manifest,
    ports: &[u16],
) -> Result<(), Failure> {
    for port in ports {
        let mut node = settings.peer(*port);
        wait_for("the cluster to come up", READY_TIMEOUT, || {
            supervisor.look_after_nodes()?;
            form::check_ok(&mut node, manifest)
        })?;
    }
    let linked = wait_for("the replicas", READY_TIMEOUT, || {
        supervisor.look_after_nodes()?;
        (ports.iter()).try_for_each(|port| form::check_link(&mut settings.peer(*port)))
    });
    match linked {
        // The primaries already serve clients, so a slow replica is no reason to stop the cluster.
        Err(failure) if !failure.is_interrupted() => warn(&failure.to_string()),
        Err(failure) => return Err(failure),
        Ok(()) => wait_until_synchronous(ports.iter().map(|port| settings.peer(*port)).collect())?,
    }
    Ok(())
}

fn members(manifest: &Manifest) -> String {
    match manifest.replicas {
        _ if manifest.has_witness => "a primary with a replica and a witness".to_owned(),
        0 => format!("{} nodes", manifest.nodes),
        1 => format!("{} nodes, each with a replica", manifest.nodes),
        replicas => format!("{} nodes, each with {replicas} replicas", manifest.nodes),
    }
}
