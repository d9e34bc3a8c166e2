//! A process that undoes a fault if loadgen does not, whatever has ended loadgen.

use anyhow::{Context, Result};
use std::io::{PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The input has a line when the fault is injected, then the process ID of a fault command if there is one, and ends with
/// loadgen. The fault command gets `$2` seconds to finish, or its effect would follow the undo, `$1`.
const SCRIPT: &str = r#"trap '' HUP INT TERM
read -r armed || exit
read -r injecting && read -r end
left=$2
while [ "$((left -= 1))" -ge 0 ] && kill -0 "$injecting"; do sleep 1; done
trap - HUP INT TERM
exec sh -c "$1""#;

/// Once armed, it runs its command when it is dropped, or when loadgen exits or is killed.
#[derive(Debug)]
pub struct Guard {
    shell: Child,
    input: Arc<PipeWriter>,
}

impl Guard {
    pub fn start(undo_command: &str, timeout: Duration) -> Result<Guard> {
        let start = || {
            let (reader, writer) = std::io::pipe()?;
            let mut sh = Command::new("sh");
            sh.args(["-c", SCRIPT, "fault-guard", undo_command, &timeout.as_secs().max(1).to_string()]);
            // In its own process group, it gets no signal from the terminal.
            sh.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
            sh.spawn().map(|shell| Guard { shell, input: Arc::new(writer) })
        };
        start().context("cannot start the shell that undoes the fault if loadgen is killed")
    }

    /// Call this just before the fault. The result takes the fault command, for which the undo must wait.
    pub fn arm(&self) -> impl FnOnce(&Child) + Send + use<> {
        let input = Arc::clone(&self.input);
        // If the guard was killed, loadgen still undoes the fault itself.
        let send = move |line: &str| drop((&*input).write_all(line.as_bytes()));
        send("\n");
        move |fault_command| send(&format!("{}\n", fault_command.id()))
    }

    /// Ends the guard without running its command.
    pub fn dismiss(mut self) {
        // This fails only if it has ended already.
        let _ = self.shell.kill().and_then(|()| self.shell.wait());
    }
}
