//! Answers four-letter words, ZooKeeper's oldest status interface: a client sends four bytes on a new connection, and gets a
//! text before the connection is closed.
//!
//! This module turns plain facts into text. Names and formats are ZooKeeper's, checked against the answers of a real server
//! (`fixtures/`), because monitoring tools parse them by the letter. Some words are ClickHouse Keeper's (`keeper.rs`), and two are
//! this server's own: hotc and hotp.

/// Adds a line to a text. Writing to a string cannot fail.
macro_rules! line {
    ($out:expr, $($arg:tt)*) => {{
        use std::fmt::Write as _;
        let _ = writeln!($out, $($arg)*);
    }};
}

mod keeper;
mod members;
pub(crate) mod server;
mod snapshot;
#[cfg(test)]
mod tests;

pub use members::Members;
pub use server::Environment;
pub use snapshot::{
    Clocks, Connection, ConnectionSession, Deadlines, Descriptors, Directories, Latency, Mode, Snapshot, WatchCounts,
    Watches,
};

/// Reason for not listing the watches or the ephemeral znodes.
pub(crate) const TOO_LARGE: &str = "the listing is too large for the available memory (memory.limit.bytes)";

/// ZooKeeper's default for the mask that gtmk shows. There is no tracing by mask here, and stmk changes nothing.
pub(crate) const TRACE_MASK: u64 = 306;

/// Returns the answer to a word. `mask` is the argument of stmk. `server` is `None` while the server does not serve.
///
/// The caller does the resets that the word asks for ([`Word::resets`]), and only if the word is admitted.
pub fn answer(
    word: Word,
    mask: u64,
    admitted: Whitelist,
    environment: &Environment,
    server: Option<&Snapshot>,
) -> String {
    if !admitted.admits(word) {
        return format!("{} is not executed because it is not in the whitelist.\n", word.name());
    }
    let mut out = String::new();
    match (word, server) {
        (Word::Ruok, _) => out.push_str("imok"),
        (Word::Envi, _) => environment.write(&mut out),
        (Word::Gtmk, _) => out.push_str(&TRACE_MASK.to_string()),
        (Word::Stmk, _) => out.push_str(&mask.to_string()),
        (Word::Isro, None) => out.push_str("null"),
        (_, None) => out.push_str("This ZooKeeper instance is not currently serving requests\n"),
        (_, Some(server)) if server.is_too_large => {
            out = format!("{} is not executed because {TOO_LARGE}.\n", word.name());
        }
        (_, Some(server)) => of_a_serving_server(word, server, &mut out),
    }
    out
}

fn of_a_serving_server(word: Word, server: &Snapshot, out: &mut String) {
    match word {
        Word::Apiv => out.push_str(keeper::API_VERSION),
        Word::Conf => server::conf(server, out),
        Word::Cons => server::cons(server, out),
        Word::Crst => out.push_str("Connection stats reset.\n"),
        Word::Csnp => keeper::csnp(server, out),
        Word::Dirs if server.has_keeper_form() => keeper::dirs(server, out),
        Word::Dirs => server::dirs(server, out),
        Word::Dump => server::dump(server, out),
        Word::Ftfl => keeper::ftfl(server, out),
        Word::Hash => server::hash(server, out),
        Word::Hotc => server::hotc(server, out),
        Word::Hotp => server::hotp(server, out),
        Word::Isro => out.push_str(if server.mode == Mode::ReadOnly { "ro" } else { "rw" }),
        Word::Lgif => keeper::lgif(server, out),
        Word::Mntr => server::mntr(server, out),
        Word::Rqld => out.push_str("Sent leadership request to leader."),
        Word::Srst => out.push_str("Server stats reset.\n"),
        Word::Srvr => server::srvr(server, out),
        Word::Stat => server::stat(server, out),
        Word::Wchc => server::by_session(server, out),
        Word::Wchp => server::by_path(server, out),
        Word::Wchs => server::watch_summary(server, out),
        Word::Ydld => out.push_str("Sent yield leadership request to leader."),
        Word::Ruok | Word::Envi | Word::Gtmk | Word::Stmk => unreachable!("answered without a serving server"),
    }
}

// The words: recognition in the first bytes of a connection, and the list of those that are answered.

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

/// Bytes that telnet sends when its user interrupts it. A connection that begins with them is closed without an answer.
pub const TELNET_INTERRUPT: [u8; 4] = [0xff, 0xf4, 0xff, 0xfd];

/// Meaning of the first four bytes of a client connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opening {
    /// Length of the first request. (No word can be one: as lengths they all exceed a gigabyte.)
    Length(i32),
    /// A word, followed by [`Word::argument_bytes`] more bytes.
    Word(Word),
    /// Telnet's interrupt.
    TelnetInterrupt,
}

