//! Determines this server's ID, from the setting `server.id` (`--id`) or from the file `myid` in the data directory.

use crate::exit::Status;
use crate::settings::key_type::parse_int;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, Source, image, keys};
use crate::user_file::{self, NotText};
use std::io;
use std::path::Path;

/// An error message quotes at most this much of an invalid `myid`.
const MAX_QUOTED_CHARS: usize = 20;
/// Hint for a `myid` that contains no server ID.
const CONTENT_HINT: &str = "the file must contain only the N of this server's server.N entry";

/// Returns this server's ID, and records the one in `myid` as a setting. If the ID is unknown, or `myid` is unusable or
/// contradicts it, reports an error and returns `None`. Without `data`, returns the given ID and reports nothing. The
/// ID is never guessed from addresses: two servers with the same ID can lose acknowledged writes.
pub fn resolve_server_id(settings: &mut Settings, data: Option<&Path>, problems: &mut Problems) -> Option<u8> {
    let given = settings.given(&keys::SERVER_ID);
    let given_id = given.and_then(|given| parse_server_id(&given.value));
    // A missing data directory is an error already.
    let Some(data) = data else { return given_id };
    let path = data.join("myid");
    let file = path.display().to_string();
    let stored_id = match read_myid(&path) {
        Ok(Some(stored_id)) => stored_id,
        Ok(None) => {
            if given_id.is_none() {
                let (subject, reason) = ("the server ID", format!("is unknown: {file} does not exist"));
                let hint = "check that the dataDir volume is mounted; if it is, pass --id N, or write the N of this \
                              server's server.N entry to that file";
                problems.reject(Problem::at(Source::Default, subject, reason, hint).with_status(Status::Identity));
            }
            return given_id;
        }
        Err(problem) => {
            problems.reject(*problem);
            return None;
        }
    };
    if given_id == Some(stored_id) {
        return given_id;
    }
    if let Some(given) = given {
        if !is_from_image(given) {
            let reason = format!("contradicts {file}, which contains {stored_id}");
            let hint = "correct whichever is wrong: a data directory belongs to exactly one server";
            problems.reject(Problem::new(given, reason, hint).with_status(Status::Identity));
            return None;
        }
        let reason = format!("is ignored: {file} contains {stored_id} and takes precedence, as in the ZooKeeper image");
        problems.warn(Problem::new(given, reason, "correct whichever is wrong"));
    }
    settings.derive(&keys::SERVER_ID, stored_id.to_string(), &file);
    Some(stored_id)
}

/// Returns the ID in `myid`, if it can be read. For a server that needs the file, [`resolve_server_id`] reports
/// the error.
pub(crate) fn try_read_myid(data: &Path) -> Option<u8> {
    read_myid(&data.join("myid")).ok().flatten()
}

/// Returns true if the ID comes from a variable of ZooKeeper's images, which use it only to create `myid`.
pub(crate) fn is_from_image(given: &Setting) -> bool {
    matches!(&given.source, Source::Env(name) if image::SERVER_ID_VARIABLES.contains(&&**name))
}

/// Hint for a server ID that only ZooKeeper accepts.
pub(super) const RENUMBER_HINT: &str = "ZooKeeper accepts larger IDs, but the new servers need not keep them: \
    renumber the server.N entries from 1, in the same way on every server, and write each server's new ID to its \
    myid file";

/// Returns true for an ID that ZooKeeper accepts, but that does not fit into a byte.
pub(super) fn is_large_id(text: &str) -> bool {
    parse_int(text).is_some_and(|id| id > 255)
}

pub(super) fn parse_server_id(text: &str) -> Option<u8> {
    parse_int(text).and_then(|id| u8::try_from(id).ok())
}

/// Reads the ID in `myid`; `None` if there is no such file.
fn read_myid(path: &Path) -> Result<Option<u8>, Box<Problem>> {
    let problem = |reason: String, hint| {
        let source = Source::File { path: path.to_owned(), line: 1 };
        Box::new(Problem::at(source, "", reason, hint).with_status(Status::Identity))
    };
    let text = match user_file::read_to_string(path) {
        Ok(text) => text,
        // If a file is in the place of the data directory, the check of that directory reports it.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => {
            let hint = "make the file readable by the server, or note the ID in it, remove it and pass --id N";
            return Err(problem(format!("cannot be read: {error}"), hint));
        }
    };
    // ZooKeeper reads only the first line.
    let line = text.trim().lines().next().unwrap_or_default().trim();
    if !user_file::is_text(line) {
        return Err(problem(NotText::REASON.to_owned(), NotText::HINT));
    }
    let reason =
        || format!("{:?} is not an integer from 0 to 255", line.chars().take(MAX_QUOTED_CHARS).collect::<String>());
    let hint = if is_large_id(line) { RENUMBER_HINT } else { CONTENT_HINT };
    parse_server_id(line).map(Some).ok_or_else(|| problem(reason(), hint))
}
