//! The requests that the heavy loads consist of, including their setup and cleanup.

use crate::measurement::error_codes::{NO_NODE, NODE_EXISTS, NOT_EMPTY};
use anyhow::Result;
use loadgen_driver::workload::create;
use ringkeeper_protocol::jute::{
    Create, List, MultiOp, MultiResult, OPEN_ACL, OpCode, Request, Response, SetData, append_request,
};
use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;

/// A request. Each can be sent again after a lost connection.
#[derive(Clone, Debug)]
pub enum Step {
    Create(Rc<str>),
    /// Deletes a znode unless it has children.
    Delete(Rc<str>),
    /// Creates the children with these numbers in one multi.
    CreateChildren {
        parent: Rc<str>,
        numbers: Range<u32>,
        ephemeral: bool,
    },
    /// Deletes the children with these numbers in one multi, if all of them exist.
    DeleteChildren {
        parent: Rc<str>,
        numbers: Range<u32>,
    },
    /// Reads the number of children from the znode's stat.
    Stat(Rc<str>),
    /// Counts the descendants with getAllChildrenNumber.
    Count {
        path: Rc<str>,
        expected: u32,
    },
    /// Lists the children.
    List {
        path: Rc<str>,
        expected: u32,
    },
    /// Sets the data.
    Write(Rc<str>, &'static [u8]),
}

impl Step {
    pub fn encode(&self, out: &mut Vec<u8>, xid: i32) {
        let child = |parent: &str, number: u32| Cow::Owned(format!("{parent}/instance-{number:012}"));
        let ops: Vec<MultiOp<'_>>;
        let request = match self {
            Step::Create(path) => create(Cow::Borrowed(path), &[]),
            Step::Delete(path) => Request::Delete { path: Cow::Borrowed(path), version: -1 },
            Step::CreateChildren { parent, numbers, ephemeral } => {
                let op = OpCode::Create;
                let acl = Some(OPEN_ACL);
                let flags = i32::from(*ephemeral);
                let create = |n| Create { op, path: Some(child(parent, n)), data: Some(&[]), acl, flags, ttl: None };
                ops = numbers.clone().map(create).map(MultiOp::Create).collect();
                Request::Multi(List::new(&ops))
            }
            Step::DeleteChildren { parent, numbers } => {
                ops = numbers.clone().map(|n| MultiOp::Delete { path: child(parent, n), version: -1 }).collect();
                Request::Multi(List::new(&ops))
            }
            Step::Stat(path) => Request::Exists { path: Cow::Borrowed(path), watch: false },
            Step::Count { path, .. } => Request::GetAllChildrenNumber { path: Cow::Borrowed(path) },
            Step::List { path, .. } => Request::GetChildren { path: Cow::Borrowed(path), watch: false },
            Step::Write(path, data) => {
                Request::SetData(SetData { path: Cow::Borrowed(path), data: Some(data), version: -1 })
            }
        };
        append_request(out, xid, &request);
    }

    /// Returns the error code of a reply; 0 also if the error means that there was nothing to do.
    pub fn error_code(&self, err: i32, body: &[u8]) -> Result<i32, String> {
        let is_multi = matches!(self, Step::CreateChildren { .. } | Step::DeleteChildren { .. });
        let err = if is_multi && err == 0 { multi_error(body)? } else { err };
        Ok(match (self, err) {
            (Step::Create(_) | Step::CreateChildren { .. }, NODE_EXISTS) => 0,
            (Step::Delete(_) | Step::DeleteChildren { .. } | Step::Stat(_), NO_NODE) => 0,
            (Step::Delete(_), NOT_EMPTY) => 0,
            _ => err,
        })
    }

    pub fn description(&self) -> String {
        match self {
            Step::Create(path) => format!("create {path}"),
            Step::Delete(path) => format!("delete {path}"),
            Step::CreateChildren { parent, .. } => format!("create znodes under {parent}"),
            Step::DeleteChildren { parent, .. } => format!("delete znodes under {parent}"),
            Step::Stat(path) | Step::Count { path, .. } | Step::List { path, .. } => format!("read {path}"),
            Step::Write(path, _) => format!("write {path}"),
        }
    }
}

/// Returns the code of the operation that failed a multi, or 0. The operations before it have the code 0.
fn multi_error(body: &[u8]) -> Result<i32, String> {
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, body) else {
        return Err("malformed reply to a multi".into());
    };
    let code = |result| if let MultiResult::Error(code) = result { code } else { 0 };
    Ok(results.iter().map(code).find(|code| *code != 0).unwrap_or(0))
}
