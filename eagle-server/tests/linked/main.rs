//! Tests that link the server's own code, or a client library, and also start real servers. They are all in one program, because linking a
//! program takes longer than most of the tests run. To run some of them: `cargo test --workspace --test linked scripts::`.
#![deny(unused_must_use)]

mod cluster_interop;
mod dump_redis;
mod fuzz_seeds;
mod redis_rs;
mod references;
mod restore;
mod scripts;
