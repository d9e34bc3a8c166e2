"""The applications of the drills. They run on the host `admin`.

    applications.py leak flat|nested   creates znodes below /leaky/jobs, and never stops trying
    applications.py locks              takes locks, waits for locks and holds elections through each server, in ever new sessions
    applications.py watch-leak SERVER  watches ever new paths that do not exist, and never stops trying
    applications.py cache SERVER PATH  caches the children of PATH and takes locks, in one session; exits at the first harm
    applications.py rewrite MIB        overwrites a value with so many MiB, which adds no data
    applications.py ballast MIB        creates so many MiB below /ballast
    applications.py flood COUNT        overwrites a small value so many times, in pipelined requests
    applications.py fill PATH COUNT    creates a subtree with so many values, and a queue that is in use
    applications.py list SERVER PATH   prints each znode of a subtree with its data
    applications.py delete-at-once PATH       deletes a subtree in one multi
    applications.py delete-one-by-one PATH    does so among other writes, and prints the last job that its queue got

The first four keep their counters in /run/NAME.json. They speak the protocol themselves, because Debian's kazoo does
not survive error -127. SIGUSR1 makes the cache drop its connection and resume its session.
"""

import contextlib
import itertools
import json
import os
import re
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

SERVERS = ["zk1", "zk2", "zk3"]
CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_CHILDREN, SYNC, MULTI, SET_WATCHES, CLOSE = 1, 2, 3, 4, 5, 8, 9, 14, 101, -11
PERSISTENT, SEQUENTIAL, EPHEMERAL_SEQUENTIAL = 0, 2, 3
SYSTEM_ERROR, NOT_ATTEMPTED, NO_NODE, THROTTLED = -1, -2, -101, -127
ANY_VERSION = struct.pack(">i", -1)
EVENT_XID = struct.pack(">i", -1)
SET_WATCHES_XID = -8
NODE_DELETED, NODE_DATA_CHANGED = 2, 3
MAX_JOBS_PER_MULTI = 400
ROUNDS_PER_SESSION = 5
PIPELINE_DEPTH = 500
VALUES_PER_PARENT = 100
WAITING_JOBS = 5


class Rejected(Exception):
    def __init__(self, code: int) -> None:
        super().__init__(f"error {code}")
        self.code = code


def sized(value: bytes) -> bytes:
    return len(value).to_bytes(4, "big") + value


def split_sized(fields: bytes) -> tuple[bytes, bytes]:
    """Returns the first field, and the rest."""
    end = 4 + max(0, int.from_bytes(fields[:4], "big", signed=True))
    return fields[4:end], fields[end:]


def body(response: bytes) -> bytes:
    if code := struct.unpack_from(">iqi", response)[2]:
        raise Rejected(code)
    return response[16:]


OPEN_ACL = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")


def create_request(path: bytes, data: bytes = b"", mode: int = PERSISTENT) -> bytes:
    return sized(path) + sized(data) + OPEN_ACL + mode.to_bytes(4, "big")


