"""Steps that the tests of the console share."""

import time

from playwright.sync_api import expect


def wait_for(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def log_in(page, user, password):
    """A server admits 10 attempts a minute, so this waits for its turn."""
    page.get_by_role("button", name="Log in").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("User").fill(user)
    dialog.get_by_label("Password").fill(password)

    def is_admitted():
        with page.expect_response("**/api/login") as login:
            dialog.get_by_role("button", name="Log in").click()
        if login.value.status == 429:
            time.sleep(1)
        return login.value.status != 429

    wait_for(is_admitted)
    expect(dialog).to_have_count(0)


def create_all(zk, paths, **options):
    for pending in [zk.create_async(path, **options) for path in paths]:
        pending.get()


class Api:
    """Calls the console's API with the cookies of a page."""

    def __init__(self, page):
        self.request, self.base = page.request, page.url.split("#")[0] + "api/"

    def get(self, name, **query):
        return self.request.get(self.base + name, params=query)

    def post(self, name, **body):
        token = self.request.post(self.base + "visit", headers={"X-Console-Token": "none"}).json()["token"]
        return self.request.post(self.base + name, headers={"X-Console-Token": token}, data=body)
