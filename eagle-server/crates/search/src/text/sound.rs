//! The sound of a word: the primary code of Lawrence Philips's Double Metaphone, cut to four letters as in Redis.

use smallvec::SmallVec;

const CODE_LEN: usize = 4;

/// Appends the code of a word. A word without Latin letters has none.
pub(crate) fn push_sound(word: &[u8], out: &mut Vec<u8>) {
    let mut letters: SmallVec<u8, 32> = word.iter().map(u8::to_ascii_uppercase).collect();
    letters.push(b' ');
    let is_slavic = letters.iter().any(|letter| b"WK".contains(letter))
        || letters.windows(2).any(|pair| pair == b"CZ");
    let mut place = Place {
        letters: &letters,
        at: 0,
        is_slavic,
    };
    place.at = usize::from(place.has(0, "GN|KN|PN|WR|PS"));
    let end = out.len() + CODE_LEN;
    while place.at < word.len() && out.len() < end {
        let (code, taken) = place.sound();
        out.extend_from_slice(code.as_bytes());
        place.at += taken;
    }
    out.truncate(end);
}

/// Letters of the code, and the number of the word's letters that they stand for.
type Sound = (&'static str, usize);

/// A letter of a word. The word is in upper case, and a blank follows it.
struct Place<'a> {
    letters: &'a [u8],
    at: usize,
    /// Whether the word looks Slavic or Germanic.
    is_slavic: bool,
}

fn begins_with(letters: &[u8], choices: &str) -> bool {
    let mut choices = choices.as_bytes().split(|byte| *byte == b'|');
    choices.any(|choice| letters.starts_with(choice))
}

