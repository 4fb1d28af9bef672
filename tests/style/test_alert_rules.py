#!/usr/bin/env python3
"""Checks docs/alerts.yml against the table in node/monitor/alert_metrics.c, which pairs its rules with the built-in alerts."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TABLE = "node/monitor/alert_metrics.c"
# They cover the built-in alerts that the table does not name.
GENERAL_RULES = {"FlotillaBuiltInError": "error", "FlotillaBuiltInWarning": "warning"}


def read(path):
    return (ROOT / path).read_text()


RULES = dict(re.findall(r"- alert: (\w+)\n +expr: (.*)", read("docs/alerts.yml")))
CODES = set(re.findall(r'\{"(\w+)",\s+ALERT_ON_', read("node/monitor/alert.c")))
ROWS = re.findall(r'\{"(Flotilla\w+)",\s+\.(codes|reason) =\s+(.*?)\},\n', read(TABLE), re.S)
PAIRS = {rule: re.findall(r'"(\w+)"', value) for rule, kind, value in ROWS if kind == "codes"}


def faults_of_table():
    listed = [rule for rule, _, _ in ROWS]
    for rule in sorted(RULES.keys() - GENERAL_RULES.keys() - set(listed)):
        yield f"{rule} needs a row in {TABLE}: its built-in alerts, or why a node cannot judge it"
    for rule, kind, value in ROWS:
        if rule not in RULES or listed.count(rule) > 1:
            yield f"{rule} is no rule of docs/alerts.yml, or has two rows"
        if kind == "reason" and len(value.split()) < 6:
            yield f"the reason of {rule} must be a sentence"
        if kind == "codes" and not (PAIRS[rule] and set(PAIRS[rule]) <= CODES):
            yield f"{rule} must name codes of node/monitor/alert.c"
    for rule, severity in GENERAL_RULES.items():
        if RULES.get(rule) != f'max by (code) (flotilla_alerts_without_rule{{severity="{severity}"}}) > 0':
            yield f"{rule} must fire for every other built-in {severity}"


def faults_of_thresholds():
    checks = re.findall(r'\{"(\w+)", "(flotilla_\w+)", (\w+), ([\d.]+),', read("node/monitor/metric_checks.c"))
    assert checks, "the table of node/monitor/metric_checks.c has changed its form"
    for code, metric, comparison, threshold in checks:
        term = {"ABOVE": rf"{metric} > {threshold}\b", "BELOW": rf"{metric} < {threshold}\b",
                "SHARE_ABOVE": rf"{metric} / \w+ > {threshold}\b", "ROSE_WITHIN": rf"increase\({metric}\[\w+\]\) > 0"}[comparison]
        if not any(code in codes and re.search(term, RULES.get(rule, "")) for rule, codes in PAIRS.items()):
            yield f"the rule of {code} does not compare {metric} as node/monitor/metric_checks.c does"

    for rule, finding in ("FlotillaCertificateExpiring", "EXPIRING"), ("FlotillaCertificateExpiryImminent", "EXPIRY_IMMINENT"):
        metric = re.search(rf'\[KEY_{finding}\] =\s+\{{"(\w+)"', read("node/security/keyring.c"))[1]
        if RULES[rule] != f"({metric} - time()) / 3600 < 0":
            yield f"{rule} must fire at the time in {metric}, like its built-in alert"


def faults_of_queue_rules():
    """A series is that of one partition on its current leader, so a change of leader would also restart the rule's "for"."""
    for rule, expression in RULES.items():
        if "flotilla_queue_" in re.sub(r"(sum|max) by \(vhost, queue\) \((increase\()?flotilla_queue_", "", expression):
            yield f"{rule} must judge the whole queue, with sum or max by (vhost, queue)"
    minutes = int(re.search(r"OLD_MESSAGE_MINUTES = (\d+)", read("node/monitor/observer.c"))[1])
    if not RULES["FlotillaQueueOldMessage"].endswith(f" > {60 * minutes}"):
        yield "FlotillaQueueOldMessage must have the threshold of its built-in alert"


def faults_of_settings():
    """A new setting that names certificates must be watched too."""
    watched = read("node/security/key_files.c")
    settings = re.findall(r'\{"([\w-]*(?:ca|cert|crl)-file)"', read("node/config/settings.c"))
    assert settings, "the table of node/config/settings.c has changed its form"
    for setting in settings:
        if f'"{setting}"' not in watched:
            yield f"node/security/key_files.c does not read {setting}, so its expiry would have no warning"


sys.exit("\n".join([*faults_of_table(), *faults_of_thresholds(), *faults_of_queue_rules(), *faults_of_settings()]) or 0)
