"""Solr in cloud mode: no document that was acknowledged is lost, no node loses its session, and shards get another leader when theirs dies.

Two nodes, and a collection of two shards, each of which has a replica on both. At the end the replicas are compared.
"""

import pathlib

from system import Ensemble, Java, class_path, compiled, free_port

NAME = "Solr"
VERSIONS = ["9.10.1"]
SCENARIO = "SolrCloud; crash and restart of a Solr node"
SETTINGS = "`zkHost`"
# Of the Jetty that this version of Solr brings.
JETTY = "10.0.26"

CONFIGURATION = {
    "solrconfig.xml": """<config>
<luceneMatchVersion>9.12</luceneMatchVersion>
<schemaFactory class="ClassicIndexSchemaFactory"/>
<updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
<requestHandler name="/select" class="solr.SearchHandler"/>
</config>""",
    "schema.xml": """<schema name="documents" version="1.6">
<fieldType name="string" class="solr.StrField"/>
<fieldType name="long" class="solr.LongPointField" docValues="true"/>
<field name="id" type="string" required="true"/>
<field name="_version_" type="long"/>
<uniqueKey>id</uniqueKey>
</schema>""",
}
NODE = """<solr><solrcloud>
<str name="host">127.0.0.1</str>
<str name="hostContext">solr</str>
<int name="hostPort">{port}</int>
<int name="zkClientTimeout">15000</int>
</solrcloud></solr>"""


def jars_of(version: str) -> str:
    jetty = [f"org.eclipse.jetty:jetty-{part}:{JETTY}" for part in ["server", "servlet", "security"]]
    artifacts = [f"org.apache.solr:solr-{part}:{version}" for part in ["core", "solrj", "solrj-zookeeper"]]
    return class_path(*artifacts, *jetty, f"org.eclipse.jetty.http2:http2-server:{JETTY}")


def bootstrap_properties(directory: pathlib.Path) -> dict[str, object]:
    """Writes the configuration set `documents`. Returns the system properties with which a node uploads it."""
    configuration = directory / "documents"
    configuration.mkdir()
    for name, text in CONFIGURATION.items():
        (configuration / name).write_text(text)
    return {"solr.install.dir": directory, "createZkChroot": "true", "bootstrap_confdir": configuration,
            "collection.configName": "documents"}


def run(directory: pathlib.Path, version: str) -> str:
    jars = jars_of(version)
    jars = f"{compiled(directory, 'solr', jars)}:{jars}"
    bootstrap = bootstrap_properties(directory)
    ensemble = Ensemble(directory / "ensemble")

    def node(name: str) -> Java:
        home, port = directory / name, free_port()
        home.mkdir()
        (home / "solr.xml").write_text(NODE.format(port=port))
        properties = bootstrap | {
            "solr.solr.home": home,
            "solr.log.dir": home,
            "zkHost": f"{ensemble.hosts()}/solr",
            "log4j2.level": "INFO",
        }
        return Java(directory / f"{name}.txt", jars, *(f"-D{key}={value}" for key, value in properties.items()), "SolrNode", port)

    nodes = []
    for name in ["anna", "bert"]:
        nodes.append(node(name))
        nodes[-1].wait_for("(?m)^serves$")
    documents = Java(directory / "documents.txt", jars, "Documents", ensemble.hosts())

    def progress() -> None:
        documents.wait_for("(?m)^added", len(documents.matches("(?m)^added")) + 200)

    progress()
    ensemble.kill_leader()
    progress()
    ensemble.rolling_restart()
    progress()
    for each in nodes:
        assert not each.matches("(?i)session (was )?expired"), f"{each.output.name}: a node has lost its session"
    elected = "I am the new leader: .*/ (shard\\d)"
    leads = [set(each.matches(elected)) for each in nodes]
    [killed, survivor] = nodes if leads[0] else reversed(nodes)
    before = len(survivor.matches(elected))
    killed.kill()
    survivor.wait_for(elected, before + len(set(killed.matches(elected))))
    progress()
    killed.start()
    documents.finish()
    [count] = documents.matches(r"all (\d+) are there")
    return f"{int(count):,} documents acknowledged, none lost; shard leaders failed over"
