//! The sections under which the documentation and `--help` list the settings.

/// Sections, in the order of the documentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    Data,
    Clients,
    Limits,
    Tls,
    PeerTls,
    Sessions,
    Tree,
    Access,
    Log,
    Snapshots,
    Executors,
    Operations,
    Ensemble,
    Other,
}

impl Group {
    /// All groups with their headings.
    pub const ALL: [(Group, &str); 14] = [
        (Group::Data, "Directories"),
        (Group::Clients, "Clients and connections"),
        (Group::Limits, "Limits and protection"),
        (Group::Tls, "TLS for clients"),
        (Group::PeerTls, "TLS between servers"),
        (Group::Sessions, "Time and sessions"),
        (Group::Tree, "Znodes and quotas"),
        (Group::Access, "Identity and access"),
        (Group::Log, "Transaction log"),
        (Group::Snapshots, "Snapshots and retention"),
        (Group::Executors, "Executors"),
        (Group::Operations, "Operations"),
        (Group::Ensemble, "Ensemble"),
        (Group::Other, "Other ZooKeeper settings"),
    ];

    pub fn title(self) -> &'static str {
        Group::ALL.iter().find(|(group, _)| *group == self).expect("Group::ALL lists every group").1
    }
}
