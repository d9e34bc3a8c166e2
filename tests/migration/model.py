"""The reference tree. It follows from requests and replies alone: ZooKeeper's own recovery loses ACLs, so it cannot be the reference."""

import collections
import dataclasses
from typing import NamedTuple

from jute import Acl, Stat
from session import Served


@dataclasses.dataclass
class Transaction:
    """What the server chooses for a write. Each value is fixed by the first reply that shows it."""

    zxid: int | None = None
    time: int | None = None

    def learn(self, zxid: int, time: int | None = None) -> None:
        self.zxid = zxid if self.zxid is None else self.zxid
        self.time = time if self.time is None else self.time


class Znode(NamedTuple):
    data: bytes | None
    acl: Acl
    created: Transaction
    modified: Transaction
    children_changed: Transaction
    owner: int = 0
    version: int = 0
    cversion: int = 0
    aversion: int = 0
    children: int = 0

    def served(self, seen: Stat) -> Served:
        """Returns what a server must return. Zxids and times that no reply has shown yet are taken from `seen`."""
        created, modified = self.created, self.modified
        chosen = created.zxid, modified.zxid, created.time, modified.time
        counted = self.version, self.cversion, self.aversion, self.owner, len(self.data or b""), self.children
        fields = zip((*chosen, *counted, self.children_changed.zxid), seen, strict=True)
        return Served(self.data, Stat(*(other if own is None else own for own, other in fields)), self.acl)


Tree = dict[str, Znode]
# The znodes after a write; None for a deleted one.
Changes = dict[str, Znode | None]


def apply(tree: Tree, changes: Changes) -> None:
    for path, znode in changes.items():
        if znode:
            tree[path] = znode
        else:
            tree.pop(path, None)


class Model:
    def __init__(self, root: Served) -> None:
        start = Transaction(0, 0)
        self.acknowledged = {"/": Znode(root.data, root.acl, start, start, start, cversion=root.stat.cversion, children=1)}
        # The tree after the writes in flight. They all belong to one session, so their order is known.
        self.planned = dict(self.acknowledged)
        self.in_flight: collections.deque[Changes] = collections.deque()

    def send(self, changes: Changes) -> None:
        apply(self.planned, changes)
        self.in_flight.append(changes)

    def acknowledge(self) -> None:
        apply(self.acknowledged, self.in_flight.popleft())

    def verify(self, tree: dict[str, Served], when: str) -> None:
        """Fails unless the tree has exactly the acknowledged writes and a prefix of those in flight. Continues from that tree."""
        sent = len(self.in_flight)
        closest = differences = self.differences(tree)
        while differences and self.in_flight:
            changed = self.in_flight[0].keys()
            self.acknowledge()
            differences = {path: text for path, text in differences.items() if path not in changed} | self.differences(tree, *changed)
            closest = min(closest, differences, key=len)
        if not closest:
            for path, znode in self.acknowledged.items():
                stat = tree[path].stat
                znode.created.learn(stat.czxid, stat.ctime)
                znode.modified.learn(stat.mzxid, stat.mtime)
                znode.children_changed.learn(stat.pzxid)
            # The znodes of one transaction must agree on the values that were unknown.
            closest = self.differences(tree)
        examples = "\n".join(sorted(closest.values())[:5])
        assert not closest, f"{when}: {len(closest)} of {len(tree)} znodes differ from the model\n{examples}"
        print(f"{when}: {len(tree)} znodes are equal, with {sent - len(self.in_flight)} of {sent} unacknowledged writes")
        self.in_flight.clear()
        self.planned = dict(self.acknowledged)

    def differences(self, tree: dict[str, Served], *paths: str) -> dict[str, str]:
        """Describes the znodes that differ, among these paths or else all."""
        found = {}
        for path in paths or tree.keys() | self.acknowledged.keys():
            expected, actual = self.acknowledged.get(path), tree.get(path)
            if expected and actual:
                expected = expected.served(actual.stat)
            if expected != actual:
                found[path] = f"{path}\n  expected {expected}\n  found    {actual}"
        return found
