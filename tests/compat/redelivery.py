"""Brings a service's finished work back to it, in both ways that an example must withstand."""
import json

from support.wait import wait_until


def await_idle(flotilla, queues):
    """Waits until the queues have no work left. flotilla(*words) runs the command, and returns its output."""
    def is_idle(queue):
        figures = json.loads(flotilla("queue", "describe", queue, "--json"))
        return [figures.get(name) for name in ("ready", "in_flight", "delayed", "moving")] == [0] * 4
    for queue in queues:
        wait_until(lambda: is_idle(queue), timeout_s=300)


def redeliver(flotilla, queue):
    """Returns a topic of one partition to an attached queue, as if its killed worker had acknowledged nothing. One record comes by a redrive."""
    flotilla("queue", "seek", queue, "--partition", "0", "--to", "beginning")
    flotilla("queue", "receive", queue, "--outcome", "reject")
    wait_until(lambda: "rejected" in flotilla("queue", "dead", "list", queue), timeout_s=300, ignore=Exception)
    flotilla("queue", "dead", "redrive", queue, "--all", "--yes")
