//! Ends the process after an error from which the server cannot recover.

use ringkeeper_config::exit::Status;
use std::time::Duration;

/// Time limit for flushing the server log and printing the message and backtrace of a panic.
const PANIC_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes a panic on any thread abort the process: the others must not continue without it.
pub(super) fn abort_on_panic() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        // The message goes directly to standard error, which may block. A watchdog then aborts the process.
        // If the watchdog cannot be started, the message is still worth that risk.
        let _ = std::thread::Builder::new().spawn(|| {
            std::thread::sleep(PANIC_TIMEOUT);
            std::process::abort();
        });
        crate::logging::flush();
        default_hook(info);
        std::process::abort();
    }));
}

/// Exits at once, without notifying clients or peers: the server's state can no longer be trusted.
pub(super) fn halt(reason: &str) -> ! {
    tracing::error!(reason, "halted");
    crate::logging::flush();
    std::process::exit(Status::Failed.number().into())
}

#[cfg(test)]
mod tests {
    use ringkeeper_config::{Logging, LoggingFormat};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    /// Set in the child process, which runs the same test.
    const CHILD: &str = "RINGKEEPER_TEST_PANICS";

    #[test]
    fn a_panic_aborts_after_the_log_or_without_it_if_standard_error_is_blocked() {
        // Not a skip: this is the child process.
        if std::env::var_os(CHILD).is_some() {
            let no_core_file = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
            rustix::process::setrlimit(rustix::process::Resource::Core, no_core_file).unwrap();
            crate::logging::start(&Logging { filter: "debug".to_owned(), format: LoggingFormat::Text }).unwrap();
            super::abort_on_panic();
            // Holding the lock keeps the entries queued until the panic. They exceed a pipe's capacity, and so does
            // the panic message.
            let (sender, receiver) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let _stderr = std::io::stderr().lock();
                sender.send(()).unwrap();
                std::thread::sleep(std::time::Duration::from_millis(100));
            });
            receiver.recv().unwrap();
            (0..200).for_each(|number| tracing::debug!("{:1000} entry {number}", ""));
            panic!("broken invariant{}", " ".repeat(100_000));
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--nocapture", "a_panic_aborts_after_the_log"]).env(CHILD, "").env("RUST_BACKTRACE", "0");
        child.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut blocked = child.spawn().unwrap();
        let output = String::from_utf8(child.output().unwrap().stderr).unwrap();
        assert!(output.split_once("entry 199").is_some_and(|(_, rest)| rest.contains("broken invariant")));
        assert_eq!(blocked.wait().unwrap().signal(), Some(libc::SIGABRT));
    }
}
