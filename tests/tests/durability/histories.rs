//! No copy, restore, crash or reboot may ever show another history than its own. `tests/src/histories` says how.
//!
//! `EAGLEDB_HISTORY_SECONDS` asks for a long run of random steps, `EAGLEDB_HISTORY_SEED` is the first seed. A failure
//! prints its seed.

use eagledb_tests::Seeds;
use eagledb_tests::histories::{self, World};

/// How many times each kind of step runs in a short run, before the test starts again with new servers.
const ROUNDS: usize = 1;
/// How many times each kind of step runs in a long run, before the test starts again with new servers.
const ROUNDS_LONG: usize = 5;

#[test]
fn nobody_shows_another_history_than_its_own() {
    let seeds = Seeds::new("EAGLEDB_HISTORY_SECONDS", "EAGLEDB_HISTORY_SEED", 1, 1);
    let rounds = if seeds.is_long() { ROUNDS_LONG } else { ROUNDS };
    let (mut by_model, mut with_primary) = (0, 0);
    for seed in seeds {
        println!("EAGLEDB_HISTORY_SEED={seed}");
        let mut world = World::new(seed);
        (0..rounds).for_each(|_| world.take_all_steps());
        by_model += world.compared_with_model;
        with_primary += world.compared_with_primary;
    }
    println!(
        "{by_model} servers were compared with the model, and {with_primary} replicas with their primaries"
    );
    assert!(
        by_model >= 10 * rounds && with_primary >= rounds,
        "too few servers were compared"
    );
}

#[test]
fn the_machine_goes_down_amid_the_last_snapshot() {
    histories::the_machine_goes_down_amid_the_last_snapshot();
}

#[test]
fn the_disk_loses_a_part_of_the_pool() {
    histories::the_disk_loses_a_part_of_the_pool();
}

#[test]
fn somebody_deletes_files_in_use() {
    histories::somebody_deletes_files_in_use();
}

#[test]
fn an_editor_saves_the_append_only_file() {
    histories::an_editor_saves_the_append_only_file();
}

#[test]
fn two_servers_share_a_folder() {
    histories::two_servers_share_a_folder();
}

#[test]
fn a_line_of_text_is_in_the_stream() {
    histories::a_line_of_text_is_in_the_stream();
}

#[test]
fn a_replica_lacks_a_command() {
    histories::a_replica_lacks_a_command();
}

#[test]
fn an_old_write_comes_late() {
    histories::an_old_write_comes_late();
}
