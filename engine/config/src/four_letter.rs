//! The four-letter words, and the whitelist of those that a server accepts (`4lw.commands.whitelist`).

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

/// Bytes that telnet sends when its user interrupts it. A connection that begins with them is closed without a
/// response.
pub const TELNET_INTERRUPT: [u8; 4] = [0xff, 0xf4, 0xff, 0xfd];

/// Meaning of the first four bytes of a client connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionPrefix {
    /// Length of the first request. (No word can be one: as lengths they all exceed a gigabyte.)
    Length(i32),
    /// A word, followed by [`Word::argument_bytes`] more bytes.
    Word(Word),
    /// Telnet's interrupt.
    TelnetInterrupt,
}

impl ConnectionPrefix {
    /// Interprets the first four bytes of a connection.
    pub fn of(first: [u8; 4]) -> ConnectionPrefix {
        match Word::ALL.into_iter().find(|word| word.bytes() == first) {
            Some(word) => ConnectionPrefix::Word(word),
            None if first == TELNET_INTERRUPT => ConnectionPrefix::TelnetInterrupt,
            None => ConnectionPrefix::Length(i32::from_be_bytes(first)),
        }
    }
}

impl Word {
    pub fn named(name: &str) -> Option<Word> {
        Word::ALL.into_iter().find(|word| word.name() == name)
    }

    /// Returns the word as clients send it.
    pub fn bytes(self) -> [u8; 4] {
        self.name().as_bytes().try_into().expect("every word has four letters")
    }

    /// Returns the number of bytes after the word: stmk takes a mask, 8 bytes big-endian.
    pub const fn argument_bytes(self) -> usize {
        if matches!(self, Word::Stmk) { 8 } else { 0 }
    }

    /// Returns true for words with side effects. They must be whitelisted by name, since anyone who reaches the port
    /// can send them.
    pub const fn has_side_effects(self) -> bool {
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
    /// Parses a comma-separated list. `*` allows all words without side effects, unknown words are ignored, and srvr is
    /// always allowed.
    pub fn parse(list: &str) -> Whitelist {
        let mut admitted = Whitelist { admitted: 0, named: 0 }.with(Word::Srvr);
        for name in list.split(',').map(str::trim) {
            match Word::named(name) {
                Some(word) => admitted = admitted.with(word),
                None if name == "*" => {
                    let all =
                        Word::ALL.into_iter().filter(|word| !word.has_side_effects()).fold(admitted, Whitelist::with);
                    admitted = Whitelist { named: admitted.named, ..all };
                }
                None => {}
            }
        }
        admitted
    }

    /// Admits this word, too.
    pub const fn with(self, word: Word) -> Whitelist {
        Whitelist { admitted: self.admitted | 1 << word as u32, named: self.named | 1 << word as u32 }
    }

    pub const fn admits(self, word: Word) -> bool {
        self.admitted & (1 << word as u32) != 0
    }

    /// Returns true if the word lists paths regardless of ACLs, as in ZooKeeper. A word carries no credentials, so the
    /// operator decides this by naming it in the list.
    pub const fn bypasses_acls(self, word: Word) -> bool {
        matches!(word, Word::Dump | Word::Wchc | Word::Wchp) && self.named & (1 << word as u32) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_four_bytes_are_a_command_or_a_frame_length() {
        assert_eq!(ConnectionPrefix::of(*b"ruok"), ConnectionPrefix::Word(Word::Ruok));
        assert_eq!(ConnectionPrefix::of(*b"RUOK"), ConnectionPrefix::Length(i32::from_be_bytes(*b"RUOK")));
        assert_eq!(ConnectionPrefix::of([0, 0, 0, 45]), ConnectionPrefix::Length(45));
        assert_eq!(ConnectionPrefix::of([0xff; 4]), ConnectionPrefix::Length(-1));
        assert_eq!(ConnectionPrefix::of(TELNET_INTERRUPT), ConnectionPrefix::TelnetInterrupt);
        for word in Word::ALL {
            assert_eq!(ConnectionPrefix::of(word.bytes()), ConnectionPrefix::Word(word));
            assert!(i32::from_be_bytes(word.bytes()) > 1 << 30);
        }
    }

    #[test]
    fn whitelist_always_has_srvr_and_its_wildcard_excludes_mutating_commands() {
        let admitted =
            |list| Word::ALL.into_iter().filter(|word| Whitelist::parse(list).admits(*word)).collect::<Vec<_>>();
        assert_eq!(admitted(""), [Word::Srvr]);
        assert_eq!(admitted("ruok, mntr,,nope"), [Word::Mntr, Word::Ruok, Word::Srvr]);
        let telling: Vec<Word> = Word::ALL.into_iter().filter(|word| !word.has_side_effects()).collect();
        assert_eq!((admitted("*"), admitted("stat, *")), (telling.clone(), telling));
        assert_eq!(admitted("*,ydld,rqld,csnp"), Word::ALL);
    }
}
