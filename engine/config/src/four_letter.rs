//! The four-letter words that the server implements.

macro_rules! words {
    ($($word:ident $name:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Word {
            $($word,)*
        }

        impl Word {
            /// All words, in alphabetical order.
            pub const ALL: [Word; [$($name),*].len()] = [$(Word::$word),*];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Word::$word => $name,)*
                }
            }
        }
    };
}

words! {
    Apiv "apiv",
    Conf "conf",
    Cons "cons",
    Crst "crst",
    Csnp "csnp",
    Dirs "dirs",
    Dump "dump",
    Envi "envi",
    Ftfl "ftfl",
    Gtmk "gtmk",
    Hash "hash",
    Hotc "hotc",
    Hotp "hotp",
    Isro "isro",
    Lgif "lgif",
    Mntr "mntr",
    Rqld "rqld",
    Ruok "ruok",
    Srst "srst",
    Srvr "srvr",
    Stat "stat",
    Stmk "stmk",
    Wchc "wchc",
    Wchp "wchp",
    Wchs "wchs",
    Ydld "ydld",
}

impl Word {
    pub fn named(name: &str) -> Option<Word> {
        Word::ALL.into_iter().find(|word| word.name() == name)
    }

    /// Returns the word that the first four bytes of a connection spell, if any.
    pub fn from_bytes(bytes: [u8; 4]) -> Option<Word> {
        Word::ALL.into_iter().find(|word| word.bytes() == bytes)
    }

    /// Returns the word as clients send it.
    pub fn bytes(self) -> [u8; 4] {
        self.name().as_bytes().try_into().expect("every word has four letters")
    }

    /// Returns the number of bytes after the word: stmk takes a mask, 8 bytes big-endian.
    pub const fn argument_bytes(self) -> usize {
        if matches!(self, Word::Stmk) { 8 } else { 0 }
    }

    /// Returns true for the words that take a snapshot or move the leadership. They must be whitelisted by name, since
    /// anyone who reaches the port can send them.
    pub const fn is_excluded_from_wildcard(self) -> bool {
        matches!(self, Word::Csnp | Word::Rqld | Word::Ydld)
    }
}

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
    fn first_four_bytes_are_a_command_or_a_frame_length() {
        assert_eq!(Word::from_bytes(*b"ruok"), Some(Word::Ruok));
        for other in [*b"RUOK", [0, 0, 0, 45], [0xff; 4]] {
            assert_eq!(Word::from_bytes(other), None);
        }
        for word in Word::ALL {
            assert_eq!(Word::from_bytes(word.bytes()), Some(word));
            assert!(i32::from_be_bytes(word.bytes()) > 1 << 30);
        }
    }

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
