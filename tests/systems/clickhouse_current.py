"""The current ClickHouse, as a library: what it does only with the extensions of ClickHouse Keeper.

Transactions, tables that live in the coordination service, and a connection whose requests have long numbers and traces.
"""

import pathlib
import sys

from system import Ensemble, Program, fetched

NAME = "ClickHouse as a library"
VERSIONS = ["26.12.0"]
SCENARIO = "transactions, unique keys, KeeperMap tables"
SETTINGS = "`<zookeeper>`"

CONFIGURATION = """<clickhouse>
<zookeeper>{nodes}<session_timeout_ms>10000</session_timeout_ms>
<use_xid_64>1</use_xid_64><pass_opentelemetry_tracing_context>1</pass_opentelemetry_tracing_context></zookeeper>
<allow_experimental_transactions>1</allow_experimental_transactions>
<transaction_log><zookeeper_path>/clickhouse/transactions</zookeeper_path></transaction_log>
<keeper_map_path_prefix>/clickhouse/maps</keeper_map_path_prefix>
</clickhouse>"""


def run(directory: pathlib.Path, version: str) -> str:
    packages = ["chdb==4.6.0", f"chdb-core=={version}"]
    library = fetched(f"chdb-{version}", sys.executable, "-m", "pip", "install", "-q", "--target", "packages", *packages)
    ensemble = Ensemble(directory / "ensemble")
    nodes = "".join(
        "<node><host>{}</host><port>{}</port></node>".format(*host.split(":")) for host in ensemble.hosts().split(",")
    )
    (directory / "config.xml").write_text(CONFIGURATION.format(nodes=nodes))
    program = pathlib.Path(__file__).resolve().parent / "programs/clickhouse/transactions.py"
    command = ["env", f"PYTHONPATH={library}/packages", sys.executable, program, directory / "data", directory / "config.xml"]
    transactions = Program(directory / "transactions.txt", *command)

    def progress() -> None:
        transactions.wait_for("(?m)^committed", len(transactions.matches("(?m)^committed")) + 20)

    progress()
    ensemble.kill_leader()
    progress()
    ensemble.rolling_restart()
    progress()
    ensemble.outage(3)
    progress()
    transactions.finish()
    [(committed, rolled_back)] = transactions.matches(r"(\d+) committed, (\d+) rolled back: all verified")
    return f"{committed} transactions committed, {rolled_back} rolled back, all verified"
