"""The ensemble view: health, quorum headroom, failures and charts."""

import os
import pathlib
import re
import signal
import struct
import subprocess

from playwright.sync_api import expect
from servers import SUPER_SETTING
from steps import Api, log_in, wait_for


def tile(page, name):
    return page.get_by_role("group", name=name)


def test_headroom_falls_with_each_failure_and_stale_data_is_marked(start_ensemble, visit):
    servers = start_ensemble("ensemble.name=orders", options=["--no-restart"])
    page = visit(servers.console)
    headroom = tile(page, "Quorum headroom")
    expect(tile(page, "Health")).to_contain_text("Healthy, 3/3")
    expect(headroom).to_contain_text("Tolerates 1 failure")
    expect(tile(page, "Leader")).to_contain_text(re.compile(r"Server \dEpoch [1-9]"))
    expect(page.locator(".page-head")).to_contain_text("orders")
    for number, host in enumerate(servers.hosts.split(","), 1):
        expect(page.locator(f"[data-server='{number}']")).to_contain_text(re.compile(f"Client address{host}.*Zxid0x"))
    assert Api(page).get("node", path="/").json()["stale"] is False
    os.kill(servers.pids()[3], signal.SIGKILL)
    expect(headroom).to_contain_text("Tolerates 0 more failures")
    expect(tile(page, "Health")).to_contain_text("Degraded, 2/3")
    expect(tile(page, "Leader")).to_contain_text(re.compile("Server [12]"))
    os.kill(servers.pids()[2], signal.SIGKILL)
    expect(headroom).to_contain_text("No quorum")
    for view in ("Tree", "Sessions"):
        page.get_by_role("link", name=view).click()
        expect(page.locator(".banner")).to_contain_text("Stale data")
    assert [Api(page).get(name, path="/").json()["stale"] for name in ("node", "children")] == [True, True]


def test_a_standalone_server_tolerates_no_failure(start_ensemble, visit):
    servers = start_ensemble(options=["--servers", "1"])
    page = visit(servers.console)
    expect(tile(page, "Health")).to_contain_text("Healthy, 1/1")
    expect(tile(page, "Quorum headroom")).to_contain_text("Tolerates 0 failures")
    expect(page.locator(".server")).to_contain_text(servers.hosts)
    expect(page.locator(".server")).to_contain_text(re.compile(r"Resident memory[\d.]+\sMiB.*Memory limit"))


def test_a_certificate_that_expires_soon_is_named_and_leaves_the_ensemble_healthy(start_ensemble, visit, tmp_path):
    store = tmp_path / "server.pem"
    request = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=zk1", "-days", "2", "-keyout", "-"]
    store.write_bytes(subprocess.check_output(request))
    tls = ["client.portUnification=true", "ssl.clientAuth=none", f"ssl.keyStore.location={store}"]
    page = visit(start_ensemble(*tls, options=["--servers", "1"]).console)
    expect(page.get_by_role("list", name="Problems")).to_contain_text("certificate (CN=zk1) for TLS with clients expires on")
    expect(tile(page, "Health")).to_contain_text("Healthy, 1/1")


def test_a_paused_server_is_a_problem_and_delays_no_znode(ensemble, visit):
    paused = next(number for number in ensemble.pids() if number not in (1, ensemble.leader()[0]))
    page = visit(ensemble.console)
    problems = page.locator(".problems")
    expect(tile(page, "Health")).to_contain_text("Healthy, 3/3")
    os.kill(ensemble.pids()[paused], signal.SIGSTOP)
    try:
        expect(problems).to_contain_text(f"Server {paused}")
        expect(problems).to_contain_text(re.compile("It is down or frozen|machine has stalled"))
        expect(tile(page, "Quorum headroom")).to_contain_text("Tolerates 0 more failures")
    finally:
        os.kill(ensemble.pids()[paused], signal.SIGCONT)
    expect(tile(page, "Health")).to_contain_text("Healthy, 3/3")
    # Only the watchers need the other servers: the znode appears although they never arrive.
    held = []
    page.route(re.compile(r"api/(watchers|node(?!.*watchers=false))"), lambda route: held.append(route))
    page.get_by_role("link", name="Tree").click()
    expect(page.get_by_role("region", name="Stat")).to_contain_text("mzxid")
    expect(page.get_by_role("region", name="Watchers")).to_contain_text("Loading")


