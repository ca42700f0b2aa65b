"""The alert rules. The lab lets Prometheus evaluate them."""

from pathlib import Path

import yaml

from tests.lab.alerts import CASES


def test_each_alert_has_a_case_for_the_lab() -> None:
    rules = yaml.safe_load((Path(__file__).parents[2] / "deploy/monitoring/alerts.yml").read_text())
    assert {rule["alert"] for rule in rules["groups"][0]["rules"]} == set(CASES)
