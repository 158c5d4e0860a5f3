//! The options of a search for places: reading them, finding the members, and writing the reply.

use super::geohash::Point;
use super::member::{point, write_point};
use super::shape::{Outline, Shape, middle_of};
use super::{distance_text, metres, number};
use crate::command::request::args::Args;
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError};
use eagle_core::store::ReadScope;
use eagle_core::store::{ScoreRange, ZsetRef};

const NO_SUCH_MEMBER: CommandError =
    CommandError::new("ERR could not decode requested zset member");
const NOT_A_RADIUS: CommandError = CommandError::new("ERR need numeric radius");
const NEGATIVE_RADIUS: CommandError = CommandError::new("ERR radius cannot be negative");
const NOT_A_WIDTH: CommandError = CommandError::new("ERR need numeric width");
const NOT_A_HEIGHT: CommandError = CommandError::new("ERR need numeric height");
const NEGATIVE_BOX: CommandError = CommandError::new("ERR height or width cannot be negative");
const NO_COUNT: CommandError = CommandError::new("ERR COUNT must be > 0");
const ANY_OF_ALL: CommandError = CommandError::new("ERR the ANY argument requires COUNT argument");

/// The command that is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Radius { stores: bool },
    RadiusByMember { stores: bool },
    Search,
    SearchStore,
}

impl Variant {
    pub(super) fn searches(self) -> bool {
        matches!(self, Variant::Search | Variant::SearchStore)
    }
}

/// Where the result is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Destination<'a> {
    pub(super) key: &'a [u8],
    /// Store distances instead of positions.
    pub(super) distances: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sorting {
    Ascending,
    Descending,
}

/// The options of a search.
#[derive(Default)]
pub(super) struct Query<'a> {
    centre: Option<Point>,
    outline: Option<Outline>,
    /// Metres in the unit of the replied distances.
    pub(super) metres: f64,
    has_centre: bool,
    with_distance: bool,
    with_hash: bool,
    with_place: bool,
    sorting: Option<Sorting>,
    any: bool,
    /// The most members to return; 0 means no limit.
    count: usize,
    pub(super) destination: Option<Destination<'a>>,
    errors_say_more: bool,
}

/// A member that was found.
pub(super) struct Hit<'a> {
    pub(super) member: &'a [u8],
    pub(super) score: f64,
    place: Point,
    /// Metres from the centre.
    pub(super) distance: f64,
}

