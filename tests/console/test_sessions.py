"""The session list is sorted over all sessions of the ensemble, and names users only to those who may know them."""

import socket
import struct

from playwright.sync_api import expect
from steps import Api, log_in, wait_for

# Such a session sends no pings, and must outlast its test on a busy machine.
IDLE_TIMEOUT_MS = 3_600_000


def open_session(host):
    """A session without the threads of a client."""
    name, port = host.rsplit(":", 1)
    connection = socket.create_connection((name, int(port)))
    request = struct.pack(">iqiqi", 0, 0, IDLE_TIMEOUT_MS, 0, 16) + bytes(16)
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection


def test_sessions_are_sorted_beyond_the_first_200(start_ensemble, connect, visit):
    servers = start_ensemble("maxClientCnxns=0", f"maxSessionTimeout={IDLE_TIMEOUT_MS}")
    # They have lower IDs than the two clients, on a server that does not serve the page.
    servers.hosts = servers.hosts.split(",")[1]
    idle = [open_session(servers.hosts) for _ in range(210)]
    assert all(connection.recv(64) for connection in idle)
    watcher, owner = connect(to=servers), connect(to=servers)
    for number in range(3):
        watcher.exists(f"/missing-{number}", watch=print)
    owner.create("/lock", ephemeral=True)
    watcher_id, owner_id = (f"0x{client.client_id[0]:x}" for client in (watcher, owner))
    page = visit(f"{servers.console}#/sessions")
    first = page.locator("tbody tr").first
    page.get_by_role("button", name="Watches").click()
    expect(first).to_contain_text(watcher_id)
    expect(first.locator("[data-label=Watches]")).to_have_text("3")
    page.get_by_role("button", name="Ephemerals").click()
    expect(first).to_contain_text(owner_id)
    expect(first).to_contain_text("127.0.0.1:")
    page.get_by_role("button", name="Session ID").click()
    expect(first).not_to_contain_text(owner_id)
    page.get_by_role("button", name="Session ID").click()
    expect(first).to_contain_text(owner_id)
    expect(page.get_by_role("columnheader", name="Session ID")).to_have_attribute("aria-sort", "descending")
    expect(page.get_by_role("region", name="Sessions")).to_contain_text("the first 200 of 212")
    for connection in idle:
        connection.close()


def test_users_are_hidden_from_anonymous_callers(ensemble, connect, visit):
    carol = connect("carol")
    session = f"0x{carol.client_id[0]:x}"
    page = visit(f"{ensemble.console}#/sessions")
    api = Api(page)
    wait_for(lambda: session in api.get("sessions", order="user").text())
    assert "carol" not in api.get("sessions", order="user").text()
    assert api.get("sessions", find="carol").json()["found"] == 0
    log_in(page, "super", "admin")
    page.get_by_label("Filter sessions").fill("Carol")
    expect(page.locator("tbody [data-label=User]")).to_have_text(["carol"])
