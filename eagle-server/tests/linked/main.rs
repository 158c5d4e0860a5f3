//! Tests that link the server's own code, or a client library, and run beside real servers. One program, as linking
//! takes longer than most of them run: `cargo test --workspace --test linked scripts::`.

mod cluster_interop;
mod dump_redis;
mod fuzz_seeds;
mod redis_rs;
mod references;
mod released_items;
mod restore;
mod scripts;
