//! Transactions: several operations that are applied together or not at all.

use crate::acl::{Acl, acl_items};
use crate::client::Client;
use crate::create_mode::{CreateEncoding, CreateMode};
use crate::error::Error;
use crate::{Stat, path};
use ringkeeper_protocol::jute::{AclItem, AclList, Create, List, MultiOp, MultiResult, Request, Response, SetData};

/// One operation of a [`Client::multi`]. A `version` of -1 matches any version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Op<'a> {
    /// Creates a znode.
    Create {
        /// Path of the znode; its prefix in a sequential mode.
        path: &'a str,
        /// Initial data; `None` is null.
        data: Option<&'a [u8]>,
        /// ACL of the znode.
        acl: &'a [Acl],
        /// Kind of the znode.
        mode: CreateMode,
    },
    /// Deletes a znode.
    Delete {
        /// Path of the znode.
        path: &'a str,
        /// Expected version of its data.
        version: i32,
    },
    /// Replaces the data of a znode.
    SetData {
        /// Path of the znode.
        path: &'a str,
        /// New data.
        data: &'a [u8],
        /// Expected version of its data.
        version: i32,
    },
    /// Fails the transaction unless a znode exists and has this version.
    Check {
        /// Path of the znode.
        path: &'a str,
        /// Expected version of its data.
        version: i32,
    },
}

/// Result of one [`Op`] in a transaction that succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum OpResult {
    /// The path of the new znode, with its sequence number if it has one.
    Created(String),
    /// The znode was deleted.
    Deleted,
    /// The stat of the znode after the change.
    DataSet(Stat),
    /// The version matched.
    Checked,
}

/// Reason why a [`Client::multi`] failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MultiError {
    /// An operation was rejected, so none was applied.
    #[error("operation {index} of the multi failed: {error}")]
    Operation {
        /// Position of the operation in the list, from 0.
        index: usize,
        /// Its error, with its path.
        error: Error,
    },
    /// The request failed as a whole. After [`Error::ConnectionLost`], either all operations were applied or none.
    #[error(transparent)]
    Request(#[from] Error),
}

impl From<MultiError> for Error {
    fn from(error: MultiError) -> Error {
        let (MultiError::Operation { error, .. } | MultiError::Request(error)) = error;
        error
    }
}

impl<'a> Op<'a> {
    /// Returns the path that the operation applies to.
    pub const fn path(&self) -> &'a str {
        let (Op::Create { path, .. } | Op::Delete { path, .. } | Op::SetData { path, .. } | Op::Check { path, .. }) =
            self;
        path
    }

    fn validate(&self) -> Result<(), path::PathError> {
        match self {
            Op::Create { path, mode, .. } if mode.is_sequential() => path::validate_sequential(path),
            _ => path::validate(self.path()),
        }
    }
}

impl Client {
    /// Applies the operations in order as one transaction, and returns one result for each. An empty list succeeds
    /// without a request.
    ///
    /// ```no_run
    /// # use ringkeeper_client::{Client, MultiError, Op};
    /// # fn example(client: &Client) {
    /// let ops = [Op::Check { path: "/config", version: 3 }, Op::SetData { path: "/state", data: b"on", version: -1 }];
    /// match client.multi(&ops) {
    ///     Ok(results) => println!("{results:?}"),
    ///     Err(MultiError::Operation { index, error }) => println!("{:?} failed: {error}", ops[index]),
    ///     Err(MultiError::Request(error)) => println!("{error}"),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MultiError`]. A server closes the connection if the whole request exceeds its `jute.maxbuffer`.
    pub fn multi(&self, ops: &[Op<'_>]) -> Result<Vec<OpResult>, MultiError> {
        if ops.is_empty() {
            return Ok(Vec::new());
        }
        // The encoded operations borrow their ACLs, so those are converted first.
        let mut acls = Vec::new();
        for (index, op) in ops.iter().enumerate() {
            op.validate().map_err(|error| MultiError::Operation { index, error: error.into() })?;
            acls.push(if let Op::Create { acl, .. } = op { acl_items(acl) } else { Vec::new() });
        }
        let encoded: Vec<MultiOp<'_>> = ops.iter().zip(&acls).map(|(op, acl)| self.encode_op(op, acl)).collect();
        let reply = self.call(&Request::Multi(List::new(&encoded)), None, None)?;
        let Response::Multi(results) = reply.response().map_err(Error::from)? else {
            return Err(Error::Mismatch.into());
        };
        let mut decoded = Vec::new();
        for (index, (result, op)) in results.iter().zip(ops).enumerate() {
            decoded.push(match result {
                MultiResult::Created { path } | MultiResult::Created2 { path, .. } => {
                    OpResult::Created(self.to_client(&path))
                }
                MultiResult::Deleted => OpResult::Deleted,
                MultiResult::SetData(stat) => OpResult::DataSet(stat),
                MultiResult::Checked => OpResult::Checked,
                // The operations before the one that failed have the code 0.
                MultiResult::Error(0) => continue,
                MultiResult::Error(code) => {
                    return Err(MultiError::Operation { index, error: Error::refused(code, Some(op.path())) });
                }
                _ => return Err(Error::Mismatch.into()),
            });
        }
        if decoded.len() == ops.len() { Ok(decoded) } else { Err(Error::Mismatch.into()) }
    }

    fn encode_op<'a>(&self, op: &Op<'a>, acl: &'a [AclItem<'a>]) -> MultiOp<'a> {
        let path = self.to_server(op.path()).into();
        match *op {
            Op::Create { data, mode, .. } => {
                let CreateEncoding { op, flags, ttl } = mode.encoding();
                MultiOp::Create(Create { op, path: Some(path), data, acl: Some(AclList::new(acl)), flags, ttl })
            }
            Op::Delete { version, .. } => MultiOp::Delete { path, version },
            Op::SetData { data, version, .. } => MultiOp::SetData(SetData { path, data: Some(data), version }),
            Op::Check { version, .. } => MultiOp::Check { path, version },
        }
    }
}
