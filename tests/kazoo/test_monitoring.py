"""Prometheus' side: what a server tells is what its parser takes, and dashboard and alert rules ask for nothing else."""

import json
import re
import shutil
import subprocess
import urllib.request

import pytest
from prometheus_client.parser import text_string_to_metric_families
from servers import REPOSITORY, TARGET, Servers, free_port

DEPLOY = REPOSITORY / "deploy/monitoring"
PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"

# What is in an expression beside metrics: functions, words of the language, labels.
LANGUAGE = set(
    """abs sum max min count by on and or for rate increase floor le without label_values histogram_quantile
    min_over_time max_over_time topk instance job stage op key kind directory mode
    reason role server executor ensemble read update limit leader standalone ringkeeper s m h unless time label_replace namespace cronjob""".split()
)

pytestmark = pytest.mark.skipif(TARGET != "ringkeeper", reason="these are Ringkeeper's metrics")


def expressions():
    panels = json.loads((DEPLOY / "dashboard.json").read_text())["panels"]
    yield from (target["expr"] for panel in panels for target in panel.get("targets", []))
    rules = (DEPLOY / "alerts.yml").read_text()
    inline = re.findall(r"expr: (?!\|)(.+)\n", rules)
    blocks = re.findall(r"expr: \|\n((?: {10,}.*\n)+)", rules)
    assert len(inline) + len(blocks) == rules.count("alert:")
    yield from inline + blocks


def metrics_of(expression):
    bare = re.sub(r'"[^"]*"|\[[^]]*\]|\$\w+', "", expression)
    names = re.findall(r"\b[a-z_][a-z0-9_]*\b", bare)
    return {name for name in names if name not in LANGUAGE and name != "up"}


@pytest.fixture(scope="module")
def leader(tmp_path_factory):
    """The text that the leader of three tells after some load, from the port of the metrics alone."""
    from kazoo.client import KazooClient

    ports = [free_port() for _ in range(3)]
    more = [[f"metricsProvider.className={PROVIDER}\n", f"metricsProvider.httpPort={port}\n"] for port in ports]
    servers = Servers(tmp_path_factory.mktemp("metrics"), 3, more)
    client = KazooClient(hosts=servers.hosts())
    client.start()
    client.create("/a")
    client.get("/a", watch=lambda _: None)
    for n in range(100):
        client.set("/a", str(n).encode())
    texts = [urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode() for port in ports]
    client.stop()
    yield next(text for text in texts if 'ringkeeper_role{role="leader"} 1' in text)
    servers.kill()


def test_prometheus_parser_accepts_the_metrics(leader):
    parsed = list(text_string_to_metric_families(leader))
    types = re.findall(r"^# TYPE (\S+) (\S+)", leader, re.MULTILINE)
    assert len(parsed) == len(types) == len(dict(types))
    # The parser drops `_total`, so both names of a ZooKeeper counter become one.
    families = {family.name: family for family in parsed}
    assert len(parsed) - len(families) == sum(kind == "counter" and not name.endswith("_total") for name, kind in types)
    for family in parsed:
        assert family.documentation and family.type != "unknown", family.name
        if family.type == "histogram":
            buckets = [sample.value for sample in family.samples if sample.name.endswith("_bucket")]
            assert buckets, family.name
    stages = families["ringkeeper_write_stage_seconds"].samples
    for stage in ["queue", "prepare", "log", "quorum", "apply", "reply"]:
        of_stage = [s for s in stages if s.labels["stage"] == stage]
        buckets = [s.value for s in of_stage if s.name.endswith("_bucket")]
        assert buckets == sorted(buckets), stage
        # The clients may be at other servers.
        assert buckets[-1] > 0 or stage == "queue", stage


def test_dashboard_and_alerts_use_only_existing_metrics(leader):
    # From the text: the parser gives counters the ending `_total`, which those of ZooKeeper 3.9 do not have.
    there = set(re.findall(r"^([a-z][a-z0-9_]*)", leader, re.MULTILINE))
    # Only where there is TLS, see engine/server/tests/tls.rs.
    there.update(["ringkeeper_tls_certificate_expiry_seconds", "ringkeeper_tls_crl_overdue"])
    # Has a sample only after the first gap.
    there.update(re.findall(r"^# TYPE (ringkeeper_heartbeat_gaps_total) ", leader, re.MULTILINE))
    # The backup's unit writes its metric for the node exporter.
    there.update(re.findall(r'echo "(ringkeeper_\w+) ', (REPOSITORY / "deploy/systemd/ringkeeper-backup.service").read_text()))
    for expression in expressions():
        # kube-state-metrics exports those of the backup's CronJob.
        wanted = {name for name in metrics_of(expression) if not name.startswith("kube_cronjob_")}
        assert wanted <= there, (expression, wanted - there)


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is in Debian's package prometheus")
def test_promtool_accepts_the_rules_and_metrics(leader):
    rules = subprocess.run(["promtool", "check", "rules", DEPLOY / "alerts.yml"], check=False, capture_output=True, text=True)
    assert rules.returncode == 0, rules.stdout + rules.stderr
    tested = subprocess.run(["promtool", "test", "rules", DEPLOY / "alerts_test.yml"], check=False, capture_output=True, text=True)
    assert tested.returncode == 0, tested.stdout + tested.stderr
    metrics = subprocess.run(["promtool", "check", "metrics"], check=False, input=leader, capture_output=True, text=True)
    # ZooKeeper's names are what they are; it has to be able to read them.
    ours = [line for line in metrics.stderr.splitlines() if line.startswith("ringkeeper_")]
    assert metrics.returncode in (0, 3) and not ours, metrics.stdout + metrics.stderr
