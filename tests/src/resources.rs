//! Helpers that make a running server short of threads, file descriptors or processor time, and that end the shortage again.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, geteuid, getrlimit};
use tempfile::TempDir;

use crate::replicas::LONG;
use crate::{Launch, Server, skip, tool};

/// Returns a command prefix that runs a program as a user to whom the limit on threads applies. The limit does not apply to root.
fn as_limited_user() -> Vec<&'static str> {
    let line = "setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=+dac_override --ambient-caps=+dac_override \
                --pdeathsig=KILL --";
    Vec::from_iter(if geteuid().is_root() { line } else { "env" }.split(' '))
}

/// Prepares the launch of a server that [`allow_threads`] and [`allow_descriptors`] can restrict.
pub fn limitable() -> Launch {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    launch.under(&as_limited_user())
}

/// Lets the server start threads only until its user has `count`. Returns `None` without root, because this user may have that many already.
pub fn with_threads_max(launch: Launch, count: usize) -> Option<Launch> {
    if !geteuid().is_root() {
        skip("only root may start a server as another user");
        return None;
    }
    let limit = format!("--nproc={count}");
    Some(launch.under(&[as_limited_user(), vec!["prlimit", &limit]].concat()))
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

/// A cgroup that belongs to this test. Drop the server that runs in the cgroup before you drop the cgroup.
pub struct ControlGroup(TempDir);

impl ControlGroup {
    /// Creates a cgroup whose processor time [`ControlGroup::allow_time`] can limit.
    pub fn create() -> Option<ControlGroup> {
        ControlGroup::of("cpu", |group| group.set_quota(None))
    }

    /// Creates a cgroup with a memory limit of `bytes`, like that of a container.
    pub fn with_memory(bytes: u64) -> Option<ControlGroup> {
        ControlGroup::of("memory", |group| group.set_memory(bytes))
    }

    /// Changes the memory limit of the existing cgroup. Returns whether the kernel has accepted the new limit.
    pub fn set_memory(&self, bytes: u64) -> bool {
        let limit = &bytes.to_string();
        self.set("memory.max", limit) || self.set("memory.limit_in_bytes", limit)
    }

    /// Creates a cgroup for `controller`, and calls `limit` to configure it. This needs root. Without root it returns `None`, and the test
    /// is skipped with a message.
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

    /// Changes `launch` so that the server starts inside this cgroup.
    pub fn contain(&self, launch: Launch) -> Launch {
        let members = self.0.path().join("cgroup.procs").display().to_string();
        launch.under(&["sh", "-c", "echo $$ >\"$0\" && exec \"$@\"", &members])
    }

    fn set(&self, name: &str, value: &str) -> bool {
        fs::write(self.0.path().join(name), value).is_ok()
    }

    /// Moves the server into this cgroup. If `is_allowed`, the server gets unlimited processor time. Otherwise it gets 3 % of a core.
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
        // Remove the directory directly. `TempDir` would first try to delete the files in it, and the files of a cgroup cannot be deleted.
        let _ = fs::remove_dir(self.0.path());
    }
}
