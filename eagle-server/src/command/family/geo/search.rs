//! GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family: members within a circle, a box or a polygon.

use super::query::{Query, Variant};
use crate::command::family::zset::store::store;
use crate::command::request::args::Args;
use crate::command::request::budget;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::keys::{KeyRef, KeyRefs};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};

const IN_SHAPE: &str = "O(log N + M) for N members, M of them in the cells that cover the shape; O(R log R) more \
    to sort or store R matches";
const IN_CIRCLE: &str = "O(log N + M) for N members, M of them in the cells that cover the circle; O(R log R) more \
    to sort or store R matches";

/// GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX width height unit [ASC
/// | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] -- the members inside a circle or box. With
/// `BYPOLYGON count longitude latitude ...` in place of centre and shape (Valkey 9.0), those inside a polygon.
pub(super) const GEOSEARCH: Command = Command::new(
    "geosearch",
    -7,
    geosearch,
    Docs::new(
        "geo",
        "6.2.0",
        "Find the positions within a circle, a box or a polygon",
    )
    .complexity(IN_SHAPE)
    .syntax(
        "key from=[FROMMEMBER member | FROMLONLAT <longitude latitude>] by=<circle=<BYRADIUS \
         radius unit=<M | KM | FT | MI>> | box=<BYBOX width height unit=<M | KM | FT | MI>> | \
         polygon=<BYPOLYGON num-vertices:integer vertices=<longitude latitude ...>>{9.0.0}> \
         order=[ASC | DESC] count=[COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
    )
    .history(&[("7.0.0", "Units may be in capitals.")]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::GEO)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn geosearch(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::Search)
}

/// GEOSEARCHSTORE destination source ... [STOREDIST] -- stores the members found, or their distances. Returns their
/// number.
pub(super) const GEOSEARCHSTORE: Command = Command::new(
    "geosearchstore",
    -8,
    geosearchstore,
    Docs::new(
        "geo",
        "6.2.0",
        "Save the positions within a circle, a box or a polygon under a key",
    )
    .complexity(IN_SHAPE)
    .syntax(
        "destination source from=[FROMMEMBER member | FROMLONLAT <longitude latitude>] \
         by=<circle=<BYRADIUS radius unit=<M | KM | FT | MI>> | box=<BYBOX width height \
         unit=<M | KM | FT | MI>> | polygon=<BYPOLYGON num-vertices:integer \
         vertices=<longitude latitude ...>>{9.0.0}> \
         order=[ASC | DESC] count=[COUNT count [ANY]] [STOREDIST]",
    )
    .history(&[("7.0.0", "Units may be in capitals.")]),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::GEO)
.keys(&[
    KeySpec::index(1, &[KeyFlags::OW, KeyFlags::UPDATE]),
    KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS]),
]);

fn geosearchstore(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::SearchStore)
}

/// GEORADIUS key longitude latitude radius unit ... [STORE key] [STOREDIST key] -- the members inside a circle.
pub(super) const GEORADIUS: Command = Command::new(
    "georadius",
    -6,
    georadius,
    Docs::new("geo", "3.2.0", "Find or save the positions near a point")
        .complexity(IN_CIRCLE)
        .syntax(
            "key longitude latitude radius unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
         [WITHHASH] count=[COUNT count [ANY]{6.2.0}] order=[ASC | DESC] [STORE key] \
         [STOREDIST key]",
        )
        .history(&[
            ("6.2.0", "Takes `ANY` after `COUNT`."),
            ("7.0.0", "Units may be in capitals."),
        ])
        .deprecated(
            "6.2.0",
            "`GEOSEARCH ... BYRADIUS` or `GEOSEARCHSTORE ... BYRADIUS`",
        ),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::MOVABLE_KEYS])
.find_keys(radius_keys)
.family(Categories::GEO)
.keys(&radius_specs(6));

fn georadius(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::Radius { stores: true })
}

/// GEORADIUS_RO -- GEORADIUS without storing.
pub(super) const GEORADIUS_RO: Command = Command::new(
    "georadius_ro",
    -6,
    georadius_ro,
    Docs::new(
        "geo",
        "3.2.10",
        "Find the positions near a point, and write nothing",
    )
    .complexity(IN_CIRCLE)
    .syntax(
        "key longitude latitude radius unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
         [WITHHASH] count=[COUNT count [ANY]{6.2.0}] order=[ASC | DESC]",
    )
    .history(&[("6.2.0", "Takes `ANY` after `COUNT`.")])
    .deprecated("6.2.0", "`GEOSEARCH ... BYRADIUS`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::GEO)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn georadius_ro(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::Radius { stores: false })
}

/// GEORADIUSBYMEMBER key member radius unit ... [STORE key] [STOREDIST key] -- the members inside a circle around a
/// member.
pub(super) const GEORADIUSBYMEMBER: Command = Command::new(
    "georadiusbymember",
    -5,
    georadiusbymember,
    Docs::new("geo", "3.2.0", "Find or save the positions near a member")
        .complexity(IN_CIRCLE)
        .syntax(
            "key member radius unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] \
         count=[COUNT count [ANY]] order=[ASC | DESC] [STORE key] [STOREDIST key]",
        )
        .history(&[("7.0.0", "Units may be in capitals.")])
        .deprecated(
            "6.2.0",
            "`GEOSEARCH ... FROMMEMBER ... BYRADIUS`, or the same with `GEOSEARCHSTORE`",
        ),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::MOVABLE_KEYS])
