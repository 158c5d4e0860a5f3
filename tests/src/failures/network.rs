//! Separate hosts: network namespaces connected by a bridge, where packets can be dropped, lost and delayed.
//!
//! Everything is inside namespaces created for this purpose. The machine's own interfaces, routes and firewall are
//! never changed. Without the necessary rights or tools, all hosts are the machine itself, and the network has no
//! faults.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::{Client, tool};

/// The number of a host.
pub type Host = usize;

const PREFIX: &str = "eagle-fail-";
/// The time limit for a command that configures the network.
const LIMIT: Duration = Duration::from_secs(20);
/// The output of a host with a slow connection. At full load, packets wait for up to half a second and are then
/// dropped.
const SLOW_LINE: &str = "tbf rate 1mbit burst 4kb latency 500ms";
/// The output of a host with a narrow link, over which a large value takes seconds.
const NARROW_LINE: &str = "tbf rate 100mbit burst 64kb latency 50ms";

/// The present faults of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// No packets get from the first host to the second.
    pub cut: BTreeSet<(Host, Host)>,
    /// The percentage of packets to a host that are lost.
    pub lossy: BTreeSet<(Host, u8)>,
    /// Packets from these hosts are delayed.
    pub slow: BTreeSet<Host>,
    /// These hosts have a narrow link.
    pub narrow: BTreeSet<Host>,
    /// No packets get from the first host to this TCP port of the second.
    pub blocked: BTreeSet<(Host, Host, u16)>,
}

impl Conditions {
    fn line(&self, host: Host) -> Option<&'static str> {
        let slow = self.slow.contains(&host).then_some(SLOW_LINE);
        slow.or(self.narrow.contains(&host).then_some(NARROW_LINE))
    }
}

/// How to reach the hosts.
#[derive(Clone, Debug)]
pub struct Hosts {
    /// The prefix of the namespaces' names; `None` if all hosts are this machine.
    prefix: Option<String>,
}

/// The hosts and what connects them.
#[derive(Debug)]
pub struct Network {
    pub hosts: Hosts,
    count: usize,
    conditions: Conditions,
}

impl Hosts {
    fn name(&self, part: &str) -> String {
        format!("{}{part}", self.prefix.as_deref().unwrap_or_default())
    }

    /// The address of a host.
    pub fn address(&self, host: Host) -> Ipv4Addr {
        match self.prefix {
            Some(_) => Ipv4Addr::new(10, 77, 0, 1 + host as u8),
            None => Ipv4Addr::LOCALHOST,
        }
    }

    /// The command that runs a program on a host; the program's command line is appended.
    pub fn on(&self, host: Host) -> Vec<String> {
        match self.prefix {
            Some(_) => {
                let name = self.name(&host.to_string());
                ["ip", "netns", "exec", &name].map(str::to_owned).to_vec()
            }
            None => Vec::new(),
        }
    }

    /// Connects from a host. `limit` applies to the connection, and then to each reply.
    pub fn connect(&self, from: Host, to: SocketAddr, limit: Duration) -> io::Result<Client> {
        Client::over(self.open(from, to, limit)?, limit, None)
    }

    pub(super) fn open(
        &self,
        from: Host,
        to: SocketAddr,
        limit: Duration,
    ) -> io::Result<TcpStream> {
        if self.prefix.is_none() {
            return TcpStream::connect_timeout(&to, limit);
        }
        let path = Path::new("/run/netns").join(self.name(&from.to_string()));
        // A socket stays in the namespace in which it was created. The thread that entered the namespace ends.
        let connect = move || {
            let namespace = File::open(path)?;
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            TcpStream::connect_timeout(&to, limit)
        };
        let entered = std::thread::spawn(connect);
        entered.join().expect("connecting does not panic")
    }
}

impl Network {
    /// Creates `count` hosts. If that fails, that counts as a skip, and all hosts are this machine.
    pub fn new(count: usize) -> Network {
        Network::named("", count)
    }

    /// The same beside other networks of this process, which have other names.
    pub fn named(name: &str, count: usize) -> Network {
        let mut network = Network {
            hosts: Hosts {
                prefix: Some(format!("{PREFIX}{}-{name}", std::process::id())),
            },
            count,
            conditions: Conditions::default(),
        };
        remove_left_over();
        if let Err(why) = network.build() {
            crate::skip(format_args!("no network namespaces: {why}"));
            network.remove();
            network.hosts.prefix = None;
        }
        network
    }

    /// Whether faults of the network are possible.
    pub fn has_faults(&self) -> bool {
        self.hosts.prefix.is_some()
    }

    fn build(&mut self) -> Result<(), String> {
        let hub = self.hosts.name("hub");
        let on_hub = |line: &str| ip(&format!("-n {hub} {line}"));
        ip(&format!("netns add {hub}"))?;
        on_hub("link add name bridge type bridge")?;
        on_hub("link set bridge up")?;
        for host in 0..self.count {
            let name = self.hosts.name(&host.to_string());
            ip(&format!("netns add {name}"))?;
            on_hub(&format!(
                "link add name host{host} type veth peer name eth0 netns {name}"
            ))?;
            on_hub(&format!("link set host{host} master bridge up"))?;
            let address = self.hosts.address(host);
            ip(&format!("-n {name} address add {address}/24 dev eth0"))?;
            ip(&format!("-n {name} link set lo up"))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            let hook = "type filter hook input priority 0;";
            self.filter(
                host,
                &format!("table inet eagle {{\nchain input {{\n{hook}\n}}\n}}\n"),
            )?;
        }
        Ok(())
    }

