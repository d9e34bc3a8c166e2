"""kazoo's lock, with the rule of docs/guides/configure-your-clients.md.

Import this module before you start the client. `timeout` is the session timeout that the client requests, in seconds.
If the server grants less, the lease uses that instead. Do not use this from a watcher or a listener.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.interfaces import IAsyncResult
from kazoo.protocol.connection import ConnectionHandler
from kazoo.protocol.serialization import Connect

RENEWAL_INTERVAL = 0.5


def _record_timeouts(invoke: Callable[..., Any]) -> Callable[..., Any]:
    def wrapper(connection: ConnectionHandler, *args: Any, **options: Any) -> Any:
        result = invoke(connection, *args, **options)
        # The response for an expired session has no timeout.
        if isinstance(result, tuple) and isinstance(result[0], Connect) and result[0].time_out > 0:
            connection.client.granted_timeout = result[0].time_out / 1000
        return result

    return wrapper


# kazoo does not keep the granted timeout, so this wraps the private method that reads each connect response.
ConnectionHandler._invoke = _record_timeouts(ConnectionHandler._invoke)


def granted_timeout(client: KazooClient) -> float:
    """Returns the session timeout in seconds. Each reconnect can change it."""
    if not hasattr(client, "granted_timeout"):
        raise RuntimeError("the granted session timeout is unknown: import safe_locks, then start the client, then lock")
    return client.granted_timeout


class Lease:
    """The right to work under a lock, which a background thread renews. Once it has ended, it stays ended."""

    def __init__(self, client: KazooClient, timeout: float, znode: str) -> None:
        """Begins a lease on the znode of a lock that the client has just acquired, and waits for its first renewal."""
        granted_timeout(client)
        self.znode = znode
        # The znode's czxid, which is higher for each later holder.
        self.fencing_token = 0
        # Set when the lease has ended, also by `close`.
        self.lost = threading.Event()
        self._client, self._timeout, self._decided = client, timeout, threading.Event()
        self._sync_sent = time.monotonic()
        threading.Thread(target=self._keep_renewing, daemon=True).start()
        self._decided.wait()

    def is_valid(self) -> bool:
        """Returns True if the holder has at least a fifth of the timeout left to stop, as far as it can know."""
        if self._time_left() <= 0 or self._client.state == KazooState.LOST:
            self.lost.set()
        return not self.lost.is_set()

    def close(self) -> None:
        self.lost.set()

    def _time_left(self) -> float:
        return self._sync_sent + min(self._timeout, granted_timeout(self._client)) * 4 / 5 - time.monotonic()

    def _wait_for(self, result: IAsyncResult) -> Any:
        # In short waits, because a reconnect can shorten the lease.
        while self.is_valid() and not result.wait(min(RENEWAL_INTERVAL, self._time_left())):
            pass
        return result.get_nowait()

    def _keep_renewing(self) -> None:
        try:
            while self.is_valid():
                with contextlib.suppress(KazooException, self._client.handler.timeout_exception):
                    self._renew()
                self.lost.wait(min(RENEWAL_INTERVAL, self._time_left()))
        finally:
            self.lost.set()
            self._decided.set()

    def _renew(self) -> None:
        sent = time.monotonic()
        self._wait_for(self._client.sync_async("/"))
        stat = self._wait_for(self._client.exists_async(self.znode))
        # The client replaces an expired session by itself, and has no ID while it is disconnected.
        session, _ = self._client.client_id or (None, None)
        if stat is None or session not in (None, stat.ephemeralOwner):
            self.lost.set()
        elif session is not None:
            self.fencing_token, self._sync_sent = stat.czxid, sent
            self._decided.set()


@contextlib.contextmanager
def lock(client: KazooClient, timeout: float, path: str) -> Iterator[Lease]:
    """Holds the lock at `path`. The lease may have ended already."""
    granted_timeout(client)  # Fail before waiting for a lock that the client cannot use.
    recipe = client.Lock(path)
    with recipe, contextlib.closing(Lease(client, timeout, f"{path}/{recipe.node}")) as lease:
        yield lease


def with_lock(client: KazooClient, timeout: float, path: str, step: Callable[[str, int], bool]) -> None:
    """Acquires the lock, calls `step` until it returns False or the lease has ended, and releases the lock.

    It may call no step at all, and may raise if the connection is lost. A step gets the lock's znode and the fencing
    token, and must take less than a fifth of the granted timeout.
    """
    with lock(client, timeout, path) as lease:
        while lease.is_valid() and step(lease.znode, lease.fencing_token):
            pass
