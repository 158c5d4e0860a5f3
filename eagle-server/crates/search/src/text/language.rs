//! Languages and their stems.

use super::tables::{CHINESE_WORDS, FIRST_STEMMERS, MORE_STEMMERS, TAGALOG_STEMS};
use crate::document::STEM_MARK;
use Rules::{Chinese, First, More, Tagalog};
use rust_stemmers::{Algorithm, Stemmer};
use snowball_stemmers_rs as more;
use std::cell::{Cell, RefCell};
use std::sync::Mutex;

#[derive(Clone, Copy)]
enum Rules {
    First(Algorithm),
    /// A later release of Snowball. It has the first languages too, but would change their stems.
    More(more::Algorithm),
    /// A dictionary splits the text, and words have no stems.
    Chinese,
    Tagalog,
}

const LANGUAGES: [(&str, Rules); 31] = [
    ("english", First(Algorithm::English)),
    ("arabic", First(Algorithm::Arabic)),
    ("danish", First(Algorithm::Danish)),
    ("dutch", First(Algorithm::Dutch)),
    ("finnish", First(Algorithm::Finnish)),
    ("french", First(Algorithm::French)),
    ("german", First(Algorithm::German)),
    ("greek", First(Algorithm::Greek)),
    ("hungarian", First(Algorithm::Hungarian)),
    ("italian", First(Algorithm::Italian)),
    ("norwegian", First(Algorithm::Norwegian)),
    ("portuguese", First(Algorithm::Portuguese)),
    ("romanian", First(Algorithm::Romanian)),
    ("russian", First(Algorithm::Russian)),
    ("spanish", First(Algorithm::Spanish)),
    ("swedish", First(Algorithm::Swedish)),
    ("tamil", First(Algorithm::Tamil)),
    ("turkish", First(Algorithm::Turkish)),
    ("armenian", More(more::Algorithm::Armenian)),
    ("basque", More(more::Algorithm::Basque)),
    ("catalan", More(more::Algorithm::Catalan)),
    ("hindi", More(more::Algorithm::Hindi)),
    ("indonesian", More(more::Algorithm::Indonesian)),
    ("irish", More(more::Algorithm::Irish)),
    ("lithuanian", More(more::Algorithm::Lithuanian)),
    ("malay", More(more::Algorithm::Indonesian)),
    ("nepali", More(more::Algorithm::Nepali)),
    ("serbian", More(more::Algorithm::Serbian)),
    ("yiddish", More(more::Algorithm::Yiddish)),
    ("chinese", Chinese),
    ("tagalog", Tagalog),
];

/// Longer words are their own stems. The time of a stemmer can grow with the square of the length.
const WORD_BYTES_MAX: usize = 128;

thread_local! {
    static IS_STEMMING: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is in a stemmer. A panic there is caught, and its message quotes the word.
pub fn is_stemming() -> bool {
    IS_STEMMING.get()
}

/// The language of a text. The default is English.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Language(u8);

impl Language {
    pub fn parse(name: &[u8]) -> Option<Language> {
        let at = LANGUAGES
            .iter()
            .position(|(own, _)| name.eq_ignore_ascii_case(own.as_bytes()))?;
        Some(Language(at as u8))
    }

    pub fn name(self) -> &'static str {
        LANGUAGES[usize::from(self.0)].0
    }

    fn rules(self) -> Rules {
        LANGUAGES[usize::from(self.0)].1
    }

    pub(crate) fn is_chinese(self) -> bool {
        matches!(self.rules(), Chinese)
    }

    /// The name and the version of the tables for this language.
    pub(super) fn table(self) -> &'static str {
        match self.rules() {
            First(_) => FIRST_STEMMERS,
            More(_) => MORE_STEMMERS,
            Chinese => CHINESE_WORDS,
            Tagalog => TAGALOG_STEMS,
        }
    }

    /// The stem of a word in lower case, if it differs from the word.
    pub fn stem(self, word: &[u8]) -> Option<Vec<u8>> {
        let word = str::from_utf8(word)
            .ok()
            .filter(|word| word.len() <= WORD_BYTES_MAX)?;
        // Generated stemmers have panicked at rare words. Such a word has no stem.
        IS_STEMMING.set(true);
        let stem = std::panic::catch_unwind(|| match self.rules() {
            First(algorithm) => Stemmer::create(algorithm).stem(word),
            More(algorithm) => more::Stemmer::create(algorithm).stem(word),
            Chinese => word.into(),
            Tagalog => super::tagalog::stem(word).into(),
        });
        IS_STEMMING.set(false);
        let stem = stem.ok()?;
        (stem != word && !stem.is_empty()).then(|| stem.into_owned().into_bytes())
    }
}

