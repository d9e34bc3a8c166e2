"""Queries the cluster DNS for the remaining lifetime of a cached address, which the resolver library does not report."""

import socket
import struct

from launcher.configuration import NODE_IP
from launcher.system import Failure


def time_to_live(name: str) -> int:
    """The TTL of the A record of `name`, in seconds. The query caches the record if it is not cached yet."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = struct.pack(">6H", 1, 0x0100, 1, 0, 0, 0) + labels + struct.pack(">BHH", 0, 1, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.settimeout(2)
        server.sendto(query, (NODE_IP, 53))
        response = server.recv(512)
    (answers,) = struct.unpack_from(">H", response, 6)
    if answers != 1:
        raise Failure(f"{name} has {answers} addresses")
    # The response ends with its only record: TTL, data length and address.
    return struct.unpack(">IH4s", response[-10:])[0]
