"""A TCP proxy on loopback, with which a test partitions the network without root."""

import contextlib
import socket
import threading

from system import free_port


class Proxy:
    """Forwards connections from its `port` to another. Once partitioned, it delivers nothing, not even a close."""

    def __init__(self, target: int) -> None:
        self.target, self.port = target, free_port()
        self.is_partitioned = False
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.sockets: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def partition(self) -> None:
        self.is_partitioned = True

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                self.sockets.append(near)
                if self.is_partitioned:
                    return
                try:
                    far = socket.create_connection(("127.0.0.1", self.target))
                except ConnectionRefusedError:
                    near.close()
                    continue
                self.sockets.append(far)
                for ends in (near, far), (far, near):
                    threading.Thread(target=self.forward, args=ends, daemon=True).start()

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and not self.is_partitioned:
                sink.sendall(data)
        if not self.is_partitioned:
            close(sink)

    def close(self) -> None:
        for each in [self.listener, *self.sockets]:
            close(each)


def close(connection: socket.socket) -> None:
    # Only a shutdown wakes a thread that waits on the socket.
    with connection, contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
