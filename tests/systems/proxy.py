"""A TCP proxy on loopback, with which a test partitions the network without root."""

import contextlib
import random
import socket
import threading

from system import free_port


class Proxy:
    """Forwards each connection from its `port` to a random target, like a load balancer without health checks."""

    def __init__(self, *targets: int) -> None:
        self.targets, self.port = targets, free_port()
        # While one is cleared, nothing passes in its direction, not even a close. TCP delivers it all afterwards.
        self.to_target, self.from_target = threading.Event(), threading.Event()
        self.heal()
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.sockets: set[socket.socket] = set()
        threading.Thread(target=self.accept, daemon=True).start()

    def partition(self) -> None:
        self.to_target.clear()
        self.from_target.clear()

    def reject(self) -> None:
        """Closes all connections, and new ones at once."""
        self.is_rejecting = True
        for each in self.sockets.copy():
            close(each)

    def heal(self) -> None:
        self.is_rejecting = False
        self.to_target.set()
        self.from_target.set()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                threading.Thread(target=self.serve, args=[near], daemon=True).start()

    def serve(self, near: socket.socket) -> None:
        self.sockets.add(near)
        self.to_target.wait()
        with contextlib.suppress(OSError):
            if not self.is_rejecting:
                with socket.create_connection(("127.0.0.1", random.choice(self.targets))) as far:
                    threading.Thread(target=forward, args=[near, far, self.to_target], daemon=True).start()
                    forward(far, near, self.from_target)
        close(near)
        self.sockets.discard(near)

    def close(self) -> None:
        close(self.listener)
        self.heal()
        self.reject()


def forward(source: socket.socket, sink: socket.socket, is_open: threading.Event) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            is_open.wait()
            sink.sendall(data)
    is_open.wait()
    close(sink)


def close(connection: socket.socket) -> None:
    # Only a shutdown wakes a thread that waits on the socket.
    with connection, contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
