//! The options of SVS-VAMANA, and those of compression. All such fields have the graph of a plain HNSW field, and exact distances.

use super::parse::{EF_CONSTRUCTION_MAX, EF_RUNTIME_MAX, M_MAX};
use super::{Element, Hnsw, Words};
use crate::Error;
use crate::arguments::{Arguments, invalid};

/// The names of COMPRESSION, each after its number in the files of Redis.
pub(crate) const COMPRESSIONS: [(u64, &str); 6] = [
    (0x4, "LVQ4"),
    (0x8, "LVQ8"),
    (0x404, "LVQ4x4"),
    (0x804, "LVQ4x8"),
    (0x1_0804, "LeanVec4x8"),
    (0x1_0808, "LeanVec8x8"),
];

/// Only FT.INFO shows these options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    pub name: Option<&'static str>,
    pub training_threshold: Option<usize>,
}

impl Compression {
    pub(super) const NONE: Compression = Compression {
        name: None,
        training_threshold: None,
    };

    pub(crate) fn reduces(&self) -> bool {
        self.name.is_some_and(|name| name.starts_with("LeanVec"))
    }

    fn write(&self, options: &mut Words) {
        options.optional("COMPRESSION", self.name);
        options.optional(
            "TRAINING_THRESHOLD",
            self.training_threshold.map(|count| count.to_string()),
        );
    }
}

/// The options of SVS-VAMANA that only FT.INFO shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vamana {
    pub degree: usize,
    pub reduced_dimension: Option<usize>,
}

impl Vamana {
    pub(super) const DEFAULT: Vamana = Vamana {
        degree: 32,
        reduced_dimension: None,
    };
}

impl Hnsw {
    pub(super) fn check(&self, element: Element) -> Result<(), Error> {
        let (compression, reduced) = (
            self.compression,
            self.vamana.and_then(|own| own.reduced_dimension),
        );
        Err(invalid(match element {
            _ if compression.training_threshold.is_some() && compression.name.is_none() => {
                "TRAINING_THRESHOLD is irrelevant when compression was not requested"
            }
            _ if reduced.is_some() && !compression.reduces() => {
                "REDUCE is irrelevant when compression is not of type LeanVec"
            }
            Element::Float16 | Element::Float32 => return Ok(()),
            _ if self.vamana.is_some() => {
                "Not supported data type is given. Expected: FLOAT16, FLOAT32"
            }
            _ if compression.name.is_some() => "COMPRESSION is only for FLOAT32 and FLOAT16",
            _ => return Ok(()),
        }))
    }

    /// Reads the value of an option of SVS-VAMANA. Returns false for another keyword or algorithm.
    pub(super) fn read_vamana(
        &mut self,
        keyword: &str,
        option: &str,
        args: &mut Arguments<'_>,
    ) -> Result<bool, Error> {
        let Some(vamana) = &mut self.vamana else {
            return Ok(false);
        };
        match keyword {
            "GRAPH_MAX_DEGREE" => {
                vamana.degree = args.within(option, 1..=2 * M_MAX)?;
                // The lowest layer of the graph has 2 M links.
                self.m = vamana.degree.div_ceil(2).max(2);
            }
            "CONSTRUCTION_WINDOW_SIZE" => {
                self.ef_construction = args.within(option, 1..=EF_CONSTRUCTION_MAX)?
            }
            "SEARCH_WINDOW_SIZE" => self.ef_runtime = args.within(option, 1..=EF_RUNTIME_MAX)?,
            "COMPRESSION" => {
                self.compression.name = Some(args.choice(option, &COMPRESSIONS, |one| one.1)?.1)
            }
            "TRAINING_THRESHOLD" => {
                self.compression.training_threshold = Some(args.within(option, 1024..)?)
            }
            "REDUCE" => vamana.reduced_dimension = Some(args.within(option, 1..)?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The options of FT.CREATE that make these settings.
    pub(super) fn write(&self, options: &mut Words) {
        let text = |number: Option<usize>| number.map(|number| number.to_string());
        if let Some(vamana) = self.vamana {
            options.number("GRAPH_MAX_DEGREE", vamana.degree);
            options.number("CONSTRUCTION_WINDOW_SIZE", self.ef_construction);
            options.number("SEARCH_WINDOW_SIZE", self.ef_runtime);
            self.compression.write(options);
            options.optional("REDUCE", text(vamana.reduced_dimension));
        } else {
            options.number("M", self.m);
            options.number("EF_CONSTRUCTION", self.ef_construction);
            options.number("EF_RUNTIME", self.ef_runtime);
            self.compression.write(options);
        }
        options.number("EPSILON", self.epsilon);
    }
}
