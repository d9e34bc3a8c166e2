"""YARN with two resource managers: an application outlives the one that runs it, and the other one knows of all from before.

The applications are those of Hadoop's distributed shell, on one node manager.
"""

import os
import pathlib
import shutil

from system import Ensemble, Java, class_path, free_port, hadoop_configuration, wait_until

NAME = "YARN"
VERSIONS = ["3.4.2"]
SCENARIO = "ResourceManager crash and failover"
SETTINGS = "`hadoop.zk.address`"

CLASSES = "org.apache.hadoop.yarn"
ACTIVE = "Transitioned to active state"


def run(directory: pathlib.Path, version: str) -> str:
    parts = ["server-resourcemanager", "server-timelineservice", "server-nodemanager", "client", "applications-distributedshell"]
    jars = class_path(*(f"org.apache.hadoop:hadoop-yarn-{part}:{version}" for part in parts))
    ensemble = Ensemble(directory / "ensemble")
    settings = {
        "fs.defaultFS": "file:///",
        "hadoop.tmp.dir": directory / "tmp",
        "hadoop.zk.address": ensemble.hosts(),
        "yarn.resourcemanager.ha.enabled": "true",
        "yarn.resourcemanager.ha.rm-ids": "a,b",
        "yarn.resourcemanager.cluster-id": "cluster",
        "yarn.resourcemanager.recovery.enabled": "true",
        "yarn.resourcemanager.store.class": f"{CLASSES}.server.resourcemanager.recovery.ZKRMStateStore",
        "yarn.scheduler.minimum-allocation-mb": 128,
        # There is one, and its queue for whoever names none.
        "yarn.scheduler.capacity.root.queues": "default",
        "yarn.scheduler.capacity.root.default.capacity": 100,
        "yarn.scheduler.capacity.maximum-am-resource-percent": 1,
        "yarn.nodemanager.log-dirs": directory / "logs",
        "yarn.nodemanager.resource.memory-mb": 4096,
        "yarn.nodemanager.vmem-check-enabled": "false",
        "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage": 100,
        "yarn.nodemanager.admin-env": f"JAVA_HOME={pathlib.Path(shutil.which('java') or '').resolve().parents[1]}",
        "yarn.application.classpath": f"{directory}/client,{jars}",
    }
    for door in ["address", "localizer.address", "webapp.address"]:
        settings[f"yarn.nodemanager.{door}"] = f"127.0.0.1:{free_port()}"
    for manager in "ab":
        for door in ["address", "scheduler.address", "resource-tracker.address", "admin.address", "webapp.address"]:
            settings[f"yarn.resourcemanager.{door}.{manager}"] = f"127.0.0.1:{free_port()}"

    def program(name: str, *arguments: object, **own: str) -> Java:
        """One with settings of its own, and a home directory that is not that of the user."""
        configuration = hadoop_configuration(directory / name, settings | own, "core-site", "yarn-site", "capacity-scheduler")
        return Java(directory / f"{name}.txt", f"{configuration}:{jars}", f"-Duser.home={directory}", *arguments)

    manager = f"{CLASSES}.server.resourcemanager.ResourceManager"
    managers = [program(f"manager-{each}", manager, **{"yarn.resourcemanager.ha.id": each}) for each in "ab"]
    active = wait_until("an active resource manager", lambda: next((each for each in managers if each.matches(ACTIVE)), None))
    program("node", f"{CLASSES}.server.nodemanager.NodeManager").wait_for("Registered with ResourceManager")
    [shell] = pathlib.Path(jars).parent.glob("hadoop-yarn-applications-distributedshell-*.jar")
    hadoop_configuration(directory / "client", settings, "core-site", "yarn-site")

    def application(name: str, command: str) -> Java:
        arguments = ["-jar", shell, "-appname", name, "-shell_command", command, "-container_memory", 128, "-master_memory", 512]
        return program(name, f"{CLASSES}.applications.distributedshell.Client", *arguments)

    application("before", "true").finish()
    started, end = directory / "started", directory / "end"
    # What a node manager has started outlives it: it has to end with this process.
    until = f"[ -e {end} -o ! -e /proc/{os.getpid()} ]"
    throughout = application("throughout", f"touch {started}; until {until}; do sleep 0.1; done")
    wait_until("an application", started.exists)
    ensemble.kill_leader()
    application("meanwhile", "true").finish()
    ensemble.rolling_restart()
    assert sum(len(each.matches(ACTIVE)) for each in managers) == 1, "another resource manager has become active"
    [other] = [each for each in managers if each is not active]
    active.kill()
    other.wait_for(ACTIVE)
    end.touch()
    throughout.finish()
    application("after", "true").finish()
    listing = program("list", f"{CLASSES}.client.cli.ApplicationCLI", "application", "-list", "-appStates", "FINISHED")
    listing.finish()
    succeeded = set(listing.matches(r"application_\d+_\d+\s+(\w+)\s.*\sSUCCEEDED\s"))
    assert succeeded == {"before", "throughout", "meanwhile", "after"}, f"the resource manager lists only these as succeeded: {succeeded}"
    return f"{len(succeeded)} applications succeeded, one submitted between ensemble faults"
