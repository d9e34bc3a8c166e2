"""kazoo's lock, with the rule of docs/guides/configure-your-clients.md.

`timeout` is the session timeout in seconds, which the servers must grant. Do not use this from a watcher or a listener.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException

RENEWAL_INTERVAL = 0.5
# kazoo does not show the timeout that the servers have granted. They grant up to 20 times tickTime: 60 s by default, and
# 40 s with the usual tickTime=2000. Lower this constant if their tickTime or maxSessionTimeout allows less.
MAX_TIMEOUT = 40


def check_timeout(timeout: float) -> None:
    if timeout > MAX_TIMEOUT:
        raise ValueError(f"the session timeout must be at most {MAX_TIMEOUT} s, not {timeout}")


class Lease:
    """The right to work under a lock, which a background thread renews. Once it has ended, it stays ended."""

    def __init__(self, client: KazooClient, timeout: float, znode: str) -> None:
        """Begins a lease on the znode of a lock that the client has just acquired, and waits for its first renewal."""
        check_timeout(timeout)
        self.znode = znode
        # The znode's czxid, which is higher for each later holder.
        self.fencing_token = 0
        # Set when the lease has ended, also by `close`.
        self.lost = threading.Event()
        self._client, self._limit, self._decided = client, timeout * 4 / 5, threading.Event()
        self._deadline = time.monotonic() + self._limit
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
        return self._deadline - time.monotonic()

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
        self._client.sync_async("/").get(timeout=self._time_left())
        stat = self._client.exists_async(self.znode).get(timeout=self._time_left())
        # The client replaces an expired session by itself, and has no ID while it is disconnected.
        session, _ = self._client.client_id or (None, None)
        if stat is None or session not in (None, stat.ephemeralOwner):
            self.lost.set()
        elif session is not None:
            self.fencing_token, self._deadline = stat.czxid, sent + self._limit
            self._decided.set()


@contextlib.contextmanager
def lock(client: KazooClient, timeout: float, path: str) -> Iterator[Lease]:
    """Holds the lock at `path`. The lease may have ended already."""
    check_timeout(timeout)
    recipe = client.Lock(path)
    with recipe, contextlib.closing(Lease(client, timeout, f"{path}/{recipe.node}")) as lease:
        yield lease


def with_lock(client: KazooClient, timeout: float, path: str, step: Callable[[str, int], bool]) -> None:
    """Acquires the lock, calls `step` until it returns False or the lease has ended, and releases the lock.

    It may call no step at all, and may raise if the connection is lost. A step gets the lock's znode and the fencing
    token, and must take less than a fifth of `timeout`.
    """
    with lock(client, timeout, path) as lease:
        while lease.is_valid() and step(lease.znode, lease.fencing_token):
            pass
