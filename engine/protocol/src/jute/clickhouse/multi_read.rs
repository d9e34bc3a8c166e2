//! ClickHouse Keeper's form of multiRead, which allows more kinds of reads than ZooKeeper's.

use crate::jute::list::{Item, List};
use crate::jute::multi;
use crate::jute::opcode::OpCode;
use crate::jute::primitive::{ReadError, Reader, Writer};
use crate::jute::request::{DecodeError, Request};

/// One request of a multiRead in Keeper's form: a read, with the same body as outside a multiRead.
#[derive(Clone, PartialEq, Debug)]
pub struct Part<'a>(pub Request<'a>);

impl<'a> Item<'a> for Part<'a> {
    // The shortest body is a path's length and a watch flag.
    const MIN_LEN: usize = multi::HEADER_LEN + 5;

    fn read(r: &mut Reader<'a>) -> Result<Self, ReadError> {
        let number = multi::read_header(r)?.op;
        let op = OpCode::from_wire(number).filter(|op| {
            matches!(
                op,
                OpCode::Exists
                    | OpCode::GetData
                    | OpCode::GetChildren
                    | OpCode::GetChildren2
                    | OpCode::FilteredList
                    | OpCode::ListWithStatsAndData
                    | OpCode::ListRecursive
            )
        });
        match Request::read(op.ok_or(ReadError::BadOp(number))?, r) {
            Ok(request) => Ok(Part(request)),
            Err(DecodeError::Malformed(error)) => Err(error),
            Err(DecodeError::Unimplemented(number)) => Err(ReadError::BadOp(number)),
        }
    }

    fn write(&self, w: &mut Writer<'_>) {
        multi::write_header(w, self.0.op(), multi::NO_RESULT);
        self.0.encode(w);
    }
}

/// Reads the body of a multiRead in Keeper's form.
pub fn read_parts(body: &[u8]) -> Result<List<'_, Part<'_>>, ReadError> {
    multi::read(&mut Reader::new(body))
}

/// Appends the body of a multiRead in Keeper's form.
pub fn write_parts<'a>(parts: &List<'a, Part<'a>>, w: &mut Writer<'_>) {
    multi::write(parts, w);
}
