//! The commands that name their keys. Each gets its arguments without the command's name, and writes one reply.

mod create;
mod join;
mod read;
mod write;

pub use create::{alter, create, create_rule, delete_rule};
pub use join::{joined_range, reverse_joined_range};
pub use read::{get, info, range, reverse_range};
pub use write::{add, add_many, decrement, delete, increment};
