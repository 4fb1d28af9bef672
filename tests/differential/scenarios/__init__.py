"""The scenarios, by API. session.py defines the term."""
from differential.scenarios import (acls, cluster, compaction, configs, consume, consumer_protocol, groups, isolation,
                                    offsets, produce, quotas, sasl, share_groups, topics, transactions, users)
from differential.scenarios.common import SCENARIOS  # noqa: F401
