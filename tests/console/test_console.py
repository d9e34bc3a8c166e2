"""The console in a browser: whoever visits it sees and changes what a client with the same rights could."""

import re

from kazoo.protocol.states import KazooState
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl
from playwright.sync_api import expect
from steps import log_in, wait_for

HOSTILE = "\"'><img src=x onerror=alert(1)></pre></textarea><script>alert(1)</script>&amp;"


def test_the_tree_is_browsed_and_searched(ensemble, zk, visit):
    zk.create("/shop", b'{"limit":9007199254740993,"names":["a"],"none":{}}')
    zk.create("/shop/many", b"timeout=30\n# seconds\nretries = 3\n")
    for number in range(450):
        zk.create(f"/shop/many/item-{number:03}")
    page = visit(ensemble.console)
    page.get_by_role("link", name="Tree").click()
    page.get_by_role("link", name="shop", exact=True).click()
    expect(page.locator("pre")).to_contain_text('"limit": 9007199254740993,')
    page.get_by_role("link", name="many").click()
    expect(page.get_by_role("heading", name="/shop/many")).to_be_visible()
    page.get_by_role("button", name="Properties").click()
    expect(page.locator(".data dl")).to_contain_text("retries3")
    children = page.locator(".children").get_by_role("link", name="item-")
    expect(children).to_have_count(200)
    page.get_by_role("button", name="Show more (250)").click()
    page.get_by_role("button", name="Show more (50)").click()
    expect(children).to_have_count(450)
    assert children.last.inner_text() == "item-449"
    page.get_by_label("Filter children of /shop/many").fill("M-44")
    expect(children).to_have_count(10)
    page.get_by_label("Search all znodes").fill(" many/item-007/ ")
    page.keyboard.press("Enter")
    page.get_by_role("link", name="/shop/many/item-007").click()
    expect(page.get_by_role("heading", name="/shop/many/item-007")).to_be_focused()


def test_acls_are_enforced_and_a_login_grants_access(ensemble, zk, visit):
    zk.create("/closed", b"of anna", acl=[make_digest_acl("anna", "secret", all=True)])
    page = visit(f"{ensemble.console}#/tree/closed")
    refused = page.locator(".node .callout")
    expect(refused).to_contain_text("does not allow")
    log_in(page, "anna", "wrong")
    expect(refused).to_contain_text("does not allow")
    page.get_by_role("button", name="Log out").click()
    log_in(page, "anna", "secret")
    expect(page.get_by_role("textbox", name="Data")).to_have_value("of anna")
    page.get_by_role("button", name="Log out").click()
    expect(refused).to_contain_text("does not allow")


def test_changes_are_made_with_the_version_that_was_seen_and_undone(ensemble, zk, visit):
    zk.create("/changed", b"one\r\ntwo\r\n")
    page = visit(f"{ensemble.console}#/tree/changed")
    data = page.get_by_role("textbox", name="Data", exact=True)
    notice = page.get_by_role("status")
    data.fill("one\nthree\n")
    page.get_by_role("button", name="Save").click()
    expect(notice).to_contain_text("Saved /changed")
    assert zk.get("/changed")[0] == b"one\r\nthree\r\n", "line ends stay as they were"
    notice.get_by_role("button", name="Undo").click()
    expect(notice).to_have_text("Undid the change of /changed.")
    expect(data).to_have_value("one\ntwo\n")
    assert zk.get("/changed")[0] == b"one\r\ntwo\r\n"
    data.fill("lost")
    zk.set("/changed", b"of somebody else")
    page.get_by_role("button", name="Save").click()
    expect(notice).to_contain_text("the znode has changed since you read it")
    assert zk.get("/changed")[0] == b"of somebody else"


def test_znodes_are_created_and_deleted_and_undo_restores_them(ensemble, zk, visit):
    acl = [make_digest_acl("anna", "secret", all=True), *OPEN_ACL_UNSAFE]
    zk.create("/parent", b"", acl=acl)
    page = visit(f"{ensemble.console}#/tree/parent")
    notice = page.get_by_role("status")
    page.get_by_role("button", name="Create child").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("a/b")
    dialog.get_by_role("button", name="Create").click()
    expect(dialog).to_contain_text("cannot contain a slash")
    dialog.get_by_label("Name").fill("bücher & co")
    dialog.get_by_label("Data").fill("neu")
    dialog.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="/parent/bücher & co")).to_be_visible()
    assert zk.get("/parent/bücher & co")[0] == b"neu"
    assert zk.get_acls("/parent/bücher & co")[0] == acl
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(notice).to_contain_text("Deleted /parent/")
    assert zk.exists("/parent/bücher & co") is None
    # Undo outlasts a failed attempt and its notice.
    zk.create("/parent/bücher & co")
    notice.get_by_role("button", name="Undo").click()
    expect(notice).to_contain_text("already exists")
    zk.delete("/parent/bücher & co")
    notice.get_by_role("button", name="Undo").click()
    expect(page.get_by_role("textbox", name="Data")).to_have_value("neu")
    assert zk.get_acls("/parent/bücher & co")[0] == acl