.find_keys(radius_keys)
.family(Categories::GEO)
.keys(&radius_specs(5));

fn georadiusbymember(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::RadiusByMember { stores: true })
}

/// GEORADIUSBYMEMBER_RO -- GEORADIUSBYMEMBER without storing.
pub(super) const GEORADIUSBYMEMBER_RO: Command = Command::new(
    "georadiusbymember_ro",
    -5,
    georadiusbymember_ro,
    Docs::new(
        "geo",
        "3.2.10",
        "Find the positions near a member, and write nothing",
    )
    .complexity(IN_CIRCLE)
    .syntax(
        "key member radius unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] \
         count=[COUNT count [ANY]] order=[ASC | DESC]",
    )
    .deprecated("6.2.0", "`GEOSEARCH ... FROMMEMBER ... BYRADIUS`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::GEO)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn georadiusbymember_ro(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    search(cx, args, Variant::RadiusByMember { stores: false })
}

/// The key specs of the two commands that may store: the source, and a destination after STORE or STOREDIST, from
/// argument `options` on.
const fn radius_specs(options: i16) -> [KeySpec; 3] {
    const DESTINATION: &[KeyFlags] = &[KeyFlags::OW, KeyFlags::UPDATE];
    [
        KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS]),
        KeySpec::keyword("STORE", options, 0, DESTINATION),
        KeySpec::keyword("STOREDIST", options, 0, DESTINATION),
    ]
}

/// The keys of GEORADIUS and GEORADIUSBYMEMBER: the source, and the last key after STORE or STOREDIST.
fn radius_keys(argv: &[&[u8]]) -> KeyRefs {
    const OPTIONS_FROM: usize = 5;
    let mut keys = KeyRefs::new();
    if argv.len() > 1 {
        keys.push(KeyRef {
            position: 1,
            flags: KeyFlags::all(&[KeyFlags::RO, KeyFlags::ACCESS]),
        });
    }
    let (mut stored, mut at) = (None, OPTIONS_FROM);
    while at + 1 < argv.len() {
        let is_store = [&b"store"[..], b"storedist"]
            .iter()
            .any(|word| argv[at].eq_ignore_ascii_case(word));
        if is_store {
            at += 1;
            stored = Some(at);
        }
        at += 1;
    }
    keys.extend(stored.map(|position| KeyRef {
        position,
        flags: KeyFlags::all(&[KeyFlags::OW, KeyFlags::UPDATE]),
    }));
    keys
}

fn search(cx: &mut Context<'_>, mut args: Args<'_>, variant: Variant) -> Outcome {
    let name = args.argv()[0];
    let to = match variant {
        Variant::SearchStore => Some(args.word()?),
        _ => None,
    };
    let key = args.word()?;
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    let mut query = Query::new(to, cx.config.dialect().geo_errors_say_more);
    query.read(args, variant, zset.as_ref())?;
    query.check(name, variant)?;
    let hits = zset.map_or(Some(Vec::new()), |zset| {
        query.hits(&zset, |bytes| budget::may_gather(cx, bytes))
    });
    let hits = hits.ok_or_else(|| budget::abort_for_memory(cx))?;
    let Some(destination) = query.destination else {
        query.reply(cx, &hits);
        return Ok(Flow::Done);
    };
    let members: Vec<(&[u8], f64)> = hits
        .iter()
        .map(|hit| match destination.distances {
            true => (hit.member, hit.distance / query.metres),
            false => (hit.member, hit.score),
        })
        .collect();
    let event = if variant.searches() {
        "geosearchstore"
    } else {
        "georadiusstore"
    };
    store(cx, destination.key, &members, event)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_stored_key_counts() {
        let positions = |line: &str| -> Vec<usize> {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            radius_keys(&words).iter().map(|key| key.position).collect()
        };
        assert_eq!(positions("GEORADIUS k 1 2 3 km"), [1]);
        assert_eq!(
            positions("GEORADIUS k 1 2 3 km STORE a storedist b"),
            [1, 9]
        );
        assert_eq!(positions("GEORADIUS k 1 2 3 km STORE"), [1]);
        assert_eq!(positions("GEORADIUSBYMEMBER k m 3 km STORE a"), [1, 6]);
    }
}
