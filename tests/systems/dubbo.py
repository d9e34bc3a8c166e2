"""Dubbo: providers that die leave the registry, and new ones are found after an outage of the whole ensemble.

Two providers and a consumer, which register and find each other by services and by applications.
"""

from system import Ensemble, Java, class_path, compiled, free_port, wait_until

NAME = "Dubbo"
VERSIONS = ["3.3.6", "2.7.23"]
SCENARIO = "provider crash, ensemble outage"
SETTINGS = "registry and metadata report"
# What each needs to speak to ZooKeeper, as its own starters have it.
CLIENTS = {
    "3.3.6": ["org.apache.curator:curator-x-discovery:5.7.1", "org.apache.zookeeper:zookeeper:3.9.4"],
    "2.7.23": ["org.apache.curator:curator-x-discovery:4.3.0", "org.apache.zookeeper:zookeeper:3.6.4"],
}


def run(directory, version):
    jars = class_path(f"org.apache.dubbo:dubbo:{version}", *CLIENTS[version])
    jars = f"{compiled(directory, 'dubbo', jars)}:{jars}"
    ensemble = Ensemble(directory / "ensemble")
    first, *others = ensemble.hosts().split(",")
    registry = f"zookeeper://{first}?backup={','.join(others)}&timeout=10000"

    def provider(name):
        return Java(directory / f"{name}.txt", jars, "Greeter", registry, "provide", name, free_port())

    providers = {name: provider(name) for name in ["anna", "bert"]}
    for each in providers.values():
        each.wait_for("provides")
    consumer = Java(directory / "consumer.txt", jars, "Greeter", registry, "consume")

    def greeted_by(*names):
        """Whether the last fifty calls were answered by these, and by each of them."""
        last = consumer.matches("greeted by (.*)")[-50:]
        return len(last) == 50 and set(last) == set(names)

    wait_until("both providers", lambda: greeted_by(*providers))
    ensemble.kill_leader()
    ensemble.rolling_restart()
    wait_until("both providers after restarts", lambda: greeted_by(*providers))
    providers["anna"].kill()
    wait_until("calls to reach only the surviving provider", lambda: greeted_by("bert"))
    ensemble.outage(15)
    # Not the one that died: consumers remember where it was, and find it without the registry.
    provider("cleo")
    wait_until("a new provider after an outage", lambda: greeted_by("bert", "cleo"))
    return "consumers discover the surviving and new providers"
