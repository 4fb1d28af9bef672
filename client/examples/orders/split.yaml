# Splits each order into its lines, and sends each line to the queue of its warehouse (docs/how-to/pipes.md).
name: split-orders
from: {topic: orders}
steps:
  - split: '.id as $id | .lines[] | {order: $id} + .'
  - route:
      - {when: '.warehouse == "north"', queue: warehouse.north}
      - {when: '.warehouse == "south"', queue: warehouse.south}
