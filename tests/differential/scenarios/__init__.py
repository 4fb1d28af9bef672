"""The scenarios, by API. session.py defines the term."""
from scenarios import cluster, configs, consume, groups, offsets, produce, topics  # noqa: F401 (they register)
from scenarios.common import SCENARIOS  # noqa: F401
