"""Fills a server with znodes like ClickHouse's."""

import random
import struct
import sys

from servers import Session, buffer

CREATE, MULTI = 1, 14
CHILDREN, PER_MULTI = 1000, 100
NUMBERS = [b"%07d" % child for child in range(CHILDREN)]
HEADER, DIGITS = b"part header format version: 1\n", 62
OPEN_AND_PERSISTENT = struct.pack(">ii", 1, 31) + buffer(b"world") + buffer(b"anyone") + struct.pack(">i", 0)


def create(path: str, data: bytes = b"") -> bytes:
    return buffer(path.encode()) + buffer(data) + OPEN_AND_PERSISTENT


def fill(port: int, count: int) -> None:
    """Paths have about 115 bytes, names 24, and half of the znodes 92 bytes of data, which compress by half."""
    session, rng = Session(port), random.Random(1)
    begin, end = struct.pack(">i?i", CREATE, False, -1), struct.pack(">i?i", -1, True, -1)
    session.request_all(CREATE, [create("/clickhouse"), create("/clickhouse/tables")])
    for number in range(count // CHILDREN):
        table = f"/clickhouse/tables/{rng.getrandbits(192):048x}"
        parent = f"{table}/replica-{number % 100:02}-of-shard-01"
        session.request_all(CREATE, [create(table), create(parent)])
        # The requests differ in the child's number and the data, so they are put together from parts.
        before, after = (begin + buffer(f"{parent}/202612_{number:07}_#######_0".encode())).split(b"#######")
        empty, full = after + buffer(b"") + OPEN_AND_PERSISTENT, after + struct.pack(">i", len(HEADER) + DIGITS) + HEADER
        digits = rng.randbytes(CHILDREN * DIGITS // 4).hex().encode()
        creates = [
            before + child + (empty if n % 2 else full + digits[n // 2 * DIGITS : (n // 2 + 1) * DIGITS] + OPEN_AND_PERSISTENT)
            for n, child in enumerate(NUMBERS)
        ]
        multis = [b"".join(creates[at : at + PER_MULTI]) + end for at in range(0, CHILDREN, PER_MULTI)]
        if any(reply.startswith(b"\xff" * 4) for reply in session.request_all(MULTI, multis)):
            sys.exit("a multi has failed")
    session.close()
