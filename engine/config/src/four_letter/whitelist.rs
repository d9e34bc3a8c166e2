//! The value of `4lw.commands.whitelist`.

use super::Word;

/// The words that a server accepts, as bit sets indexed by [`Word`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Whitelist {
    admitted: u32,
    /// Words that the list names, rather than admitting them by `*`.
    named: u32,
}

impl Whitelist {
    /// Parses a comma-separated list. `*` allows all words except `csnp`, `rqld` and `ydld`, unknown words are ignored,
    /// and srvr is always allowed.
    pub fn parse(list: &str) -> Whitelist {
        let mut whitelist = Whitelist { admitted: 0, named: 0 }.with(Word::Srvr);
        for name in list.split(',').map(str::trim) {
            match Word::named(name) {
                Some(word) => whitelist = whitelist.with(word),
                None if name == "*" => {
                    for word in Word::ALL.into_iter().filter(|word| !word.is_excluded_from_wildcard()) {
                        whitelist.admitted |= bit(word);
                    }
                }
                None => {}
            }
        }
        whitelist
    }

    /// Returns the list with this word added by name.
    pub const fn with(self, word: Word) -> Whitelist {
        Whitelist { admitted: self.admitted | bit(word), named: self.named | bit(word) }
    }

    pub const fn admits(self, word: Word) -> bool {
        self.admitted & bit(word) != 0
    }

    /// Returns true if the word lists paths regardless of ACLs, as in ZooKeeper. A word carries no credentials, so the
    /// operator decides this by naming it in the list.
    pub const fn bypasses_acls(self, word: Word) -> bool {
        matches!(word, Word::Dump | Word::Wchc | Word::Wchp) && self.named & bit(word) != 0
    }
}

const fn bit(word: Word) -> u32 {
    const { assert!(Word::ALL.len() <= u32::BITS as usize) };
    1 << word as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitelist_always_has_srvr_and_its_wildcard_excludes_mutating_commands() {
        let admitted =
            |list| Word::ALL.into_iter().filter(|word| Whitelist::parse(list).admits(*word)).collect::<Vec<_>>();
        assert_eq!(admitted(""), [Word::Srvr]);
        assert_eq!(admitted("ruok, mntr,,nope"), [Word::Mntr, Word::Ruok, Word::Srvr]);
        let harmless: Vec<Word> = Word::ALL.into_iter().filter(|word| !word.is_excluded_from_wildcard()).collect();
        assert_eq!((admitted("*"), admitted("stat, *")), (harmless.clone(), harmless));
        assert_eq!(admitted("*,ydld,rqld,csnp"), Word::ALL);
    }
}
