//! Generates the page `docs/configuration.md` from the table of settings.

use super::keeper;
use super::key_type::{Effect, Fallback, Group, Key};
use super::keys::{HONOURED, all};
use crate::exit;
use std::fmt::Write;

const HEAD: &str = "\
# Configuration

<!-- Made by `ringkeeper config --docs` from engine/server/src/config/keys.rs; a test compares. -->

Ringkeeper reads ZooKeeper's `zoo.cfg` as it is, and has settings of its own beside ZooKeeper's. No file is needed:
`ringkeeper serve --data-dir DIR` starts a server.

A setting can be given in five places. The first one of this list that has it wins:

1. a command-line flag, `--tick-time 2000`, or `--set tickTime=2000` for any setting;
2. an environment variable, `RINGKEEPER_TICK_TIME=2000`; `RINGKEEPER_SERVER_3=host:2888:3888` is the line `server.3`;
3. the configuration file, `tickTime=2000`, or for server lines the file that it names as `dynamicConfigFile`. Without a file,
   the variables of ZooKeeper's container images take its place (below);
4. a Java system property, where ZooKeeper's start scripts take them from: `JVMFLAGS=-Dzookeeper.snapCount=50000` before
   `SERVER_JVMFLAGS` before `KAFKA_OPTS`, in the environment or in the files `java.env` and `zookeeper-env.sh` beside the configuration file (and
   `JAVA_OPTS` in Debian's file `environment`). ZooKeeper's properties count, the rest is for Java. These files are read and not
   run: a flag whose value is the output of a command, or that stands in a condition, does not count, and is warned about;
5. the default.

`ringkeeper config [zoo.cfg]` prints the value in force of each setting and where it comes from.
`ringkeeper config --check [zoo.cfg]` only checks, and fails with the exit status with which a server would end: the settings,
and the directories and host names as this machine sees them. It changes nothing. With `--strict` warnings fail too.

The file is in Java's properties format: `key=value`, `key: value` or `key value`, comments after `#` or `!` on lines of their
own, and lines that end in a backslash go on in the next one. A `#` behind a value is part of the value, which is warned about.
The text is UTF-8 (or else Latin-1, with a warning if that matters, or UTF-16 with its mark). ZooKeeper takes some settings only as
Java system properties `zookeeper.NAME`; in Ringkeeper's file each of them may stand with or without `zookeeper.`.

Values in the file and among the flags for Java are taken as ZooKeeper takes them: `skipACL` and `forceSync` know `yes` and `no` in
small letters only, most switches are off with anything but `true`, and numbers that Java reads by `Integer.getInteger` may be
hexadecimal (`0x3fffff`) and are octal behind a `0`. What is not what it seems is warned about. In flags and `RINGKEEPER_` variables
`YES` is as good as `yes`, and a word that is neither `yes` nor `no` (or `true` nor `false`) is refused.

### Variables of ZooKeeper's images

A server without a configuration file takes what the entry points of ZooKeeper's official image and of Bitnami's write into one:
`ZOO_SERVERS`, `ZOO_DATA_DIR`, `ZOO_DATA_LOG_DIR`, `ZOO_TICK_TIME`, `ZOO_INIT_LIMIT`, `ZOO_MAX_CLIENT_CNXNS`, `ZOO_4LW_COMMANDS_WHITELIST`,
`ZOO_ADMINSERVER_ENABLED`, `ZOO_CFG_EXTRA` and others. `ZOO_MY_ID` (or `ZOO_SERVER_ID`) is this server's number as long as there is
no file `myid`, beside a configuration file, too. With `ZOO_SERVERS` tickTime is 2000 unless given, as in these images. Server lines
from flags or `RINGKEEPER_SERVER_N` take the place of `ZOO_SERVERS`.

Variables that Kubernetes sets for Services (`RINGKEEPER_CLIENT_PORT=tcp://10.0.0.1:2181` for one called ringkeeper-client) are no settings.

On SIGHUP a server reads its configuration again: what is marked *Live* in the tables is in force at once, the rest after a
restart; the server logs each setting that changed, and which of the two holds for it. A configuration with errors changes
nothing. A new limit does not end what is there already.

A setting that neither ZooKeeper nor Ringkeeper knows is warned about, with the name that was probably meant (on the
command line it is an error). A value that is not valid is refused with file, line, what is wrong and what to write
instead; everything that is wrong is reported at once.
";

/// Returns the text of the page.
pub fn text() -> String {
    let mut page = HEAD.to_owned();
    for (group, title) in Group::ALL {
        let mut rows = HONOURED.iter().filter(|key| key.group == group).peekable();
        if rows.peek().is_some() {
            let _ = write!(page, "\n## {title}\n\n");
            page.push_str("| Setting | Default | Values | Meaning |\n|---|---|---|---|\n");
            rows.for_each(|key| row(&mut page, key));
        }
    }
    page.push_str(
        "\n## Known, and without effect\n\nEvery other setting that a server of ZooKeeper reads, from 3.4 to 3.10, is accepted, so that its \
         file need not be changed. Those marked *refused* stop the server unless they are at their default, because to go on \
         without them would mislead or weaken security.\n\n| Settings | What happens | Why |\n|---|---|---|\n",
    );
    // Settings with the same reason share a row.
    let mut rows: Vec<((&str, &str), Vec<String>)> = Vec::new();
    for key in all() {
        let reason = match key.effect {
            Effect::Ignored(why) => ("no effect", why),
            Effect::Planned(why) => ("not yet", why),
            Effect::Refused(why) => ("*refused*", why),
            Effect::Honoured => continue,
        };
        let name = format!("`{}`", key.display_name());
        match rows.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, names)) => names.push(name),
            None => rows.push((reason, vec![name])),
        }
    }
    for ((what, why), names) in rows {
        let _ = writeln!(page, "| {} | {what} | {} |", names.join(", "), cell(why));
    }
    page.push_str("\n## Settings of ClickHouse Keeper\n\n`ringkeeper config --from-keeper` translates them.\n\n");
    page.push_str("| In `keeper_config.xml` | Setting |\n|---|---|\n");
    for (theirs, ours) in keeper::names() {
        let _ = writeln!(page, "| `{theirs}` | `{ours}` |");
    }
    page.push_str("\n## Exit statuses\n\n");
    page.push_str(&exit::table());
    page
}

