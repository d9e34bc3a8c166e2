//! Writes the files in steps. After a crash between any two of them the server starts with the files as they are.

use ringkeeper_config::{Config, Inputs};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use rustix::fs::{Gid, Uid, fchown};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// One change of the file system, or a check before the next one.
#[derive(Debug)]
pub(super) enum Step {
    /// Writes a temporary file, and makes it durable. It gets the owner and the mode of `template`.
    Write { temporary: PathBuf, bytes: Vec<u8>, template: Option<PathBuf> },
    /// Renames the temporary file to `path`, durably.
    Rename { temporary: PathBuf, path: PathBuf },
    /// Fails if the server could not start with this configuration, or would have other members.
    Check { inputs: Box<Inputs>, members: Membership },
}

impl Step {
    /// Returns the steps that give the file this content.
    pub(super) fn replace(path: &Path, bytes: Vec<u8>, template: Option<&Path>, temporary: &Path) -> [Step; 2] {
        let temporary = temporary.to_owned();
        [
            Step::Write { temporary: temporary.clone(), bytes, template: template.map(Path::to_owned) },
            Step::Rename { temporary, path: path.to_owned() },
        ]
    }

    fn run(&self) -> io::Result<()> {
        match self {
            Step::Write { temporary, bytes, template } => {
                write(temporary, bytes, template.as_deref()).map_err(|error| with_path(&error, temporary))
            }
            Step::Rename { temporary, path } => {
                fs::rename(temporary, path).map_err(|error| with_path(&error, path))?;
                let dir = path.parent().unwrap_or(path);
                File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| with_path(&error, dir))
            }
            Step::Check { inputs, members } => check(inputs, members),
        }
    }
}

/// Runs the steps until one fails, and then tries to remove its temporary file. Earlier steps are not undone.
pub(super) fn run(steps: &[Step]) -> io::Result<()> {
    steps.iter().try_for_each(|step| {
        let result = step.run();
        if let (Err(_), Step::Write { temporary, .. } | Step::Rename { temporary, .. }) = (&result, step) {
            // If this fails, the next write removes the file.
            let _ = fs::remove_file(temporary);
        }
        result
    })
}

pub(super) fn with_path(error: &io::Error, path: &Path) -> io::Error {
    io::Error::new(error.kind(), format!("{error} at {}", path.display()))
}

fn write(path: &Path, bytes: &[u8], template: Option<&Path>) -> io::Result<()> {
    // A crash may have left the file behind.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // The configuration may hold secrets, so the file is private until it has the template's permissions.
    let mode = if template.is_some() { 0o600 } else { 0o644 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    if let Some(template) = template {
        let (template, created) = (fs::metadata(template)?, file.metadata()?);
        if (template.uid(), template.gid()) != (created.uid(), created.gid()) {
            fchown(&file, Some(Uid::from_raw(template.uid())), Some(Gid::from_raw(template.gid())))?;
        }
        file.set_permissions(template.permissions())?;
    }
    file.write_all(bytes)?;
    file.sync_all()
}

fn check(inputs: &Inputs, members: &Membership) -> io::Result<()> {
    let invalid =
        |reason: String| io::Error::other(format!("the server could not start with the new content: {reason}"));
    // The number of CPUs does not affect the members.
    let (config, _) = Config::load(inputs, 1)
        .map_err(|problems| invalid(problems.errors.first().map_or_else(String::new, ToString::to_string)))?;
    let loaded =
        config.ensemble.and_then(|ensemble| Some((ensemble.id, Membership::read(&ensemble.zookeeper_text())?.0)));
    // The configuration of a removed server still has its own entry, which is not among `members`.
    let is_compared = |local_id: u8, id: ServerId| id.0 != local_id || members.get(id).is_some();
    match loaded {
        Some((local_id, configured))
            if configured.members().filter(|(id, _)| is_compared(local_id, *id)).eq(members.members()) =>
        {
            Ok(())
        }
        _ => Err(invalid("other settings override the member list".to_owned())),
    }
}
