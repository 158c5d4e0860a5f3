//! The checks (gates) that a request must pass before it runs or is queued, in order.

use super::headroom;
use super::young_script;
use crate::cluster::route::Route;
use crate::command::request::blocking;
use crate::command::request::context::Flow;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::namespace;
use crate::command::request::permission;
use crate::command::request::spec::Flags;
use crate::command::request::table::{Entry, Lookup, queued_entry, table};
use crate::command::run::batch::Batch;
use crate::command::run::pause::{pause, queue_has};
use crate::command::run::redirect;
use crate::command::run::routing;
use crate::command::run::script;
use crate::command::service::evict::{Evictor, Room};
use crate::command::service::follow;
use crate::command::service::replication::lacks_replicas;
use crate::config::{Config, Permission};
use crate::node::Node;
use crate::session::Session;
use eagle_core::resp::Protocol;
use eagle_core::store::Access;
use std::sync::atomic::Ordering;

/// The result of the checks.
pub(in crate::command) enum Verdict {
    Pass(&'static Entry),
    Refuse(Option<&'static Entry>, CommandError),
    /// An HTTP request: a web page may have made a browser send it. Nothing more from this connection may run.
    HangUp,
    /// Clients are paused, or a script has just begun: try the same request again later.
    Wait(Flow),
}

/// A request as the gates see it.
struct GateRequest<'a, 'b> {
    batch: &'a Batch<'b>,
    session: &'a Session,
    entry: &'static Entry,
    argv: &'a [&'a [u8]],
    /// The flags of the command, or of the script it runs.
    flags: Flags,
}

/// The gates for all requests. Order matters: a client learns only of the first reason, and must learn nothing about
/// keys before it is authenticated.
#[inline]
fn pass_gates(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    permitted(request)?;
    authenticated(request)?;
    allowed_in_multi(request)?;
    allowed_to_user(request)?;
    allowed_in_namespace(request)
}

/// The gates for requests that run on this node. If one refuses a request whose keys are elsewhere, the client is
/// redirected all the same.
#[inline]
fn pass_gates_here(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    memory(request)?;
    on_disk(request)?;
    followed(request)?;
    served_by_replica(request)?;
    allowed_among_messages(request)?;
    loaded(request)?;
    not_busy(request)?;
    kept_from_data(request)
}

#[inline]
pub(in crate::command) fn admit(batch: &Batch<'_>, session: &Session, argv: &[&[u8]]) -> Verdict {
    let found = match table().lookup(argv) {
        Lookup::Unknown if session.is_primary => renamed(session, argv),
        found => found,
    };
    let entry = match found {
        Lookup::Found(entry) => entry,
        Lookup::Unknown if is_http(argv[0]) => return Verdict::HangUp,
        Lookup::Unknown => return Verdict::Refuse(None, errors::unknown_command(argv)),
        Lookup::UnknownSubcommand(entry) => {
            return Verdict::Refuse(
                Some(entry),
                errors::unknown_subcommand(entry.command.name, argv[1]),
            );
        }
    };
    if !entry.command.accepts(argv.len()) {
        return Verdict::Refuse(Some(entry), errors::wrong_arity(&entry.full_name));
    }
    let request = GateRequest {
        batch,
        session,
        entry,
        argv,
        flags: script::effective_flags(&batch.thread.node, entry, argv),
    };
    if session.is_primary {
        // The primary has executed all of its requests already.
        return pause(batch, session, entry, request.flags)
            .map_or(Verdict::Pass(entry), Verdict::Wait);
    }
    if let Err(error) = pass_gates(&request) {
        return Verdict::Refuse(Some(entry), error);
    }
    if let Err(error) = pass_gates_here(&request) {
        return match is_elsewhere(&request) {
            true => Verdict::Pass(entry),
            false => Verdict::Refuse(Some(entry), error),
        };
    }
    if request.flags.has(Flags::ALLOW_BUSY)
        && let Some(flow) = young_script::wait(&batch.thread.node, session, entry)
    {
        return Verdict::Wait(flow);
    }
    if batch.config.memory.maxmemory != 0
        && let Some(flow) = headroom::before(batch, session, entry, argv)
    {
        return Verdict::Wait(flow);
    }
    match pause(batch, session, entry, request.flags) {
        Some(flow) => Verdict::Wait(flow),
        None => Verdict::Pass(entry),
    }
}

/// What a request of a primary or a file means that has no meaning by the present names. Files must be read whatever
/// `rename-command` says, and so must those requests of a primary that say where others belong. As in Redis, all others
/// are refused.
#[cold]
fn renamed(session: &Session, argv: &[&[u8]]) -> Lookup {
    const FRAME: [&str; 5] = ["multi", "exec", "select", "ping", "replconf"];
    let is = |name: &&str| argv[0].eq_ignore_ascii_case(name.as_bytes());
    match session.is_file || FRAME.iter().any(is) {
        true => table().lookup_written(argv),
        false => Lookup::Unknown,
    }
}

/// Whether the request will be redirected or forwarded.
#[cold]
fn is_elsewhere(request: &GateRequest<'_, '_>) -> bool {
    let batch = request.batch;
    let thread = batch.thread;
    let Some(cluster) = &thread.node.cluster else {
        return false;
    };
    if routing::is_on(&batch.config, request.session) && allowed_among_messages(request).is_err() {
        return false;
    }
    // The requests of a section concern a slot that is served here.
    if batch.section.is_some() {
        return false;
    }
    // A script on this thread uses the worker, so we cannot find out.
    let Ok(mut worker) = thread.worker.try_borrow_mut() else {
        return false;
    };
    let keyspace = &thread.node.keyspace;
    let view = keyspace.view(&mut worker, batch.guard, Access::LockFree, batch.now_ms);
    let GateRequest {
        session,
        entry,
        argv,
        ..
    } = *request;
    redirect::decide(&cluster.topology(), batch, session, entry, argv, &view) != Route::Here
}

/// Refuses commands that could harm the server, unless the configuration allows them.
#[inline]
fn permitted(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if request.entry.has(Flags::PROTECTED) {
        permitted_by_configuration(request)
    } else {
        Ok(())
    }
}

#[cold]
fn permitted_by_configuration(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let security = &request.batch.config.security;
    let (name, directive, permission) = match request.entry.command.name {
        "debug" => (
            "DEBUG",
            "enable-debug-command",
            security.enable_debug_command,
        ),
        _ => (
            "MODULE",
            "enable-module-command",
            security.enable_module_command,
        ),
    };
    let allowed = match permission {
        Permission::Everybody => true,
        Permission::Nobody => false,
        Permission::Local => request.session.info.is_local(),
    };
    if allowed {
        return Ok(());
    }
    Err(CommandError::owned(format!(
        "ERR {name} command not allowed. If the {directive} option is set to \"local\", you can run it from a local \
         connection, otherwise you need to set this option in the configuration file, and then restart the server."
    )))
}

/// Whether a line of an HTTP request starts with this word: `POST`, or `Host:` on the second line.
fn is_http(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:")
}

#[inline]
fn authenticated(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let open = request.session.authenticated
        || request.entry.has(Flags::NO_AUTH)
        || request.batch.thread.node.acl.default_user().is_open();
    if open { Ok(()) } else { Err(errors::NO_AUTH) }
}

#[inline]
fn allowed_in_multi(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if !request.session.in_multi() {
        return Ok(());
    }
    let (entry, manners) = (request.entry, request.batch.config.manners());
    errors::refused_in_multi(&entry.full_name, entry.has(Flags::NO_MULTI), manners)
        .map_or(Ok(()), Err)
}

/// Some commands name keys outside of the client's namespace.
#[inline]
fn allowed_in_namespace(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    match request.session.namespace() {
        None => Ok(()),
        Some(_) => namespace::refusal(request.entry).map_or(Ok(()), Err),
    }
}

/// Checks the ACL rules of the client's user.
#[inline]
fn allowed_to_user(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if request.session.user.is_unrestricted() {
        return Ok(());
    }
    allowed_by_rules(request)
}

#[inline(never)]
fn allowed_by_rules(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let GateRequest {
        batch,
        session,
        entry,
        argv,
        ..
    } = *request;
    let Err(denial) = permission::check(session, &batch.config, entry, argv) else {
        return Ok(());
    };
    let (node, context) = (&batch.thread.node, permission::denial_context(session));
    permission::note_denial(node, session, entry, argv, denial, context, batch.now_ms);
    Err(permission::refusal(denial, session, &batch.config, entry))
}

/// `maxmemory`: evicts keys, or refuses commands that need memory. A full pool is detected by the write itself.
#[inline]
fn memory(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if request.batch.config.memory.maxmemory == 0 {
        return Ok(());
    }
    memory_within_limit(request)
}

/// Whether the data is within `maxmemory` and the pool has free pages, so that no room must be made before the next
/// command.
#[inline]
pub(in crate::command) fn has_room(node: &Node, config: &Config) -> bool {
    let bytes_max = config.memory.maxmemory;
    bytes_max == 0 || node.bounded_bytes() <= bytes_max && !node.keyspace.headroom().is_short()
}

#[inline(never)]
fn memory_within_limit(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let batch = request.batch;
    // There was room a moment ago, and eviction waits for slots, which must not happen in a section.
    if batch.section.is_some() {
        return Ok(());
    }
    // Nothing is evicted from a dataset that is being loaded.
    if batch.thread.node.loading.is_shown() {
        return Ok(());
    }
    let thread = batch.thread;
    // While a script on this thread uses the worker, no command that needs memory is served.
    let Ok(mut worker) = thread.worker.try_borrow_mut() else {
        return Ok(());
    };
    let mut evictor = Evictor {
        node: &thread.node,
        worker: &mut worker,
        candidates: &mut thread.candidates.borrow_mut(),
        turn: Some(&thread.turn),
    };
    let room = evictor.make_room(&batch.config, batch.now_ms);
    if room == Room::None && denies_oom(request) {
        thread.node.health.maxmemory_refusals.note(batch.now_ms);
        return Err(errors::OUT_OF_MEMORY);
    }
    Ok(())
}

/// Refuses writes while snapshots are configured and fail, or the append-only file fails. Errors in the log alone
/// might go unnoticed.
#[inline]
fn on_disk(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if !request.batch.thread.node.saving.is_troubled() {
        return Ok(());
    }
    on_failing_disk(request)
}

#[cold]
fn on_failing_disk(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let batch = request.batch;
    let persistence = &batch.config.persistence;
    let node = &batch.thread.node;
    let is_asked_for = persistence.stop_writes_on_bgsave_error
        && !persistence.save.is_empty()
        && node.saving.has_failed();
    let name = request.entry.command.name;
    let writes = request.flags.has(Flags::WRITE)
        || name == "ping"
        || (name == "exec" && queue_has(&request.batch.thread.node, request.session, Flags::WRITE));
    if is_asked_for && writes {
        return Err(errors::SNAPSHOTS_FAIL);
    }
    if writes && let Some(error) = node.append_log.failure() {
        return Err(CommandError::owned(format!(
            "MISCONF Errors writing to the AOF file: {error}"
        )));
    }
    Ok(())
}

/// `min-replicas-to-write`: refuses writes that too few replicas would have.
#[inline]
fn followed(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if request.batch.config.replication.min_replicas_to_write == 0 {
        return Ok(());
    }
    followed_by_enough(request)
}

#[inline(never)]
fn followed_by_enough(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let batch = request.batch;
    let writes = request.flags.has(Flags::WRITE)
        || (request.entry.command.name == "exec"
            && queue_has(&request.batch.thread.node, request.session, Flags::WRITE));
    if writes && lacks_replicas(&batch.thread.node, &batch.config) {
        return Err(errors::NO_REPLICAS);
    }
    Ok(())
}

/// On a replica: refuses writes, which only its primary may send, and reads of stale data if the configuration says
/// so.
#[inline]
fn served_by_replica(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if !request.batch.thread.node.following.is_replica() {
        return Ok(());
    }
    let is_exec = request.entry.command.name == "exec";
    if is_exec || request.entry.command.runs_script() {
        // It may write without saying so. If the cluster has made this node a primary, that must hold before it does.
        follow::follow_cluster(&request.batch.thread.node);
    }
    let writes = request.flags.has(Flags::WRITE)
        || (is_exec && queue_has(&request.batch.thread.node, request.session, Flags::WRITE));
    let reads = request.flags.has(Flags::READONLY)
        || (is_exec && queue_has(&request.batch.thread.node, request.session, Flags::READONLY));
    if (writes || (reads && !request.session.readonly))
        && let Some(error) =
            blocking::redirection(&request.batch.thread.node, &request.session.info)
    {
        return Err(error);
    }
    let needs_data =
        !request.flags.has(Flags::STALE) || (is_exec && queue_lacks(request, Flags::STALE));
    follow::allowed(
        &request.batch.thread.node,
        &request.batch.config,
        needs_data,
        writes,
    )
}

/// Refuses data commands of a client that is a replica: it gets the data by replication. Also, it is never paused.
#[inline]
fn kept_from_data(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    const OF_DATA: [Flags; 3] = [Flags::WRITE, Flags::READONLY, Flags::MAY_REPLICATE];
    let is_replica = request.session.info.is_replica.load(Ordering::Relaxed);
    if is_replica && OF_DATA.iter().any(|flag| request.flags.has(*flag)) {
        return Err(CommandError::new(
            "ERR Replica can't interact with the keyspace",
        ));
    }
    Ok(())
}

/// Commands that a RESP2 client may run while it is subscribed. It could not tell the replies of others from messages.
const AMONG_MESSAGES: &[&str] = &[
    "ping",
    "subscribe",
    "ssubscribe",
    "sunsubscribe",
    "unsubscribe",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
];

#[inline]
fn allowed_among_messages(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let info = &request.session.info;
    if !info.subscriptions.any()
        || info.protocol() == Protocol::Resp3
        || AMONG_MESSAGES.contains(&&*request.entry.full_name)
    {
        return Ok(());
    }
    Err(CommandError::owned(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context",
        request.entry.full_name
    )))
}

