"""The scenarios, by API. session.py defines the term."""
from scenarios import (acls, cluster, configs, consume, consumer_protocol, groups, offsets, produce, quotas,  # noqa: F401 (they register)
                       sasl, topics, users)
from scenarios.common import SCENARIOS  # noqa: F401
