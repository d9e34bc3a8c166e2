"""A kazoo client that holds a lock and keeps writing. Its argument is Python code that creates `client` from `hosts`.

For each line of input, it waits for a new write, checks that it has lost neither its session, its lock nor an acknowledged
write, and prints `holding` and the number of writes. At the end of the input, it releases the lock.
"""

import contextlib
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

LOCK, WRITES = "/app/kazoo/lock", "/app/kazoo/writes"

scope: dict[str, Any] = {"KazooClient": KazooClient, "hosts": "zk1:2181,zk2:2181,zk3:2181"}
exec(sys.argv[1], scope)  # noqa: S102
client: KazooClient = scope["client"]
acknowledged: list[str] = []
states: list[str] = []
stop = threading.Event()


def write() -> None:
    while not stop.wait(0.05):
        with contextlib.suppress(ConnectionLoss):
            acknowledged.append(client.create(f"{WRITES}/write-", sequence=True, makepath=True).rpartition("/")[2])


client.add_listener(states.append)
client.start(timeout=120)
session = client.client_id[0]
with client.Lock(LOCK), ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:
    writer = pool.submit(write)
    cleanup.callback(stop.set)
    for _ in sys.stdin:
        before = len(acknowledged)
        while len(acknowledged) < before + 2:
            assert not writer.done(), writer.exception()
            time.sleep(0.05)
        assert KazooState.LOST not in states, "the session was lost"
        assert set(acknowledged) <= set(client.retry(client.get_children, WRITES)), "acknowledged writes are missing"
        (holder,) = client.retry(client.get_children, LOCK)
        assert client.retry(client.exists, f"{LOCK}/{holder}").ephemeralOwner == session, "the lock was lost"
        print("holding", len(acknowledged), flush=True)
client.stop()
