"""Users who log in by SASL, with a name and a password: pure-sasl under kazoo."""

import queue
import socket

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import AuthFailedError, NoAuthError
from kazoo.security import make_acl
from servers import TIMEOUT, USERS

# To kazoo a connection that is lost while it logs in is a refusal.
pytestmark = pytest.mark.no_reconnects


def user(name: str, password: str | None = None) -> dict[str, str]:
    return {"mechanism": "DIGEST-MD5", "username": name, "password": password or USERS[name]}


def test_sasl_acls_admit_only_the_named_user(zk, another):
    app, other = (another(sasl_options=user(name)) for name in ["app", "other"])
    app.create("/named", b"x", acl=[make_acl("sasl", "app", all=True)])
    app.create("/creators", b"x", acl=[make_acl("auth", "", all=True)])
    for path in ["/named", "/creators"]:
        assert [(each.perms, each.id.scheme, each.id.id) for each in app.get_acls(path)[0]] == [(31, "sasl", "app")]
        assert app.get(path)[0] == b"x"
        for outsider in [zk, other]:
            with pytest.raises(NoAuthError):
                outsider.get(path)
    app._connection._socket.shutdown(socket.SHUT_RDWR)
    assert app.retry(app.get, "/named")[0] == b"x", "it has not logged in again"
    app.set_acls("/named", [make_acl("sasl", "other", read=True)])
    other.sync("/")
    assert other.get("/named")[0] == b"x"
    with pytest.raises(NoAuthError):
        app.get("/named")


@pytest.mark.parametrize("who", [user("app", "guess"), user("nobody", "secret")])
def test_wrong_credentials_are_rejected(server, who):
    client, asked = KazooClient(server.hosts(), sasl_options=who), queue.Queue()
    # It says that it is connected, holds back what it is asked for, and logs in.
    client.add_listener(lambda state: state == KazooState.CONNECTED and asked.put(client.get_async("/")))
    client.start_async()
    with pytest.raises(AuthFailedError):
        asked.get(timeout=TIMEOUT).get(timeout=TIMEOUT)
    client.stop()
    client.close()
