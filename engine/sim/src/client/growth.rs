//! The requests of the application that takes ever more memory, in [`Mode::Memory`](crate::plan::Mode::Memory).

use crate::codec;
use crate::plan::Growth;
use ringkeeper_core::acl::perms;
use ringkeeper_core::jute::{AclItem, Create, List, MultiOp, OpCode, Request, SetData};

pub(super) const LEAK: &str = "/leak";
/// The first steps create the znodes that the later ones change.
pub(super) const SETUP_STEPS: usize = 24;
const LEAKED: [u8; 600] = [0; 600];
const WATCHED_NAME_BYTES: usize = 16_000;

/// Returns the request of a step.
pub(super) fn request(xid: i32, growth: Growth, step: usize) -> Vec<u8> {
    // A record with such data has no space for the fields of a first change, or just enough for those of a new ACL.
    let (per_step, data): (usize, &[u8]) = if growth == Growth::OwnAcls { (10, &[0; 37]) } else { (50, &[0; 20]) };
    let znode = |number: usize| format!("{LEAK}/{:04}", number % (per_step * SETUP_STEPS));
    let owner = format!("user{:04}:{}", step.saturating_sub(SETUP_STEPS - 1), "h".repeat(300));
    let entry = |scheme: &'static str, id: &str| AclItem {
        perms: perms::ALL,
        scheme: Some(scheme.into()),
        id: Some(id.to_owned().into()),
    };
    let acl = [entry("world", "anyone"), entry("digest", &owner)];
    let create = |path: String, data, flags| Create {
        path: Some(path.into()),
        ..codec::create(OpCode::Create, "", data, flags)
    };
    let multi = |ops: Vec<MultiOp<'_>>| codec::request(xid, &Request::Multi(List::new(&ops)));
    let single = |request| codec::request(xid, &request);
    let created = (step * per_step..(step + 1) * per_step).map(|number| create(znode(number), data, 0));
    match (growth, step.checked_sub(SETUP_STEPS)) {
        (Growth::None | Growth::Creates, _) => single(Request::Create(create(format!("{LEAK}/n-"), &LEAKED, 2))),
        (Growth::CreatesInManyNamespaces, None) => single(Request::Create(create(format!("{LEAK}{step}"), &[], 0))),
        (Growth::CreatesInManyNamespaces, Some(change)) => {
            single(Request::Create(create(format!("{LEAK}{}/n-", change % SETUP_STEPS), &LEAKED, 2)))
        }
        (Growth::Watches, change) => {
            let path = format!("{LEAK}/{step:0WATCHED_NAME_BYTES$}");
            single(Request::Exists { path: path.into(), watch: change.is_some() })
        }
        (Growth::FirstChanges, None) => multi(created.map(MultiOp::Create).collect()),
        (Growth::FirstChanges, Some(change)) => {
            let set =
                |number| MultiOp::SetData(SetData { path: znode(number).into(), data: Some(&data[1..]), version: -1 });
            multi((10 * change..10 * (change + 1)).map(set).collect())
        }
        (Growth::OwnAcls, None) => {
            multi(created.map(|create| MultiOp::Create(Create { acl: Some(List::new(&acl)), ..create })).collect())
        }
        (Growth::OwnAcls, Some(change)) => {
            single(Request::SetAcl { path: znode(change).into(), acl: Some(List::new(&acl)), version: -1 })
        }
    }
}
