"""The applications of the memory pressure drill. They run on the host `admin`.

    applications.py leak flat|nested   creates znodes below /leaky/jobs, and never stops trying
    applications.py locks              takes locks through each server, and keeps opening new sessions
    applications.py rewrite MIB        overwrites a value with so many MiB, which adds no data

The first two keep their counters in /run/leak.json and /run/locks.json. They speak the protocol themselves, because
Debian's kazoo does not survive error -127.
"""

import contextlib
import itertools
import json
import os
import re
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

SERVERS = ["zk1", "zk2", "zk3"]
CREATE, DELETE, SET_DATA, GET_CHILDREN, MULTI, CLOSE = 1, 2, 5, 8, 14, -11
PERSISTENT, EPHEMERAL_SEQUENTIAL = 0, 3
SYSTEM_ERROR, NOT_ATTEMPTED, THROTTLED = -1, -2, -127
ANY_VERSION = struct.pack(">i", -1)
MAX_JOBS_PER_MULTI = 400
LOCKS_PER_SESSION = 5


class Rejected(Exception):
    def __init__(self, code: int) -> None:
        super().__init__(f"error {code}")
        self.code = code


def sized(value: bytes) -> bytes:
    return len(value).to_bytes(4, "big") + value


OPEN_ACL = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")


def create_request(path: bytes, data: bytes = b"", mode: int = PERSISTENT) -> bytes:
    return sized(path) + sized(data) + OPEN_ACL + mode.to_bytes(4, "big")


class Session:
    def __init__(self, server: str) -> None:
        with socket.create_connection((server, 2181), timeout=120) as connection:
            self.stream = connection.makefile("rwb")
        self.exchange(struct.pack(">iqiq", 0, 0, 40_000, 0) + sized(bytes(16)))

    def exchange(self, request: bytes) -> bytes:
        self.stream.write(sized(request))
        self.stream.flush()
        length = int.from_bytes(self.stream.read(4), "big")
        response = self.stream.read(length)
        if not 0 < length == len(response):
            raise ConnectionError("the server has closed the connection")
        return response

    def call(self, operation: int, request: bytes = b"") -> bytes:
        response = self.exchange(struct.pack(">ii", 1, operation) + request)
        if code := struct.unpack_from(">iqi", response)[2]:
            raise Rejected(code)
        return response[16:]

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


def sessions_rejected_for_memory(server: str) -> int:
    with contextlib.suppress(OSError), socket.create_connection((server, 2181), timeout=120) as connection:
        connection.sendall(b"mntr")
        if match := re.search(r"memory_rejected_sessions\s(\d+)", connection.makefile().read()):
            return int(match[1])
    return 0


class Locker:
    """Takes locks through one server. It tolerates restarts and elections, and counts what fails for lack of memory."""

    def __init__(self, server: str) -> None:
        self.server = server
        self.counters = {"locks": 0, "failed locks": 0, "rejected sessions": 0}

    def lock_and_unlock(self, session: Session) -> None:
        parent = b"/orders/" + self.server.encode()
        try:
            sized_path = session.call(CREATE, create_request(parent + b"/lock-", b"owner", EPHEMERAL_SEQUENTIAL))
            session.call(GET_CHILDREN, sized(parent) + b"\0")
            session.call(DELETE, sized_path + ANY_VERSION)
            self.counters["locks"] += 1
        except Rejected as rejection:
            self.counters["failed locks"] += rejection.code in (THROTTLED, SYSTEM_ERROR)

    def run(self) -> None:
        rejected_before = 0
        while True:
            try:
                session = Session(self.server)
            except OSError:
                # Only the server knows why it has closed the connection.
                rejected = sessions_rejected_for_memory(self.server)
                self.counters["rejected sessions"] += rejected not in (0, rejected_before)
                rejected_before = rejected
                time.sleep(0.1)
                continue
            with contextlib.suppress(OSError, Rejected):
                for _ in range(LOCKS_PER_SESSION):
                    self.lock_and_unlock(session)
                    time.sleep(0.04)
                session.call(CLOSE)


def locks() -> None:
    lockers = [Locker(server) for server in SERVERS]
    for locker in lockers:
        threading.Thread(target=locker.run, daemon=True).start()
    while True:
        publish("locks", {locker.server: locker.counters for locker in lockers})
        time.sleep(0.1)


def rewrite(mebibytes: int) -> None:
    session = Session(SERVERS[0])
    for _ in range(mebibytes * 8):
        session.multi(SET_DATA, [sized(b"/orders/state") + sized(bytes(4096)) + ANY_VERSION] * 32)
    session.call(CLOSE)


match sys.argv[1:]:
    case ["leak", shape]:
        leak({"flat": flat_job, "nested": nested_job}[shape])
    case ["locks"]:
        locks()
    case ["rewrite", amount]:
        rewrite(int(amount))
    case _:
        sys.exit(__doc__)