fn row(page: &mut String, key: &Key) {
    let unit = if key.unit.is_empty() { String::new() } else { format!(", {}", key.unit) };
    let meaning = match key.effect {
        Effect::Ignored(why) => format!("{} No effect: {why}.", key.meaning),
        Effect::Planned(why) => format!("{} No effect yet: {why}.", key.meaning),
        Effect::Honoured | Effect::Refused(_) if key.live => format!("{} *Live.*", key.meaning),
        Effect::Honoured | Effect::Refused(_) => key.meaning.to_owned(),
    };
    let _ = writeln!(
        page,
        "| `{}` | {} | {}{unit} | {} |",
        key.display_name(),
        default(key),
        cell(&key.validity()),
        cell(&meaning)
    );
}

/// Describes the default, for tables and `--help`.
fn default(key: &Key) -> String {
    match key.default {
        Fallback::Required => "required".to_owned(),
        Fallback::Unset => "none".to_owned(),
        Fallback::Value(value) => format!("`{value}`"),
        Fallback::Derived(how) => cell(how),
    }
}

/// Escapes bars, which would end the cell of a table, and brackets that would begin a link.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace("](", "]\\(")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Set `REGENERATE_DOCS=1` to write the page instead of comparing it.
    #[test]
    fn the_page_in_the_repository_is_current() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
        if std::env::var_os("REGENERATE_DOCS").is_some() {
            std::fs::write(&path, text()).unwrap();
        }
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(
            stored == text(),
            "docs/configuration.md is not current: run `ringkeeper config --docs > docs/configuration.md`"
        );
    }
}
