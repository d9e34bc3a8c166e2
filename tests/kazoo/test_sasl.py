"""Users who log in by SASL, with a name and a password: pure-sasl under kazoo."""

import queue
import socket

import pytest
from conftest import fresh
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import AuthFailedError, NoAuthError
from kazoo.security import make_acl
from servers import TIMEOUT

# To kazoo a connection that is lost while it logs in is a refusal.
pytestmark = pytest.mark.no_reconnects


def test_sasl_acls_admit_only_the_named_user(kind, zk, another):
    owner, other = another(user="owner"), another(user="other")
    owner.create("/named", b"x", acl=[make_acl("sasl", "owner", all=True)])
    owner.create("/creators", b"x", acl=[make_acl("auth", "", all=True)])
    named, certificate = [(31, "sasl", "owner")], [(31, "x509", "CN=owner,O=Example")] if kind == "secured" else []
    for path, acl in {"/named": named, "/creators": named + certificate}.items():
        assert sorted((each.perms, each.id.scheme, each.id.id) for each in owner.get_acls(path)[0]) == acl
        assert owner.get(path)[0] == b"x"
        for outsider in [zk, other]:
            with pytest.raises(NoAuthError):
                fresh(outsider).get(path)
    owner._connection._socket.shutdown(socket.SHUT_RDWR)
    assert owner.retry(owner.get, "/named")[0] == b"x", "it has not logged in again"
    owner.set_acls("/named", [make_acl("sasl", "other", read=True)])
    other.sync("/")
    assert other.get("/named")[0] == b"x"
    with pytest.raises(NoAuthError):
        owner.get("/named")


@pytest.mark.plaintext_only  # a server that requires SASL sends another error; see test_secured.py
@pytest.mark.parametrize("wrong", ["password", "username"])
def test_wrong_credentials_are_rejected(server, wrong):
    arguments = server.security.kazoo_arguments("app")
    arguments["sasl_options"][wrong] = "guess"
    client, asked = KazooClient(server.hosts(), **arguments), queue.Queue()
    # It says that it is connected, holds back what it is asked for, and logs in.
    client.add_listener(lambda state: state == KazooState.CONNECTED and asked.put(client.get_async("/")))
    client.start_async()
    with pytest.raises(AuthFailedError):
        asked.get(timeout=TIMEOUT).get(timeout=TIMEOUT)
    client.stop()
    client.close()
