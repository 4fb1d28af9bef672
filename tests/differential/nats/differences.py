"""The differences from NATS that the test allows. Most are places where NATS 2.10 departs from its own rules.

Times, ids and the texts of errors are not compared. Where a consumer skips messages, its position may be any sequence of the gap,
so the next matching message is compared."""
from differential.lockstep.exemptions import Exemption, KnownDifference
from differential.nats.steps import HOUR_NS

# Fields of a configuration that Flotilla rejects with an error that names them.
REJECTED = ("mirror_direct", "placement", "first_seq")

# ---- exemptions ----

ALWAYS = frozenset({
    Exemption(r"response\.config\.num_replicas", "After a request for 0 or 1 replicas, the response has the cluster's default."),
    Exemption(r"response\.state\..*", "The response to a stream's change may count messages that the change removes."),
    Exemption(r"response\.during_update\..*", "The response to a consumer's update may count the deliveries that it causes."),
    Exemption(r"state\.unused_stream\.(first_seq|deleted|num_deleted)", "A new stream does not report the sequence 0 as deleted."),
    Exemption(r".*\.stream_seq_before_last", "Before its first delivery, a consumer of last messages may report another position."),
    Exemption(r".*\.consumer_seq_after_redelivery", "With ack_policy all, ack_floor has the consumer sequence of a message's first delivery."),
    Exemption(r".*\.after_last_delivery\..*", "A message whose deliveries are used up leaves num_redelivered, and ack_floor passes it."),
    Exemption(r".*\.pending_during_removal", "A delivery's pending count may leave out messages that are being removed."),
    Exemption(r"state\.deletion_advisories\.\d+\.deliveries", "The advisory for a removed message counts one delivery more, which is exact."),
    Exemption(r".*\.no_responders_subject", "The status 503 names the subject, as in later versions of NATS."),
})

# These apply from the step that causes them.
FLOOR_AFTER_PURGE = Exemption(r".*\.ack_floor\..*", "After a purge, ack_floor still follows the acknowledgements, and not the purged range.")
PURGE_ADVISORIES = Exemption(r"state\.deletion_advisories.*", "A purge of exactly one delivered message causes no advisory.")
REPEATED_TERM = Exemption(r"state\.advisories.*", "+TERM causes one advisory for a message, with the numbers of its last delivery, "
                                                  "and none if it is settled already.")
MISCOUNT = Exemption(r".*\.(num_pending|pending)|.*\.statuses.*", "Pending counts stay exact after a removal, so that an empty pull "
                                                                  "with no_wait ends with 404 instead of 408.")
NO_WAIT_AT_LIMIT = Exemption(r".*\.statuses.*", "At max_ack_pending, a pull with no_wait ends with a status if no message is left.")
TWO_REASONS = Exemption(r"response\.error\..*", "Of two reasons to reject a request, the error may name the other one.")
AFTER_ELECTION = Exemption(r"response\.purged|.*\.pending", "After an election, the count of purged messages and a delivery's "
                                                            "pending count can be too low.")
SEQUENCE_GAP = Exemption(r".*\.consumer_seq", "With ack_policy none, the consumer sequences can have a gap after the client's node has failed.")

# ---- known differences ----


def stream(**config):
    return ["create_stream", dict(config=config)]


def update(**changes):
    return ["update_stream", dict(changes=changes)]


def publish(subject="a", headers=()):
    return ["publish", dict(subject="@P." + subject, body=subject, headers=headers)]


def consumer(**config):
    return ["create_consumer", dict(consumer="c1", config=dict(durable_name="c1", ack_policy="explicit", ack_wait=HOUR_NS) | config)]


def pull(batch=5, **more):
    return ["pull", dict(consumer="c1", request=dict(batch=batch, **more))]


def acknowledge(body):
    return ["acknowledge", dict(consumer="c1", body=body)]


DELETE_LAST = ["delete_message", dict(back=0)]
WITH_ID = publish(headers={"Nats-Msg-Id": "1"})

