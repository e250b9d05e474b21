"""The rules, the Alertmanager configuration, the runbook and the dashboard, on real servers."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from conftest import ALERTMANAGER, OPS, PROMETHEUS, Stack, eventually, fetch

DASHBOARD = json.loads((OPS / "grafana/leasehold.json").read_text())
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
#: The series that need `leasehold serve`, or more than an hour of history.
ABSENT = re.compile("leasehold_store_|:upper_bound")


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, cwd=OPS)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_promtool_accepts_the_configuration_and_tests_the_rules() -> None:
    run(PROMETHEUS / "promtool", "check", "config", "--lint-fatal", "prometheus/prometheus.yml")
    run(PROMETHEUS / "promtool", "test", "rules", "prometheus/tests.yml")


def test_every_alert_has_a_test_and_a_runbook_entry() -> None:
    rules = (OPS / "prometheus/alerts.yml").read_text()
    alerts = re.findall(r"- alert: (\w+)", rules)
    assert re.findall(r"(?m)^## (.+)", (OPS / "runbook.md").read_text()) == alerts
    assert re.findall(r"runbook.md#(\w+)", rules) == [alert.lower() for alert in alerts]
    tested = re.findall(r"Leasehold\w+", (OPS / "prometheus/tests.yml").read_text())
    assert set(tested) == set(alerts)


@pytest.mark.parametrize(
    ("labels", "receiver"),
    [
        ("alertname=LeaseholdStuckHolder group=invoice: severity=critical", "pager"),
        ("alertname=LeaseholdStuckHolder group=leader: severity=critical", "discard"),
        ("alertname=LeaseholdLeasesLost group=leader: severity=warning", "chat"),
    ],
)
def test_routing(labels: str, receiver: str) -> None:
    command = ("config", "routes", "test", "--config.file=alertmanager/alertmanager.yml")
    assert run(ALERTMANAGER / "amtool", *command, *labels.split()).strip() == receiver


def test_promtool_accepts_the_metrics(stack: Stack) -> None:
    for url in (f"{stack.python}/metrics", f"{stack.node}/metrics", f"{stack.node}/text"):
        text = fetch(f"http://{url}")
        assert "# TYPE leasehold_wait_seconds histogram" in text
        run(PROMETHEUS / "promtool", "check", "metrics", stdin=text)


def test_a_stuck_lock_reaches_the_webhook(stack: Stack) -> None:
    path, notification = eventually(lambda: stack.notifications, "a notification")[0]
    labels = {"alertname": "LeaseholdStuckHolder", "group": "invoice:", "severity": "critical"}
    assert (path, [alert["labels"] for alert in notification["alerts"]]) == ("/pager", [labels])
    assert "has been held for" in notification["commonAnnotations"]["summary"]
    for metric, language in (("held_locks", "python"), ("waiters", "node")):
        (series,) = stack.query(f'leasehold_{metric}{{group="invoice:"}} == 1')
        assert series["metric"]["language"] == language


@pytest.mark.parametrize("query", QUERIES)
def test_dashboard_query(stack: Stack, query: str) -> None:
    query = query.replace("$group", ".*").replace("$__rate_interval", "1m")
    eventually(lambda: stack.query("up"), "the first scrape")
    if not stack.query(query) and not ABSENT.search(query):
        eventually(lambda: stack.query(query), "a result")


def test_dashboard_lists_the_groups(stack: Stack) -> None:
    variable = DASHBOARD["templating"]["list"][1]["query"]
    ((series, label),) = re.findall(r"label_values\((.+), (\w+)\)", variable)
    expected = ["invoice:", "other", "report:"]
    eventually(lambda: stack.api(f"label/{label}/values", **{"match[]": series}) == expected, label)


def test_inhibition(stack: Stack) -> None:
    url = f"http://{stack.alertmanager}/api/v2/alerts"

    def fire(*alerts: tuple[str, str], **extra: str) -> None:
        labels = ({"alertname": name, "group": group, **extra} for name, group in alerts)
        fetch(url, [{"labels": it} for it in labels])

    def notified() -> set[tuple[str, str]]:
        labels = (alert["labels"] for alert in json.loads(fetch(f"{url}?inhibited=false")))
        return {(it["alertname"], it["group"]) for it in labels if it["group"] in ("a", "b")}

    # The outage would also inhibit the real alert.
    eventually(lambda: stack.notifications, "the real alert")
    stuck, elsewhere = ("LeaseholdStuckHolder", "a"), ("LeaseholdHighWait", "b")
    fire(stuck, ("LeaseholdHighWait", "a"), elsewhere)
    eventually(lambda: notified() == {stuck, elsewhere}, "the stuck holder to inhibit its group")
    outage = ("LeaseholdStoreUnreachable", "a")
    fire(outage)
    eventually(lambda: notified() == {stuck, elsewhere, outage}, "one store to inhibit nothing")
    fire(outage, outage="total")
    eventually(lambda: notified() == {outage}, "the outage to inhibit all alerts")
