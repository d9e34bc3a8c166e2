//! Describes problems that do not prevent loading, so that import, takeover and the checks report them alike.

use crate::convert::Repairs;
use crate::report::{DigestCheck, Report};

/// Maximum number of znodes that a finding names.
const MAX_PATHS: usize = 100;
const COMPARE_ADVICE: &str = "import from another server of the ensemble, and compare";

/// A problem to report to the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub text: String,
    /// True if a file is corrupt or missing, so that a check fails.
    pub is_defect: bool,
}

impl Finding {
    pub fn warning(text: String) -> Finding {
        Finding { text, is_defect: false }
    }

    pub fn defect(text: String) -> Finding {
        Finding { text, is_defect: true }
    }
}

impl Report {
    /// Returns true if the files prove that the server had transactions which they lack.
    pub fn lacks_transactions(&self) -> bool {
        !self.missing.is_empty() || self.fuzzy_through.is_some() && !self.snapshot_only
    }

    pub fn findings(&self) -> Vec<Finding> {
        let mut findings: Vec<Finding> = self.warnings().into_iter().map(Finding::warning).collect();
        findings.extend(self.defects().into_iter().map(Finding::defect));
        if let Some(zxid) = self.fuzzy_through {
            let text = format!(
                "the snapshot was written while transactions through 0x{zxid:x} were being applied, but the log ends \
                 earlier: some of them may be partially applied"
            );
            // Without any log, this may be a healthy dataDir whose dataLogDir was not given.
            findings.push(if self.snapshot_only {
                Finding::warning(text)
            } else {
                Finding::defect(format!("{text}; {COMPARE_ADVICE}"))
            });
        }
        findings
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.snapshot.is_none() {
            warnings.push(
                "the state was rebuilt without a snapshot, so it is complete only if the transaction logs begin with \
                 the ensemble's first write: if this is a dataLogDir, pass ZooKeeper's zoo.cfg instead"
                    .to_owned(),
            );
        }
        if self.repeated > 0 {
            warnings.push(format!(
                "{} transactions appear more than once in the logs and were applied again, as ZooKeeper does at startup",
                self.repeated
            ));
        }
        for torn in &self.torn {
            warnings.push(format!("skipped an incomplete transaction, as a crash during a write leaves it: {torn}"));
        }
        warnings
    }

    fn defects(&self) -> Vec<String> {
        let fallback = if self.snapshot.is_none() { "no snapshot was used" } else { "an older snapshot was used" };
        let mut defects: Vec<String> =
            self.skipped_snapshots.iter().map(|reason| format!("{fallback}: {reason}")).collect();
        for problem in &self.skipped_corruption {
            defects.push(format!("ignored corruption that lost no data, because the snapshot is newer: {problem}"));
        }
        for (zxid, name) in &self.missing {
            defects.push(format!(
                "transactions are missing: {name} shows that the server had reached 0x{zxid:x}, but no log has that \
                 transaction; {COMPARE_ADVICE}"
            ));
        }
        if let DigestCheck::Differs { stated, found } = self.digest {
            defects.push(format!(
                "the imported state differs from ZooKeeper's: ZooKeeper's digest was {:x}, that of these files is {:x}; \
                 {COMPARE_ADVICE}",
                stated.value, found.value
            ));
        }
        defects
    }
}

impl Repairs {
    pub fn findings(&self) -> Vec<Finding> {
        let orphans =
            describe(&self.orphans, "ephemeral znodes without a session are left out, as at ZooKeeper's next start");
        let lost_acls = describe(
            &self.lost_acls,
            "znodes whose ACL is missing get `world:anyone:` without permissions, so only the super user has access \
             until it sets another ACL",
        );
        let unreachable =
            describe(&self.unreachable, "znodes whose parent is missing are left out, as by ZooKeeper's next snapshot");
        orphans.into_iter().chain(lost_acls).map(Finding::warning).chain(unreachable.map(Finding::defect)).collect()
    }
}

fn describe(paths: &[String], problem: &str) -> Option<String> {
    let mut named: Vec<String> = paths.iter().take(MAX_PATHS).map(|path| format!("{path:?}")).collect();
    if paths.len() > MAX_PATHS {
        named.push(format!("and {} more", paths.len() - MAX_PATHS));
    }
    (!paths.is_empty()).then(|| format!("{problem}: {}", named.join(", ")))
}
