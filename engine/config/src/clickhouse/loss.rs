//! The protections of a Keeper configuration that a conversion can lose.

/// A kind of lost protection. The conversion fails unless the operator accepts it by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    ClientPassword,
    Tls,
    Verification,
    Ciphers,
    PeerAddress,
    EncryptedDisk,
    Unresolved,
}

impl Loss {
    pub const ALL: [Loss; 7] = [
        Loss::ClientPassword,
        Loss::Tls,
        Loss::Verification,
        Loss::Ciphers,
        Loss::PeerAddress,
        Loss::EncryptedDisk,
        Loss::Unresolved,
    ];

    /// Returns the argument of `--accept-loss`.
    pub const fn name(self) -> &'static str {
        match self {
            Loss::ClientPassword => "client_password",
            Loss::Tls => "tls",
            Loss::Verification => "certificate_verification",
            Loss::Ciphers => "ciphers",
            Loss::PeerAddress => "interserver_listen_host",
            Loss::EncryptedDisk => "encrypted_disk",
            Loss::Unresolved => "unresolved",
        }
    }

    /// Returns the effect of accepting the loss, for the help and the manual.
    pub const fn effect(self) -> &'static str {
        match self {
            Loss::ClientPassword => "Clients can connect without Keeper's password",
            Loss::Tls => {
                "TLS that has no key or protocol version is off: servers use plaintext, and TLS ports stay closed"
            }
            Loss::Verification => "Certificates are checked less strictly than in Keeper, or not at all",
            Loss::Ciphers => "All cipher suites that Ringkeeper supports are enabled",
            Loss::PeerAddress => "The server listens for other servers on the host of its own server.N entry",
            Loss::EncryptedDisk => "Snapshots and the transaction log are stored without encryption",
            Loss::Unresolved => "Members or security settings that come from an unavailable substitution are omitted",
        }
    }
}