ACK_ALL_REMOVAL = KnownDifference(
    "With ack_policy all, the messages before a removed one can still be redelivered. NATS acknowledges them.",
    [stream(), consumer(ack_policy="all"), publish(), publish(), pull(), DELETE_LAST, acknowledge("-NAK")])
FIRST_SUBJECT_LIMIT = KnownDifference(
    "A first max_msgs_per_subject also removes stored messages, as in NATS 2.15.",
    [stream(), publish(), publish(), update(max_msgs_per_subject=1)])
PURGE_BELOW_ONE = KnownDifference(
    "A purge with seq 1 removes nothing, as in NATS 2.15. NATS 2.10 removes everything.",
    [stream(), publish(), ["purge", dict(back=0)]])
PURGE_BEYOND_END = KnownDifference(
    "After a purge beyond the end, the next message gets the next sequence. NATS skips to that of the purge.",
    [stream(), ["purge", dict(back=-5)], publish()])
ROLLUP_AT_LIMIT = KnownDifference(
    "A full stream keeps its oldest message if the rollup of a subject makes space. NATS removes it first.",
    [stream(max_msgs=2, allow_rollup_hdrs=True), publish(), publish("b"), publish("b", {"Nats-Rollup": "sub"})])
CHANGE_TO_INTEREST = KnownDifference(
    "After a change to interest, the stream removes every message that no consumer needs any more. NATS keeps some.",
    [stream(), consumer(ack_policy="none"), update(retention="interest"), publish(), pull()])
LOST_SUBJECT = KnownDifference(
    "After the deletion of a subject's last message, the previous one is its last. NATS may find none.",
    [stream(), publish(), publish(), publish(), DELETE_LAST, publish("b"), ["get", dict(last_by_subj="@P.a")]])
START_AFTER_DELETION = KnownDifference(
    "A consumer that starts at a time gets no earlier message. In NATS it does, if all later ones were removed.",
    [stream(), publish(), publish(), DELETE_LAST, ["create_consumer", consumer(deliver_policy="by_start_time")[1] | dict(back=0)], pull()])
LAST_REMOVED = KnownDifference(
    "With deliver_policy last and no filter, a consumer starts at the last stored message. NATS skips it if a later one was removed.",
    [stream(), publish(), publish(), DELETE_LAST, consumer(deliver_policy="last"), pull()])
LAST_PER_SUBJECT = KnownDifference(
    "A last_per_subject consumer obeys new filters, removals and acknowledgements from its start. NATS may ignore them, or stall, "
    "until it has delivered the last message of each subject.",
    [stream(), publish(), publish("b"), *(consumer(deliver_policy="last_per_subject", filter_subject=s) for s in ("@P.>", "@P.b")), pull()])
LONGER_WINDOW = KnownDifference(
    "A longer duplicate_window also applies to ids that had left the shorter one, and reports their messages as duplicates.",
    [stream(), WITH_ID, ["expire", {}], WITH_ID])
STALE_PENDING = KnownDifference(
    "A removed message frees its place under max_ack_pending. After a change of filters, an erasure or a purge by filter, "
    "NATS may keep waiting for it.",
    [stream(), consumer(filter_subject="@P.a", max_ack_pending=1), publish(), pull(1), consumer(filter_subject="@P.b", max_ack_pending=1),
     DELETE_LAST, publish("b"), pull()])
USED_UP = KnownDifference(
    "A message whose deliveries are used up frees its place under max_ack_pending immediately. NATS waits until it could deliver it again.",
    [stream(), consumer(max_deliver=1, max_ack_pending=1), publish(), publish(), pull(), acknowledge('-NAK {"delay":%d}' % HOUR_NS)])
OVERSIZED_REDELIVERY = KnownDifference(
    "A redelivery that exceeds a pull's max_bytes keeps its turn. NATS puts it behind the other redeliveries.",
    [stream(), consumer(), publish(), publish(), pull(2), acknowledge("-NAK"), acknowledge("-NAK"), pull(max_bytes=10), pull()])

KNOWN = [value for value in list(globals().values()) if isinstance(value, KnownDifference)]