def test_a_page_whose_server_freezes_is_marked_stale_and_links_to_the_others(ensemble, visit):
    page = visit(ensemble.console)
    health, banner = tile(page, "Health"), page.locator(".banner")
    expect(health).to_contain_text("Healthy, 3/3")
    failed = []
    page.on("requestfailed", lambda request: failed.append(request.url))
    os.kill(ensemble.pids()[1], signal.SIGSTOP)
    try:
        expect(banner).to_contain_text("The data shown is stale")
        assert failed == [], "the warning does not wait for a request to time out"
        expect(health).to_have_text("HealthDisconnectedProblems unknown")
        expect(page.locator(".view")).to_have_css("filter", "grayscale(1)")
        expect(banner.get_by_role("link")).to_have_text(["Server 2", "Server 3"])
        other = visit(banner.get_by_role("link", name="Server 2").get_attribute("href"))
        expect(tile(other, "Health")).to_contain_text("Degraded, 2/3")
        expect(other.locator(".problems")).to_contain_text("Server 1")
        wait_for(lambda: ensemble.status().returncode == 4)
    finally:
        os.kill(ensemble.pids()[1], signal.SIGCONT)
    expect(health).to_contain_text("Healthy, 3/3")
    expect(banner).to_be_empty()


def test_a_slow_log_disk_is_a_problem_as_in_status(start_ensemble, connect, visit, tmp_path):
    library, faults = tmp_path / "faults.so", tmp_path / "faults"
    source = pathlib.Path(__file__).parents[1] / "interposers/disk_and_clock_faults.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    faults.write_bytes(bytes(32))
    # All servers share the file. The log's thread, unlike io_uring, calls the library.
    environment = {"LD_PRELOAD": str(library), "FAULTS_FILE": str(faults)}
    servers = start_ensemble("log.driver=thread", options=["--no-restart"], environment=environment)
    zk, page = connect(to=servers), visit(servers.console)
    expect(tile(page, "Health")).to_contain_text("Healthy, 3/3")
    with faults.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), struct.pack("q", 600_000_000), 8)
    zk.create_async("/slow")
    warning = "the transaction log's disk is slow or stalled"
    try:
        for number in (1, 2, 3):
            expect(page.locator(".problems")).to_contain_text(f"Server {number}: {warning}")
        expect(tile(page, "Health")).to_contain_text("Degraded")
        status = servers.status()
        assert status.returncode == 4 and warning in status.stdout, status
    finally:
        # A graceful shutdown would wait for the disk.
        for pid in servers.pids().values():
            os.kill(pid, signal.SIGKILL)


def test_a_login_that_the_server_has_forgotten_is_reported(start_ensemble, visit):
    page = visit(start_ensemble(SUPER_SETTING, options=["--servers", "1"]).console)
    log_in(page, "super", "admin")
    page.context.clear_cookies()
    expect(page.get_by_role("status")).to_contain_text("You were logged out")
    expect(page.get_by_role("button", name="Log in")).to_be_visible()


def test_charts_have_axes_and_do_not_add_parallel_stages(ensemble, visit):
    # Reads, writes, read p99, write p50 and p99; then queue, prepare, log, quorum, apply and reply.
    load = [900, 300, 1, 4, 9, 0.1, 0.1, 3.4, 3.6, 0.1, 0.1]
    points = [{"at": 1_800_000_000_000 + 10_000 * at, "leader": 1, "loads": {"1": load}} for at in range(60)]
    page = visit("about:blank", timezone_id="UTC")
    page.route("**/api/history?after=*", lambda route: route.fulfill(json={"first": 0, "points": points}))
    page.goto(ensemble.console)
    chart = page.get_by_role("img", name="Write latency by stage")
    expect(chart.locator(".y-label")).to_have_text(["0", "1", "2", "3", "4"])
    expect(chart.locator(".x-label")).to_have_text(["08:00", "08:02", "08:04", "08:06", "08:08"])
    covered = """chart => {
        const boxes = (selector) => [...chart.querySelectorAll(selector)].map((shape) => shape.getBoundingClientRect());
        const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
        return boxes("text").filter((label) => boxes("polygon").some((area) => overlap(label, area))).length;
    }"""
    assert chart.evaluate(covered) == 0
    expect(chart.locator("polygon")).to_have_count(5)
