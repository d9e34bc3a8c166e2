"""A kazoo client that reconnects to the next server before about half of a test's requests.

A seeded random generator chooses the requests. With a fixed pattern, a recipe that starts over after a lost connection could be
interrupted at the same step forever. The client reconnects only while no request is in flight, so every test must get the same
responses as without reconnects. The session moves along, with its ephemeral znodes and identities. One-shot watches do not: kazoo
drops them with the connection, which its recipes handle. Requests from kazoo's own threads (to set watches again, for example)
cause no reconnect, or the client would never settle.
"""

import itertools
import random
import socket
import threading
import time

from kazoo.client import KazooClient
from kazoo.protocol.serialization import Auth
from kazoo.protocol.states import KazooState
from servers import TIMEOUT

# Threads whose name begins so belong to tests.
TEST_THREAD = "test-"


def is_test_thread():
    thread = threading.current_thread()
    return thread is threading.main_thread() or thread.name.startswith(TEST_THREAD)


seeds = itertools.count(1)


class ReconnectingClient(KazooClient):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.rng = random.Random(next(seeds))
        self.request_lock = threading.Lock()
        self.in_flight = []
        self.connections = 0
        self.add_listener(self.count_connection)

    def count_connection(self, state):
        if state == KazooState.CONNECTED:
            self.connections += 1

    def _call(self, request, async_object):
        with self.request_lock:
            self.in_flight = [each for each in self.in_flight if not each.ready()]
            idle = self.connected and not self.in_flight
            if idle and is_test_thread() and not isinstance(request, Auth) and self.rng.random() < 0.5:
                self.switch_server()
            self.in_flight.append(async_object)
            return super()._call(request, async_object)

    def switch_server(self):
        before = self.connections
        self._connection._socket.shutdown(socket.SHUT_RDWR)
        deadline = time.monotonic() + TIMEOUT
        while self.connections == before:
            assert time.monotonic() < deadline, "no server took the session"
            time.sleep(0.001)