class Session:
    def __init__(self, server: str) -> None:
        self.server, self.id, self.password, self.zxid = server, 0, bytes(16), 0
        # The type and path of each watch event so far.
        self.events: list[tuple[int, bytes]] = []
        self.connect()

    def connect(self) -> None:
        with socket.create_connection((self.server, 2181), timeout=120) as connection:
            self.stream = connection.makefile("rwb")
        self.stream.write(sized(struct.pack(">iqiq", 0, self.zxid, 40_000, self.id) + sized(self.password)))
        response = self.read_frame()
        self.id, self.password = struct.unpack_from(">iiq", response)[2], split_sized(response[16:])[0]

    def resume(self, data_watches: list[bytes]) -> None:
        self.connect()
        header = struct.pack(">iiqi", SET_WATCHES_XID, SET_WATCHES, self.zxid, len(data_watches))
        body(self.exchange(header + b"".join(map(sized, data_watches)) + struct.pack(">ii", 0, 0)))

    def exchange(self, request: bytes) -> bytes:
        self.stream.write(sized(request))
        return self.receive()

    def receive(self) -> bytes:
        """Returns the next response, and records the events before it."""
        while (frame := self.read_frame()).startswith(EVENT_XID):
            event = body(frame)
            self.events.append((int.from_bytes(event[:4], "big"), split_sized(event[8:])[0]))
        self.zxid = max(self.zxid, struct.unpack_from(">iq", frame)[1])
        return frame

    def read_frame(self) -> bytes:
        self.stream.flush()
        length = int.from_bytes(self.stream.read(4), "big")
        response = self.stream.read(length)
        if not 0 < length == len(response):
            raise ConnectionError("the server has closed the connection")
        return response

    def call(self, operation: int, request: bytes = b"") -> bytes:
        return body(self.exchange(struct.pack(">ii", 1, operation) + request))

    def close(self) -> None:
        if not self.stream.closed:
            with self.stream:
                self.call(CLOSE)

    def delete(self, path: bytes) -> None:
        self.call(DELETE, sized(path) + ANY_VERSION)

    def pipeline(self, operation: int, requests: Iterable[bytes], parse: Callable[[bytes], bytes] = body) -> Iterator[bytes]:
        header, remaining = struct.pack(">ii", 1, operation), iter(requests)
        while batch := [sized(header + request) for request in itertools.islice(remaining, PIPELINE_DEPTH)]:
            self.stream.writelines(batch)
            yield from map(parse, [self.receive() for _ in batch])

    def children(self, parent: bytes) -> list[bytes]:
        """Returns their paths, in order."""
        names, paths = self.call(GET_CHILDREN, sized(parent) + b"\0")[4:], []
        while names:
            name, names = split_sized(names)
            paths.append(parent + b"/" + name)
        return sorted(paths)

    def walk(self, paths: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
        """Yields the path and data of these znodes and of all below them, parents first."""
        for path, response in zip(paths, self.pipeline(GET_DATA, (sized(path) + b"\0" for path in paths))):
            data, stat = split_sized(response)
            yield path, data
            child_count, _ = struct.unpack(">iq", stat[-12:])
            if child_count:
                yield from self.walk(self.children(path))

    def multi(self, operation: int, requests: list[bytes]) -> None:
        header = struct.pack(">i?i", operation, False, -1)
        results = self.call(MULTI, header + header.join(requests) + struct.pack(">i?i", -1, True, -1))
        if struct.unpack_from(">i", results)[0] == -1:
            raise Rejected(next(code for *_, code in struct.iter_unpack(">i?ii", results[:-9]) if code not in (0, NOT_ATTEMPTED)))


def publish(name: str, counters: object) -> None:
    Path(f"/run/{name}.new").write_text(json.dumps(counters))
    os.replace(f"/run/{name}.new", f"/run/{name}.json")


def flat_job(path: bytes) -> list[bytes]:
    return [create_request(path, os.urandom(100).ljust(500))]


def nested_job(path: bytes) -> list[bytes]:
    return [create_request(path), create_request(path + b"/state", b"waiting for a worker")]


def leak(job: Callable[[bytes], list[bytes]]) -> None:
    """Grows at full speed while it may. After a rejection, it offers a single job to the next server."""
    paths = (b"/leaky/jobs/job-%09d" % number for number in itertools.count())
    counters = {"rejections": 0, "rejections_in_a_row": 0, "error": 0}
    sessions: dict[str, Session] = {}
    for server in itertools.cycle(SERVERS):
        publish("leak", counters)
        time.sleep(0.03)
        try:
            sessions[server] = sessions.get(server) or Session(server)
            jobs = 1
            while True:
                sessions[server].multi(CREATE, [request for path in itertools.islice(paths, jobs) for request in job(path)])
                jobs = min(2 * jobs, MAX_JOBS_PER_MULTI)
                if counters["rejections_in_a_row"]:
                    counters["rejections_in_a_row"] = 0
                    publish("leak", counters)
        except Rejected as rejection:
            counters["rejections"] += 1
            counters["rejections_in_a_row"] += 1
            counters["error"] = rejection.code
        except OSError:
            sessions.pop(server, None)


def leak_watches(server: str) -> None:
    """Stays on one connection, because its watches would end with it."""
    session = Session(server)
    requests = (sized(b"/leaky/jobs/finished-job-%09d/result" % number) + b"\1" for number in itertools.count())
    counters = {"session": session.id, "rejections": 0, "rejections_in_a_row": 0, "error": 0}
    while True:
        responses = session.pipeline(EXISTS, itertools.islice(requests, PIPELINE_DEPTH), parse=bytes)
        # A watch on a missing znode is set despite the error.
        errors = [code for response in responses if (code := struct.unpack_from(">iqi", response)[2]) != NO_NODE]
        is_rejected = len(errors) == PIPELINE_DEPTH
        counters["rejections"] += is_rejected
        counters["rejections_in_a_row"] = counters["rejections_in_a_row"] + 1 if is_rejected else 0
        counters["error"] = errors[-1] if errors else 0
        publish("watch-leak", counters)
        time.sleep(0.1 if is_rejected else 0)


def sessions_rejected_for_memory(server: str) -> int:
    with contextlib.suppress(OSError), socket.create_connection((server, 2181), timeout=120) as connection:
        connection.sendall(b"mntr")
        if match := re.search(r"memory_rejected_sessions\s(\d+)", connection.makefile().read()):
            return int(match[1])
    return 0


class Locker:
    """Takes locks and holds elections through one server. It tolerates restarts, and counts what fails for lack of memory."""

    def __init__(self, server: str) -> None:
        self.server = server
        self.parent = b"/orders/" + server.encode()
        harms = ["failed locks", "rejected sessions", "rejected watches", "waiters without an event", "elections without a leader"]
        self.counters = dict.fromkeys(["rounds", *harms], 0)
        self.rejected_sessions = 0
        self.contests = itertools.count()

    @contextlib.contextmanager
    def session(self) -> Iterator[Session]:
        try:
            session = Session(self.server)
        except OSError:
            # Only the server knows why it has closed the connection.
            rejected = sessions_rejected_for_memory(self.server)
            self.counters["rejected sessions"] += rejected not in (0, self.rejected_sessions)
            self.rejected_sessions = rejected
            raise
        try:
            yield session
        finally:
            with contextlib.suppress(OSError, Rejected):
                session.close()

    @contextlib.contextmanager
    def counting(self, harm: str) -> Iterator[None]:
        """Counts a rejection for lack of memory, and continues after the block."""
        try:
            yield
        except Rejected as rejection:
            if rejection.code not in (THROTTLED, SYSTEM_ERROR):
                raise
            self.counters[harm] += 1

    def join(self, session: Session, prefix: bytes) -> bytes:
        return split_sized(session.call(CREATE, create_request(prefix, b"owner", EPHEMERAL_SEQUENTIAL)))[0]

    def lock_and_unlock(self, session: Session) -> None:
        path = self.join(session, self.parent + b"/lock-")
        session.children(self.parent)
        session.delete(path)

    def hand_over(self, first: Session, second: Session, leave: Callable[[bytes], None], harm: str) -> bytes:
        """`second` queues behind `first`, and must take over when that leaves. Returns the znode of `second`."""
        # The znodes of a lost connection stay until its session expires, so each contest has its own names.
        prefix = b"%s/contest-%d-" % (self.parent, next(self.contests))
        predecessor, own = self.join(first, prefix), self.join(second, prefix)
        # As Curator's LeaderLatch, it does not retry a rejected watch.
        with self.counting("rejected watches"):
            second.call(GET_DATA, sized(predecessor) + b"\1")
        leave(predecessor)
        # An event precedes each response that shows its change, so this needs no timeout.
        second.call(SYNC, sized(self.parent))
        contenders = [path for path in second.children(self.parent) if path.startswith(prefix)]
        self.counters[harm] += (NODE_DELETED, predecessor) not in second.events or contenders != [own]
        return own

    def wait_for_lock(self, holder: Session, waiter: Session) -> None:
        waiter.delete(self.hand_over(holder, waiter, holder.delete, "waiters without an event"))

    def elect(self) -> None:
        with self.session() as leader, self.session() as standby:
            self.hand_over(leader, standby, lambda _: leader.close(), "elections without a leader")

    def run_round(self, holder: Session, waiter: Session) -> None:
        for recipe in (lambda: self.lock_and_unlock(holder), lambda: self.wait_for_lock(holder, waiter), self.elect):
            with self.counting("failed locks"):
                recipe()
            time.sleep(0.04)
        self.counters["rounds"] += 1

    def run(self) -> None:
        while True:
            try:
                with self.session() as holder, self.session() as waiter:
                    for _ in range(ROUNDS_PER_SESSION):
                        self.run_round(holder, waiter)
            except (OSError, Rejected):
                time.sleep(0.1)


def locks() -> None:
    lockers = [Locker(server) for server in SERVERS]
    for locker in lockers:
        threading.Thread(target=locker.run, daemon=True).start()
    while True:
        publish("locks", {locker.server: locker.counters for locker in lockers})
        time.sleep(0.1)


class Cache:
    """Watches all children of a znode in one session, which also takes locks. Another session changes them and holds locks."""

    def __init__(self, server: str, parent: bytes) -> None:
        self.session, self.other = Session(server), Session(server)
        self.paths = self.session.children(parent)
        self.locker = Locker(server)
        self.locker.parent = os.path.dirname(parent)
        self.must_reconnect = threading.Event()

    def watch(self, paths: list[bytes]) -> list[bytes]:
        return [split_sized(response)[0] for response in self.session.pipeline(GET_DATA, (sized(path) + b"\1" for path in paths))]

    def follow_change(self, paths: list[bytes], while_disconnected: bool = False) -> None:
        self.session.events.clear()
        if while_disconnected:
            self.session.stream.close()
        value = os.urandom(50)
        self.other.multi(SET_DATA, [sized(path) + sized(value) + ANY_VERSION for path in paths])
        if while_disconnected:
            self.session.resume(self.paths)
        self.session.call(SYNC, sized(self.locker.parent))
        events = sorted(self.session.events)
        assert events == [(NODE_DATA_CHANGED, path) for path in paths], f"{len(events)} events for {len(paths)} changes"
        assert set(self.watch(paths)) == {value}, "the cache is stale"

    def run(self) -> None:
        signal.signal(signal.SIGUSR1, lambda *_: self.must_reconnect.set())
        self.watch(self.paths)
        reconnects = 0
        for rounds, path in enumerate(itertools.cycle(self.paths), 1):
            if self.must_reconnect.is_set():
                self.must_reconnect.clear()
                self.follow_change([path], while_disconnected=True)
                reconnects += 1
            self.locker.lock_and_unlock(self.session)
            self.locker.wait_for_lock(self.other, self.session)
            assert not any(self.locker.counters.values()), self.locker.counters
            self.follow_change([path])
            self.follow_change(self.paths)
            publish("cache", {"rounds": rounds, "reconnects": reconnects})
            time.sleep(0.5)


def rewrite(mebibytes: int) -> None:
    session = Session(SERVERS[0])
    for _ in range(mebibytes * 8):
        session.multi(SET_DATA, [sized(b"/orders/state") + sized(bytes(4096)) + ANY_VERSION] * 32)
    session.call(CLOSE)


def ballast(mebibytes: int) -> None:
    session = Session(SERVERS[0])
    session.call(CREATE, create_request(b"/ballast"))
    for _ in range(mebibytes * 2):
        session.call(CREATE, create_request(b"/ballast/part-", os.urandom(1 << 19), SEQUENTIAL))


def flood(count: int) -> None:
    requests = (sized(b"/orders/state") + sized(b"%100d" % number) + ANY_VERSION for number in range(count))
    assert sum(1 for _ in Session(SERVERS[0]).pipeline(SET_DATA, requests)) == count


class Queue:
    """A producer and a consumer. The consumer's deletes are ordinary traffic, which the search must not take for the mistake."""

    def __init__(self, root: bytes) -> None:
        self.path = root + b"/queue"
        self.producer, self.consumer = Session(SERVERS[0]), Session(SERVERS[0])

    def produce(self) -> bytes:
        return split_sized(self.producer.call(CREATE, create_request(self.path + b"/job-", os.urandom(8), SEQUENTIAL)))[0]

    def consume(self) -> None:
        self.consumer.call(DELETE, sized(self.consumer.children(self.path)[0]) + ANY_VERSION)


def fill(root: bytes, count: int) -> None:
    session = Session(SERVERS[0])
    session.multi(CREATE, [create_request(root), create_request(root + b"/queue")])
    for first in range(0, count, VALUES_PER_PARENT):
        parent = b"%s/group-%d" % (root, first // VALUES_PER_PARENT)
        numbers = range(first, min(first + VALUES_PER_PARENT, count))
        session.multi(CREATE, [create_request(parent), *(create_request(b"%s/key-%d" % (parent, n), os.urandom(16)) for n in numbers)])
    # Its sessions send no pings, so they would expire while a large subtree is created.
    queue = Queue(root)
    for _ in range(WAITING_JOBS):
        queue.produce()
    for _ in range(30):
        queue.produce()
        queue.consume()


def list_subtree(server: str, root: bytes) -> None:
    session = Session(server)
    session.call(SYNC, sized(root))
    sys.stdout.writelines(f"{path.decode()} {data.hex()}\n" for path, data in session.walk([root]))


def delete_requests(session: Session, paths: list[bytes]) -> list[bytes]:
    """For whole subtrees, children first."""
    return [sized(path) + ANY_VERSION for path, _ in session.walk(paths)][::-1]


def delete_at_once(root: bytes) -> None:
    session = Session(SERVERS[0])
    session.multi(DELETE, delete_requests(session, [root]))


def delete_one_by_one(root: bytes) -> None:
    """As Curator and kazoo do. The queue stays in use until it is the last branch."""
    session, other_application, queue = Session(SERVERS[0]), Session(SERVERS[0]), Queue(root)
    for request in delete_requests(session, [path for path in session.children(root) if path != queue.path]):
        session.call(DELETE, request)
        other_application.call(SET_DATA, sized(b"/orders/state") + sized(b"busy") + ANY_VERSION)
        last_job = queue.produce()
        queue.consume()
    for request in delete_requests(session, [root]):
        session.call(DELETE, request)
    print(last_job.decode())


match sys.argv[1:]:
    case ["leak", shape]:
        leak({"flat": flat_job, "nested": nested_job}[shape])
    case ["locks"]:
        locks()
    case ["watch-leak", host]:
        leak_watches(host)
    case ["cache", host, subtree]:
        Cache(host, subtree.encode()).run()
    case ["rewrite", amount]:
        rewrite(int(amount))
    case ["ballast", amount]:
        ballast(int(amount))
    case ["flood", amount]:
        flood(int(amount))
    case ["fill", subtree, amount]:
        fill(subtree.encode(), int(amount))
    case ["list", host, subtree]:
        list_subtree(host, subtree.encode())
    case ["delete-at-once", subtree]:
        delete_at_once(subtree.encode())
    case ["delete-one-by-one", subtree]:
        delete_one_by_one(subtree.encode())
    case _:
        sys.exit(__doc__)
