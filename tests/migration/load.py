"""Sends random writes, and keeps the model up to date. Sessions send one after the other, so that the order of all writes is known."""

import collections
import contextlib
import functools
import random
from collections.abc import Callable, Sequence

from model import Model
from servers import Server
from session import Op, Session
from writes import Write, new_acl

BURST = 150
# The most writes that `Load.step` sends.
STEP = 5
LAST_BATCH = 60


class Load:
    def __init__(self, rng: random.Random, model: Model, servers: Sequence[Server], extended: bool) -> None:
        self.rng, self.model, self.servers, self.extended = rng, model, servers, extended
        self.sessions = [Session(servers[number % len(servers)].port) for number in range(3)]
        self.in_flight: collections.deque[tuple[Op, Write]] = collections.deque()
        self.depth = rng.randint(8, 48)
        self.last_zxid = 0

    def burst(self) -> None:
        """Sends writes from one session, sometimes closes it, and waits for all replies."""
        sent = 0
        while sent < BURST:
            sent += self.step()
        self.receive(leave=0)
        if self.rng.random() < 0.3:
            self.send(Write.close)
            self.receive(leave=0)
            self.sessions[0].disconnect()
            self.sessions[0] = Session(self.sessions[0].port)
        self.rng.shuffle(self.sessions)

    def step(self) -> int:
        """Sends one write, or sets one new ACL on several znodes. Returns the number of writes, which are still in flight."""
        self.receive(leave=self.depth)
        operations = [Write.any]
        if self.rng.random() < 0.1:
            operations = [functools.partial(Write.set_acl, acl=new_acl(self.rng))] * self.rng.randint(2, STEP)
        self.send(*operations)
        return len(operations)

    def send_last_batch(self) -> None:
        """Leaves the servers busy. Single steps may not, because servers execute writes faster than this class generates them."""
        self.send(*[Write.any] * LAST_BATCH)
        self.receive(leave=LAST_BATCH - self.rng.choice([0, 1, 10]))

    def kill_servers(self) -> None:
        """Kills all servers at once. Replies that have already been sent count as acknowledgements."""
        for server in self.servers:
            server.process.kill()
        for server in self.servers:
            server.process.wait()
        with contextlib.suppress(ConnectionError):
            self.receive(leave=0)
        for session in self.sessions:
            session.disconnect()

    def send(self, *operations: Callable[[Write], tuple[Op, bytes]]) -> None:
        requests = []
        for operation in operations:
            write = Write(self.rng, self.model.planned, self.sessions[0].id, self.extended)
            op, body = operation(write)
            self.model.send({} if write.fails else write.changes)
            self.in_flight.append((op, write))
            requests.append((op, body))
        self.sessions[0].send(*requests)

    def receive(self, leave: int) -> None:
        while len(self.in_flight) > leave:
            reply = self.sessions[0].receive()
            op, write = self.in_flight.popleft()
            write.acknowledge(op, reply)
            self.model.acknowledge()
            self.last_zxid = reply.zxid
