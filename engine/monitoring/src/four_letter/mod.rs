//! Answers four-letter words, ZooKeeper's oldest status interface: a client sends four bytes on a new connection, and
//! gets a text before the connection is closed.
//!
//! This module turns a [`ServerStatus`] into text. Names and formats are ZooKeeper's, checked against the responses of
//! a real server (`fixtures/`), because monitoring tools depend on the exact text. Some words are ClickHouse Keeper's
//! (`clickhouse.rs`), and two are this server's own: hotc and hotp.

use crate::model::{Mode, ServerStatus};
use ringkeeper_config::four_letter::{Whitelist, Word};
use ringkeeper_core::text::{NOT_SERVING, NOT_WHITELISTED};

/// Adds a line to a text. Writing to a string cannot fail.
macro_rules! line {
    ($out:expr, $($arg:tt)*) => {{
        use std::fmt::Write as _;
        let _ = writeln!($out, $($arg)*);
    }};
}

mod clickhouse;
mod conf;
mod cons;
mod dump;
mod envi;
pub(crate) mod hot;
mod leadership;
mod mntr;
mod srvr;
#[cfg(test)]
mod tests;
mod watches;

pub use cons::java_address;
pub use envi::Environment;
pub use mntr::mntr_values;
pub use watches::{sessions_by_path, watch_counts};

/// Reason for not listing the watches or the ephemeral znodes.
pub const TOO_LARGE: &str = "the listing is too large for the available memory (memory.limit.bytes)";

/// ZooKeeper's default for the mask that gtmk shows. There is no tracing by mask here, and stmk changes nothing.
pub const TRACE_MASK: u64 = 306;

/// Returns the response to a word. `mask` is the argument of stmk. `server` is `None` while the server does not serve.
///
/// The caller does the resets that the word asks for ([`crate::Reset::for_word`]), and only if the word is admitted.
pub fn format_response(
    word: Word,
    mask: u64,
    whitelist: Whitelist,
    environment: &Environment,
    server: Option<&ServerStatus>,
) -> String {
    if !whitelist.admits(word) {
        return format!("{} {NOT_WHITELISTED}.\n", word.name());
    }
    let mut out = String::new();
    match (word, server) {
        (Word::Ruok, _) => out.push_str("imok"),
        (Word::Envi, _) => environment.write(&mut out),
        (Word::Gtmk, _) => out.push_str(&TRACE_MASK.to_string()),
        (Word::Stmk, _) => out.push_str(&mask.to_string()),
        (Word::Isro, None) => out.push_str("null"),
        (_, None) => out.push_str(&format!("This ZooKeeper instance is {NOT_SERVING}\n")),
        (_, Some(server)) if server.listings.is_too_large => {
            out = format!("{} is not executed because {TOO_LARGE}.\n", word.name());
        }
        (_, Some(server)) => write_status_response(word, server, &mut out),
    }
    out
}

fn write_status_response(word: Word, server: &ServerStatus, out: &mut String) {
    match word {
        Word::Apiv => out.push_str(clickhouse::API_VERSION),
        Word::Conf => conf::conf(server, out),
        Word::Cons => cons::write_connections(server, cons::Detail::WithSession, out),
        Word::Crst => out.push_str("Connection stats reset.\n"),
        Word::Csnp => clickhouse::csnp(server, out),
        Word::Dirs if server.has_clickhouse_form() => clickhouse::dirs(server, out),
        Word::Dirs => conf::dirs(server, out),
        Word::Dump => dump::dump(server, out),
        Word::Ftfl => clickhouse::ftfl(server, out),
        Word::Hash => srvr::hash(server, out),
        Word::Hotc => hot::hotc(server, out),
        Word::Hotp => hot::hotp(server, out),
        Word::Isro => out.push_str(if server.mode == Mode::ReadOnly { "ro" } else { "rw" }),
        Word::Lgif => clickhouse::lgif(server, out),
        Word::Mntr => mntr::mntr(server, out),
        Word::Rqld => out.push_str("Sent leadership request to leader."),
        Word::Srst => out.push_str("Server stats reset.\n"),
        Word::Srvr => srvr::srvr(server, out),
        Word::Stat => srvr::stat(server, out),
        Word::Wchc => watches::wchc(server, out),
        Word::Wchp => watches::wchp(server, out),
        Word::Wchs => watches::wchs(server, out),
        Word::Ydld => out.push_str("Sent yield leadership request to leader."),
        Word::Ruok | Word::Envi | Word::Gtmk | Word::Stmk => unreachable!("answered without a serving server"),
    }
}
