"""The scenarios, by API. See session.py for what a scenario is."""
from scenarios import cluster, configs, consume, groups, offsets, produce, topics  # noqa: F401 (they register)
from scenarios.common import SCENARIOS  # noqa: F401
