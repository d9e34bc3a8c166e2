//! Table of commands: names, flags, and texts for `help`.

use crate::flags::Flag;

/// The syntax and help of one command.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub name: &'static str,
    /// Flags and operands after the name, in the notation of zkCli.sh.
    pub synopsis: &'static str,
    pub about: &'static str,
    pub flags: &'static [Flag],
    pub examples: &'static [&'static str],
}

impl Spec {
    pub fn usage(&self) -> String {
        format!("{} {}", self.name, self.synopsis).trim_end().to_owned()
    }
}

const fn flag(name: &'static str, about: &'static str) -> Flag {
    Flag { name, value: None, about }
}

const fn value_flag(name: &'static str, value: &'static str, about: &'static str) -> Flag {
    Flag { name, value: Some(value), about }
}

const fn spec(
    name: &'static str,
    synopsis: &'static str,
    about: &'static str,
    flags: &'static [Flag],
    examples: &'static [&'static str],
) -> Spec {
    Spec { name, synopsis, about, flags, examples }
}

const STAT: Flag = flag("s", "Also print the znode's stat");
const WATCH: Flag = flag("w", "Set a watch: the next change is printed as an event");
const VERSION: Flag = value_flag("v", "version", "Only if the znode has this version");

/// All commands, in the order in which `help` lists them.
pub const COMMANDS: &[Spec] = &[
    spec(
        "addWatch",
        "[-m mode] path",
        "Set a persistent watch on a znode; recursive by default",
        &[value_flag(
            "m",
            "mode",
            "PERSISTENT (the znode and its list of children) or PERSISTENT_RECURSIVE (the whole subtree, the default)",
        )],
        &["addWatch /app", "addWatch -m PERSISTENT /app/leader"],
    ),
    spec("addauth", "scheme auth", "Add an identity to this session", &[], &["addauth digest user:password"]),
    spec("close", "", "Close the session, which deletes its ephemeral znodes", &[], &[]),
    spec(
        "config",
        "[-c] [-w] [-s]",
        "Print the ensemble's configuration",
        &[flag("c", "As a connect string for clients"), WATCH, STAT],
        &["config -c"],
    ),
    spec(
        "connect",
        "[host:port]",
        "Close the session and open a new one, on the same or another server",
        &[],
        &["connect zk2:2181"],
    ),
    spec(
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        "Create a znode",
        &[
            flag("s", "Sequential: the server appends a number"),
            flag("e", "Ephemeral: the znode is deleted when this session ends"),
            flag("c", "Container: the server deletes it some time after its last child is deleted"),
            value_flag(
                "t",
                "ttl",
                "The server deletes it if it has no children and has not been modified for this long (in ms)",
            ),
        ],
        &["create /app 'some text'", "create -s -e /app/member- host1", "create /app/secret x digest:user:hash=:cdrwa"],
    ),
    spec(
        "delete",
        "[-v version] path",
        "Delete a znode that has no children",
        &[VERSION],
        &["delete -v 3 /app/leader"],
    ),
    spec(
        "deleteall",
        "path [-b batch size] [-n nodes]",
        "Delete a znode and all its descendants",
        &[
            value_flag(
                "b",
                "batch size",
                "Number of znodes per batch (default 1000); each batch is deleted atomically",
            ),
            value_flag(
                "n",
                "nodes",
                "Delete the subtree in one transaction, or nothing if it has more znodes than this",
            ),
        ],
        &["deleteall /app", "deleteall -n 100 /app/queue"],
    ),
    spec(
        "delquota",
        "[-n|-b|-N|-B] path",
        "Remove a limit from a znode's quota, or the whole quota",
        &[
            flag("n", "The soft limit on the number of znodes"),
            flag("b", "The soft limit on bytes"),
            flag("N", "The hard limit on the number of znodes"),
            flag("B", "The hard limit on bytes"),
        ],
        &["delquota /app"],
    ),
    spec("exit", "", "Exit the shell; the same as quit", &[], &[]),
    spec(
        "get",
        "[-s] [-w] [-b] [-x] path",
        "Print a znode's data",
        &[STAT, WATCH, flag("b", "In base64"), flag("x", "As a hex dump")],
        &["get -s /app/config"],
    ),
    spec("getAcl", "[-s] path", "Print a znode's ACL", &[STAT], &["getAcl /app"]),
    spec("getAllChildrenNumber", "path", "Count all descendants of a znode", &[], &["getAllChildrenNumber /app"]),
    spec("getEphemerals", "[path]", "List the ephemeral znodes of this session", &[], &["getEphemerals /app"]),
    spec("help", "[command]", "List the commands, or explain one", &[], &["help create"]),
    spec("history", "", "List recent commands with their numbers", &[], &[]),
    spec("listquota", "path", "Print a znode's quota and current usage", &[], &["listquota /app"]),
    spec(
        "ls",
        "[-s] [-w] [-R] [-l] path",
        "List the children of a znode",
        &[
            STAT,
            WATCH,
            flag("R", "Recursive: list the whole subtree, one path per line"),
            flag("l", "Show each child's version, size, modification time and owner; JSON output also has the data"),
        ],
        &["ls /", "ls -R /app"],
    ),
    spec("printwatches", "on|off", "Turn printing of watch events on or off", &[], &["printwatches off"]),
    spec("quit", "", "Close the session and exit", &[], &[]),
    spec(
        "reconfig",
        "[-s] [-v version] [-file path | -members list | [-add list] [-remove list]]",
        "Change the ensemble's membership",
        &[
            flag("s", "Also print the stat of the configuration znode"),
            value_flag("v", "version", "Only if the configuration has this version (hexadecimal)"),
            value_flag("file", "path", "All members, from the server.N entries in a file"),
            value_flag("members", "list", "All members: server.1=host:port:port;clientport,..."),
            value_flag("add", "list", "Servers to add: server.4=host:port:port;clientport,..."),
            value_flag("remove", "list", "IDs of the servers to remove: 2,3"),
        ],
        &["reconfig -add server.4=host4:2888:3888;2181", "reconfig -remove 4"],
    ),
    spec("redo", "cmdno", "Repeat a command by its number in the history", &[], &["redo 3"]),
    spec(
        "removewatches",
        "path [-c|-d|-p|-r|-a] [-l]",
        "Remove watches that this session has set",
        &[
            flag("c", "Child watches"),
            flag("d", "Data watches"),
            flag("p", "Persistent watches"),
            flag("r", "Persistent recursive watches"),
            flag("a", "All (the default)"),
            flag("l", "Remove them locally even if no server confirms the removal"),
        ],
        &["removewatches /app"],
    ),
    spec(
        "set",
        "path data [-s] [-v version] [-b]",
        "Replace a znode's data",
        &[STAT, VERSION, flag("b", "The data is given in base64")],
        &["set /app/config 'some text'", "set /app/config -v 3 new"],
    ),
    spec(
        "setAcl",
        "[-s] [-v version] [-R] path acl",
        "Replace a znode's ACL",
        &[
            STAT,
            value_flag("v", "version", "Only if the znode has this ACL version"),
            flag("R", "Recursive: also apply to all descendants"),
        ],
        &["setAcl /app world:anyone:r,auth::cdrwa"],
    ),
    spec(
        "setquota",
        "-n|-b|-N|-B val path",
        "Limit the number of znodes or bytes in a subtree",
        &[
            value_flag("n", "val", "Soft limit on znodes: the server logs a warning"),
            value_flag("b", "val", "Soft limit on bytes: the server logs a warning"),
            value_flag("N", "val", "Hard limit on znodes: the server rejects the write (requires enforceQuota)"),
            value_flag("B", "val", "Hard limit on bytes: the server rejects the write (requires enforceQuota)"),
        ],
        &["setquota -n 1000 /app"],
    ),
    spec("stat", "[-w] path", "Print a znode's stat", &[WATCH], &["stat /app"]),
    spec(
        "sync",
        "path",
        "Wait until this server has applied all writes that any server has already acknowledged",
        &[],
        &["sync /"],
    ),
    spec("version", "", "Print the version of this program", &[], &[]),
    spec("whoami", "", "Print the identities of this session", &[], &[]),
];

pub fn find(name: &str) -> Option<&'static Spec> {
    COMMANDS.iter().find(|spec| spec.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_zookeepers_shell_is_there() {
        // `zkCli.sh` of 3.10 lists these.
        let zkcli_commands = "addWatch addauth close config connect create delete deleteall delquota exit get getAcl \
            getAllChildrenNumber getEphemerals history listquota ls printwatches quit reconfig redo removewatches set \
            setAcl setquota stat sync version whoami";
        for name in zkcli_commands.split_whitespace() {
            assert!(find(name).is_some(), "{name}");
        }
        assert!(COMMANDS.is_sorted_by_key(|spec| spec.name));
    }
}
