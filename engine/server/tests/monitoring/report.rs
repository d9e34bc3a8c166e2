//! Tests `ringkeeper report` for an ensemble with a dead server: the collected files, and the list of what is missing.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::get;
use crate::support::program::{Said, command, run};
use crate::support::server::{ADMIN, SUPER};
use flate2::read::GzDecoder;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Returns the files of an archive by their names, without the folder that all of them are in.
fn unpack(archive: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(archive).unwrap()));
    let files = archive.entries().unwrap().map(|file| {
        let mut file = file.unwrap();
        let (path, mut text) = (file.path().unwrap().display().to_string(), String::new());
        file.read_to_string(&mut text).unwrap();
        (path.split_once('/').unwrap().1.to_owned(), text)
    });
    files.collect()
}

#[test]
fn a_report_has_all_that_the_servers_tell_and_names_the_rest() {
    let mut ensemble = Ensemble::of(&Plan { settings: &[ADMIN, SUPER], ..Plan::default() });
    let dead = (ensemble.leader() + 1) % 3;
    ensemble[dead].kill();
    let dir = tempfile::tempdir().unwrap();
    let report = |name: &str, auth: &[&str]| -> (Said, BTreeMap<String, String>) {
        let to = dir.path().join(name);
        let said = run(command(&[&"report", &ensemble.hosts(), &"--to", &to]).args(auth));
        assert_eq!(said.status, Some(0), "{}", said.err);
        (said, unpack(&to))
    };
    let folder = |at: usize| ensemble[at].addr().to_string().replace(':', "_");
    let (said, files) = report("all.tar.gz", &["--auth", "digest:super:admin"]);
    assert!(said.out.starts_with("impaired: 2 of 3 servers serving"), "{}", said.out);
    let missing = format!("missing: all four-letter words of {}: Connection refused", ensemble[dead].addr());
    assert!(said.out.contains(&missing) && files["summary.txt"].contains(&missing), "{}", said.out);
    for at in (0..3).filter(|at| *at != dead) {
        let file = |name: &str| &files[&format!("{}/{name}", folder(at))];
        assert!(file("log.txt").lines().any(|line| line.contains("listening")), "{}", file("log.txt"));
        assert!(file("mntr.txt").contains("zk_server_state") && file("conf.txt").contains("tickTime="));
        assert!(
            file("metrics.txt").contains("ringkeeper_build_info") && file("slow_requests.json").contains("requests")
        );
    }
    let digest = SUPER.1.split(':').nth(1).unwrap();
    assert!(files.values().all(|text| !text.contains(digest)), "the digest of a password");

    let (said, files) = report("public.tar.gz", &[]);
    assert!(said.out.contains("missing: log of ") && said.out.contains("pass --auth"), "{}", said.out);
    assert!(files.keys().all(|name| !name.ends_with("log.txt")), "{:?}", files.keys());
    let alive = (dead + 1) % 3;
    assert_eq!(get(ensemble[alive].admin(), "/commands/log").status, 401);
}
