//! Deletion of subtrees that take several pages.

use super::cli;
use crate::support::client::{Client, Fault, create_body};
use crate::support::server::{Server, Target};
use crate::support::wire::{Acl, op, open_acl};
use ringkeeper_client::{Client as Tool, Deletion, Error, HostList, Options, code};

/// More than two pages.
const CHILDREN: usize = 2_500;
const READ: i32 = 1;
const ALL: i32 = 31;

fn create_all(client: &mut Client, paths: &[String], perms: i32) {
    for paths in paths.chunks(500) {
        for path in paths {
            client.send(op::CREATE, &create_body(path, b"", &[Acl::new(perms, "world", "anyone")], 0).0);
        }
        paths.iter().for_each(|path| assert_eq!(client.reply().unwrap().0.err, 0, "{path}"));
    }
}

/// Creates a parent with [`CHILDREN`] children that grant these permissions, and returns their paths.
fn create_wide(client: &mut Client, parent: &str, perms: i32) -> Vec<String> {
    client.create(parent, b"", 0).unwrap();
    let children: Vec<String> = (0..CHILDREN).map(|n| format!("{parent}/{n}")).collect();
    create_all(client, &children, perms);
    children
}

#[test]
fn deleteall_counts_and_checks_permissions_across_pages() {
    let no_extensions = [("keeper.extensions", "false")];
    for (target, settings) in
        [(Target::Ringkeeper, &[][..]), (Target::Ringkeeper, &no_extensions), (Target::ZooKeeper, &[])]
    {
        if !target.is_available("deleteall_counts_and_checks_permissions_across_pages") {
            continue;
        }
        let server = Server::start(target, settings);
        let mut client = Client::connect(server.addr());
        // The chroot makes the root of the deletion `/`.
        let hosts = HostList::parse(&format!("{}/a", server.addr())).unwrap();
        let tool = Tool::open(Options::new(hosts), |_| {});

        let children = create_wide(&mut client, "/a", ALL);
        create_all(&mut client, &children.iter().map(|path| format!("{path}/one")).collect::<Vec<_>>(), ALL);
        create_wide(&mut client, "/a/7/wide", ALL);
        assert_eq!(tool.delete_subtree("/", 300), Ok(Deletion { found: 3 * CHILDREN + 2, refused: None }));
        assert_eq!(client.exists("/a", false), Err(Fault::Code(code::NO_NODE)));
        assert_eq!(tool.delete_subtree("/", 300), Err(Error::refused(code::NO_NODE, Some("/"))));

        create_wide(&mut client, "/a", ALL);
        client.create("/a/1200/kept", b"", 0).unwrap();
        client.set_acl("/a/1200", &[Acl::new(READ, "world", "anyone")], -1).unwrap();
        let refused = Some(Error::refused(code::NO_AUTH, Some("/")));
        assert_eq!(tool.delete_subtree("/", 300), Ok(Deletion { found: CHILDREN + 2, refused }));

        // A znode that may not be read is not deleted, although its parent permits that.
        create_wide(&mut client, "/one", ALL);
        client.set_acl("/one/1200", &[Acl::new(ALL - READ, "world", "anyone")], -1).unwrap();
        create_wide(&mut client, "/all", ALL - READ);
        for parent in ["/one", "/all"] {
            let output = cli(server.addr(), &["deleteall", parent]);
            assert!(output.err.contains(&format!("Insufficient permission : {parent}")), "{output:?}");
            client.set_acl(&format!("{parent}/1200"), &open_acl(), -1).expect("it still exists");
        }
    }
}
