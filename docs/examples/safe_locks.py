"""kazoo's lock, with the rule of docs/guides/configure-your-clients.md."""

import time
from collections.abc import Callable

from kazoo.client import KazooClient, KazooState

SYNC_INTERVAL = 0.5


def with_lock(client: KazooClient, timeout: float, path: str, step: Callable[[str, int], bool]) -> None:
    """Acquires the lock, calls `step` until it returns False or the lock is no longer safe, and releases the lock.

    It may call no step at all. A step gets the lock's znode and its czxid, a fencing token. It must take less than a
    fifth of `timeout`, the negotiated session timeout in seconds. Do not call this from a watcher or a listener.
    """
    limit = timeout * 4 / 5
    lock = client.Lock(path)
    with lock:
        znode = f"{path}/{lock.node}"
        stat = client.exists(znode)
        if stat is None:
            return
        deadline = sent = time.monotonic()
        reply = client.sync_async("/")
        reply.wait(limit)
        while True:
            # The client replaces an expired session by itself, so check the owner at every renewal.
            session, _ = client.client_id or (None, None)
            if reply.successful() and session == stat.ephemeralOwner:
                deadline = sent + limit
            if reply.ready() and time.monotonic() - sent >= SYNC_INTERVAL:
                sent, reply = time.monotonic(), client.sync_async("/")
            if time.monotonic() >= deadline or client.state == KazooState.LOST or not step(znode, stat.czxid):
                return
