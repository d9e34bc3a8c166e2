"""kazoo's workers of the lock test. tests/systems/locks.py describes their arguments and events."""

import os
import random
import sys
import threading
import time

from guide_settings import connect
from kazoo.exceptions import KazooException
from safe_locks import with_lock

TIMEOUT = 10
events = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND)
finishing = threading.Event()


class Worker:
    def __init__(self, path: str, name: str, hosts: str, *options: str) -> None:
        self.path, self.name, self.is_slow, self.is_endless = path, name, "slow" in options, "endless" in options
        self.term_end: float | None = None
        self.is_finished = False
        self.client = connect(hosts.split(","))
        self.client.start(timeout=120)
        if "watcher" in options:
            # Every handover triggers it. It blocks the thread that runs all watchers until it has a connection.
            self.client.retry(self.client.ensure_path, path)
            self.client.ChildrenWatch(path, lambda _: self.client.retry(self.client.get, path))

    def run(self) -> None:
        while not self.is_finished:
            self.term_end = None
            try:
                with_lock(self.client, TIMEOUT, self.path, self.step)
            except KazooException as error:
                print(f"{self.path} {self.name}: {error!r}", file=sys.stderr)
                time.sleep(0.1)

    def step(self, _znode: str, czxid: int) -> bool:
        self.term_end = self.term_end or time.monotonic() + random.uniform(0, 30)
        self.report("enter", czxid)
        time.sleep(1.5 if self.is_slow else random.uniform(0.1, 0.5))
        self.report("leave", czxid)
        self.is_finished = finishing.is_set()
        if self.is_finished or (time.monotonic() >= self.term_end and not self.is_endless):
            self.report("done", czxid)
            return False
        return True

    def report(self, event: str, token: int) -> None:
        os.write(events, f"{event} {self.path} {self.name} {token}\n".encode())


workers = [Worker(*worker.split()) for worker in sys.argv[2:]]
threads = [threading.Thread(target=worker.run) for worker in workers]
print("ready", flush=True)
sys.stdin.readline()
for thread in threads:
    thread.start()
sys.stdin.read()
finishing.set()
for thread in threads:
    thread.join()
sys.exit(not all(worker.is_finished for worker in workers))
