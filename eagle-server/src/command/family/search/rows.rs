//! The rows of the FT commands.

use super::{config, cursor, define, dictionary, documents, query};
use crate::command::request::forwarding::{Forwarding, Merge};
use crate::command::request::spec::{
    Categories, Command, Docs, Family, Flags, Handler, KeyFlags, KeySpec, Scope, Traits,
};

pub(in crate::command::family) const FAMILY: Family = Family {
    name: "search",
    commands: &[
        &CREATE,
        &ALTER,
        &DROPINDEX,
        &DROP,
        &ALIASADD,
        &ALIASUPDATE,
        &ALIASDEL,
        &describer(
            "ft.aliaslist",
            2,
            define::aliases,
            docs("List the aliases of an index", "index:string"),
        ),
        &SYNUPDATE,
        &describer(
            "ft.syndump",
            2,
            define::synonyms,
            docs("List the synonyms of an index", "index:string"),
        ),
        &describer("ft._list", 1, define::list, docs("List the indexes", ""))
            .family(Categories::ADMIN),
        &describer(
            "ft.info",
            2,
            query::info,
            docs(
                "Get the definition and the figures of an index",
                "index:string",
            ),
        ),
        &reader(
            "ft.search",
            -3,
            query::query,
            docs(
                "Find the keys that match a query",
                "index:string query [option [option ...]]",
            ),
        ),
        &reader(
            "ft.aggregate",
            -3,
            query::query,
            docs(
                "Group, sort and transform the matches of a query",
                "index:string query [option [option ...]]",
            ),
        ),
        &reader(
            "ft.hybrid",
            -3,
            query::query,
            docs(
                "Combine a text query with a vector query",
                "index:string SEARCH query VSIM field vector [option [option ...]]",
            ),
        ),
        &reader(
            "ft.profile",
            -5,
            query::query,
            docs(
                "Run a query and report its times",
                "index:string <SEARCH | AGGREGATE | HYBRID> [LIMITED] QUERY query [option [option ...]]",
            ),
        ),
        &reader(
            "ft.tagvals",
            3,
            query::query,
            docs("List the values of a tag field", "index:string field"),
        )
        .family(Categories::DANGEROUS),
        &reader(
            "ft.spellcheck",
            -3,
            query::query,
            docs(
                "Suggest spellings for the words of a query",
                "index:string query [option [option ...]]",
            ),
        ),
        &DICTADD,
        &DICTDEL,
        &describer(
            "ft.dictdump",
            2,
            dictionary::dump,
            docs("List the terms of a dictionary", "dictionary"),
        ),
        &describer(
            "ft.explain",
            -3,
            query::explain,
            docs(
                "Show how a query is parsed",
                "index:string query [option [option ...]]",
            ),
        ),
        &describer(
            "ft.explaincli",
            -3,
            query::explain,
            docs(
                "Show how a query is parsed, line by line",
                "index:string query [option [option ...]]",
            ),
        ),
        &reader(
            "ft.cursor",
            -4,
            cursor::cursor,
            docs(
                "Read from the cursor of an aggregation, or delete it",
                "<READ | DEL> index:string cursor [COUNT count]",
            ),
        ),
        &Command::new(
            "ft.config",
            -3,
            config::config,
            docs(
                "Get or set a search directive by its older name",
                "<GET | SET | HELP> option [value]",
            ),
        )
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
        .is(Traits::OF_SERVER),
        &ADD,
        &DEL,
        &GET,
        &MGET,
        // The forms that primaries send. Redis puts an underscore in front of them in some builds.
        &Command {
            name: "ft._createifnx",
            ..CREATE
        },
        &Command {
            name: "_ft._createifnx",
            ..CREATE
        },
        &Command {
            name: "ft._alterifnx",
            ..ALTER
        },
        &Command {
            name: "_ft._alterifnx",
            ..ALTER
        },
        &Command {
            name: "ft._dropindexifx",
            ..DROPINDEX
        },
        &Command {
            name: "_ft._dropindexifx",
            ..DROPINDEX
        },
        &Command {
            name: "ft._dropifx",
            ..DROP
        },
        &Command {
            name: "_ft._dropifx",
            ..DROP
        },
        &Command {
            name: "ft._aliasaddifnx",
            ..ALIASADD
        },
        &Command {
            name: "_ft._aliasaddifnx",
            ..ALIASADD
        },
        &Command {
            name: "_ft.aliasupdate",
            ..ALIASUPDATE
        },
        &Command {
            name: "ft._aliasdelifx",
            ..ALIASDEL
        },
        &Command {
            name: "_ft._aliasdelifx",
            ..ALIASDEL
        },
        &Command {
            name: "_ft.synupdate",
            ..SYNUPDATE
        },
        &Command {
            name: "_ft.dictadd",
            ..DICTADD
        },
        &Command {
            name: "_ft.dictdel",
            ..DICTDEL
        },
        &RESTORE,
        &Command {
            name: "_ft._restoreifnx",
            ..RESTORE
        },
        &grower(
            "ft.internal_update",
            4,
            define::update_from_valkey,
            docs(
                "Take a definition from a primary of a Valkey cluster",
                "name entry header",
            ),
        ),
        &of_nodes(
            "ft._sync",
            define::sync,
            "Exchange the definitions of indexes with another node",
            Flags::STALE,
        ),
        &of_nodes(
            "ft._shard",
            query::shard,
            "Answer another node's search for some slots",
            Flags::READONLY,
        ),
        &of_nodes(
            "ft._sharddel",
            query::shard,
            "Delete the keys of an index in some slots, for another node",
            Flags::WRITE,
        ),
        &of_nodes(
            "ft._cursor",
            cursor::for_other_node,
            "Use a cursor for another node",
            Flags::STALE,
        ),
    ],
};

