"""The intended differences from NATS. Most are places where NATS 2.10 departs from its own rules."""
import re

# Fields of a configuration that Flotilla rejects. The error must name the field, and NATS then does not get the step.
REJECTED = {
    "mirror_direct": "There are no mirrors.",
    "placement": "The balancer places the replicas.",
    "first_seq": "A sequence is an offset plus one, and offsets start at 0.",
}

# Observations that are not compared, as patterns of their paths.
IGNORED = {
    r"response\.config\.num_replicas": "0 and 1 select the cluster's default, and the response has the actual number.",
    r".*\.stream_seq_before_last": "Before its first delivery, a consumer of last messages may be at 0, or just before that message.",
    r".*\.ack_floor\.after_purge\..*": "NATS sets the floor by the range of a partial purge, whatever has been acknowledged. "
                                       "With memory storage or after ack_wait, it can stay below purged ones.",
    r".*\.consumer_seq_after_redelivery": "With ack_policy all, NATS takes the floor's consumer sequence from the acknowledgement.",
    r".*\.after_last_delivery\..*": "A message whose deliveries are used up stays in NATS' num_redelivered, and may hold back its floor.",
    r"state\.deletion_advisories_after_purge.*": "A purge causes no advisory. In NATS, one by filter or keep does if it removes exactly one message.",
    r".*\.no_responders_subject": "The status 503 names the subject, as in later versions of NATS.",
}

# Not compared either:
# - Times, ids, the texts of errors, the state in the response to a stream's change, and the counters in that to a consumer's update.
# - first_seq and deleted of a stream that has never had a message, and the pending count of a delivery that races with a removal.
# - Where a consumer skips messages, its position may be any sequence of the gap, so the next matching message is compared.
#
# Calls that the sequences avoid:
# - NATS does not respond to a publish with an invalid Nats-Rollup. Flotilla rejects it.
# - NATS sends an advisory for +TERM even if the message is settled or removed already. Flotilla sends one for each message,
#   with the numbers of its last delivery.
# - NATS notices that a message's deliveries are used up only when it could deliver again, and does not wake a consumer after a
#   purge or a change of its filters. Flotilla reacts immediately. So no last delivery ends by ack_wait or a delayed -NAK.
# - With ack_policy all, the removal of an unacknowledged message makes NATS acknowledge all earlier ones. Flotilla keeps them.
# - NATS does not apply a first max_msgs_per_subject to the existing messages. Flotilla does, like NATS 2.15.
# - After a change of its filters, a consumer of NATS loses track of the unacknowledged messages that no longer match, and
#   of all removals if no filter is left.
# - Until a last_per_subject consumer has delivered its first messages, NATS miscounts them after a removal or an update, can
#   ignore an acknowledgement, and does not apply a new filter to them. With memory storage, it stalls if one of them is removed.
# - After a change to interest, NATS never removes what an existing consumer without acknowledgements receives. When a consumer is
#   deleted or changes its filter, NATS may keep earlier messages that no consumer needs.
# - A purge beyond the end makes NATS skip sequences. In Flotilla, a sequence is an offset.
# - A message's last attempt is alone in its batch in Flotilla, so that it cannot fail because of another message (decision 92).
#   A pull consumer with several deliveries therefore gets max_ack_pending 1.
# - NATS can lose track of a subject whose last message was deleted, and counts one delivery too few in the advisory for a
#   removed message.
# - A consumer of NATS keeps counting some messages that a purge with a filter, or an erasure, has removed.
# - A new filter applies from where a pull has last reached the end of the stream. In NATS, an empty pull with no_wait does not count.
# - A longer duplicate_window brings back ids that NATS has forgotten.
# - An update of a sealed stream must repeat deny_delete and deny_purge in NATS. In Flotilla, they stay set anyway.
# - A purge below the sequence 1 removes all messages in NATS, and none in Flotilla and NATS 2.15.
# - For Nats-Rollup: sub and Nats-Expected-Last-Subject-Sequence, NATS takes a published wildcard as a filter. Flotilla rejects
#   both.
# - NATS applies max_msgs and max_bytes before the rollup of a subject, and so removes messages that fit afterwards. Flotilla keeps them.
# - In an update of consumer_limits, NATS takes a missing limit as 0, which the existing consumers then violate.
# - After a change to interest, NATS keeps some acknowledged messages. Flotilla removes them.
# - At max_ack_pending, NATS keeps a pull with no_wait waiting even if it has no further message. Flotilla ends it.
# - NATS counts a redelivery that max_bytes has prevented. It also redelivers above a lowered max_ack_pending, and Flotilla waits.
# - Of two reasons to reject one publish or creation, the brokers may report different ones.
# - NATS accepts a change of deliver_group, but keeps delivering to the former group. Flotilla obeys it.


def is_rejection(arguments, response):
    description = (response or {}).get("error", {}).get("description", "")
    return any(field in REJECTED and field in description for field in arguments.get("config", arguments.get("changes", {})))


def is_ignored(path):
    return any(re.fullmatch(pattern, path) for pattern in IGNORED)
