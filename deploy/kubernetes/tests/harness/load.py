"""A client that writes through the Service during an operation, and checks afterwards what the operation cost."""

import contextlib
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, KazooException
from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler
from kazoo.retry import KazooRetry
from launcher.system import Failure, wait_until

from .release import Release, address
from .shell import log

WRITE_INTERVAL = 0.05
SESSION_TIMEOUT = 40
# kazoo divides the session timeout by the number of hosts to get the handshake timeout. This makes it 2 s.
HOST_REPETITIONS = 20


@dataclass(frozen=True)
class Tls:
    """PEM files of a client."""

    ca: Path
    certificate: Path | None = None
    key: Path | None = None


class FastReconnect(SequentialThreadingHandler):
    """Limits the connect timeout, for which kazoo uses the session timeout.

    Until kube-proxy has updated its rules, it sends some connections to a deleted pod, where nothing responds. Retransmissions go to the
    same pod, and only a new connection can reach another one.
    """

    def create_connection(self, *args: Any, **options: Any) -> socket.socket:
        try:
            return super().create_connection(*args, **options | {"timeout": 1 if options.get("use_ssl") else 0.25})
        except OSError:
            # kazoo tries its next host without a delay.
            time.sleep(0.02)
            raise


@contextlib.contextmanager
def connect(host: str, tls: Tls | None = None, sasl: tuple[str, str] | None = None) -> Iterator[KazooClient]:
    """A session with `host`, which is HOST:PORT. `sasl` is a user and a password for DIGEST-MD5."""
    options: dict[str, Any] = {}
    if tls:
        options |= {"use_ssl": True, "ca": tls.ca, "certfile": tls.certificate, "keyfile": tls.key}
    if sasl:
        options["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": sasl[0], "password": sasl[1]}
    retry = KazooRetry(max_tries=-1, delay=0.02, backoff=1, max_jitter=0)
    client = KazooClient([host] * HOST_REPETITIONS, SESSION_TIMEOUT, handler=FastReconnect(), connection_retry=retry, **options)
    try:
        client.start(timeout=60)
        yield client
    finally:
        client.stop()
        client.close()


class Load:
    """Creates about 20 sequential znodes a second, one at a time, in a session that holds an ephemeral znode."""

    def __init__(
        self, release: Release, max_pause: float | None, report: Callable[[float], None], tls: Tls | None, sasl: tuple[str, str] | None
    ) -> None:
        self.release, self.max_pause, self.report, self.tls, self.sasl = release, max_pause, report, tls, sasl
        self.port_name = "clients-tls" if tls else "clients"
        self.path = f"/load-{uuid.uuid4().hex[:8]}"
        self.acknowledged: list[str] = []
        # The longest time between two acknowledged writes, in seconds.
        self.longest_pause = 0.0
        self.error: KazooException | None = None
        self.stopping = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)

    def __enter__(self) -> Self:
        service = self.release.get(f"service/{self.release.name}")["spec"]
        port = next(port["port"] for port in service["ports"] if port["name"] == self.port_name)
        with contextlib.ExitStack() as cleanup:
            self.client = cleanup.enter_context(connect(f"{service['clusterIP']}:{port}", self.tls, self.sasl))
            self.session = self.client.client_id[0]
            self.client.create(f"{self.path}/ephemeral", ephemeral=True, makepath=True)
            self.writer.start()
            cleanup.callback(self.stopping.set)
            self.wait_for_writes()
            self.cleanup = cleanup.pop_all()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        with self.cleanup:
            if error:
                return
            # This also ends a pause that is still in progress, so that it is measured.
            self.wait_for_writes()
            self.stopping.set()
            self.report(self.longest_pause)
            acknowledged = list(self.acknowledged)
            assert len(set(acknowledged)) == len(acknowledged), "a sequential name was given out twice, so a write was lost"
            servers = sorted(self.release.pods())
            assert servers, "the release has no pods"
            for server in servers:
                self.check_server(server, set(acknowledged))
            assert self.max_pause is None or self.longest_pause < self.max_pause, f"writes paused for {self.longest_pause:.1f} s"

    def write(self) -> None:
        previous = time.monotonic()
        while not self.stopping.wait(WRITE_INTERVAL):
            try:
                created = self.client.create(f"{self.path}/write-", sequence=True)
            except ConnectionLoss:
                continue
            except KazooException as error:
                self.error = error
                return
            now = time.monotonic()
            pause, previous = now - previous, now
            if pause > 1:
                log(f"writes resumed after {pause:.1f} s")
            self.longest_pause = max(self.longest_pause, pause)
            self.acknowledged.append(created.rsplit("/", 1)[1])

    def wait_for_writes(self, count: int = 5, timeout: float = 180) -> None:
        """Waits until `count` more writes have been acknowledged."""
        wanted = len(self.acknowledged) + count
        wait_until("writes to succeed", lambda: self.error or len(self.acknowledged) >= wanted, timeout, interval=0.1)
        assert self.error is None, f"a write failed with {self.error!r}"

    def check_server(self, server: int, acknowledged: set[str]) -> None:
        def read() -> tuple[list[str], Any]:
            try:
                with connect(address(self.release.pods()[server], self.port_name), self.tls, self.sasl) as client:
                    client.sync(self.path)
                    ephemeral = client.exists(f"{self.path}/ephemeral")
                    return client.get_children(self.path), ephemeral
            except (ConnectionLoss, KazooTimeoutError, KeyError) as error:
                raise Failure(repr(error)) from error

        children, ephemeral = wait_until(f"server {server} to serve", read)
        missing = sorted(acknowledged - set(children))
        assert not missing, f"server {server} lacks {len(missing)} of {len(acknowledged)} acknowledged writes, from {missing[0]}"
        assert ephemeral and ephemeral.ephemeralOwner == self.session, f"the session did not survive on server {server}"


@dataclass
class LoadFactory:
    """The `load` fixture."""

    release: Release
    max_pause: float
    pauses: list[float]

    def __call__(self, *, outage: bool = False, tls: Tls | None = None, sasl: tuple[str, str] | None = None) -> Load:
        """With `outage`, for a scenario that loses the quorum on purpose, the pause is reported but not limited."""
        return Load(self.release, None if outage else self.max_pause, self.pauses.append, tls, sasl)
