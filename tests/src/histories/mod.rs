//! Histories of data: servers are killed, stopped, copied, restored, promoted and rebooted in a random order, and nobody
//! may ever show another history than its own.
//!
//! - `world` has the servers, the copies of their folders, and what each of them must have;
//! - `folder` says what a start may serve, copies folders, and makes a machine's reboot;
//! - `steps` chooses what happens next, and does it;
//! - `rules` holds what must be true after each step.
//!
//! What does not fit into a random order has modules of its own, with the same model behind it: `manager` ends a server
//! before the machine goes down; `disk` loses what was written; `files` are edited, and folders shared; a `stream` has what a
//! replica cannot follow; `links` between nodes are cut and heal.

mod disk;
mod files;
mod folder;
mod links;
mod manager;
mod node;
mod rules;
mod steps;
mod stream;
mod world;

pub use disk::{somebody_deletes_files_in_use, the_disk_loses_a_part_of_the_pool};
pub use files::{an_editor_saves_the_append_only_file, two_servers_share_a_folder};
pub use folder::reboot;
pub use links::an_old_write_comes_late;
pub use manager::the_machine_goes_down_amid_the_last_snapshot;
pub use stream::{a_line_of_text_is_in_the_stream, a_replica_lacks_a_command};
pub use world::World;
