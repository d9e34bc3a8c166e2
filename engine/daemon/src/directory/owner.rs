//! Records which server of which ensemble owns a directory. A directory that was copied to, or mounted at, the wrong
//! server is rejected, because two servers with one history would both vote for it.

use super::Diagnosis;
use super::record::{FORMAT, Record, write};
use ringkeeper_config::Config;
use ringkeeper_config::exit::Status;
use ringkeeper_config::key_type::parse_int;
use std::io;
use std::path::Path;

pub(super) const FILE: &str = "owner";

/// The server that a directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// `ensemble.name`
    pub ensemble: String,
    pub server: u8,
}

impl Owner {
    /// Returns the server of this configuration; `None` if it is standalone.
    pub fn from_config(config: &Config) -> Option<Owner> {
        config.ensemble.as_ref().map(|ensemble| Owner { ensemble: ensemble.name.clone(), server: ensemble.id })
    }

    /// Writes the record, durably, if there is none. The caller must have locked the directory.
    pub fn record(&self, dir: &Path) -> io::Result<()> {
        if dir.join(FILE).try_exists()? {
            return Ok(());
        }
        let text = format!(
            "# Whose data this directory holds. Another server does not start with it.\n\
             format={FORMAT}\nensemble={}\nserver={}\n",
            self.ensemble, self.server
        );
        write(dir, FILE, &text)
    }
}

/// Checks that the record names the expected owner.
pub(super) fn check_owner(record: &[u8], expected: &Owner) -> Result<(), Diagnosis> {
    let hint = format!("if the data is this server's, remove the file {FILE}; it will be recreated");
    let record = Record::parse(FILE, record, &hint)?;
    let server = record.value("server").and_then(parse_int).and_then(|id| u8::try_from(id).ok());
    let server = server.ok_or_else(|| record.parse_error())?;
    let owner = Owner { ensemble: record.value("ensemble").ok_or_else(|| record.parse_error())?.to_owned(), server };
    if owner == *expected {
        return Ok(());
    }
    let reason = format!(
        "holds the data of server {} of ensemble {}, but this is server {} of ensemble {}",
        owner.server, owner.ensemble, expected.server, expected.ensemble
    );
    let hint = if owner.ensemble == expected.ensemble {
        format!("correct the directory, myid or --id; if the data was moved here on purpose, remove the file {FILE}")
    } else {
        format!("correct the directory or ensemble.name; if the ensemble was renamed, remove the file {FILE}")
    };
    Err(Diagnosis::new(Status::Foreign, reason, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(ensemble: &str, server: u8) -> Owner {
        Owner { ensemble: ensemble.to_owned(), server }
    }

    #[test]
    fn owner_record_is_verified_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        owner("blue", 2).record(dir.path()).unwrap();
        owner("red", 3).record(dir.path()).unwrap();
        let record = std::fs::read(dir.path().join(FILE)).unwrap();
        assert_eq!(check_owner(&record, &owner("blue", 2)), Ok(()));
        let Diagnosis { status, reason, hint } = check_owner(&record, &owner("blue", 1)).unwrap_err();
        assert_eq!(status, Status::Foreign);
        assert_eq!(reason, "holds the data of server 2 of ensemble blue, but this is server 1 of ensemble blue");
        assert!(hint.contains("myid"), "{hint}");
        assert!(check_owner(&record, &owner("red", 2)).unwrap_err().hint.contains("ensemble.name"));
    }
}