impl Opening {
    /// Interprets the first four bytes of a connection.
    pub fn of(first: [u8; 4]) -> Opening {
        match Word::ALL.into_iter().find(|word| word.bytes() == first) {
            Some(word) => Opening::Word(word),
            None if first == TELNET_INTERRUPT => Opening::TelnetInterrupt,
            None => Opening::Length(i32::from_be_bytes(first)),
        }
    }
}

/// Facts that are costly to collect. A snapshot has only those that the word needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Needs {
    /// `Snapshot::connections`.
    pub connections: bool,
    /// `Snapshot::watches`.
    pub watches: bool,
    /// `Snapshot::watch_counts`.
    pub watch_counts: bool,
    /// `Snapshot::sessions`, `session_timeouts`, `ephemerals` and `connection_deadlines`.
    pub sessions: bool,
    /// `Snapshot::directories` with their sizes.
    pub directories: bool,
    /// `Snapshot::metrics`, `measures`, `leader_change`, `quotas` and the gauges that only mntr shows.
    pub metrics: bool,
    /// `Snapshot::hot` and `slow`.
    pub paths: bool,
    /// `Snapshot::root_acl`.
    pub root_acl: bool,
}

/// Counters that a word resets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    /// Counters and latencies of each connection.
    Connections,
    /// Counters and latencies of the server, and all metrics.
    Server,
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

    /// Returns the costly facts that the answer needs.
    pub const fn needs(self) -> Needs {
        Needs {
            connections: matches!(self, Word::Cons | Word::Stat),
            watches: matches!(self, Word::Wchc | Word::Wchp),
            watch_counts: matches!(self, Word::Wchs),
            sessions: matches!(self, Word::Dump),
            directories: matches!(self, Word::Conf | Word::Dirs),
            metrics: matches!(self, Word::Mntr),
            paths: matches!(self, Word::Hotp),
            root_acl: false,
        }
    }

    /// Returns true for words that do more than tell something: the operator must name them, since whoever reaches the port can send
    /// them.
    pub const fn acts(self) -> bool {
        matches!(self, Word::Csnp | Word::Rqld | Word::Ydld)
    }

    /// Returns the counters to reset before the answer is sent.
    pub const fn resets(self) -> Option<Reset> {
        match self {
            Word::Crst => Some(Reset::Connections),
            Word::Srst => Some(Reset::Server),
            _ => None,
        }
    }
}

/// Words that the server answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Whitelist {
    admitted: u32,
    /// Words that the list names, rather than admitting them by `*`.
    named: u32,
}

impl Whitelist {
    /// Parses a comma-separated list. `*` admits all words but those that [act](Word::acts), unknown words are ignored, and srvr is
    /// always admitted.
    pub fn parse(list: &str) -> Whitelist {
        let mut admitted = Whitelist { admitted: 0, named: 0 }.with(Word::Srvr);
        for name in list.split(',').map(str::trim) {
            match Word::named(name) {
                Some(word) => admitted = admitted.with(word),
                None if name == "*" => {
                    let all = Word::ALL.into_iter().filter(|word| !word.acts()).fold(admitted, Whitelist::with);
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
mod word_tests {
    use super::*;

    #[test]
    fn first_bytes() {
        assert_eq!(Opening::of(*b"ruok"), Opening::Word(Word::Ruok));
        assert_eq!(Opening::of(*b"RUOK"), Opening::Length(i32::from_be_bytes(*b"RUOK")));
        assert_eq!(Opening::of([0, 0, 0, 45]), Opening::Length(45));
        assert_eq!(Opening::of([0xff; 4]), Opening::Length(-1));
        assert_eq!(Opening::of(TELNET_INTERRUPT), Opening::TelnetInterrupt);
        for word in Word::ALL {
            assert_eq!(Opening::of(word.bytes()), Opening::Word(word));
            assert!(i32::from_be_bytes(word.bytes()) > 1 << 30);
        }
    }

    #[test]
    fn whitelists() {
        let admitted =
            |list| Word::ALL.into_iter().filter(|word| Whitelist::parse(list).admits(*word)).collect::<Vec<_>>();
        assert_eq!(admitted(""), [Word::Srvr]);
        assert_eq!(admitted("ruok, mntr,,nope"), [Word::Mntr, Word::Ruok, Word::Srvr]);
        let telling: Vec<Word> = Word::ALL.into_iter().filter(|word| !word.acts()).collect();
        assert_eq!((admitted("*"), admitted("stat, *")), (telling.clone(), telling));
        assert_eq!(admitted("*,ydld,rqld,csnp"), Word::ALL);
    }
}
