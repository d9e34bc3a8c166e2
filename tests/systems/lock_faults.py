"""The lock test's ensemble and network, and the faults that it injects. Each fault has healed when its method returns."""

import contextlib
import itertools
import random
import signal
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from proxy import Proxy
from system import Server, free_port, is_leader, wait_until

IDS = (1, 2, 3)
# Each lock has one worker at each site. A site has its own network paths to the servers.
SITES = ("a", "b", "c")
# Session deadlines are rounded up to a tick, which can hide an overlap. So can a still shorter tick: a leader that is not
# scheduled for one extends the deadlines.
SHORT_TICK = ["tickTime=200\n", "initLimit=100\n", "syncLimit=50\n", "maxSessionTimeout=40000\n"]


class Cluster:
    """Three servers with default failure detection. All their links, and those of all clients, pass through proxies."""

    def __init__(self, directory: Path, rng: random.Random, cleanup: contextlib.ExitStack) -> None:
        self.rng = rng
        ports = {n: [free_port(), free_port()] for n in IDS}
        self.links = {(source, to): [Proxy(port) for port in ports[to]] for source, to in itertools.permutations(IDS, 2)}
        self.servers: dict[int, Server] = {}
        for n in IDS:
            routes = {to: ports[n] if to == n else [proxy.port for proxy in self.links[n, to]] for to in IDS}
            lines = [f"server.{to}=127.0.0.1:{quorum}:{election}\n" for to, (quorum, election) in routes.items()]
            (directory / str(n)).mkdir(parents=True)
            self.servers[n] = Server(directory / str(n), n, lines + SHORT_TICK)
            cleanup.callback(self.servers[n].kill)
        self.access = {(site, n): Proxy(self.servers[n].port) for site in SITES for n in IDS}
        self.balancers = {site: Proxy(*(self.access[site, n].port for n in IDS)) for site in SITES}
        self.proxies = [*itertools.chain(*self.links.values()), *self.access.values(), *self.balancers.values()]
        for proxy in self.proxies:
            cleanup.callback(proxy.close)
        self.heal_after(0)

    def hosts(self, site: str, has_one_address: bool) -> str:
        proxies = [self.balancers[site]] if has_one_address else [self.access[site, n] for n in IDS]
        return ",".join(f"127.0.0.1:{proxy.port}" for proxy in proxies)

    def faults(self) -> list[Callable[[float], None]]:
        return [
            self.reject_clients, self.partition_clients, self.crash_all_servers, self.partition_leader, self.partition_follower,
            self.partition_in_two_steps, self.drop_follower_output, self.freeze_leader, self.rolling_restart,
        ]

    def leader(self) -> int:
        return wait_until("a leader", lambda: next((n for n in IDS if is_leader(self.servers[n].port)), None))

    def follower(self) -> int:
        return self.rng.choice(sorted(set(IDS) - {self.leader()}))

    def heal_after(self, seconds: float) -> None:
        time.sleep(seconds)
        for proxy in self.proxies:
            proxy.heal()
        for server in self.servers.values():
            server.wait()

    def paths_of(self, sites: Iterable[str]) -> list[Proxy]:
        return [self.access[site, n] for site in sites for n in IDS]

    def isolate(self, n: int) -> None:
        for proxy in itertools.chain(*(proxies for ends, proxies in self.links.items() if n in ends)):
            proxy.partition()

    def reject_clients(self, seconds: float) -> None:
        for proxy in self.paths_of(SITES):
            proxy.reject()
        self.heal_after(seconds)

    def partition_clients(self, seconds: float) -> None:
        """One site stays connected, so that its waiters can take the locks."""
        for proxy in self.paths_of(self.rng.sample(SITES, 2)):
            proxy.partition()
        self.heal_after(seconds)

    def crash_all_servers(self, seconds: float) -> None:
        """The sessions survive, also those that their clients abandon meanwhile."""
        for server in self.servers.values():
            server.kill()
        time.sleep(seconds)
        for server in self.servers.values():
            server.launch()
        self.heal_after(0)

    def partition_leader(self, seconds: float) -> None:
        self.isolate(self.leader())
        self.heal_after(seconds)

    def partition_follower(self, seconds: float) -> None:
        self.isolate(self.follower())
        self.heal_after(seconds)

    def partition_in_two_steps(self, seconds: float) -> None:
        """The follower responds to pings that the leader never learns of, and then cannot disconnect its clients."""
        n = self.follower()
        self.isolate(n)
        time.sleep(3)
        for site in SITES:
            self.access[site, n].partition()
        self.heal_after(seconds)

    def drop_follower_output(self, seconds: float) -> None:
        n = self.follower()
        for (source, to), proxies in self.links.items():
            for proxy in proxies:
                if n in (source, to):
                    (proxy.to_target if source == n else proxy.from_target).clear()
        self.heal_after(seconds)

    def freeze_leader(self, seconds: float) -> None:
        process = self.servers[self.leader()].process
        process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        process.send_signal(signal.SIGCONT)
        self.heal_after(0)

    def rolling_restart(self, seconds: float) -> None:
        for server in self.servers.values():
            server.stop()
            time.sleep(seconds / len(IDS))
            server.launch()
            self.heal_after(0)
