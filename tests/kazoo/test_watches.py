"""Watches: one-shot ones, and kazoo's own that re-arm themselves."""

import queue

import pytest
from conftest import fresh
from kazoo.protocol.states import EventType
from servers import TIMEOUT


class EventQueue:
    """What a watch has reported."""

    def __init__(self):
        self.queue = queue.Queue()

    def __call__(self, *arguments):
        self.queue.put(arguments[0] if len(arguments) == 1 else arguments)

    def next(self):
        return self.queue.get(timeout=TIMEOUT)

    def nothing_after(self, client):
        """True if nothing has come by the time that the server has done all it was asked."""
        client.sync("/")
        return self.queue.empty()


def test_data_watch_fires_once(zk, another):
    zk.create("/a", b"1")
    watcher = EventQueue()
    assert zk.get("/a", watch=watcher)[0] == b"1"
    other = another()
    other.set("/a", b"2")
    event = watcher.next()
    assert (event.type, event.path) == (EventType.CHANGED, "/a")
    other.set("/a", b"3")
    assert watcher.nothing_after(zk)


def test_exists_watch(zk, another):
    watcher, other = EventQueue(), another()
    for act, kind in [
        (lambda: other.create("/b"), EventType.CREATED),
        (lambda: other.set("/b", b"x"), EventType.CHANGED),
        (lambda: other.delete("/b"), EventType.DELETED),
    ]:
        zk.exists("/b", watch=watcher)
        act()
        event = watcher.next()
        assert (event.type, event.path) == (kind, "/b")


def test_children_watch(zk, another):
    zk.create("/c")
    watcher, other = EventQueue(), another()
    zk.get_children("/c", watch=watcher)
    other.set("/c", b"not a child")
    other.create("/c/x")
    event = watcher.next()
    assert (event.type, event.path) == (EventType.CHILD, "/c")
    zk.get_children("/c", watch=watcher)
    other.delete("/c/x")
    assert watcher.next().type == EventType.CHILD
    zk.get_children("/c", watch=watcher)
    other.delete("/c")
    assert watcher.next().type == EventType.DELETED


def test_watch_of_an_own_write(zk):
    zk.create("/own")
    watcher = EventQueue()
    zk.get("/own", watch=watcher)
    zk.set("/own", b"x")
    assert watcher.next().type == EventType.CHANGED


def test_watch_on_an_ephemeral(zk, another):
    other = another()
    other.create("/e", ephemeral=True)
    watcher = EventQueue()
    assert fresh(zk).exists("/e", watch=watcher)
    other.stop()
    assert watcher.next().type == EventType.DELETED


@pytest.mark.no_reconnects  # several one-shot watches: a move between two of them loses the first
def test_events_of_a_transaction_come_in_order(zk, another):
    watcher = EventQueue()
    zk.create("/m", b"")
    zk.get("/m", watch=watcher)
    zk.exists("/m/a", watch=watcher)
    zk.get_children("/m", watch=watcher)
    transaction = another().transaction()
    transaction.create("/m/a")
    transaction.set_data("/m", b"x")
    transaction.commit()
    assert [watcher.next().type for _ in range(3)] == [EventType.CREATED, EventType.CHILD, EventType.CHANGED]


def test_data_watcher_follows(zk, another):
    watcher = EventQueue()
    zk.DataWatch("/d", lambda data, stat: watcher((data, stat and stat.version)))
    assert watcher.next() == (None, None)
    other = another()
    other.create("/d", b"0")
    assert watcher.next() == (b"0", 0)
    other.set("/d", b"1")
    assert watcher.next() == (b"1", 1)
    other.delete("/d")
    assert watcher.next() == (None, None)


def test_children_watcher_follows(zk, another):
    zk.create("/d")
    watcher = EventQueue()
    zk.ChildrenWatch("/d", lambda names: watcher(sorted(names)))
    assert watcher.next() == []
    other = another()
    other.create("/d/a")
    assert watcher.next() == ["a"]
    other.create("/d/b")
    assert watcher.next() == ["a", "b"]
    other.delete("/d/a")
    assert watcher.next() == ["b"]
