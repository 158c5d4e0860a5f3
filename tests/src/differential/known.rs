//! Where EagleDB is known to answer otherwise than Redis 8.0 or Valkey 9.1. `eagle-server/docs/dialects.md` tells users of them.

use super::reference::Reference;
use crate::Reply;

/// A difference is known if the request has all of `words`, and the two replies contain these texts.
struct Known {
    only_valkey: bool,
    words: &'static [&'static str],
    ours: &'static str,
    theirs: &'static str,
}

const fn both(words: &'static [&'static str], ours: &'static str, theirs: &'static str) -> Known {
    Known {
        only_valkey: false,
        words,
        ours,
        theirs,
    }
}

const fn valkey(words: &'static [&'static str], ours: &'static str, theirs: &'static str) -> Known {
    Known {
        only_valkey: true,
        ..both(words, ours, theirs)
    }
}

const KNOWN: &[Known] = &[
    // HELP has the lines of 7.0, with what has been added here.
    both(&["help"], "ubcommands are", "ubcommands are"),
    both(&["exec"], "ubcommands are", "ubcommands are"),
    // A request with two faults gets the error for the other one.
    both(&["command"], "command|getkeys", ""),
    both(&["debug", "object"], "", "Try DEBUG HELP"),
    valkey(&[], "not allowed from read-only scripts", "OOM command"),
    valkey(&[], "ACL failure in script", "OOM command"),
    valkey(&["exec"], "because of: OOM", "because of previous errors"),
    valkey(&["cluster"], "cluster|", "cluster support disabled"),
    valkey(&["syncslots"], "from script", "cluster support disabled"),
    both(&["command"], "Wrong number of args", "no key arguments"),
    valkey(&["config"], "must be between", "must be a memory value"),
    valkey(
        &["cluster"],
        "cluster support disabled",
        "read-only scripts",
    ),
    both(
        &["cluster", "replicate"],
        "cluster|replicate",
        "Wrong number of args",
    ),
    both(&["hsetex"], "unknown argument", "unknown argument"),
    valkey(
        &["command", "clusterscan"],
        "Invalid arguments",
        "no key arguments",
    ),
    // Valkey passes over surplus words, and lets what only nodes send into a transaction.
    valkey(&["client", "unblock"], "wrong number of arguments", ""),
    valkey(&["client", "pause"], "wrong number of arguments", ""),
    valkey(&["cluster", "syncslots"], "inside a transaction", "QUEUED"),
    // SET with IFEQ tells of the value, so it needs the right to read it. Valkey does not ask for that.
    valkey(&["set", "ifeq"], "No permissions to access", ""),
    valkey(&["getkeysandflags", "ifeq"], "access", "OW"),
    // Redis 8.0 checks no key of a PFMERGE without sources.
    both(&["pfmerge"], "No permissions to access", ""),
    // Of two STOREDIST it checks the first key, and writes the second.
    both(&["georadius", "storedist"], "No permissions to access", ""),
    // The flag of 7.0; the rights are the same.
    both(&["getkeysandflags", "sinterstore"], "RW", "OW"),
    // Lua is no module here, and there is no other engine.
    valkey(&["module", "list"], "", "lua"),
    // Vector sets are a module that comes with Redis 8.
    both(&["module", "list"], "", "vectorset"),
    valkey(&["script", "debug"], "script|debug", ""),
    valkey(
        &["function", "load"],
        "Error registering functions",
        "-ERR ",
    ),
    // They do not look at what follows a zero byte in a client's name.
    both(&["setname"], "cannot contain spaces", "OK"),
    // More is allowed here.
    both(&["hsetex", "nx"], "", "unknown argument"),
    both(&["hsetex", "xx"], "", "unknown argument"),
    both(&["maxmemory-samples"], "", "between 1 and 64"),
    valkey(&["lolwut"], "", "Use: LOLWUT"),
    // Valkey does not look whether a script's string is a number, and its scripts get maps in another order.
    valkey(&["object", "encoding"], "int", "an encoding"),
    valkey(&["lcs", "idx"], "table", "table"),
    valkey(&["eval", "lcs", "idx"], "matches", "matches"),
];

/// Whether the replies to a request with these `words`, in lower case, differ in a known way.
pub(super) fn is_known(
    reference: Reference,
    words: &[Vec<u8>],
    ours: &Reply,
    theirs: &Reply,
) -> bool {
    let (ours, theirs) = (format!("{ours:?}"), format!("{theirs:?}"));
    let has = |wanted: &&str| words.iter().any(|word| word == wanted.as_bytes());
    KNOWN.iter().any(|known| {
        (reference == Reference::Valkey91 || !known.only_valkey)
            && known.words.iter().all(has)
            && ours.contains(known.ours)
            && theirs.contains(known.theirs)
    })
}
