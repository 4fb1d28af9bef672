"""The differences from Pulsar that the test allows."""
from differential.lockstep.exemptions import Exemption

COUNT_SURVIVES = Exemption(r".*\.redeliveries", "A message keeps its redelivery count if a consumer subscribes before the broker has noticed the loss of the last one.")
COUNT_PER_MESSAGE = Exemption(r".*\.redeliveries", "A message keeps its redelivery count when another message of its batch is acknowledged by index.")