/// While a dataset is being loaded: refuses commands that need it.
#[inline]
fn loaded(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    let loading = &request.batch.thread.node.loading;
    if loading.is_aside() && request.flags.has(Flags::NO_ASYNC_LOADING) {
        return Err(errors::LOADING);
    }
    if !loading.is_shown() {
        return Ok(());
    }
    if needs_dataset(request) {
        return Err(errors::LOADING);
    }
    Ok(())
}

fn needs_dataset(request: &GateRequest<'_, '_>) -> bool {
    let is_exec = request.entry.command.name == "exec";
    !request.flags.has(Flags::LOADING) || (is_exec && queue_lacks(request, Flags::LOADING))
}

/// While a slow script runs: only serves commands that may end it.
#[inline]
fn not_busy(request: &GateRequest<'_, '_>) -> Result<(), CommandError> {
    if request.flags.has(Flags::ALLOW_BUSY) {
        return Ok(());
    }
    let node = &request.batch.thread.node;
    match node.scripts.running.busy() {
        // The script may come from an append-only file that is being loaded, which clients have not been told of yet.
        Some(_) if node.loading.is_quiet() && needs_dataset(request) => Err(errors::LOADING),
        Some(kind) => Err(script::busy(kind)),
        None => Ok(()),
    }
}

/// Whether the request needs memory. A transaction's queue does when it grows, whatever the command.
fn denies_oom(request: &GateRequest<'_, '_>) -> bool {
    match request.entry.command.name {
        "exec" => queue_has(&request.batch.thread.node, request.session, Flags::DENYOOM),
        "discard" | "quit" | "reset" => false,
        _ => request.flags.has(Flags::DENYOOM) || request.session.multi.is_some(),
    }
}

/// Whether any queued command lacks this flag.
fn queue_lacks(request: &GateRequest<'_, '_>, flag: Flags) -> bool {
    let multi = request.session.multi.as_ref();
    multi.is_some_and(|multi| {
        let mut queue = multi.queue().iter();
        queue.any(|queued| !queued_entry(queued).has(flag))
    })
}
