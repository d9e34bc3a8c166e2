//! Writes the format of ZooKeeper's archives.
//!
//! Source: `BinaryOutputArchive`.

use ringkeeper_core::acl::Acl;
use simd_adler32::Adler32;
use std::io::{self, Write};

/// A stream with the length and a checksum of all bytes written.
pub(crate) struct Output<W> {
    writer: W,
    bytes_written: u64,
    adler: Adler32,
}

impl<W: Write> Output<W> {
    pub fn new(writer: W) -> Output<W> {
        Output { writer, bytes_written: 0, adler: Adler32::new() }
    }

    /// Flushes the stream, and returns the number of bytes written.
    pub fn finish(mut self) -> io::Result<u64> {
        self.writer.flush()?;
        Ok(self.bytes_written)
    }

    #[cfg(test)]
    pub fn into_inner(self) -> W {
        self.writer
    }

    /// Adler-32 of everything so far.
    pub fn checksum(&self) -> u32 {
        self.adler.finish()
    }

    fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes_written += bytes.len() as u64;
        self.adler.write(bytes);
        self.writer.write_all(bytes)
    }

    pub fn int(&mut self, n: i32) -> io::Result<()> {
        self.bytes(&n.to_be_bytes())
    }

    pub fn long(&mut self, n: i64) -> io::Result<()> {
        self.bytes(&n.to_be_bytes())
    }

    pub fn count(&mut self, n: usize) -> io::Result<()> {
        let too_many = |_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("count {n} exceeds the limit of the snapshot format"))
        };
        self.int(i32::try_from(n).map_err(too_many)?)
    }

    pub fn buffer(&mut self, bytes: Option<&[u8]>) -> io::Result<()> {
        match bytes {
            None => self.int(-1),
            Some(bytes) => self.count(bytes.len()).and_then(|()| self.bytes(bytes)),
        }
    }

    pub fn string(&mut self, text: &str) -> io::Result<()> {
        self.buffer(Some(text.as_bytes()))
    }

    pub fn acl(&mut self, acl: &[Acl]) -> io::Result<()> {
        self.count(acl.len())?;
        for entry in acl {
            self.int(entry.perms)?;
            self.string(&entry.scheme)?;
            self.string(&entry.id)?;
        }
        Ok(())
    }
}
