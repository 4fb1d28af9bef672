"""The scenarios, by API. session.py defines the term."""
from scenarios import (acls, cluster, compaction, configs, consume, consumer_protocol,  # noqa: F401 (they register)
                       groups, isolation, offsets, produce, quotas, sasl, share_groups, topics, transactions, users)
from scenarios.common import SCENARIOS  # noqa: F401
