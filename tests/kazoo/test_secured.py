"""Checks that the secured ensemble is what the other tests take it for."""

import queue
import re
import threading
from collections.abc import Callable

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import SessionClosedRequireSaslError
from servers import TIMEOUT, Servers, query

pytestmark = pytest.mark.secured_only


def test_plaintext_is_rejected(server: Servers) -> None:
    for each in server.servers:
        assert "Mode: " not in query(each.port, "srvr")


def test_a_certificate_without_a_password_is_rejected(server: Servers, connect: Callable[..., KazooClient]) -> None:
    with pytest.raises(SessionClosedRequireSaslError):
        connect(server, sasl_options=None).get("/")


def test_a_wrong_password_is_rejected(server: Servers, monkeypatch: pytest.MonkeyPatch) -> None:
    # kazoo does not expect this error during a login, so its connection thread ends with it.
    failures: queue.Queue[threading.ExceptHookArgs] = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", failures.put)
    arguments = server.security.kazoo_arguments()
    arguments["sasl_options"]["password"] = "guess"
    client = KazooClient(server.hosts(), **arguments)
    client.start_async()
    assert failures.get(timeout=TIMEOUT).exc_type is SessionClosedRequireSaslError
    client.stop()
    client.close()


def test_no_ping_comes_before_a_test_has_failed(server: Servers, zk: KazooClient) -> None:
    connections = "".join(each.query("cons") for each in server.servers)
    [granted_ms] = re.findall(rf"sid={zk.client_id[0]:#x},.*?to=(\d+)", connections)
    assert int(granted_ms) / 3 > 2 * TIMEOUT * 1000
