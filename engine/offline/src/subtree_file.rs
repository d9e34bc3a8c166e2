//! A subtree as a file: the response of the admin command `restore_path`, and the safety copy of `restore --path`. It is
//! deliberately not a snapshot, so that no release can mistake it for a whole tree. See `docs/internals/formats.md`.

use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute::{Reader, Writer};
use ringkeeper_core::subtree::{Subtree, Znode, is_within};
use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::Path;

const MAGIC: [u8; 8] = *b"RKSUBTRE";
const VERSION: i32 = 1;

pub struct SubtreeWriter<W> {
    out: W,
    crc: u32,
}

impl<W: Write> SubtreeWriter<W> {
    /// `zxid` is the state at which reading begins. Znodes may also show later writes.
    pub fn begin(out: W, root: &str, zxid: Zxid) -> io::Result<SubtreeWriter<W>> {
        let mut file = SubtreeWriter { out, crc: 0 };
        file.write(|writer| {
            writer.raw(&MAGIC);
            writer.i32(VERSION);
            writer.i64(zxid.wire());
            writer.string(root);
        })?;
        Ok(file)
    }

    pub fn add(&mut self, znodes: &[Znode]) -> io::Result<()> {
        self.write(|writer| znodes.iter().for_each(|znode| znode.write(writer)))
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.out.write_all(&self.crc.to_be_bytes())
    }

    fn write(&mut self, encode: impl FnOnce(&mut Writer<'_>)) -> io::Result<()> {
        let mut bytes = Vec::new();
        encode(&mut Writer::new(&mut bytes));
        self.crc = crc32c::crc32c_append(self.crc, &bytes);
        self.out.write_all(&bytes)
    }
}

pub fn is_subtree_file(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == MAGIC
}

/// Returns the zxid of a file, and its znodes for `path`, which must be within the saved subtree.
pub fn decode(bytes: &[u8], path: &str) -> anyhow::Result<(Zxid, Subtree)> {
    let intact = bytes.split_last_chunk().filter(|(body, crc)| crc32c::crc32c(body) == u32::from_be_bytes(**crc));
    let body = intact.and_then(|(body, _)| body.strip_prefix(&MAGIC));
    let reader = &mut Reader::new(body.context("the copy of the subtree is corrupt or truncated")?);
    let version = reader.i32()?;
    anyhow::ensure!(version == VERSION, "the copy of the subtree has format {version}: use a newer release");
    let (zxid, root) = (Zxid(reader.i64()?.cast_unsigned()), reader.required_string()?);
    anyhow::ensure!(is_within(path, &root), "the copy has only the subtree {root}: pass that to --path");
    Ok((zxid, Subtree::new(path, Znode::read_all(reader)?)))
}