impl<'a> Query<'a> {
    /// A search without options, whose result is stored at `destination` if there is one.
    pub(super) fn new(destination: Option<&'a [u8]>, errors_say_more: bool) -> Query<'a> {
        Query {
            metres: 1.0,
            destination: destination.map(|key| Destination {
                key,
                distances: false,
            }),
            errors_say_more,
            ..Query::default()
        }
    }

    /// Parses everything after the source key. Without a source, members cannot be looked up as centres, but all
    /// options are still parsed.
    pub(super) fn read(
        &mut self,
        mut args: Args<'a>,
        variant: Variant,
        zset: Option<&ZsetRef<'_, '_>>,
    ) -> Result<(), CommandError> {
        match variant {
            Variant::Radius { .. } => {
                self.set_centre(point(args.word()?, args.word()?)?);
                self.read_radius(&mut args)?;
            }
            Variant::RadiusByMember { .. } => {
                let member = args.word()?;
                match zset {
                    Some(zset) => {
                        self.set_centre(self.place_of(zset, member)?);
                        self.read_radius(&mut args)?;
                    }
                    None => {
                        args.word()?;
                        args.word()?;
                    }
                }
            }
            Variant::Search | Variant::SearchStore => {}
        }
        self.read_options(args, variant, zset)
    }

    fn read_options(
        &mut self,
        mut args: Args<'a>,
        variant: Variant,
        zset: Option<&ZsetRef<'_, '_>>,
    ) -> Result<(), CommandError> {
        let (mut from_member, mut from_place) = (false, false);
        let (mut by_radius, mut by_box) = (false, false);
        let stores = matches!(
            variant,
            Variant::Radius { stores: true } | Variant::RadiusByMember { stores: true }
        );
        while !args.is_empty() {
            let more = args.len() - 1;
            // A polygon stands for both centre and shape.
            let searches = variant.searches() && !matches!(self.outline, Some(Outline::Polygon(_)));
            let may_be_polygon =
                variant.searches() && !(from_member || from_place || by_radius || by_box);
            if args.accept("WITHDIST") {
                self.with_distance = true;
            } else if args.accept("WITHHASH") {
                self.with_hash = true;
            } else if args.accept("WITHCOORD") {
                self.with_place = true;
            } else if args.accept("ANY") {
                self.any = true;
            } else if args.accept("ASC") {
                self.sorting = Some(Sorting::Ascending);
            } else if args.accept("DESC") {
                self.sorting = Some(Sorting::Descending);
            } else if more >= 1 && args.accept("COUNT") {
                let count = args.integer_in(1..=i64::MAX, NO_COUNT)?;
                self.count = usize::try_from(count).unwrap_or(usize::MAX);
            } else if stores && more >= 1 && args.accept("STORE") {
                self.destination = Some(Destination {
                    key: args.word()?,
                    distances: false,
                });
            } else if stores && more >= 1 && args.accept("STOREDIST") {
                self.destination = Some(Destination {
                    key: args.word()?,
                    distances: true,
                });
            } else if variant == Variant::SearchStore && args.accept("STOREDIST") {
                if let Some(destination) = &mut self.destination {
                    destination.distances = true;
                }
            } else if searches && more >= 1 && !from_place && args.accept("FROMMEMBER") {
                let member = args.word()?;
                from_member = true;
                self.has_centre = true;
                if let Some(zset) = zset {
                    self.set_centre(self.place_of(zset, member)?);
                }
            } else if searches && more >= 2 && !from_member && args.accept("FROMLONLAT") {
                self.set_centre(point(args.word()?, args.word()?)?);
                from_place = true;
            } else if searches && more >= 2 && !by_box && args.accept("BYRADIUS") {
                self.read_radius(&mut args)?;
                by_radius = true;
            } else if searches && more >= 3 && !by_radius && args.accept("BYBOX") {
                self.read_box(&mut args)?;
                by_box = true;
            } else if may_be_polygon && more >= 2 && args.accept("BYPOLYGON") {
                self.read_polygon(&mut args)?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(())
    }

    fn set_centre(&mut self, centre: Point) {
        self.has_centre = true;
        self.centre = Some(centre);
    }

    fn read_radius(&mut self, args: &mut Args<'a>) -> Result<(), CommandError> {
        let radius = number(args.word()?, NOT_A_RADIUS)?;
        if radius < 0.0 {
            return Err(NEGATIVE_RADIUS);
        }
        self.metres = metres(args.word()?)?;
        self.outline = Some(Outline::Circle {
            radius: radius * self.metres,
        });
        Ok(())
    }

    fn read_box(&mut self, args: &mut Args<'a>) -> Result<(), CommandError> {
        let width = number(args.word()?, NOT_A_WIDTH)?;
        let height = number(args.word()?, NOT_A_HEIGHT)?;
        if width < 0.0 || height < 0.0 {
            return Err(NEGATIVE_BOX);
        }
        self.metres = metres(args.word()?)?;
        self.outline = Some(Outline::Box {
            width: width * self.metres,
            height: height * self.metres,
        });
        Ok(())
    }

    fn read_polygon(&mut self, args: &mut Args<'a>) -> Result<(), CommandError> {
        const NO_NUMBER: CommandError = CommandError::new("ERR invalid number of vertices");
        const TOO_FEW: CommandError =
            CommandError::new("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        let count = args
            .integer()
            .ok()
            .and_then(|count| i32::try_from(count).ok());
        let count = usize::try_from(count.ok_or(NO_NUMBER)?).unwrap_or(0);
        if !(3..=args.len() / 2).contains(&count) {
            return Err(TOO_FEW);
        }
        let corners = (0..count).map(|_| point(args.word()?, args.word()?));
        let corners = corners.collect::<Result<Vec<Point>, CommandError>>()?;
        self.set_centre(middle_of(&corners));
        self.outline = Some(Outline::Polygon(corners));
        Ok(())
    }

    fn place_of(&self, zset: &ZsetRef<'_, '_>, member: &[u8]) -> Result<Point, CommandError> {
        match zset.score(member) {
            Some(score) => Ok(Point::of_score(score)),
            None if self.errors_say_more => Err(CommandError::quoting(&[
                b"ERR member ",
                member,
                b" does not exist",
            ])),
            None => Err(NO_SUCH_MEMBER),
        }
    }

    /// Refuses options that cannot be combined.
    pub(super) fn check(&self, name: &[u8], variant: Variant) -> Result<(), CommandError> {
        let with_more = self.with_distance || self.with_hash || self.with_place;
        if self.destination.is_some() && with_more {
            let what = match variant {
                Variant::SearchStore => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            return Err(CommandError::owned(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if variant.searches() && !self.has_centre {
            return Err(CommandError::quoting(&[
                b"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ",
                name,
            ]));
        }
        if variant.searches() && self.outline.is_none() {
            let shapes = match self.errors_say_more {
                true => "BYRADIUS, BYBOX and BYPOLYGON",
                false => "BYRADIUS and BYBOX",
            };
            return Err(CommandError::quoting(&[
                b"ERR exactly one of ",
                shapes.as_bytes(),
                b" can be specified for ",
                name,
            ]));
        }
        if self.any && self.count == 0 {
            return Err(ANY_OF_ALL);
        }
        Ok(())
    }

    /// The members found, sorted and limited by the options. Returns `None` unless `may_gather` allows their decompressed bytes.
    pub(super) fn hits<'z>(
        &self,
        zset: &ZsetRef<'_, 'z>,
        may_gather: impl Fn(u64) -> bool,
    ) -> Option<Vec<Hit<'z>>> {
        let (Some(centre), Some(outline)) = (self.centre, self.outline.clone()) else {
            return Some(Vec::new());
        };
        let shape = Shape { centre, outline };
        let limit = if self.any { self.count } else { 0 };
        let (mut hits, mut held_bytes) = (Vec::new(), 0);
        for (min, max) in shape.score_ranges() {
            let range = ScoreRange {
                min: min as f64,
                min_open: false,
                max: max as f64,
                max_open: true,
            };
            let mut members = zset.range(zset.ranks_by_score(&range), false);
            while limit == 0 || hits.len() < limit {
                let scope = ReadScope::begin();
                let Some((member, score)) = members.next() else {
                    break;
                };
                let place = Point::of_score(score);
                if let Some(distance) = shape.distance_within(place) {
                    if scope.has_lent() {
                        held_bytes += member.len() as u64;
                        may_gather(held_bytes).then_some(())?;
                    }
                    scope.pass_on();
                    hits.push(Hit {
                        member,
                        score,
                        place,
                        distance,
                    });
                }
            }
        }
        // If the number is limited, the nearest ones are wanted.
        let sorting = match self.sorting {
            None if self.count > 0 && !self.any => Some(Sorting::Ascending),
            sorting => sorting,
        };
        match sorting {
            Some(Sorting::Ascending) => hits.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
            Some(Sorting::Descending) => hits.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
            None => {}
        }
        if self.count > 0 {
            hits.truncate(self.count);
        }
        Some(hits)
    }

    pub(super) fn reply(&self, cx: &mut Context<'_>, hits: &[Hit<'_>]) {
        let more = [self.with_distance, self.with_hash, self.with_place];
        let more = more.iter().filter(|with| **with).count();
        cx.out.array(hits.len());
        for hit in hits {
            if more > 0 {
                cx.out.array(more + 1);
            }
            cx.out.bulk(hit.member);
            if self.with_distance {
                cx.out.bulk(distance_text(hit.distance / self.metres));
            }
            if self.with_hash {
                cx.out.integer(hit.score as i64);
            }
            if self.with_place {
                write_point(cx.out, cx.config.dialect(), hit.place);
            }
        }
    }
}
