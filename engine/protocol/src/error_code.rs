//! The error codes that clients know (`KeeperException.Code`).

use ringkeeper_base::numbered;

numbered! {
    pub enum ErrorCode {
        Ok = 0,
        SystemError = -1,
        RuntimeInconsistency = -2,
        MarshallingError = -5,
        Unimplemented = -6,
        BadArguments = -8,
        NewConfigNoQuorum = -13,
        ReconfigInProgress = -14,
        NoNode = -101,
        NoAuth = -102,
        BadVersion = -103,
        NoChildrenForEphemerals = -108,
        NodeExists = -110,
        NotEmpty = -111,
        SessionExpired = -112,
        InvalidAcl = -114,
        AuthFailed = -115,
        SessionMoved = -118,
        NotReadOnly = -119,
        EphemeralOnLocalSession = -120,
        NoWatcher = -121,
        ReconfigDisabled = -123,
        SessionClosedRequireSaslAuth = -124,
        QuotaExceeded = -125,
        ThrottledOp = -127,
    }
}

impl From<ErrorCode> for i32 {
    #[inline]
    fn from(error: ErrorCode) -> i32 {
        error.wire()
    }
}
