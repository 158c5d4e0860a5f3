//! Decides when to train a new dictionary, and whether to adopt it.
//!
//! A dictionary is trained on samples, which are consecutive strings that were compressed. After each training, sampling pauses. The length
//! of a pause is measured in bytes of compressed strings, and each pause is twice as long as the previous one. A pause ends early if
//! strings shrink much less than the samples did, because this means that the kind of data has changed.
//!
//! Each training also gets some samples of the earlier ones. So the current dictionary can take over the values of a retired one, and kinds
//! of data that alternate end up in one dictionary.

use super::Keyspace;
use crate::store::blocks::Reader;
use crate::store::encoding::compressed::{Compressed, Dictionary, compress};
use crate::store::root::DICTIONARIES;

const SAMPLES_BYTES: usize = 1 << 20;
/// The total size of the samples for the first dictionary, in the test mode that compresses all strings. It is small, so that short tests
/// get a dictionary.
const FEW_SAMPLES_BYTES: usize = 16 << 10;
const SAMPLE_BYTES_MAX: usize = 4096;

/// One in this many samples is held back from training, and is used to evaluate the dictionary.
const JUDGES_ONE_IN: usize = 8;

/// The most bytes of samples that are kept from earlier trainings.
const KEPT_BYTES_MAX: usize = 384 << 10;

/// A pause between two trainings is divided into windows. One window ends when this many bytes have been compressed.
const WINDOW_BYTES: usize = 1 << 20;
const FIRST_PAUSE_WINDOWS: u32 = 32;
const PAUSE_WINDOWS_MAX: u32 = 1024;

#[derive(Default)]
pub(super) struct Training {
    samples: Vec<Vec<u8>>,
    is_ready: bool,
    /// `plain_bytes` is the uncompressed size of the samples so far or, during a pause, of the strings in the current window.
    /// `stored_bytes` is the compressed size of the strings in the current window.
    plain_bytes: usize,
    stored_bytes: usize,
    /// The compressed size of the last samples, as a percentage of their uncompressed size.
    usual_percent: Option<usize>,
    pause_windows: u32,
    windows_left: u32,
    /// The number of flushes (such as FLUSHALL) so far. It is used to discard a dictionary whose samples were taken before a flush.
    flushes: u64,
    kept: Vec<Vec<u8>>,
    misfits: Misfits,
}

/// Values that were compressed after the kind of data had changed, but before a dictionary for them was ready. For each dictionary, it has the
/// percentage of their plain size from which its values count as such.
#[derive(Clone, Copy, Default)]
pub(in crate::store) struct Misfits([Option<usize>; DICTIONARIES as usize + 1]);

impl Misfits {
    pub(in crate::store) fn has(&self, value: Compressed<'_>) -> bool {
        let percent = self.0.get(usize::from(value.number())).copied().flatten();
        percent.is_some_and(|percent| 100 * value.0.len() >= percent * value.len() as usize)
    }
}

impl Training {
    /// Records that the string `plain` was compressed to `stored_bytes` bytes. Keeps the start of the string as a sample, if samples are
    /// needed.
    pub(super) fn note(&mut self, plain: &[u8], stored_bytes: usize, needs_few: bool) {
        let sample = &plain[..plain.len().min(SAMPLE_BYTES_MAX)];
        if self.is_ready || sample.is_empty() {
            return;
        }
        self.plain_bytes += sample.len();
        if self.windows_left == 0 {
            self.samples.push(sample.to_vec());
            self.is_ready = self.plain_bytes
                >= if needs_few {
                    FEW_SAMPLES_BYTES
                } else {
                    SAMPLES_BYTES
                };
            return;
        }
        self.stored_bytes += stored_bytes * sample.len() / plain.len();
        if self.plain_bytes >= WINDOW_BYTES {
            let percent = 100 * self.stored_bytes / self.plain_bytes;
            let usual = *self.usual_percent.get_or_insert(percent);
            let has_changed = percent > usual + usual / 4 + 2;
            self.windows_left = if has_changed {
                0
            } else {
                self.windows_left - 1
            };
            (self.plain_bytes, self.stored_bytes) = (0, 0);
        }
    }

