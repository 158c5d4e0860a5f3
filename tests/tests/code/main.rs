//! Rules for the source code itself. They need no server.

mod builds;
mod documents;
mod layering;
mod runner;
