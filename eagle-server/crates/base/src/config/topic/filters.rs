//! The directives of RedisBloom and valkey-bloom.

use crate::config::directive::topic;
use crate::config::kind::{LONG_MAX, Reject, ValueSyntax, YesNo, int, memory};
use eagle_core::text::double::parse_f64;

topic! {
    /// The properties of a new Bloom or cuckoo filter that its command does not give.
    Filters at filters;

    /// These three are for Bloom filters of Redis's family. With a factor of 0, a filter does not scale.
    bf_error_rate: f64 = 0.01, "bf-error-rate", Fraction { cap: 0.25 }, LATER;
    bf_expansion_factor: u64 = 2, "bf-expansion-factor", int(0, 32_768), LATER;
    bf_initial_size: u64 = 100, "bf-initial-size", int(1, 1 << 30), LATER;
    /// The directives with a dot are for Bloom filters of Valkey's family.
    bf_bloom_capacity: u64 = 100, "bf.bloom-capacity", int(1, LONG_MAX), LATER;
    /// `activedefrag` decides for all types.
    bf_bloom_defrag_enabled: bool = true, "bf.bloom-defrag-enabled", YesNo, INERT, LATER;
    bf_bloom_expansion: u64 = 2, "bf.bloom-expansion", int(0, u32::MAX as i128), LATER;
    bf_bloom_fp_rate: f64 = 0.01, "bf.bloom-fp-rate", Fraction { cap: 1.0 }, LATER;
    /// Clients cannot make a filter larger than this. The default is the limit of all filters; Valkey's is 128 MiB.
    bf_bloom_memory_usage_limit: u64 = 16 << 30, "bf.bloom-memory-usage-limit", memory(0, LONG_MAX), LATER;
    bf_bloom_tightening_ratio: f64 = 0.5, "bf.bloom-tightening-ratio", Fraction { cap: 1.0 }, LATER;
    bf_bloom_use_random_seed: bool = true, "bf.bloom-use-random-seed", YesNo, LATER;
    cf_bucket_size: u64 = 2, "cf-bucket-size", int(1, 255), LATER;
    cf_expansion_factor: u64 = 1, "cf-expansion-factor", int(0, 32_768), LATER;
    /// A cuckoo filter has at least two buckets, whatever this says.
    cf_initial_size: u64 = 1024, "cf-initial-size", int(2, 1 << 30), LATER;
    /// A cuckoo filter with this many tables takes no more items from clients.
    cf_max_expansions: u64 = 32, "cf-max-expansions", int(1, 65_536), LATER;
    cf_max_iterations: u64 = 20, "cf-max-iterations", int(1, 65_535), LATER;
}

/// A number between 0 and 1. A number above `cap` stands for `cap`.
struct Fraction {
    cap: f64,
}

impl ValueSyntax<f64> for Fraction {
    fn read(&self, words: &[&[u8]], _: &f64) -> Result<f64, Reject> {
        let [word] = words else {
            return Err(Reject::WORD_COUNT);
        };
        match parse_f64(word) {
            Some(number) if number > 0.0 && number < 1.0 => Ok(number.min(self.cap)),
            _ => Err("argument must be greater than 0 and less than 1".into()),
        }
    }

    fn show(&self, value: &f64) -> Vec<u8> {
        value.to_string().into_bytes()
    }
}