def test_a_double_click_undoes_one_change(ensemble, zk, visit):
    paths = ["/first", "/second"]
    page = visit(ensemble.console)
    notice = page.get_by_role("status")
    for path in paths:
        zk.create(path, b"old")
        page.goto(f"{ensemble.console}#/tree{path}")
        expect(page.get_by_role("heading", name=path)).to_be_visible()
        page.get_by_role("textbox", name="Data", exact=True).fill("new")
        page.get_by_role("button", name="Save").click()
        expect(notice).to_contain_text(f"Saved {path}")
    undo = notice.get_by_role("button", name="Undo")
    undo.last.click()
    expect(notice).to_contain_text("Undid the change of /first.")
    # The other offer has moved under the pointer. Its handler would remove the notice at once.
    undo.dispatch_event("click", {"detail": 2})
    assert "Undid the change of /first." in notice.inner_text()
    assert [zk.get(path)[0] for path in paths] == [b"old", b"new"]


def test_text_that_looks_like_markup_stays_text(ensemble, zk, visit):
    name = HOSTILE.replace("/", "")
    zk.create("/hostile", HOSTILE.encode())
    zk.create(f"/hostile/{name}", f'{{"{name[3:20]}":1}}'.encode(), ephemeral=True)
    zk.get(f"/hostile/{name}", watch=print)
    page = visit(f"{ensemble.console}#/tree/hostile")
    shown = []
    page.on("dialog", lambda dialog: (shown.append(dialog.message), dialog.dismiss()))
    expect(page.get_by_role("textbox", name="Data")).to_have_value(HOSTILE)
    page.get_by_role("link", name=name).click()
    expect(page.locator(".node h2")).to_have_text(f"/hostile/{name}")
    page.get_by_role("link", name="0x").first.click()
    expect(page.locator(".detail")).to_contain_text(name)
    for view, shown_last in (("Requests", ".requests h3"), ("Ensemble", ".server")):
        page.get_by_role("link", name=view, exact=True).click()
        expect(page.locator(shown_last).first).to_be_visible()
    assert shown == []
    assert page.locator("main img, main script").count() == 0


def test_sessions_of_all_servers_are_listed_and_can_be_closed(ensemble, zk, visit):
    states = []
    zk.add_listener(states.append)
    zk.create("/held", ephemeral=True)
    session = f"0x{zk.client_id[0]:x}"
    page = visit(f"{ensemble.console}#/sessions/{session}")
    row = page.get_by_role("row", name=session)
    expect(row).to_contain_text("127.0.0.1:")
    expect(page.locator(".detail")).to_contain_text("/held")
    expect(page.get_by_role("button", name="Close session")).to_have_count(0)
    log_in(page, "super", "admin")
    page.once("dialog", lambda dialog: dialog.accept())
    row.get_by_role("button", name="Close session").click()
    expect(page.get_by_role("status")).to_contain_text("Closed session")
    expect(row).to_have_count(0)
    expect(page.get_by_role("region", name=f"Session {session}")).to_contain_text("does not exist")
    wait_for(lambda: KazooState.LOST in states)
    page.get_by_role("link", name="Requests").click()
    changes = page.get_by_role("region", name="Recent changes")
    expect(changes).to_contain_text("/held")
    expect(changes.get_by_role("row", name="closeSession")).to_contain_text("super")


def test_clients_are_ranked_by_server_time(ensemble, zk, visit):
    for pending in [zk.exists_async("/") for _ in range(2000)]:
        pending.get()
    page = visit(f"{ensemble.console}#/requests")
    page.get_by_role("region", name="Busiest clients").get_by_role("link", name="127.0.0.1").first.click()
    expect(page.get_by_label("Filter sessions")).to_have_value("127.0.0.1:")
    first = page.get_by_role("region", name="Sessions").get_by_role("row").nth(1)
    expect(first).to_contain_text(re.compile(rf"0x{zk.client_id[0]:x}.*\d%"))


def test_namespaces_show_their_memory_and_a_remainder(ensemble, zk, visit):
    zk.create("/unlisted/data", b"x" * 900_000, makepath=True)
    zk.set_acls("/unlisted", [make_acl("world", "anyone", delete=True)])
    table = visit(f"{ensemble.console}#/requests").get_by_role("region", name="Largest top-level znodes")
    memory = table.get_by_role("row", name="Others, hidden or smaller").locator("[data-label='Memory']")
    expect(memory).to_contain_text(re.compile("[KM]iB"))
    expect(table).not_to_contain_text("/unlisted")
    zk.delete("/unlisted/data")
    zk.delete("/unlisted")


