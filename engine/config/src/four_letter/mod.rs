//! The four-letter words that the server implements.

mod whitelist;

pub use whitelist::Whitelist;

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
}
