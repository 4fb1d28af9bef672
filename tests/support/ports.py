"""Finds free TCP ports for the servers that a test starts itself. `python3 -m support.ports` prints the first of 300 consecutive ones.

The ports come from the range that tests/runner/with_ports has reserved, so no other test takes one while its server is down.
They lie below the kernel's ephemeral range, so no outgoing connection takes one either."""
import itertools
import os
import random
import socket

FIRST, LAST = map(int, os.environ.get("TEST_PORTS", "12000-18999").split("-"))
_candidates = itertools.cycle(random.SystemRandom().sample(range(FIRST, LAST + 1), LAST + 1 - FIRST))


def _is_free(port):
    try:
        socket.create_server(("0.0.0.0", port)).close()
    except OSError:
        return False
    return True


def free_port():
    """Returns a port that is free on all addresses. A process gets a port again only after it has tried all others."""
    for port in itertools.islice(_candidates, LAST + 1 - FIRST):
        if _is_free(port):
            return port
    raise OSError(f"no port is free between {FIRST} and {LAST}")


def free_ports(count):
    return [free_port() for _ in range(count)]


def free_range(count):
    """Returns a multiple of 100 that is the first of `count` consecutive free ports."""
    bases = range(FIRST, LAST + 2 - count, 100)
    for base in random.sample(bases, len(bases)):
        if all(map(_is_free, range(base, base + count))):
            return base
    raise OSError(f"no {count} consecutive ports are free between {FIRST} and {LAST}")


if __name__ == "__main__":
    print(free_range(300))