/// A thread's cache of stems. Stemming a word costs many times more than the rest of its indexing.
pub(crate) struct Stems(Box<[Cached]>);

const CACHED_WORDS: usize = 1 << 15;
const KEY_BYTES: usize = 24;
const ENDING_BYTES: usize = 6;

/// A stem: the first `kept` bytes of its word, and an ending. A word that is its own stem has neither.
#[derive(Clone, Copy, Default)]
struct Cached {
    /// The language and the word, filled with zeros.
    key: [u8; KEY_BYTES],
    kept: u8,
    ending_len: u8,
    ending: [u8; ENDING_BYTES],
}

/// The caches of threads that have ended. A thread that helps with one step of indexing is too short-lived to fill its own.
static SPARE: Mutex<Vec<Box<[Cached]>>> = Mutex::new(Vec::new());
const SPARE_MAX: usize = 8;

impl Drop for Stems {
    fn drop(&mut self) {
        if let Ok(mut spare) = SPARE.lock()
            && spare.len() < SPARE_MAX
        {
            spare.push(std::mem::take(&mut self.0));
        }
    }
}

impl Stems {
    fn take_spare() -> Stems {
        let spare = SPARE.lock().ok().and_then(|mut spare| spare.pop());
        Stems(spare.unwrap_or_else(|| vec![Cached::default(); CACHED_WORDS].into()))
    }

    pub fn with<T>(work: impl FnOnce(&mut Stems) -> T) -> T {
        thread_local! {
            static STEMS: RefCell<Stems> = RefCell::new(Stems::take_spare());
        }
        STEMS.with_borrow_mut(work)
    }

    /// Appends the marked stem of the word `bytes[start..]`, if it differs from the word.
    #[inline]
    pub fn append(&mut self, language: Language, bytes: &mut Vec<u8>, start: usize) {
        let word = &bytes[start..];
        let mut key = [0; KEY_BYTES];
        key[0] = language.0;
        let fits = word.len() < KEY_BYTES;
        if fits {
            key[1..=word.len()].copy_from_slice(word);
        }
        let cached = &mut self.0[xxhash_rust::xxh3::xxh3_64(word) as usize % CACHED_WORDS];
        if fits && cached.key == key {
            if cached.kept + cached.ending_len > 0 {
                bytes.push(STEM_MARK);
                bytes.extend_from_within(start..start + usize::from(cached.kept));
                bytes.extend_from_slice(&cached.ending[..cached.ending_len.into()]);
            }
            return;
        }
        let stem = language.stem(word).unwrap_or_default();
        let kept = word
            .iter()
            .zip(&stem)
            .take_while(|(one, other)| one == other)
            .count();
        let ending = &stem[kept..];
        if fits && ending.len() <= ENDING_BYTES {
            (cached.key, cached.kept, cached.ending_len) = (key, kept as u8, ending.len() as u8);
            cached.ending[..ending.len()].copy_from_slice(ending);
        }
        if !stem.is_empty() {
            bytes.push(STEM_MARK);
            bytes.extend_from_slice(&stem);
        }
    }
}
