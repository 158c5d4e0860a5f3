//! Rules for the commands and options that came after Redis 7.0. The placeholders are those of `grammar`.
//!
//! Fields expire far in the future or in the past, and conditions compare only Unix times, so that no reply depends on
//! the milliseconds between the two servers.

use super::Compare::{Exact, Time, Unordered};
use super::grammar::{Rule, rule};

/// What Redis 8.0 and Valkey 9.1 both have.
pub(super) const BOTH: &[Rule] = &[
    rule("ZRANK <key> <member> WITHSCORE", Exact),
    rule("ZREVRANK <key> <member> WITHSCORE", Exact),
    rule(
        "HSCAN <key> 0 COUNT 100000 MATCH:<pattern>? NOVALUES",
        Unordered,
    ),
    rule("SSCAN <key> 0 COUNT 100000 NOVALUES", Unordered),
    rule("HSET <key> <field>:<value>+", Exact),
    rule("HEXPIRE <key> <ttl> NX|XX? FIELDS 2 <field> <field>", Exact),
    rule(
        "HPEXPIRE <key> <ttl-ms> NX|XX? FIELDS 1|1|2|0|x <field>",
        Exact,
    ),
    rule(
        "HEXPIREAT <key> <at> NX|XX|GT|LT? FIELDS 3 <field> <field> <field>",
        Exact,
    ),
    rule(
        "HPEXPIREAT <key> <at-ms> NX|XX|GT|LT? GT|LT? FIELDS 2 <field> <field>",
        Exact,
    ),
    rule("HPERSIST <key> FIELDS 2|2|2|1|x <field> <field>", Exact),
    rule("HTTL <key> FIELDS 2|2|2|0 <field> <field>", Time(1)),
    rule("HPTTL <key> FIELDS 2 <field> <field>", Time(500)),
    rule("HEXPIRETIME <key> FIELDS 2 <field> <field>", Time(1)),
    rule("HPEXPIRETIME <key> FIELDS 2 <field> <field>", Time(500)),
    rule("HGETDEL <key> FIELDS 2|2|2|3 <field> <field>", Exact),
    rule(
        "HGETEX <key> EX:<ttl>|PX:<ttl-ms>|EXAT:<at>|PXAT:<at-ms>|PERSIST? FIELDS 2 <field> <field>",
        Exact,
    ),
    rule(
        "HSETEX <key> FNX|FXX? EX:<ttl>|PX:<ttl-ms>|EXAT:<at>|PXAT:<at-ms>|KEEPTTL? FIELDS 2 <field> <value> <field> <value>",
        Exact,
    ),
    rule(
        "HSETEX <key> KEEPTTL? FNX|FXX? EX:<ttl>? FNX|FXX? FIELDS 1|1|2|0 <field> <value>",
        Exact,
    ),
];

/// What only Valkey 9.1 has.
pub(super) const VALKEY: &[Rule] = &[
    rule(
        "SET <key> <value> IFEQ <value> NX|XX? GET? EX:<ttl>?",
        Exact,
    ),
    rule(
        "SET <key> <value> NX|XX? GET? EXAT:<at>|PXAT:<at-ms>",
        Exact,
    ),
    rule("DELIFEQ <key> <value>", Exact),
    rule(
        "MSETEX 2|2|2|3|0 <key> <value> <key> <value> NX|XX? EX:<ttl>|PXAT:<later-ms>|KEEPTTL?",
        Exact,
    ),
    rule("BITCOUNT <key> <index>", Exact),
    rule(
        "ZSCAN <key> 0 COUNT 100000 MATCH:<pattern>? NOSCORES",
        Unordered,
    ),
    rule(
        "HSETEX <key> NX|XX FNX|FXX? EX:<ttl>? FIELDS 1 <field> <value>",
        Exact,
    ),
    rule(
        "GEOSEARCH <key> BYPOLYGON 3|3|4|2|x <place> <place> <place> ASC|DESC WITHDIST? WITHCOORD?",
        Exact,
    ),
    rule(
        "GEOSEARCHSTORE <key> <key> BYPOLYGON 4 12 36 16 36 16 39 12 39 STOREDIST?",
        Exact,
    ),
];