const CREATE: Command = grower(
    "ft.create",
    -4,
    define::create,
    docs(
        "Create an index",
        "index:string [option [option ...]] SCHEMA field [field ...]",
    ),
);
const RESTORE: Command = grower(
    "ft._restoreifnx",
    4,
    define::restore,
    docs(
        "Take a definition from a primary of a Redis cluster",
        "SCHEMA version definition",
    ),
);
const ALTER: Command = grower(
    "ft.alter",
    -5,
    define::alter,
    docs(
        "Add fields to an index",
        "index:string [SKIPINITIALSCAN] SCHEMA ADD field [field ...]",
    ),
);
const DROPINDEX: Command = dropper(
    "ft.dropindex",
    -2,
    define::drop_index,
    docs(
        "Drop an index, and with DD delete its keys",
        "index:string [DD]",
    ),
);
const DROP: Command = dropper(
    "ft.drop",
    -2,
    define::drop_with_keys,
    docs(
        "Drop an index and delete its keys",
        "index:string [KEEPDOCS]",
    ),
);
const ALIASADD: Command = grower(
    "ft.aliasadd",
    3,
    define::add_alias,
    docs("Give an index an alias", "alias index:string"),
);
const ALIASUPDATE: Command = grower(
    "ft.aliasupdate",
    3,
    define::update_alias,
    docs("Move an alias to an index", "alias index:string"),
);
const ALIASDEL: Command = writer(
    "ft.aliasdel",
    2,
    define::delete_alias,
    docs("Delete an alias", "alias"),
);
const SYNUPDATE: Command = grower(
    "ft.synupdate",
    -4,
    define::add_synonyms,
    docs(
        "Add terms to a group of synonyms",
        "index:string group [SKIPINITIALSCAN] term [term ...]",
    ),
);
const DICTADD: Command = grower(
    "ft.dictadd",
    -3,
    dictionary::add,
    docs("Add terms to a dictionary", "dictionary term [term ...]"),
);
const DICTDEL: Command = writer(
    "ft.dictdel",
    -3,
    dictionary::delete,
    docs(
        "Delete terms from a dictionary",
        "dictionary term [term ...]",
    ),
);
const ADD: Command = Command::new(
    "ft.add",
    -4,
    documents::add,
    docs(
        "Write a hash as a document of an index",
        "index:string key score:double [REPLACE] [PARTIAL] [NOCREATE] [LANGUAGE language] [PAYLOAD payload] [IF condition] FIELDS \
         pair=<field value ...>",
    ),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.keys(&[KeySpec::index(2, &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE])]);
const DEL: Command = Command::new(
    "ft.del",
    -3,
    documents::delete,
    docs("Delete a document", "index:string key [DD]"),
)
.flags(&[Flags::WRITE])
.keys(&[KeySpec::index(2, &[KeyFlags::RM, KeyFlags::DELETE])]);
const GET: Command = Command::new(
    "ft.get",
    3,
    documents::get,
    docs("Get the fields of a document", "index:string key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.keys(&[KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS])]);
const MGET: Command = Command::new(
    "ft.mget",
    -3,
    documents::get_many,
    docs("Get the fields of documents", "index:string key [key ...]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.is(Traits::BUDGETED)
.keys(&[KeySpec::range(2, -1, 1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.forwarded(Forwarding::Split {
    words: 1,
    merge: Merge::Elements,
});

const fn docs(summary: &'static str, syntax: &'static str) -> Docs {
    Docs::new("search", "8.0.0", summary)
        .complexity("Depends on the index and on the query")
        .syntax(syntax)
}

const fn reader(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(&[Flags::READONLY])
        .is(Traits::SEARCHES)
        .tips(&["dont_cache"])
}

const fn describer(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    reader(name, arity, handler, docs).is(Traits::DESCRIBES_INDEXES)
}

const fn writer(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(&[Flags::WRITE])
        .scope(Scope::All)
        .is(Traits::SEARCHES)
}

const fn grower(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    writer(name, arity, handler, docs)
        .flags(&[Flags::DENYOOM])
        .scope(Scope::All)
}

const fn dropper(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    writer(name, arity, handler, docs).family(Categories::DANGEROUS)
}

/// A command that nodes send to each other.
const fn of_nodes(
    name: &'static str,
    handler: Handler,
    summary: &'static str,
    flag: Flags,
) -> Command {
    Command::new(
        name,
        3,
        handler,
        docs(summary, "version message").internal(),
    )
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_MULTI, flag])
    .scope(Scope::LockFree)
    .is(Traits::LEAVES_NAMESPACE)
}
