"""Supports fixed scenarios in which several consumers wait on different nodes.

A scenario takes the addresses of the nodes, and yields pairs of a label and an observation. The original broker supplies the expected values."""
NODES = 3
ARRIVAL_TIMEOUT_S = 10
# No client can tell when a consumer has reached the leader, or that nothing more will arrive.
QUIET_S = 0.5


def evenness(counts):
    """Leaves open which consumer begins, and allows one of them to miss a turn on a busy machine."""
    return dict(total=sum(counts), shares="even" if max(counts) - min(counts) <= 2 else sorted(counts))
