"""ACL editing, and Undo, which never lets more users in than before."""

from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl
from playwright.sync_api import expect
from steps import Api, log_in

ANNA = make_digest_acl("anna", "secret", all=True)
EVERYONE_READS = make_acl("world", "anyone", read=True)


def test_an_acl_is_edited_with_its_version(ensemble, zk, visit):
    zk.create("/shared")
    page = visit(f"{ensemble.console}#/tree/shared")
    acl = page.get_by_role("region", name="ACL")
    acl.get_by_role("button", name="Edit ACL").click()
    acl.get_by_label("delete").uncheck()
    acl.get_by_role("button", name="Add entry").click()
    acl.get_by_label("Scheme").last.select_option("ip")
    acl.get_by_label("ID", exact=True).last.fill("10.0.0.0/8")
    acl.get_by_role("button", name="Save ACL").click()
    expect(page.get_by_role("status")).to_contain_text("Saved the ACL")
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)
    zk.sync("/")
    everyone = make_acl("world", "anyone", create=True, read=True, write=True, admin=True)
    assert zk.get_acls("/shared")[0] == [everyone, make_acl("ip", "10.0.0.0/8", read=True)]
    acl.get_by_role("button", name="Edit ACL").click()
    zk.set_acls("/shared", OPEN_ACL_UNSAFE)
    expect(acl).to_contain_text("changed since you began to edit")
    acl.get_by_role("button", name="Save ACL").click()
    expect(page.get_by_role("status")).to_contain_text("Version conflict")
    assert zk.get_acls("/shared")[0] == OPEN_ACL_UNSAFE


def test_a_lockout_is_confirmed_first_and_an_admin_can_lift_it(ensemble, zk, visit):
    zk.create("/door", b"inside")
    page = visit(f"{ensemble.console}#/tree/door")
    acl, dialog = page.get_by_role("region", name="ACL"), page.get_by_role("dialog")
    acl.get_by_role("button", name="Edit ACL").click()
    acl.get_by_label("admin").uncheck()
    acl.get_by_role("button", name="Save ACL").click()
    expect(dialog).to_contain_text("cannot change this ACL back")
    dialog.get_by_role("button", name="Cancel").click()
    assert zk.get_acls("/door")[0] == OPEN_ACL_UNSAFE
    acl.get_by_label("admin").check()
    acl.get_by_label("read").uncheck()
    acl.get_by_role("button", name="Save ACL").click()
    dialog.get_by_role("button", name="Save anyway").click()
    expect(page.locator(".node > .callout")).to_contain_text("Permission denied")
    acl.get_by_role("button", name="Edit ACL").click()
    acl.get_by_label("read").check()
    acl.get_by_role("button", name="Save ACL").click()
    expect(page.get_by_role("textbox", name="Data")).to_have_value("inside")


def test_a_masked_acl_is_neither_restored_nor_replaced(ensemble, zk, visit):
    zk.create("/password", b"hunter2", acl=[ANNA, make_digest_acl("bob", "secret", read=True, write=True)])
    page = visit(f"{ensemble.console}#/tree/password")
    log_in(page, "bob", "secret")
    expect(page.get_by_role("region", name="ACL")).to_contain_text("digest:anna:x")
    expect(page.get_by_role("button", name="Edit ACL")).to_have_count(0)
    api = Api(page)
    masked = api.get("node", path="/password").json()["acl"]
    assert api.get("acl", path="/password").json()["acl"] == api.get("export", path="/password").json()["znodes"][0]["acl"] == masked
    assert api.post("create", path="/copy", acl=masked).status == api.post("set-acl", path="/", acl=masked, aversion=0).status == 400
    assert api.post("set-acl", path="/password", acl=[{"scheme": "world", "id": "anyone", "perms": "r"}], aversion=0).status == 403
    questions = []
    page.once("dialog", lambda dialog: (questions.append(dialog.message), dialog.accept()))
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("Deleted /password")
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)
    assert "cannot be undone" in questions[0]


def test_a_znode_is_not_deleted_if_undo_would_restore_an_outdated_acl(ensemble, zk, visit):
    zk.create("/narrowed", b"data")
    page = visit(f"{ensemble.console}#/tree/narrowed")
    page.once("dialog", lambda dialog: (zk.set_acls("/narrowed", [ANNA, EVERYONE_READS]), dialog.accept()))
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("Version conflict")
    assert zk.exists("/narrowed")


def test_a_write_without_required_authentication_reveals_nothing(start_ensemble, connect, visit):
    required = ["enforce.auth.enabled=true", "enforce.auth.schemes=digest"]
    servers = start_ensemble("admin.console.write=true", *required, options=["--servers", "1"])
    connect("anna", to=servers).create("/customer")
    api = Api(visit(servers.console))
    sessions = api.get("sessions").json()["total"]
    assert [api.post("create", path=path).status for path in ("/customer/x", "/absent/x")] == [403, 403]
    assert api.get("sessions").json()["total"] <= sessions


def test_an_address_does_not_replace_required_authentication(start_ensemble, connect, visit):
    required = ["enforce.auth.enabled=true", "enforce.auth.schemes=digest"]
    servers = start_ensemble("admin.console.write=true", *required, options=["--servers", "1"])
    client = connect("anna", to=servers)
    client.set_acls("/", [make_acl("ip", "127.0.0.1", all=True)])
    api = Api(visit(servers.console))
    assert api.get("sessions").json()["showsUsers"] is False
    assert api.post("end-session", id=hex(client.client_id[0])).status == 403
