//! Translates the requests and responses of a history to and from the client protocol.

use super::history::{OpRequest, OpResponse, Stat};
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{
    Create, List, MultiOp, MultiResult, OPEN_ACL, OpCode, ReadError, Request, Response, SetData, SetWatches,
    append_request,
};
use std::borrow::Cow;

fn create<'a>(op: OpCode, path: &'a str, data: &'a str, ephemeral: bool, sequential: bool) -> Create<'a> {
    // In ZooKeeper's `CreateMode`, 1 is ephemeral and 2 is sequential.
    let flags = i32::from(ephemeral) + 2 * i32::from(sequential);
    let (path, data) = (Some(Cow::Borrowed(path)), Some(data.as_bytes()));
    Create { op, path, data, acl: Some(OPEN_ACL), flags, ttl: None }
}

fn set<'a>(path: &'a str, data: &'a str, version: i32) -> SetData<'a> {
    SetData { path: Cow::Borrowed(path), data: Some(data.as_bytes()), version }
}

/// Translates an operation of a multi. It uses `create`, because ZooKeeper releases differ in their responses to
/// `create2` within a multi. Returns `None` for a request that a multi of writes cannot contain.
fn multi_op(request: &OpRequest) -> Option<MultiOp<'_>> {
    Some(match request {
        OpRequest::Create { path, data, ephemeral, sequential } => {
            MultiOp::Create(create(OpCode::Create, path, data, *ephemeral, *sequential))
        }
        OpRequest::Set { path, data, version } => MultiOp::SetData(set(path, data, *version)),
        OpRequest::Delete { path, version } => MultiOp::Delete { path: Cow::Borrowed(path), version: *version },
        OpRequest::Check { path, version } => MultiOp::Check { path: Cow::Borrowed(path), version: *version },
        _ => return None,
    })
}

fn borrow_paths(paths: &[String]) -> Vec<Cow<'_, str>> {
    paths.iter().map(|path| Cow::Borrowed(path.as_str())).collect()
}

pub fn encode_request(out: &mut Vec<u8>, xid: i32, request: &OpRequest) {
    let parts: Vec<MultiOp<'_>>;
    let lists: [Vec<Cow<'_, str>>; 3];
    let request = match request {
        OpRequest::Create { path, data, ephemeral, sequential } => {
            Request::Create(create(OpCode::Create2, path, data, *ephemeral, *sequential))
        }
        OpRequest::Set { path, data, version } => Request::SetData(set(path, data, *version)),
        OpRequest::Delete { path, version } => Request::Delete { path: Cow::Borrowed(path), version: *version },
        OpRequest::Multi(requests) => {
            parts = requests.iter().filter_map(multi_op).collect();
            Request::Multi(List::new(&parts))
        }
        // No script sends a check outside a multi. A sync stands in for it, because it changes nothing.
        OpRequest::Check { path, .. } | OpRequest::Sync { path } => Request::Sync { path: Some(Cow::Borrowed(path)) },
        OpRequest::Get { path, watch } => Request::GetData { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::Exists { path, watch } => Request::Exists { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::Children { path, watch } => Request::GetChildren2 { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::SetWatches { since, data, exist, child } => {
            lists = [data, exist, child].map(|paths| borrow_paths(paths));
            let [data, exist, child] = lists.each_ref().map(|paths| List::new(paths));
            let none = List::new(&[]);
            let (persistent, persistent_recursive) = (none, none);
            let relative_zxid = *since;
            Request::SetWatches(SetWatches { relative_zxid, data, exist, child, persistent, persistent_recursive })
        }
        OpRequest::Close => Request::CloseSession,
    };
    append_request(out, xid, &request);
}

/// Returns the error code of a response. For a multi it is not in the reply's header, but with the operation that
/// failed.
pub fn error_code(err: i32, response: &OpResponse) -> i32 {
    let OpResponse::Results(results) = response else { return err };
    let failed = results.iter().find_map(|result| match result {
        // Operations after the failed one have this code.
        OpResponse::Error(err) if *err != ErrorCode::RuntimeInconsistency.wire() => Some(*err),
        _ => None,
    });
    failed.unwrap_or(err)
}

/// Decodes the body of the reply to `request`. `err` is the error code in the reply's header.
pub fn decode_response(request: &OpRequest, err: i32, body: &[u8]) -> Result<OpResponse, ReadError> {
    let op = match request {
        OpRequest::Create { .. } => OpCode::Create2,
        OpRequest::Set { .. } => OpCode::SetData,
        OpRequest::Delete { .. } => OpCode::Delete,
        OpRequest::Multi(_) => OpCode::Multi,
        OpRequest::Get { .. } => OpCode::GetData,
        OpRequest::Exists { .. } => OpCode::Exists,
        OpRequest::Children { .. } => OpCode::GetChildren2,
        OpRequest::Check { .. } | OpRequest::Sync { .. } => OpCode::Sync,
        OpRequest::SetWatches { .. } => OpCode::SetWatches,
        OpRequest::Close => OpCode::CloseSession,
    };
    // The response to a failed multi shows which of its operations failed.
    if err != 0 && (op != OpCode::Multi || body.is_empty()) {
        return Ok(OpResponse::Nothing);
    }
    Ok(match Response::decode(op, body)? {
        Response::Created { path, stat } => OpResponse::Created(path.into_owned(), Some(history_stat(&stat))),
        Response::Stat(stat) => OpResponse::Stat(history_stat(&stat)),
        Response::Data { data, stat } => {
            OpResponse::Data(String::from_utf8_lossy(data.unwrap_or_default()).into_owned(), history_stat(&stat))
        }
        Response::Children2 { children, stat } => {
            OpResponse::Children(children.iter().map(Cow::into_owned).collect(), history_stat(&stat))
        }
        Response::Multi(results) => OpResponse::Results(results.iter().map(multi_response).collect()),
        _ => OpResponse::Nothing,
    })
}

fn multi_response(result: MultiResult<'_>) -> OpResponse {
    match result {
        MultiResult::Created { path } => OpResponse::Created(path.into_owned(), None),
        MultiResult::Created2 { path, stat } => OpResponse::Created(path.into_owned(), Some(history_stat(&stat))),
        MultiResult::SetData(stat) => OpResponse::Stat(history_stat(&stat)),
        // In a failed multi, the operations before the failed one have an error result with code 0.
        MultiResult::Error(err) if err != 0 => OpResponse::Error(err),
        _ => OpResponse::Nothing,
    }
}

fn history_stat(stat: &ringkeeper_protocol::ids::Stat) -> Stat {
    Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        pzxid: stat.pzxid,
        version: stat.version,
        cversion: stat.cversion,
        owner: stat.ephemeral_owner,
        children: stat.num_children,
    }
}
