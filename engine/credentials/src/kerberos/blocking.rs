//! A thread for the Kerberos calls of event loops. The library reads `krb5.conf` and the keytab in nearly every call.

use std::sync::LazyLock;
use std::sync::mpsc::{SendError, Sender, channel};

type Task = Box<dyn FnOnce() + Send>;

static TASKS: LazyLock<Sender<Task>> = LazyLock::new(|| {
    let (sender, tasks) = channel::<Task>();
    // If the thread cannot be started, the receiver is dropped, and `run` falls back to the calling thread.
    let _ = ringkeeper_runtime::spawn_thread("kerberos", move || tasks.into_iter().for_each(|task| task()));
    sender
});

/// Queues `task` after all earlier ones, without waiting for it. If the Kerberos thread is not running, the task runs
/// at once in the calling thread.
pub fn run(task: impl FnOnce() + Send + 'static) {
    if let Err(SendError(task)) = TASKS.send(Box::new(task)) {
        task();
    }
}
