"""Checks that the named test servers reject clients that lack TLS, a certificate or a password.

Usage: anonymous.py CLIENT_PORT SERVER...

It runs on the host `admin`, and speaks the protocol itself, because client libraries retry until a timeout.
"""

import contextlib
import socket
import ssl
import struct
import sys

CLIENT_PORT = int(sys.argv[1])
CONNECT = struct.pack(">iiqiqi16x", 44, 0, 0, 30_000, 0, 16)
LIST_ROOT = struct.pack(">iiii1s?", 14, 1, 8, 1, b"/", False)
AUTHENTICATION_REQUIRED = -124
SCRAPE = b"GET /metrics HTTP/1.0\r\n\r\n"


def connect(host: str, port: int, tls: ssl.SSLContext | None) -> socket.socket:
    connection = socket.create_connection((host, port), timeout=60)
    return tls.wrap_socket(connection, server_hostname=host) if tls else connection


def list_root(host: str, tls: ssl.SSLContext | None) -> int | None:
    """The response's error code, or None without a session."""
    with contextlib.suppress(ssl.SSLError, ConnectionError), connect(host, CLIENT_PORT, tls) as connection:
        responses = connection.makefile("rb")
        connection.sendall(CONNECT)
        length = int.from_bytes(responses.read(4), "big")
        if length in (36, 37):
            responses.read(length)
            connection.sendall(LIST_ROOT)
            return struct.unpack(">16xi", responses.read(20))[0]
    return None


def can_scrape(host: str, tls: ssl.SSLContext | None) -> bool:
    with contextlib.suppress(ssl.SSLError, ConnectionError), connect(host, 8080, tls) as connection:
        connection.sendall(SCRAPE)
        return b" 200 " in connection.makefile("rb").readline()
    return False


without_certificate, with_certificate = (ssl.create_default_context(cafile="ca.pem") for _ in range(2))
with_certificate.load_cert_chain("app.pem", "app.key")
for server in sys.argv[2:]:
    found = [(list_root(server, tls), can_scrape(server, tls)) for tls in (None, without_certificate, with_certificate)]
    assert found == [(None, False), (None, False), (AUTHENTICATION_REQUIRED, True)], (server, found)
