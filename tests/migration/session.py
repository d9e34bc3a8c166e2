"""A session of the super user, with pipelined requests. It never reconnects or retries."""

import enum
import itertools
import posixpath
import socket
import struct
from typing import NamedTuple

from jute import Acl, Reader, Stat, encode
from servers import SUPER, TIMEOUT

# Longer than any run, so that no session, container or TTL znode expires by itself.
NEVER_MS = 86_400_000
AUTH_XID = -4
# The requests for so many znodes fit into the socket's buffer, so sending them cannot block.
READ_BATCH = 200


class Op(enum.IntEnum):
    CREATE = 1
    DELETE = 2
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    AUTH = 100
    CLOSE = -11


class Reply(NamedTuple):
    zxid: int
    error: int
    body: Reader


class Served(NamedTuple):
    """A znode as a server returns it."""

    data: bytes | None
    stat: Stat
    acl: Acl


class Session:
    def __init__(self, port: int) -> None:
        self.port = port
        self.xids = itertools.count(1)
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(encode(struct.pack(">iqiq", 0, 0, NEVER_MS, 0) + encode(bytes(16)) + b"\0"))
        _, _, self.id = self.frame().unpack(">iiq")
        self.socket.sendall(encode(encode(AUTH_XID, Op.AUTH, 0, "digest", SUPER)))
        self.result("authentication")

    def send(self, *requests: tuple[Op, bytes]) -> None:
        self.socket.sendall(b"".join(encode(encode(next(self.xids), op) + body) for op, body in requests))

    def receive(self) -> Reply:
        frame = self.frame()
        _, zxid, error = frame.unpack(">iqi")
        return Reply(zxid, error, frame)

    def disconnect(self) -> None:
        self.input.close()
        self.socket.close()

    def read_tree(self) -> dict[str, Served]:
        """Returns all znodes except /zookeeper, where each kind of server describes itself."""
        self.send((Op.SYNC, encode("/")))
        self.result("sync")
        tree, unread = {}, ["/"]
        while unread:
            batch, unread = unread[:READ_BATCH], unread[READ_BATCH:]
            reads = (Op.GET_DATA, b"\0"), (Op.GET_ACL, b""), (Op.GET_CHILDREN, b"\0")
            self.send(*((op, encode(path) + watch) for path in batch for op, watch in reads))
            for path in batch:
                data, acl, names = (self.result(f"{op.name} {path}") for op, _ in reads)
                tree[path] = Served(data.buffer(), data.stat(), acl.acl())
                children = (posixpath.join(path, names.string()) for _ in range(names.integer()))
                unread += [child for child in children if child != "/zookeeper"]
        return tree

    def result(self, what: str) -> Reader:
        reply = self.receive()
        assert reply.error == 0, f"{what} failed with error {reply.error}"
        return reply.body

    def frame(self) -> Reader:
        return Reader(self.read(int.from_bytes(self.read(4), "big")))

    def read(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise ConnectionError("the server closed the connection")
        return data