impl Place<'_> {
    /// Whether one of the choices begins at this distance.
    fn has(&self, offset: isize, choices: &str) -> bool {
        let start = self.at.checked_add_signed(offset);
        let rest = start.and_then(|start| self.letters.get(start..));
        rest.is_some_and(|rest| begins_with(rest, choices))
    }

    fn word_begins(&self, choices: &str) -> bool {
        begins_with(self.letters, choices)
    }

    fn is_vowel(&self, offset: isize) -> bool {
        self.has(offset, "A|E|I|O|U|Y")
    }

    fn is_first(&self) -> bool {
        self.at == 0
    }

    fn is_last(&self) -> bool {
        self.at + 2 == self.letters.len()
    }

    fn is_german(&self) -> bool {
        self.word_begins("VAN |VON |SCH")
    }

    /// The code for this letter, and for the next one too if it is among the silent ones.
    fn before(&self, silent: &str, code: &'static str) -> Sound {
        (code, 1 + usize::from(self.has(1, silent)))
    }

    fn sound(&self) -> Sound {
        match self.letters[self.at] {
            _ if self.is_first() && self.is_vowel(0) => ("A", 1),
            b'B' => self.before("B", "P"),
            b'C' => self.c(),
            b'D' if self.has(1, "GI|GE|GY") => ("J", 3),
            b'D' if self.has(1, "G") => ("TK", 2),
            b'D' => self.before("T|D", "T"),
            b'F' => self.before("F", "F"),
            b'G' if self.has(1, "H") => (self.gh(), 2),
            b'G' => self.g(),
            b'H' if (self.is_first() || self.is_vowel(-1)) && self.is_vowel(1) => ("H", 2),
            b'J' => self.j(),
            b'K' => self.before("K", "K"),
            b'L' => self.before("L", "L"),
            b'M' if self.has(-1, "UMB |UMBER") => ("M", 2),
            b'M' => self.before("M", "M"),
            b'N' => self.before("N", "N"),
            b'P' if self.has(1, "H") => ("F", 2),
            b'P' => self.before("P|B", "P"),
            b'Q' => self.before("Q", "K"),
            b'R' if self.is_last()
                && !self.is_slavic
                && self.has(-2, "IE")
                && !self.has(-4, "ME|MA") =>
            {
                ("", 1)
            }
            b'R' => self.before("R", "R"),
            b'S' => self.s(),
            b'T' if self.has(1, "ION|IA|CH") => ("X", 3),
            b'T' if self.has(1, "H|TH") && (self.has(2, "OM|AM") || self.is_german()) => ("T", 2),
            b'T' if self.has(1, "H|TH") => ("0", 2),
            b'T' => self.before("T|D", "T"),
            b'V' => self.before("V", "F"),
            b'W' if self.has(1, "R") => ("R", 2),
            b'W' if self.has(1, "ICZ|ITZ") && !self.word_begins("SCH") => {
                (if self.is_first() { "ATS" } else { "TS" }, 4)
            }
            b'W' if self.is_first() && (self.is_vowel(1) || self.has(1, "H")) => ("A", 1),
            b'X' if self.is_first() => ("S", 1),
            b'X' if self.is_last() && self.has(-2, "AU|OU") => ("", 1),
            b'X' => self.before("C|X", "KS"),
            b'Z' if self.has(1, "H") => ("J", 2),
            b'Z' => self.before("Z", "S"),
            _ => ("", 1),
        }
    }

    fn c(&self) -> Sound {
        let is_ach = self.at > 1 && !self.is_vowel(-2) && self.has(-1, "ACH");
        let is_double = self.has(1, "C") && !(self.at == 1 && self.word_begins("M"));
        match () {
            _ if is_ach && (!self.has(2, "I|E") || self.has(-2, "BACHER|MACHER")) => ("K", 2),
            _ if self.is_first() && self.has(1, "AESAR") => ("S", 2),
            _ if self.has(1, "H") => (if self.is_hard_ch() { "K" } else { "X" }, 2),
            _ if self.has(1, "Z") && !self.has(-2, "WICZ") => ("S", 2),
            _ if self.has(1, "CIA") => ("X", 3),
            _ if is_double && self.has(2, "I|E|H") && !self.has(2, "HU") => {
                let is_split = self.at == 1 && self.has(-1, "A") || self.has(-1, "UCCEE|UCCES");
                (if is_split { "KS" } else { "X" }, 3)
            }
            _ if is_double || self.has(1, "K|G|Q") => ("K", 2),
            _ if self.has(1, "I|E|Y") => ("S", 2),
            _ if self.has(1, " C| Q| G") => ("K", 3),
            _ if self.has(1, "CE|CI") => ("K", 1),
            _ => self.before("C", "K"),
        }
    }

    fn is_hard_ch(&self) -> bool {
        let by_start = match self.is_first() {
            true => self.has(2, "ARAC|ARIS|OR|YM|EM") && !self.has(2, "ORE"),
            false => self.has(2, "AE") || self.word_begins("MC"),
        };
        by_start
            || self.is_german()
            || self.has(2, "IA|T|S")
            || self.has(-2, "ORCHES|ARCHIT|ORCHID")
            || (self.is_first() || self.has(-1, "A|O|U|E")) && self.has(2, "L|R|N|M|B|H|F|V|W| ")
    }

    fn gh(&self) -> &'static str {
        match () {
            _ if self.is_first() && self.has(2, "I") => "J",
            _ if !self.is_vowel(-1) => "K",
            _ if self.has(-2, "B|H|D") || self.has(-3, "B|H|D") || self.has(-4, "B|H") => "",
            _ if self.has(-1, "U") && self.has(-3, "C|G|L|R|T") => "F",
            _ if self.has(-1, "I") => "",
            _ => "K",
        }
    }

    fn g(&self) -> Sound {
        let code = match () {
            _ if self.has(1, "N") => {
                let is_heard =
                    self.is_slavic || self.at == 1 && self.is_vowel(-1) || self.has(2, "EY");
                if is_heard { "KN" } else { "N" }
            }
            _ if self.has(1, "LI") && !self.is_slavic => "KL",
            _ if self.is_first() && self.has(1, "Y|ES|EP|EB|EL|EY|IB|IL|IN|IE|EI|ER") => "K",
            _ if self.has(1, "ER|Y")
                && !self.word_begins("DANGER|RANGER|MANGER")
                && !self.has(-1, "E|I|RGY|OGY") =>
            {
                "K"
            }
            _ if !self.has(1, "E|I|Y") && !self.has(-1, "AGGI|OGGI") => {
                return self.before("G", "K");
            }
            _ if self.is_german() || self.has(1, "ET") => "K",
            _ => "J",
        };
        (code, 2)
    }

    fn j(&self) -> Sound {
        let is_heard = self.is_first()
            || self.is_last()
            || !self.has(1, "L|T|K|S|N|M|B|Z") && !self.has(-1, "S|K|L");
        match () {
            _ if self.word_begins("JOSE |SAN ") => ("H", 1),
            _ if self.has(1, "OSE") => ("J", 1),
            _ => self.before("J", if is_heard { "J" } else { "" }),
        }
    }

    fn s(&self) -> Sound {
        match () {
            _ if self.has(-1, "ISL|YSL") => ("", 1),
            _ if self.is_first() && self.has(1, "UGAR") => ("X", 1),
            _ if self.has(1, "HEIM|HOEK|HOLM|HOLZ") => ("S", 2),
            _ if self.has(1, "H") => ("X", 2),
            _ if self.has(1, "IO|IA|CI|CE|CY") => ("S", 3),
            _ if self.has(1, "CH") && !self.has(3, "OO|UY|ED|EM") => ("X", 3),
            _ if self.has(1, "C") => ("SK", 3),
            _ if self.is_last() && self.has(-2, "AI|OI") => ("", 1),
            _ => self.before("S|Z", "S"),
        }
    }
}
