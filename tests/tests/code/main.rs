//! Rules for the source code itself. They need no server.
#![deny(unused_must_use)]

mod builds;
mod dead_code;
mod documents;
mod layering;
mod runner;