def test_console_is_read_only_by_default(start_ensemble, visit):
    reading_ensemble = start_ensemble(options=["--servers", "1"])
    page = visit(f"{reading_ensemble.console}#/tree/zookeeper")
    expect(page.get_by_role("heading", name="/zookeeper")).to_be_visible()
    expect(page.get_by_role("region", name="Stat")).to_be_visible()
    expect(page.get_by_role("button", name=re.compile("Create|Delete|Edit")).or_(page.locator("textarea"))).to_have_count(0)
    api = f"{reading_ensemble.console}api/"
    token = page.request.post(f"{api}visit", headers={"X-Console-Token": "none"}).json()["token"]
    wanted = {"path": "/new", "data": ""}
    answer = page.request.post(f"{api}create", headers={"X-Console-Token": token}, data=wanted)
    assert answer.status == 403 and "admin.console.write" in answer.json()["error"]


def test_csrf_tokens_csp_and_login_rate_limit_are_enforced(start_ensemble, visit):
    # It uses up the login attempts of its address.
    ensemble = start_ensemble("admin.console.write=true", options=["--servers", "1"])
    page = visit(ensemble.console)
    api, wanted = f"{ensemble.console}api/", {"path": "/foreign", "data": ""}
    for headers in ({}, {"X-Console-Token": "none"}, {"X-Console-Token": "0" * 32}):
        assert page.request.post(f"{api}create", headers=headers, data=wanted).status == 403
    answer = page.request.post(f"{api}visit", headers={"X-Console-Token": "none"})
    assert "HttpOnly; SameSite=Strict" in answer.headers["set-cookie"]
    policy = page.request.get(ensemble.console).headers["content-security-policy"]
    assert "default-src 'none'" in policy and "unsafe" not in policy
    login, token = {"scheme": "sasl", "user": "a", "password": "b"}, answer.json()["token"]
    statuses = [
        page.request.post(f"{api}login", headers={"X-Console-Token": token}, data=login).status for _ in range(12)
    ]
    assert statuses[-1] == 429 and 401 in statuses


def test_data_is_formatted_and_edited_losslessly(ensemble, visit):
    page = visit(ensemble.console)

    def value(function, text):
        return page.evaluate("([name, text]) => import('./values.js').then((all) => all[name](text))", [function, text])

    assert value("indented", '{"a, b":"{\\"c\\":[1]}","n":1e400,"e":[ ],"f":{"g":null}}') == (
        '{\n  "a, b": "{\\"c\\":[1]}",\n  "n": 1e400,\n  "e": [],\n  "f": {\n    "g": null\n  }\n}'
    )
    assert [value("indented", text) for text in ("7", "{", "a=b")] == [None] * 3
    there_and_back = "(text) => import('./values.js').then(({editable}) => { const e = editable(text); return e && e.stored(e.shown) })"
    for text in ("a\r\nb\r\n", "a\rb", "a\nb", "", "\ufeffa"):
        assert page.evaluate(there_and_back, text) == text
    assert page.evaluate(there_and_back, "a\r\nb\n") is None
    assert value("propertiesOf", "# x\na = 1\nb.c: d=e\n") == [["a", "1"], ["b.c", "d=e"]]
    decode = "(bytes) => import('./values.js').then(({textOf}) => textOf(Uint8Array.from(bytes)))"
    assert page.evaluate(decode, list("\ufeffbücher\t\r\n".encode())) == "\ufeffbücher\t\r\n"
    assert page.evaluate(decode, [0xFF]) is None and page.evaluate(decode, [0, 1]) is None


def test_login_defaults_to_sasl_where_it_is_required(start_ensemble, visit):
    jaas = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="secret"; };'
    servers = start_ensemble(f"sasl.jaas.config={jaas}", "sessionRequireClientSASLAuth=true", options=["--servers", "1"])
    page = visit(servers.console)
    page.get_by_role("button", name="Log in").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Scheme").select_option("digest")
    dialog.get_by_label("User").fill("admin")
    dialog.get_by_role("button", name="Log in").click()
    expect(page.locator(".user")).to_contain_text("needs a SASL login")
    expect(dialog).to_have_count(0)
    log_in(page, "admin", "secret")
    expect(page.locator(".user")).to_contain_text("admin (sasl)")
    page.get_by_role("link", name="Tree").click()
    expect(page.get_by_role("link", name="zookeeper", exact=True)).to_be_visible()
