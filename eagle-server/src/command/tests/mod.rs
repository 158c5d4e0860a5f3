//! The laws of data types. Each runs for every entry of the table, on values that the entry's own samples build, and
//! names no type.

mod bench;
mod commands;
mod copies;
mod followers;
