//! The properties of a new filter that its command does not give, and the limits that directives set.

/// For one family of Bloom filters.
#[derive(Clone, Copy)]
pub struct BloomDefaults {
    pub capacity: u64,
    pub error: f64,
    /// With 0, a filter does not scale.
    pub expansion: u64,
}

#[derive(Clone, Copy)]
pub struct CuckooDefaults {
    pub capacity: u64,
    pub bucket_size: u64,
    pub iterations: u64,
    pub expansion: u64,
    /// A filter with this many tables takes no more items from clients.
    pub tables_max: u64,
}

#[derive(Clone, Copy)]
pub struct Defaults {
    pub bloom: BloomDefaults,
    pub valkey_bloom: BloomDefaults,
    pub valkey_tightening: f64,
    pub valkey_has_random_seed: bool,
    /// Clients cannot give a filter of Valkey's family a greater size, as BF.INFO counts it.
    pub valkey_bytes_max: u64,
    pub cuckoo: CuckooDefaults,
}

impl Defaults {
    /// The defaults of the modules.
    pub(crate) const STANDARD: Defaults = {
        let bloom = BloomDefaults {
            capacity: 100,
            error: 0.01,
            expansion: 2,
        };
        Defaults {
            bloom,
            valkey_bloom: bloom,
            valkey_tightening: 0.5,
            valkey_has_random_seed: true,
            valkey_bytes_max: 128 << 20,
            cuckoo: CuckooDefaults {
                capacity: 1024,
                bucket_size: 2,
                iterations: 20,
                expansion: 1,
                tables_max: 32,
            },
        }
    };
}
