//! Reading the arguments of a command. Nothing here fails with a text: each family of commands has its own errors.

/// A position in the words of a request.
#[derive(Clone, Copy, Default)]
pub struct Cursor<'a> {
    pub words: &'a [&'a [u8]],
    /// At most the number of words.
    pub position: usize,
}

impl<'a> Cursor<'a> {
    #[inline]
    pub fn rest(&self) -> &'a [&'a [u8]] {
        &self.words[self.position..]
    }

    #[inline]
    pub fn peek(&self) -> Option<&'a [u8]> {
        self.words.get(self.position).copied()
    }

    #[inline]
    pub fn word(&mut self) -> Option<&'a [u8]> {
        self.peek().inspect(|_| self.position += 1)
    }

    /// Takes the next word if it is `keyword`.
    #[inline]
    pub fn accept(&mut self, keyword: &str) -> bool {
        let matches = self.peek().is_some_and(|word| is(word, keyword));
        self.position += usize::from(matches);
        matches
    }

    /// Takes this many words, or none.
    pub fn group(&mut self, count: usize) -> Option<&'a [&'a [u8]]> {
        self.rest().get(..count).inspect(|_| self.position += count)
    }
}

/// Whether a word is `keyword`, in any case.
#[inline]
pub fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

#[inline]
pub fn position(words: &[&[u8]], keyword: &str) -> Option<usize> {
    words.iter().position(|word| is(word, keyword))
}

/// The words after the first occurrence of a keyword, for modules that find an option wherever it stands.
#[inline]
pub fn after<'a>(words: &'a [&'a [u8]], keyword: &str) -> Option<&'a [&'a [u8]]> {
    Some(&words[position(words, keyword)? + 1..])
}
