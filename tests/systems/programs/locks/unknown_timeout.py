"""Fails unless kazoo's example rejects a client that has connected before the example was imported."""

import importlib
import sys

import pytest
from kazoo.client import KazooClient

client = KazooClient(sys.argv[1])
client.start(timeout=120)
safe_locks = importlib.import_module("safe_locks")
with pytest.raises(RuntimeError, match="timeout is unknown"):
    safe_locks.with_lock(client, 10, "/kazoo", lambda *_: False)
with pytest.raises(RuntimeError, match="timeout is unknown"):
    safe_locks.Lease(client, 10, "/kazoo")
assert not client.exists("/kazoo")
client.stop()
