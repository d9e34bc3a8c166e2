"""The client guide's remedy for a busy kazoo client on a frozen server."""

import runpy
import signal
import time
from pathlib import Path

from kazoo.client import KazooClient
from servers import REPOSITORY, TIMEOUT, Servers, is_leader

ReadTimeoutHandler = runpy.run_path(str(REPOSITORY / "docs/examples/read_timeout.py"))["ReadTimeoutHandler"]
SESSION_SECONDS = 8


def test_a_busy_client_leaves_a_frozen_server_only_with_the_handler(tmp_path: Path) -> None:
    ensemble = Servers(tmp_path, 3)
    servers = sorted(ensemble.servers, key=lambda server: is_leader(server.port))
    hosts = [f"127.0.0.1:{server.port}" for server in servers]
    handlers = [None, ReadTimeoutHandler(SESSION_SECONDS / 2)]
    clients = [KazooClient(hosts, randomize_hosts=False, timeout=SESSION_SECONDS, handler=handler) for handler in handlers]
    try:
        for client in clients:
            client.start(timeout=TIMEOUT)
        default, guarded = clients
        default.create("/default", ephemeral=True)
        guarded.create("/guarded", ephemeral=True)
        servers[0].process.send_signal(signal.SIGSTOP)
        deadline = time.monotonic() + TIMEOUT
        while True:
            default.exists_async("/")
            listing = guarded.get_children_async("/")
            time.sleep(0.5)
            if listing.successful() and "default" not in listing.get():
                break
            assert time.monotonic() < deadline
        assert "guarded" in listing.get() and default.connected
    finally:
        ensemble.kill()
        for client in clients:
            client.stop()
            client.close()
