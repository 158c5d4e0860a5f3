//! The entry points of the fuzz targets. Unit tests run them on seeded input.

mod model;
mod shard;

use crate::cursor::{Cursor, Until, read_together, skip_until};
use crate::log::Log;
use crate::sealed::{Opener, Sealer};
use model::{Model, restore};
use std::io::{self, Read, Write};

/// Each two bytes are an event in the life of an archive. An instant that was once listed must keep its data.
pub fn history(input: &[u8]) {
    let mut model = Model::new();
    model.run(input);
    model.end();
}

/// The first bytes make an archive. Each four of the others change a byte in an object, which is then sealed again, so that no
/// checksum stops it. Readers may fail, but must neither panic nor hang.
pub fn objects(input: &[u8]) {
    let (events, changes) = input.split_at(input.len().min(40));
    let mut model = Model::new();
    model.run(events);
    for [object, high, low, byte] in changes.as_chunks().0 {
        let mut objects = model.memory.objects();
        let index = usize::from(*object) % objects.len().max(1);
        if let Some((name, sealed)) = objects.iter_mut().nth(index)
            && let Ok(forged) = forge(
                name,
                sealed,
                u16::from_be_bytes([*high, *low]).into(),
                *byte,
            )
        {
            *sealed = forged;
        }
    }
    let Ok(mut log) = Log::open(model.archive) else {
        return;
    };
    log.find_missing().expect("memory can be listed");
    let state = log.state.clone();
    for timeline in state.catalogue.timelines() {
        for period in timeline.periods(0) {
            let _ = restore(&mut log, timeline.number, *period.end());
        }
        for track in &timeline.tracks {
            for snapshot in &track.snapshots {
                let mut readers = [(track, Cursor::at(snapshot.place), Until::instant(u64::MAX))];
                skip_until(&log, &mut readers, track.end.marked_ms);
                let _ =
                    read_together::<io::Error>(&mut log, &mut readers, |_, _| Ok(()), |_| Ok(()));
            }
        }
    }
}

fn forge(name: &str, sealed: &[u8], position: usize, byte: u8) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    Opener::begin(sealed, name, None)?.read_to_end(&mut content)?;
    let start = position % content.len().max(1);
    // Another digit keeps the JSON valid, and so gets further than another byte.
    let (is_digit, mut rest) = (byte >= 128, content[start..].iter_mut());
    if let Some(place) = rest.find(|it| !is_digit || it.is_ascii_digit()) {
        *place = if is_digit { b'0' + byte % 10 } else { byte };
    }
    let mut sealer = Sealer::begin(Vec::new(), name, None)?;
    sealer.write_all(&content)?;
    sealer.finish()
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    /// `EAGLEDB_ARCHIVE_SEEDS` sets the number of inputs.
    fn with_seeds(bytes: usize, run: fn(&[u8])) {
        let seeds = std::env::var("EAGLEDB_ARCHIVE_SEEDS").map_or(8, |it| it.parse().unwrap());
        for seed in 0..seeds {
            let mut input = vec![0; bytes];
            SmallRng::seed_from_u64(seed).fill(&mut input[..]);
            assert!(
                std::panic::catch_unwind(|| run(&input)).is_ok(),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn an_instant_that_was_once_listed_keeps_its_data() {
        with_seeds(240, super::history);
    }

    #[test]
    fn forged_objects_make_no_reader_panic() {
        with_seeds(56, super::objects);
    }
}
