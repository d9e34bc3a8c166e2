//! Reads the primitives of jute, ZooKeeper's serialization format, from a stream.

use std::io::{self, Read};

pub fn read_int(from: &mut impl Read) -> io::Result<i32> {
    let mut bytes = [0; 4];
    from.read_exact(&mut bytes)?;
    Ok(i32::from_be_bytes(bytes))
}

pub fn read_long(from: &mut impl Read) -> io::Result<i64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes)?;
    Ok(i64::from_be_bytes(bytes))
}

/// Reads a buffer; `None` for null, which is any negative length. Allocates memory only for bytes that arrive.
pub fn read_buffer(from: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let Ok(len) = u64::try_from(read_int(from)?) else { return Ok(None) };
    let mut bytes = Vec::new();
    if from.take(len).read_to_end(&mut bytes)? as u64 != len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(bytes))
}
