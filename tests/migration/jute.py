"""ZooKeeper's serialization, for requests and snapshots. kazoo lacks containers and TTL znodes, and hides the zxid of a reply."""

import io
import struct
from typing import NamedTuple

# Permissions, scheme and ID of each entry.
Acl = tuple[tuple[int, str, str], ...]


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    length: int
    children: int
    pzxid: int


def encode(*fields: int | str | bytes | Acl | None) -> bytes:
    """Integers have 32 bits, and None is the null buffer."""
    parts = []
    for field in fields:
        match field:
            case int():
                parts.append(struct.pack(">i", field))
            case bytes():
                parts.append(encode(len(field)) + field)
            case str():
                parts.append(encode(field.encode()))
            case tuple():
                parts += [encode(len(field)), *(encode(*entry) for entry in field)]
            case None:
                parts.append(encode(-1))
    return b"".join(parts)


class Reader(io.BytesIO):
    def unpack(self, layout: str) -> tuple[int, ...]:
        return struct.unpack(layout, self.read(struct.calcsize(layout)))

    def integer(self) -> int:
        return self.unpack(">i")[0]

    def long(self) -> int:
        return self.unpack(">q")[0]

    def buffer(self) -> bytes | None:
        length = self.integer()
        return None if length < 0 else self.read(length)

    def string(self) -> str:
        return (self.buffer() or b"").decode()

    def acl(self) -> Acl:
        return tuple((self.integer(), self.string(), self.string()) for _ in range(self.integer()))

    def stat(self) -> Stat:
        return Stat(*self.unpack(">4q3iq2iq"))