    /// Sets the faults of the network.
    pub fn set(&mut self, conditions: Conditions) {
        for host in 0..self.count {
            let rules = rules_of(&conditions, host, self);
            if rules != rules_of(&self.conditions, host, self) {
                let text = format!("flush chain inet eagle input\n{rules}");
                self.filter(host, &text).expect("nft knows these rules");
            }
            if conditions.line(host) != self.conditions.line(host) {
                let name = self.hosts.name(&host.to_string());
                let line = match conditions.line(host) {
                    Some(line) => format!("replace dev eth0 root {line}"),
                    None => "del dev eth0 root".to_owned(),
                };
                run("tc", &format!("-n {name} qdisc {line}"), "").expect("tc knows tbf");
            }
        }
        self.conditions = conditions;
    }

    /// Runs a command that configures a host's network, such as `ip` or `nft`, with `input`.
    #[track_caller]
    pub fn configure(&self, host: Host, line: &str, input: &str) {
        assert!(
            self.has_faults(),
            "this machine's own network stays as it is"
        );
        let line = format!("{} {line}", self.hosts.on(host)[1..].join(" "));
        run("ip", &line, input).expect("the host can be configured");
    }

    /// Passes `text` to nft on a host.
    fn filter(&self, host: Host, text: &str) -> Result<(), String> {
        let words = self.hosts.on(host);
        run(
            &words[0],
            &format!("{} nft -f -", words[1..].join(" ")),
            text,
        )
    }

    fn remove(&self) {
        let hosts = (0..self.count).map(|host| host.to_string());
        for part in hosts.chain(["hub".to_owned()]) {
            // It may never have been created.
            let _ = ip(&format!("netns del {}", self.hosts.name(&part)));
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if self.hosts.prefix.is_some() {
            self.remove();
        }
    }
}

fn rules_of(conditions: &Conditions, host: Host, network: &Network) -> String {
    rules(conditions, host, |host| network.hosts.address(host))
}

/// The packets that a host must drop.
fn rules(conditions: &Conditions, host: Host, address: impl Fn(Host) -> Ipv4Addr) -> String {
    let rule = |what: String| format!("add rule inet eagle input {what} drop\n");
    let cut = conditions.cut.iter().filter(|(_, to)| *to == host);
    let cut = cut.map(|(from, _)| rule(format!("ip saddr {}", address(*from))));
    let lossy = conditions.lossy.iter().filter(|(to, _)| *to == host);
    let lossy =
        lossy.map(|(_, percent)| rule(format!("iif eth0 numgen random mod 100 < {percent}")));
    let blocked = conditions.blocked.iter().filter(|(_, to, _)| *to == host);
    let blocked = blocked
        .map(|(from, _, port)| rule(format!("ip saddr {} tcp dport {port}", address(*from))));
    cut.chain(lossy).chain(blocked).collect()
}

fn ip(line: &str) -> Result<(), String> {
    run("ip", line, "")
}

fn run(program: &str, line: &str, input: &str) -> Result<(), String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let finished = tool::run(program, &words, input, LIMIT);
    match finished.code {
        0 => Ok(()),
        code => Err(format!("{program} {line}: exit {code}\n{}", finished.text)),
    }
}

/// Removes namespaces left by processes that were killed.
fn remove_left_over() {
    let Ok(names) = std::fs::read_dir("/run/netns") else {
        return;
    };
    for name in names.flatten() {
        let name = name.file_name().to_string_lossy().into_owned();
        let owner = name
            .strip_prefix(PREFIX)
            .and_then(|rest| rest.split_once('-'));
        let is_number =
            |pid: &str| !pid.is_empty() && pid.bytes().all(|byte| byte.is_ascii_digit());
        if let Some((pid, _)) = owner
            && is_number(pid)
            && !Path::new("/proc").join(pid).exists()
        {
            // Another process may have removed it meanwhile.
            let _ = ip(&format!("netns del {name}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_drops_what_it_must_not_hear() {
        let conditions = Conditions {
            cut: [(0, 1), (2, 1), (1, 2)].into(),
            lossy: [(2, 30)].into(),
            ..Conditions::default()
        };
        let rules = |host| {
            rules(&conditions, host, |host| {
                Ipv4Addr::new(10, 0, 0, host as u8)
            })
        };
        assert_eq!(rules(0), "");
        assert_eq!(
            rules(1),
            "add rule inet eagle input ip saddr 10.0.0.0 drop\nadd rule inet eagle input ip saddr 10.0.0.2 drop\n"
        );
        assert_eq!(
            rules(2),
            "add rule inet eagle input ip saddr 10.0.0.1 drop\n\
             add rule inet eagle input iif eth0 numgen random mod 100 < 30 drop\n"
        );
    }
}
