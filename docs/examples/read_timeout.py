"""A read timeout for kazoo, which otherwise stays on a frozen server for as long as it keeps sending requests."""

import socket
import time
from typing import Any

from kazoo.exceptions import ConnectionDropped
from kazoo.handlers.threading import SequentialThreadingHandler


class ReadTimeoutHandler(SequentialThreadingHandler):
    """Leaves a server that has sent nothing for `seconds`. Half of the session timeout allows for kazoo's pings."""

    def __init__(self, seconds: float) -> None:
        super().__init__()
        self._seconds, self._deadline = seconds, 0.0

    def create_connection(self, *args: Any, **options: Any) -> socket.socket:
        connection = super().create_connection(*args, **options)
        self._deadline = time.monotonic() + self._seconds
        return connection

    def select(self, readers: list[socket.socket], writers: list[socket.socket], others: list[socket.socket], timeout: float) -> Any:
        """The first of the readers is the connection to the server."""
        if not readers:
            return super().select(readers, writers, others, timeout)
        ready = super().select(readers, writers, others, max(0.001, min(timeout, self._deadline - time.monotonic())))
        if readers[0] in ready[0]:
            self._deadline = time.monotonic() + self._seconds
        elif time.monotonic() >= self._deadline:
            raise ConnectionDropped(f"the server has sent nothing for {self._seconds} s")
        return ready
