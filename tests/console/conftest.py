"""Fixtures: an ensemble with a console, a client that looks behind it, and pages of a real browser."""

import os
import pathlib
import re
import signal
import subprocess

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import expect, sync_playwright
from servers import BINARY, SUPER_SETTING, die_with_parent
from skips import pytest_sessionfinish  # noqa: F401 (a hook)
from steps import wait_for

# Serves the page's files from this directory, so that a change needs no build.
PAGE_DIR = os.environ.get("RINGKEEPER_PAGE_DIR")
TIMEOUT_MS = 60_000
expect.set_options(timeout=TIMEOUT_MS)


def serve_from_disk(route):
    route.fulfill(path=pathlib.Path(PAGE_DIR, route.request.url.rsplit("/", 1)[1] or "index.html"))


class Ensemble:
    """Servers of `ringkeeper dev`, which starts those again that are killed."""

    def __init__(self, *settings, options=(), environment=None):
        lines = [argument for setting in settings for argument in ("--set", setting)]
        self.process = subprocess.Popen(
            [BINARY, "dev", *options, "--", *lines],
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | (environment or {}),
            # SIGTERM lets it stop its servers and remove their data.
            preexec_fn=lambda: die_with_parent(signal.SIGTERM),  # noqa: PLW1509
        )
        self.text = ""
        for line in self.process.stdout:
            self.text += line
            if line.startswith("Stop all:"):
                break
        self.console = re.search(r"Console: +(\S+)", self.text)[1]
        self.hosts = re.search(r"Connect to (\S+)", self.text)[1]

    def leader(self):
        """The number of the leader, and its process."""
        number, pid = re.search(r"server (\d): pid (\d+), leader", self.text).groups()
        return int(number), int(pid)

    def pids(self):
        """The process that each server was started with."""
        return {int(number): int(pid) for number, pid in re.findall(r"server (\d): pid (\d+)", self.text)}

    def status(self):
        """The result of `ringkeeper status`."""
        return subprocess.run([BINARY, "status", self.hosts], capture_output=True, text=True, check=False)

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        self.process.wait(60)


@pytest.fixture(scope="session")
def ensemble():
    servers = Ensemble(SUPER_SETTING, "admin.console.write=true", "audit.enable=true")
    yield servers
    servers.stop()


@pytest.fixture
def start_ensemble():
    """Starts ensembles that only this test uses."""
    started = []

    def start(*settings, **more):
        started.append(Ensemble(*settings, **more))
        return started[-1]

    yield start
    for servers in started:
        servers.stop()


@pytest.fixture
def connect(ensemble):
    """Connects clients; one with a user authenticates with the password `secret`."""
    clients = []

    def connected(user=None, to=ensemble):
        clients.append(KazooClient(to.hosts, timeout=30, auth_data=[("digest", f"{user}:secret")] if user else None))
        clients[-1].start(60)
        return clients[-1]

    yield connected
    for client in clients:
        client.stop()
        client.close()


@pytest.fixture
def zk(connect):
    return connect()


@pytest.fixture(scope="session")
def browser():
    with sync_playwright() as playwright:
        found = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        yield found
        found.close()


@pytest.fixture
def visit(browser):
    """Opens pages, each with cookies of its own. No page may fail or show a dialog that nobody expects."""
    contexts, faults = [], []

    def opened(address, **options):
        contexts.append(browser.new_context(locale="en-GB", **options))
        if PAGE_DIR:
            contexts[-1].route(re.compile(r"/console/[\w.]*$"), serve_from_disk)
        page = contexts[-1].new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.goto(address)
        if address != "about:blank":
            # Until the page has its login session, a request of the test would start a second one, and the later cookie
            # would invalidate the token of the other.
            wait_for(page.context.cookies)
        return page

    yield opened
    for context in contexts:
        context.close()
    assert faults == []
