//! Taking threads, descriptors or processor time from a running server, and giving them back.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, geteuid, getrlimit};
use tempfile::TempDir;

use crate::replicas::LONG;
use crate::{Launch, Server, skip, tool};

/// Runs a program as a user that the limit of tasks applies to. Root is exempt from it.
fn as_limited_user() -> Vec<&'static str> {
    let line = "setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=+dac_override --ambient-caps=+dac_override \
                --pdeathsig=KILL --";
    Vec::from_iter(if geteuid().is_root() { line } else { "env" }.split(' '))
}

/// A server for [`allow_threads`] and [`allow_descriptors`].
pub fn limitable() -> Launch {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    launch.under(&as_limited_user())
}

fn set_limit(server: &Server, name: &str, limit: Option<u64>) {
    let limit = limit.map_or("unlimited".to_owned(), |limit| limit.to_string());
    let limit = format!("--{name}={limit}:");
    let pid = server.pid().as_raw_pid().to_string();
    let line = [as_limited_user(), vec!["prlimit", "--pid", &pid, &limit]].concat();
    tool::run(line[0], &line[1..], "", LONG).success();
}

/// Sets whether the server can start threads.
pub fn allow_threads(server: &Server, is_allowed: bool) {
    let usual = getrlimit(Resource::Nproc).current;
    set_limit(server, "nproc", if is_allowed { usual } else { Some(1) });
}

/// Sets whether the server can open files and sockets.
pub fn allow_descriptors(server: &Server, is_allowed: bool) {
    let usual = getrlimit(Resource::Nofile).current;
    set_limit(server, "nofile", if is_allowed { usual } else { Some(3) });
}

/// A cgroup of the test's own. Drop it after its server.
pub struct ControlGroup(TempDir);

impl ControlGroup {
    /// A group for [`ControlGroup::allow_time`].
    pub fn create() -> Option<ControlGroup> {
        ControlGroup::of("cpu", |group| group.set_quota(None))
    }

    /// A group with a limit of memory, as a container has.
    pub fn with_memory(bytes: u64) -> Option<ControlGroup> {
        ControlGroup::of("memory", |group| group.set_memory(bytes))
    }

    /// Changes the limit of memory in place. Returns whether the kernel has taken it.
    pub fn set_memory(&self, bytes: u64) -> bool {
        let limit = &bytes.to_string();
        self.set("memory.max", limit) || self.set("memory.limit_in_bytes", limit)
    }

    /// That needs root; otherwise the test is skipped with a message.
    fn of(controller: &str, limit: impl Fn(&ControlGroup) -> bool) -> Option<ControlGroup> {
        let roots = [controller, ""].map(|below| Path::new("/sys/fs/cgroup").join(below));
        let root = roots.iter().find(|root| root.join("cgroup.procs").exists());
        let folder = root.and_then(|root| TempDir::with_prefix_in("eagledb-test-", root).ok());
        let group = folder.map(ControlGroup).filter(limit);
        if group.is_none() {
            skip(format_args!(
                "no cgroup with a limit of {controller} can be created"
            ));
        }
        group
    }

    /// Has a server start in this group.
    pub fn contain(&self, launch: Launch) -> Launch {
        let members = self.0.path().join("cgroup.procs").display().to_string();
        launch.under(&["sh", "-c", "echo $$ >\"$0\" && exec \"$@\"", &members])
    }

    fn set(&self, name: &str, value: &str) -> bool {
        fs::write(self.0.path().join(name), value).is_ok()
    }

    /// Gives the server all the processor time that it wants, or 3 % of a core.
    pub fn allow_time(&self, server: &Server, is_allowed: bool) {
        let pid = server.pid().as_raw_pid().to_string();
        fs::write(self.0.path().join("cgroup.procs"), pid).expect("the server runs");
        assert!(self.set_quota((!is_allowed).then_some("3000")));
    }

    fn set_quota(&self, micros: Option<&str>) -> bool {
        let set = |name, none| self.set(name, micros.unwrap_or(none));
        set("cpu.max", "max") || set("cpu.cfs_quota_us", "-1")
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        // `TempDir` would begin with the files, which cannot be removed.
        let _ = fs::remove_dir(self.0.path());
    }
}
