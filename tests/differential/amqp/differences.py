"""The differences from RabbitMQ that the tests allow. docs/reference/amqp.md also lists the methods that only one of the brokers rejects."""
from lockstep.exemptions import Exemption, KnownDifference

CONSUMER_COUNT = Exemption(r".*\.consumers", "A quorum queue's count of consumers leaves out cancelled ones and callers of basic.get.")
REDELIVERED_DEAD_LETTER = Exemption(r".*\.is_dead_letter_redelivered", "A quorum queue's dead letter is not marked as redelivered at first.")
DELIVERY_COUNTS = Exemption(r".*\.headers\.x-(acquired|delivery)-count", "A redelivery from any queue has both of these headers.")
ERROR_TEXT = Exemption(r".*\.headers\.flotilla-dead-error", "A dead letter can have a header with the cause of its last failure.")


def declare(queue, arguments, **flags):
    return ["declare_queue", dict(queue=queue, arguments=arguments, durable=True, **flags)]


def publish(label, queue="q0", **more):
    return ["publish", dict(exchange="", key=queue, label=label, **more)]


def get(queue="q0"):
    return ["get", dict(queue=queue, auto_ack=False)]


QUORUM = {"x-queue-type": "quorum"}
CONSUME = ["consume", dict(queue="q0", prefetch=1, auto_ack=False)]
GLOBAL_PREFETCH = ["set_global_prefetch", dict(count=1)]
REJECT = ["reject", dict(index=0, requeue=False)]

FULL_TARGET = KnownDifference(
    "A dead letter whose target is full and has reject-publish arrives once there is space. RabbitMQ drops it.",
    [declare("q0", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q1"}),
     declare("q1", {"x-max-length": 1, "x-overflow": "reject-publish"}), publish("a", "q1"), publish("b"), get(), REJECT,
     ["consume", dict(queue="q1", prefetch=0, auto_ack=True)], ["wait", dict(seconds=3)]])
REQUEUE_WHEN_FULL = KnownDifference(
    "If several messages are requeued at once into a classic queue with drop-head, or its single active consumer ends, waiting consumers "
    "can get some that RabbitMQ drops.",
    [declare("q0", {"x-max-length": 1}), ["consume", dict(queue="q0", prefetch=3, auto_ack=False)], *map(publish, "abc"), ["recover", {}]])
DECLARED_AGAIN = KnownDifference(
    "An auto-delete queue keeps its messages for 30 s after another connection has declared it, if its consumer then loses its connection.",
    [declare("q0", {}, auto_delete=True), CONSUME, declare("q0", {}, auto_delete=True, client=1), ["drop_connection", {}], publish("a"), get()])
QUORUM_PRIORITIES = KnownDifference(
    "A quorum queue delivers strictly by 32 priorities, as in RabbitMQ 4.3. RabbitMQ 4.2 has two.",
    [declare("q0", QUORUM), publish("a", priority=1), publish("b", priority=2), get()])
TIME_OF_EXPIRY = KnownDifference(
    "An expired message behind others can leave the queue, and its count and length limit, at another time than in RabbitMQ.",
    [declare("q0", {"x-max-priority": 2, "x-max-length": 1}), publish("a", priority=2), publish("b", expiration="0"), get()])
ROUTED_AT_COMMIT = KnownDifference(
    "A transaction's messages are routed at the commit, which also reports a missing exchange. RabbitMQ routes them when they are published.",
    [["close_channel", dict(is_transactional=True)], publish("a"), declare("q0", {}), CONSUME, ["commit", {}]])
GLOBAL_PREFETCH_REMOVED = KnownDifference(
    "A global prefetch stays when the channel sets one for each consumer. RabbitMQ removes it, although its documentation says that both apply.",
    [declare("q0", {}), GLOBAL_PREFETCH, *map(publish, "ab"), ["consume", dict(queue="q0", prefetch=3, auto_ack=False)]])
GLOBAL_PREFETCH_AFTER_GET = KnownDifference(
    "Messages from basic.get never count against a global prefetch. RabbitMQ counts earlier ones, even after their acknowledgement, which can stop "
    "the channel's consumers for good.",
    [declare("q0", {}), *map(publish, "ab"), get(), GLOBAL_PREFETCH, ["ack", dict(index=0)], CONSUME])
GLOBAL_PREFETCH_WITHOUT_ACKS = KnownDifference(
    "A consumer with no-ack ignores a global prefetch, as the specification says. RabbitMQ stops it while other consumers have used that up.",
    [declare("q0", {}), GLOBAL_PREFETCH, ["occupy", dict(label="a")], publish("b"), ["consume", dict(queue="q0", prefetch=0, auto_ack=True)]])

KNOWN = [value for value in list(globals().values()) if isinstance(value, KnownDifference)]
