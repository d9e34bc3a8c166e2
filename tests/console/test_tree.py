"""The tree view: it expands, it stays current without disturbing the user, and it shows only what a client could read."""

import re

from kazoo.security import make_digest_acl
from playwright.sync_api import expect
from steps import Api, create_all


def test_the_tree_expands_and_a_leaf_keeps_its_siblings(ensemble, zk, visit):
    create_all(zk, ["/grove", "/grove/ash", "/grove/birch", "/grove/birch/twig"])
    page = visit(f"{ensemble.console}#/tree/grove/ash", permissions=["clipboard-read", "clipboard-write"])
    tree = page.get_by_role("navigation", name="Znodes")
    tree.get_by_role("button", name="Children of /grove/birch").click()
    expect(tree.get_by_role("link", name="twig")).to_be_visible()
    expect(tree.get_by_role("link", name="ash")).to_have_attribute("aria-current", "true")
    tree.get_by_role("link", name="ash").focus()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("ArrowLeft")
    expect(tree.get_by_role("link", name="twig")).to_have_count(0)
    page.get_by_role("button", name="Copy path").click()
    expect(page.get_by_role("status")).to_contain_text("Copied")
    assert page.evaluate("navigator.clipboard.readText()") == "/grove/ash"


def test_tab_skips_the_rows_and_the_focus_stays_in_the_panel_after_a_save(ensemble, zk, visit):
    create_all(zk, ["/keys", *(f"/keys/{number}" for number in range(10))])
    page = visit(f"{ensemble.console}#/tree/keys/0")
    tree = page.get_by_role("navigation", name="Znodes")
    expect(tree.get_by_role("link", name="9", exact=True)).to_be_visible()
    page.get_by_role("textbox", name="Data").fill("typed")
    tree.locator("[aria-current]").focus()
    page.keyboard.press("Tab")
    expect(page.locator(".node :focus")).to_have_count(1)
    page.get_by_role("button", name="Save").press("Enter")
    expect(page.get_by_role("status")).to_contain_text("Saved")
    expect(page.get_by_role("heading", name="/keys/0")).to_be_focused()


def test_broken_json_is_saved_only_after_a_question(ensemble, zk, visit):
    zk.create("/settings", b'{"a":1}')
    page = visit(f"{ensemble.console}#/tree/settings")
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Data").fill('{"a":')
    questions = []

    def accept_the_second(dialog):
        questions.append(dialog.message)
        (dialog.dismiss if len(questions) == 1 else dialog.accept)()

    page.on("dialog", accept_the_second)
    for _ in range(2):
        page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("status")).to_contain_text("Saved")
    zk.sync("/")
    assert zk.exists("/settings").version == 1 and len(questions) == 2 and "no longer valid JSON" in questions[0]


def test_system_znodes_offer_no_delete(ensemble, visit):
    page = visit(f"{ensemble.console}#/tree/zookeeper/config")
    expect(page.get_by_role("button", name="Create child")).to_be_visible()
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)


def test_sequential_children_come_newest_first_and_live(ensemble, zk, visit):
    zk.create("/queue")
    for prefix in "bca":
        zk.create(f"/queue/job-{prefix}-", sequence=True)
    page = visit(f"{ensemble.console}#/tree/queue")
    jobs = page.locator(".children").get_by_role("link", name="job-")
    expect(jobs).to_contain_text(["job-a", "job-c", "job-b"])
    zk.create("/queue/job-z-", sequence=True)
    expect(jobs).to_contain_text(["job-z", "job-a", "job-c", "job-b"])
    page.get_by_label("Newest first").uncheck()
    expect(jobs).to_contain_text(["job-a", "job-b", "job-c", "job-z"])


def test_a_refresh_keeps_the_edit_the_focus_and_the_scroll_position(ensemble, zk, visit):
    zk.create("/live", b"first")
    create_all(zk, [f"/live/{number:03}" for number in range(80)])
    page = visit(f"{ensemble.console}#/tree/live")
    data, branches = page.get_by_role("textbox", name="Data"), page.locator(".branches")
    expect(data).to_have_value("first")
    zk.set("/live", b"second")
    expect(data).to_have_value("second")
    data.fill("typed")
    data.evaluate("field => field.setSelectionRange(1, 3)")
    expect(branches.get_by_role("link", name="079")).to_have_count(1)
    branches.evaluate("list => { list.scrollTop = 300 }")
    zk.set("/live", b"third")
    zk.create("/live/late")
    page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    expect(page.get_by_role("alert")).to_contain_text("changed since you began to edit")
    expect(branches.get_by_role("link", name="late")).to_have_count(1)
    expect(data).to_be_focused()
    assert data.evaluate("field => [field.value, field.selectionStart, field.selectionEnd]") == ["typed", 1, 3]
    assert branches.evaluate("list => list.scrollTop") == 300
    page.get_by_role("link", name="Sessions").click()
    page.go_back()
    expect(data).to_have_value("typed")
    page.get_by_role("button", name="Overwrite").click()
    expect(page.get_by_role("status")).to_contain_text("Saved")
    assert zk.get("/live")[0] == b"typed"


