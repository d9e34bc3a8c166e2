"""HDFS with two name nodes: the failover controllers keep the active one while the ensemble changes, and replace it when it dies.

The name nodes share their edits in a directory; there is one data node. Files are written all along, and read at the end.
"""

from system import Ensemble, Java, class_path, compiled, free_port, hadoop_configuration, wait_until

NAME = "HDFS"
VERSIONS = ["3.4.2"]
SCENARIO = "NameNode crash at the end; no failover before it"
SETTINGS = "`ha.zookeeper.quorum`"


def run(directory, version):
    return drive(directory, jars_of(version), Ensemble(directory / "ensemble"))


def jars_of(version):
    return class_path(*(f"org.apache.hadoop:{name}:{version}" for name in ["hadoop-common", "hadoop-hdfs", "hadoop-hdfs-client"]))


def drive(directory, jars, ensemble, flags=(), more=None):
    """`flags`: what the controllers are started with besides; `more` settings."""
    classes = compiled(directory, "hdfs", jars)
    # Their pages, which are no part of the artifacts; without the folders they don't start.
    for page in ["hdfs", "datanode"]:
        (classes / "webapps" / page).mkdir(parents=True)
    settings = {
        "fs.defaultFS": "hdfs://cluster",
        "hadoop.tmp.dir": directory / "tmp",
        "ha.zookeeper.quorum": ensemble.hosts(),
        "dfs.nameservices": "cluster",
        "dfs.ha.namenodes.cluster": "a,b",
        "dfs.namenode.shared.edits.dir": f"file://{directory}/edits",
        "dfs.client.failover.proxy.provider.cluster": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
        "dfs.ha.automatic-failover.enabled": "true",
        "dfs.ha.fencing.methods": "shell(/bin/true)",
        "dfs.replication": 1,
        "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 10,
        "dfs.datanode.address": "127.0.0.1:0",
        "dfs.datanode.http.address": "127.0.0.1:0",
        "dfs.datanode.ipc.address": "127.0.0.1:0",
    } | (more or {})
    for node in "ab":
        settings |= {
            f"dfs.namenode.rpc-address.cluster.{node}": f"127.0.0.1:{free_port()}",
            f"dfs.namenode.http-address.cluster.{node}": f"127.0.0.1:{free_port()}",
            f"dfs.namenode.name.dir.cluster.{node}": f"file://{directory}/names-{node}",
            f"dfs.ha.zkfc.port.cluster.{node}": free_port(),
        }

    def program(name, node, *arguments):
        """Programs of one machine have their own configuration."""
        own = {"dfs.ha.namenode.id": node} if node != "client" else {}
        configuration = hadoop_configuration(directory / f"conf-{node}", settings | own, "core-site", "hdfs-site")
        return Java(directory / f"{name}-{node}.txt", f"{configuration}:{classes}:{jars}", *arguments)

    name_node = "org.apache.hadoop.hdfs.server.namenode.NameNode"
    controller = [*flags, "org.apache.hadoop.hdfs.tools.DFSZKFailoverController"]
    program("format", "a", name_node, "-format", "-nonInteractive").finish()
    program("format-controller", "a", *controller, "-formatZK", "-nonInteractive").finish()
    names = {"a": program("names", "a", name_node)}
    names["a"].wait_for("RPC up at")
    program("bootstrap", "b", name_node, "-bootstrapStandby", "-nonInteractive").finish()
    names["b"] = program("names", "b", name_node)
    controllers = {node: program("controller", node, *controller) for node in names}
    program("data", "client", "org.apache.hadoop.hdfs.server.datanode.DataNode")
    became_active = "Successfully transitioned NameNode at .* to active state"

    def active():
        return [node for node, each in controllers.items() if each.matches(became_active)]

    wait_until("an active name node", active)
    writer = program("files", "client", "Files")
    writer.wait_for("wrote 50\n")
    ensemble.kill_leader()
    ensemble.rolling_restart()
    [first] = active()
    for each in controllers.values():
        assert not each.matches("(?i)session expired"), "a controller has lost its session"
    names[first].kill()
    [other] = names.keys() - {first}
    controllers[other].wait_for(became_active)
    written = len(writer.matches("wrote"))
    writer.wait_for("wrote", written + 50)
    writer.finish()
    [count] = writer.matches(r"all (\d+) are there")
    return f"{int(count):,} files written, none lost"
