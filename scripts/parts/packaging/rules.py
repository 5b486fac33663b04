"""The alert rules and the dashboard's queries, by promtool."""

import json
from pathlib import Path

from harness.expectations import expect, passed
from harness.process import run
from harness.project import ROOT

MONITORING = ROOT / "packaging/monitoring"


def check_groups(groups: object, work: Path) -> None:
    file = work / "rules.json"
    file.write_text(json.dumps({"groups": groups}))
    run("promtool", "check", "rules", file)


def check(work: Path) -> None:
    check_program("server", "", work)
    check_program("node", "node-", work)


def check_program(program: str, prefix: str, work: Path) -> None:
    run("promtool", "check", "rules", MONITORING / f"{prefix}alerts.yaml")
    run("promtool", "test", "rules", MONITORING / f"{prefix}alerts-test.yaml")
    passed(f"the {program}'s alert rules and their tests")

    panels = json.loads((MONITORING / f"{prefix}dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    expect(queries, "the dashboard has no queries")
    rules = [
        {"record": f"query{number}", "expr": query.replace("$__rate_interval", "1m")}
        for number, query in enumerate(queries)
    ]
    check_groups([{"name": "dashboard", "rules": rules}], work)
    passed(f"the syntax of the {len(queries)} queries of the {program}'s dashboard")
