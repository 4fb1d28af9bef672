# Collects the picked lines of each order into one confirmation (docs/how-to/pipes.md).
name: confirm-orders
from: {topic: picked}
steps:
  - aggregate: {by: correlation-id, timeout: 10m, remember: 1h}
  - transform: '{order: .parts[0].order, complete, skus: [.parts[].sku] | sort}'
  - key: .order
  - route:
      - {when: .complete, topic: confirmations}
to: {queue: overdue}