def test_an_edit_outlasts_the_login_session(ensemble, zk, visit):
    zk.create("/patient", b"old")
    page = visit(f"{ensemble.console}#/tree/patient")
    page.get_by_role("textbox", name="Data").fill("new")
    page.context.clear_cookies()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("status")).to_contain_text("expired")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("status")).to_contain_text("Saved")


def test_json_is_highlighted_and_shown_once(ensemble, zk, visit):
    zk.create("/json", b'{"a\\"":"true","n":-1.5e3,"t":[false,null]}')
    page = visit(f"{ensemble.console}#/tree/json")
    for kind, tokens in (("key", ['"a\\""', '"n"', '"t"']), ("string", ['"true"']), ("number", ["-1.5e3"]), ("literal", ["false", "null"])):
        expect(page.locator(f".json-{kind}")).to_have_text(tokens)
    assert re.sub(r"\s", "", page.locator("pre").inner_text()).encode() == zk.get("/json")[0]
    expect(page.locator("textarea")).to_have_count(0)
    for name in ("Stat", "ACL"):
        expect(page.get_by_role("heading", name=name, exact=True)).to_be_in_viewport()


def test_an_unreadable_child_shows_only_its_name(ensemble, connect, visit):
    anna = connect("anna")
    anna.create("/vault")
    anna.create("/vault/key", b"x" * 17, acl=[make_digest_acl("anna", "secret", all=True)])
    anna.create("/vault/key/part")
    api = Api(visit(ensemble.console))
    anna.sync("/")
    assert api.post("create", path="/vault/open").ok
    key, other = api.get("children", path="/vault").json()["children"]
    assert key == {"name": "key", "readable": False, "kind": None, "bytes": None, "children": None}
    assert (other["kind"], other["bytes"]) == ("persistent", 0)
    assert [api.get(name, path="/vault/key").status for name in ("watchers", "acl", "subtree", "export")] == [403] * 4


def test_a_bare_percent_sign_in_the_address_is_part_of_the_path(ensemble, zk, visit):
    zk.create("/100%", b"full")
    page = visit(f"{ensemble.console}#/tree/100%")
    expect(page.get_by_role("textbox", name="Data")).to_have_value("full")


def test_errors_without_json_are_explained_and_keep_the_data(ensemble, zk, visit):
    zk.create("/busy", b"kept")
    page = visit(f"{ensemble.console}#/tree/busy")
    data = page.get_by_role("textbox", name="Data")
    expect(data).to_have_value("kept")
    page.route("**/api/**", lambda route: route.fulfill(status=503, body="too many connections"))
    expect(page.get_by_role("alert")).to_contain_text("The server is busy or unavailable (HTTP 503)")
    expect(data).to_have_value("kept")
    page.unroute("**/api/**")
    expect(page.get_by_role("alert")).to_have_count(0)


def test_oversized_data_is_rejected_with_413(ensemble, visit):
    answer = Api(visit(ensemble.console)).post("create", path="/huge", data="AAAA" * 349_525)
    assert answer.status == 413 and "jute.maxbuffer" in answer.json()["error"]


def test_a_phone_shows_the_znode_first_and_hides_no_column(ensemble, zk, visit):
    path = "/" + "a-long-name-" * 8
    zk.create(path, b"a=1")
    create_all(zk, [f"{path}/{number}" for number in range(50)])
    for pending in [zk.exists_async(path) for _ in range(1000)]:
        pending.get()
    page = visit(f"{ensemble.console}#/tree{path}", viewport={"width": 375, "height": 667})
    expect(page.get_by_role("textbox", name="Data")).to_be_in_viewport()
    page.get_by_role("button", name="Edit ACL").click()
    expect(page.get_by_label("Scheme")).to_be_in_viewport()
    overflowing = "[document.documentElement, ...document.querySelectorAll('.scrolled')].filter(e => e.scrollWidth > e.clientWidth).length"
    for view, shown in (("Tree", ".children"), ("Sessions", "tbody tr"), ("Requests", "[data-label='Reads/s']"), ("Ensemble", ".server")):
        page.get_by_role("link", name=view, exact=True).click()
        expect(page.locator(shown).first).to_be_visible()
        assert page.evaluate(overflowing) == 0, view


def test_undo_of_a_create_spares_a_later_znode_with_that_path(ensemble, zk, visit):
    zk.create("/reused")
    page = visit(f"{ensemble.console}#/tree/reused")
    dialog, notice = page.get_by_role("dialog"), page.get_by_role("status")
    page.get_by_role("button", name="Create child").click()
    dialog.get_by_label("Name").fill("lock")
    dialog.get_by_role("button", name="Create").click()
    expect(notice).to_contain_text("Created /reused/lock")
    zk.delete("/reused/lock")
    zk.create("/reused/lock", ephemeral=True)
    notice.get_by_role("button", name="Undo").click()
    expect(notice).to_contain_text("Version conflict")
    assert zk.exists("/reused/lock")


def test_deeply_nested_json_is_shown_as_text(ensemble, zk, visit):
    nested = "[" * 20_000 + "]" * 20_000
    zk.create("/nested", nested.encode())
    page = visit(f"{ensemble.console}#/tree/nested")
    expect(page.get_by_role("textbox", name="Data")).to_have_value(nested)
