"""Generates random writes, and predicts their effects by ZooKeeper's rules."""

import posixpath
import random
import struct

from jute import Acl, encode
from model import Changes, Transaction, Tree, Znode
from session import NEVER_MS, Op, Reply

OPEN: Acl = ((31, "world", "anyone"),)
# The create modes, by property.
EPHEMERAL, SEQUENTIAL, CONTAINER, TTL = (1, 3), (2, 3, 6), (4,), (5, 6)
# Few names, so that creates collide, and deleted paths come back.
NAMES = ["a", "b", "c", "d", "lock-", "größe", "with space"]
MULTI_HEADER = ">i?i"


def new_acl(rng: random.Random) -> Acl:
    others = rng.sample([(1, "world", "anyone"), (3, "ip", "127.0.0.1")], rng.randrange(3))
    return ((rng.randint(1, 31), "digest", f"user{rng.getrandbits(48)}:hash"), *others)


class Write:
    """One request. Each operation returns its encoding, and records its changes or that the request must fail."""

    def __init__(self, rng: random.Random, tree: Tree, session: int, extended: bool) -> None:
        """`extended` allows what 3.4 lacks: create2, containers and TTL znodes."""
        self.rng, self.tree, self.session, self.extended = rng, tree, session, extended
        self.transaction = Transaction()
        self.changes: Changes = {}
        self.fails = False

    def any(self) -> tuple[Op, bytes]:
        return self.rng.choices([self.create, self.set_data, self.delete, self.set_acl, self.multi], [6, 3, 3, 1, 3])[0]()

    def create(self) -> tuple[Op, bytes]:
        parent_path, data, acl = self.path(), self.data(), self.acl()
        path = requested = posixpath.join(parent_path, self.rng.choice(NAMES))
        mode = self.rng.choice([0, 0, 0, *range(7 if self.extended else 4)])
        parent = self.get(parent_path)
        if parent and mode in SEQUENTIAL:
            # The suffix counts creates, whereas cversion also counts deletes.
            path += f"{(parent.cversion + parent.children) // 2:010}"
        if not parent or parent.owner or self.get(path):
            self.fails = True
        else:
            now = self.transaction
            self.link(path, Znode(data, acl, now, now, now, self.session if mode in EPHEMERAL else 0))
        body = encode(requested, data, acl, mode)
        if mode in TTL:
            return Op.CREATE_TTL, body + struct.pack(">q", NEVER_MS)
        if mode in CONTAINER:
            return Op.CREATE_CONTAINER, body
        return (self.rng.choice([Op.CREATE, Op.CREATE2]) if self.extended else Op.CREATE), body

    def set_data(self) -> tuple[Op, bytes]:
        path, data = self.path(), self.data()
        version = self.version(path)
        if znode := self.get(path):
            self.changes[path] = znode._replace(data=data, version=znode.version + 1, modified=self.transaction)
        return Op.SET_DATA, encode(path, data, version)

    def set_acl(self, acl: Acl | None = None) -> tuple[Op, bytes]:
        path, acl = self.path(), acl or self.acl()
        version = self.version(path, "aversion")
        if znode := self.get(path):
            self.changes[path] = znode._replace(acl=acl, aversion=znode.aversion + 1)
        return Op.SET_ACL, encode(path, acl, version)

    def delete(self) -> tuple[Op, bytes]:
        path = self.path()
        version = self.version(path)
        if (znode := self.get(path)) and not znode.children:
            self.link(path, None)
        else:
            self.fails = True
        return Op.DELETE, encode(path, version)

    def check(self) -> tuple[Op, bytes]:
        path = self.path()
        return Op.CHECK, encode(path, self.version(path))

    def multi(self) -> tuple[Op, bytes]:
        chosen = self.rng.choices([self.create, self.set_data, self.delete, self.check], [4, 3, 2, 1], k=self.rng.randint(1, 5))
        parts = [struct.pack(MULTI_HEADER, op, False, -1) + body for op, body in (operation() for operation in chosen)]
        return Op.MULTI, b"".join(parts) + struct.pack(MULTI_HEADER, -1, True, -1)

    def close(self) -> tuple[Op, bytes]:
        for path, znode in self.tree.items():
            if znode.owner == self.session:
                self.link(path, None)
        return Op.CLOSE, b""

    def acknowledge(self, op: Op, reply: Reply) -> None:
        """Checks the prediction, and records the zxid and time that the reply shows."""
        if op == Op.MULTI and not reply.error:
            op, _, _ = reply.body.unpack(MULTI_HEADER)
        failed = reply.error != 0 or op == -1
        assert failed == self.fails, f"operation {op} on {[*self.changes]}: error {reply.error}, but fails={self.fails} in the model"
        if not failed:
            if op == Op.CREATE2:
                reply.body.string()
            self.transaction.learn(reply.zxid, reply.body.stat().mtime if op in (Op.CREATE2, Op.SET_DATA) else None)

    def get(self, path: str) -> Znode | None:
        return self.changes.get(path, self.tree.get(path))

    def link(self, path: str, znode: Znode | None) -> None:
        """Adds or removes a znode, and updates its parent."""
        parent_path = posixpath.dirname(path)
        parent = self.get(parent_path)
        children = parent.children + (1 if znode else -1)
        self.changes[parent_path] = parent._replace(children=children, cversion=parent.cversion + 1, children_changed=self.transaction)
        self.changes[path] = znode

    def path(self) -> str:
        # A fuzzy snapshot is hardest to replay where the same znodes change repeatedly, so the oldest and newest are preferred.
        paths = [*self.tree]
        groups = [paths, paths[:10], paths[-10:], [*self.changes] or paths, ["/missing"]]
        return self.rng.choice(self.rng.choices(groups, [12, 4, 6, 6, 1])[0])

    def data(self) -> bytes | None:
        return self.rng.choices([None, b"", self.rng.randbytes(self.rng.randint(1, 40))], [1, 1, 8])[0]

    def acl(self) -> Acl:
        other = self.get(self.path())
        return self.rng.choice([OPEN, other.acl if other else OPEN, new_acl(self.rng)])

    def version(self, path: str, field: str = "version") -> int:
        """Returns an expected version, which is sometimes wrong."""
        znode = self.get(path)
        current = getattr(znode, field, 0)
        version = self.rng.choices([-1, current, current + 1], [10, 10, 1])[0]
        self.fails |= not znode or version > current
        return version
