//! Opens a listening socket without blocking the executor: resolving its host name can take seconds.

use ringkeeper_config::Address;
use ringkeeper_net::{ListenOptions, listen_on_first};
use std::io;
use std::net::TcpListener;

/// Opens a listening socket on a thread of its own, and passes it to `on_result`. If the thread cannot be started, the
/// error is logged, and `on_result` is not called.
pub(super) fn listen_in_background(
    address: Address,
    options: ListenOptions,
    on_result: impl FnOnce(&Address, io::Result<TcpListener>) + Send + 'static,
) {
    let address_text = address.to_string();
    let work = move || {
        let listener = address.resolve().and_then(|addresses| listen_on_first(addresses, options));
        on_result(&address, listener);
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("ports", work) {
        tracing::error!(address = address_text, %error, "cannot start a thread to open the port");
    }
}
