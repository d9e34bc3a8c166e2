"""Recursive delete and export: counted first, bounded, checked znode by znode, and truthful about the result."""

import base64
import json
import pathlib
import re

from kazoo.security import make_acl, make_digest_acl
from playwright.sync_api import expect
from steps import Api, create_all


def test_a_subtree_is_deleted_after_its_count_is_confirmed(ensemble, zk, visit):
    create_all(zk, ["/old", "/old-sibling", "/old/a", "/old/a-b", *(f"/old/a/{number}" for number in range(450))])
    page = visit(f"{ensemble.console}#/tree/old")
    dialog = page.get_by_role("dialog")
    expect(page.locator(".row", has_text="450 children")).to_be_visible()
    page.get_by_role("button", name="Delete recursively").click()
    # Only the first change alters the count.
    changes = [
        lambda: zk.create("/old/new"),
        lambda: zk.set("/old/a/7", b"unseen"),
        lambda: (zk.delete("/old/a-b"), zk.create("/old/a-c")),
        lambda: (zk.delete("/old/new"), zk.create("/old/new")),
    ]
    for count, change in zip([453, 454, 454, 454], changes):
        confirm = dialog.get_by_role("button", name=f"Delete {count} znodes")
        expect(confirm).to_be_enabled()
        change()
        with page.expect_response("**/api/subtree?*"):
            confirm.click()
        expect(dialog).to_contain_text("Nothing was deleted: the subtree has changed")
        zk.sync("/")
        assert zk.exists("/old/new") and zk.exists("/old/a").numChildren == 450
    dialog.get_by_role("button", name="Delete 454 znodes").click()
    expect(page.get_by_role("status")).to_contain_text("Deleted /old: 454 znodes")
    zk.sync("/")
    assert zk.exists("/old") is None and zk.exists("/old-sibling")


def test_protected_znodes_remain_and_are_reported(ensemble, connect, visit):
    anna = connect("anna")
    own = make_digest_acl("anna", "secret", all=True)
    anna.create("/mixed", b"\x00top")
    anna.create("/mixed/closed", b"hidden", acl=[own])
    anna.create("/mixed/fixed", acl=[own, make_acl("world", "anyone", read=True)])
    create_all(anna, ["/mixed/closed/customer", "/mixed/fixed/entry", "/mixed/free"])
    page = visit(f"{ensemble.console}#/tree/mixed")
    dialog = page.get_by_role("dialog")
    expect(page.get_by_role("link", name="free")).to_be_visible()
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        dialog.get_by_role("button", name="Export 4 znodes").click()
    text = download.value.path().read_text()
    exported = json.loads(text)
    assert [znode["path"] for znode in exported["znodes"]] == ["/mixed", "/mixed/fixed", "/mixed/fixed/entry", "/mixed/free"]
    assert base64.b64decode(exported["znodes"][0]["data"]) == b"\x00top"
    assert (exported["complete"], exported["unreadable"]) == (False, ["/mixed/closed"])
    assert "customer" not in text and own.id.id not in text

    page.get_by_role("button", name="Delete recursively").click()
    expect(dialog).to_contain_text("ACLs protect 2 of them")
    dialog.get_by_role("button", name="Delete 5 znodes").click()
    expect(dialog).to_contain_text("Deleted: 1 znode. Remaining: 4.")
    expect(dialog.get_by_role("listitem").filter(has_text="/mixed/fixed/entry")).to_contain_text("permission denied")
    anna.sync("/")
    assert sorted(anna.get_children("/mixed")) == ["closed", "fixed"] and anna.exists("/mixed/fixed/entry")


def test_system_znodes_and_large_subtrees_are_rejected(start_ensemble, connect, visit):
    servers = start_ensemble("admin.console.write=true", options=["--servers", "1"])
    zk, api = connect(to=servers), Api(visit(servers.console))
    for path in ("/", "/zookeeper", "/zookeeper/quota", "/zookeeper/", "//zookeeper", "/a/../zookeeper", ""):
        deletion = api.post("delete-subtree", path=path, fingerprint="")
        assert deletion.status == api.get("export", path=path).status == 400, path
    create_all(zk, ["/wide", "/heavy"])
    for batch in range(10):
        transaction = zk.transaction()
        for number in range(1000):
            transaction.create(f"/wide/{batch}-{number}")
        transaction.commit()
    create_all(zk, [f"/heavy/{number}" for number in range(9)], value=bytes(1_000_000))
    assert api.get("subtree", path="/wide").json()["tooLarge"]
    refused = [api.get("export", path=path) for path in ("/wide", "/heavy")]
    refused.append(api.post("delete-subtree", path="/wide", fingerprint=""))
    assert all("too large" in answer.json()["error"] for answer in refused)
    assert zk.exists("/wide").numChildren == 10_000
    fingerprint = api.get("subtree", path="/heavy").json()["fingerprint"]
    assert api.post("delete-subtree", path="/heavy", fingerprint=fingerprint).json()["complete"]


def test_an_export_takes_little_more_memory_than_its_response(start_ensemble, connect, visit):
    servers = start_ensemble(options=["--servers", "1"])
    zk, api = connect(to=servers), Api(visit(servers.console))
    acl = [make_acl("world", "anyone", all=True), *(make_acl("ip", f"10.0.0.{host}", read=True) for host in range(99))]
    create_all(zk, ["/listed", *(f"/listed/{number}" for number in range(900))], acl=acl)
    status = pathlib.Path(f"/proc/{servers.pids()[1]}/status")

    def peak_mib():
        return int(re.search(r"VmHWM:\s+(\d+)", status.read_text())[1]) >> 10

    before = peak_mib()
    assert [len(znode["acl"]) for znode in api.get("export", path="/listed").json()["znodes"]] == [100] * 901
    assert peak_mib() - before < 40