    /// If enough samples have been collected, returns them and begins a pause in sampling. Otherwise returns `None`.
    fn take(&mut self) -> Option<Training> {
        let pause_windows = (2 * self.pause_windows).clamp(FIRST_PAUSE_WINDOWS, PAUSE_WINDOWS_MAX);
        let next = Training {
            pause_windows,
            windows_left: pause_windows,
            flushes: self.flushes,
            misfits: self.misfits,
            ..Training::default()
        };
        self.is_ready.then(|| std::mem::replace(self, next))
    }
}

/// A dictionary that is not yet in the pool.
pub(in crate::store) struct Trained {
    bytes: Vec<u8>,
    flushes: u64,
    /// The dictionary that it replaces, and the percentage for [`Misfits`], if that dictionary did much worse.
    misfits: Option<(u8, usize)>,
}

/// Leaves out samples at even distances, until the rest are few enough to be kept.
fn thinned(mut samples: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    while samples.iter().map(Vec::len).sum::<usize>() > KEPT_BYTES_MAX {
        let mut turns = (0..8).cycle();
        samples.retain(|_| turns.next() != Some(0));
    }
    samples
}

impl Keyspace {
    /// Trains a dictionary if enough samples are ready. Training takes about a tenth of a second. Returns the new dictionary only if it
    /// saves a tenth more than the current dictionary does.
    pub(in crate::store) fn train(&self) -> Option<Trained> {
        // Without a free number, the samples wait until the compressor has retired a dictionary.
        if !self.compression.training.lock().is_ready
            || self.dictionaries(&self.reader(&self.pin())).len() == usize::from(DICTIONARIES)
        {
            return None;
        }
        let Training {
            samples,
            flushes,
            mut kept,
            ..
        } = self.compression.training.lock().take()?;
        let groups = || samples.chunks(JUDGES_ONE_IN);
        // zstd learns from the first three quarters of the samples only.
        let taught = kept.iter().chain(groups().flat_map(|group| &group[1..]));
        let new = Dictionary::train(&Vec::from_iter(taught.map(Vec::as_slice)));
        let bytes_with = |dictionary: Option<&Dictionary>| -> Option<usize> {
            groups()
                .map(|group| Some(compress(&group[0], 0, dictionary)?.len()))
                .sum()
        };
        let (after, guard) = (bytes_with(new.as_ref())?, self.pin());
        let reader = self.reader(&guard);
        let current = self.current_dictionary(&reader);
        let before = reader.with_dictionary(current, bytes_with)?;
        let new = new.filter(|_| after < before - before / 10);
        let percent = |bytes| 100 * bytes / groups().map(|group| group[0].len()).sum::<usize>();
        if new.is_some() {
            kept.extend(groups().map(|group| group[0].clone()));
        }
        let mut training = self.compression.training.lock();
        if training.flushes == flushes {
            training.usual_percent = Some(percent(if new.is_some() { after } else { before }));
            training.kept = thinned(kept);
        }
        let much_less = before - before / 4;
        Some(Trained {
            bytes: new?.bytes,
            flushes,
            misfits: (after < much_less).then(|| (current, percent(much_less))),
        })
    }

    /// The values that each new dictionary should try again.
    pub(in crate::store) fn misfits(&self) -> Misfits {
        self.compression.training.lock().misfits
    }

    /// Makes a trained dictionary the current one. The caller must hold the lock of at least one slot.
    pub(in crate::store) fn adopt(&self, reader: &Reader<'_>, trained: &Trained) {
        let is_valid = self.compression.training.lock().flushes == trained.flushes;
        let Some(added) = is_valid.then(|| self.add_dictionary(reader, &trained.bytes)) else {
            return;
        };
        let mut training = self.compression.training.lock();
        if added.is_err() {
            training.windows_left = training.windows_left.min(FIRST_PAUSE_WINDOWS);
            return;
        }
        training.misfits.0[usize::from(self.current_dictionary(reader))] = None;
        if let Some((number, percent)) = trained.misfits {
            training.misfits.0[usize::from(number)] = Some(percent);
        }
    }

    /// Forgets the samples, and begins to collect new ones.
    pub(in crate::store) fn restart_training(&self) {
        let mut training = self.compression.training.lock();
        *training = Training {
            flushes: training.flushes + 1,
            ..Training::default()
        };
    }
}
