"""The differences from RabbitMQ that the tests allow. The reference states those of the management API, and each KnownDifference."""
from differential.lockstep.exemptions import Exemption, KnownDifference

CONSUMER_COUNT = Exemption(r".*\.consumers", "A quorum queue's count of consumers leaves out cancelled ones and callers of basic.get.")
REDELIVERED_DEAD_LETTER = Exemption(r".*\.(is_dead_letter_redelivered|dead_letter_delivery_count)",
                                    "A quorum queue's dead letter is not marked as redelivered at first, and has no count.")
KEPT_CC = Exemption(r".*\.headers\.CC", "A dead-letter routing key removes the header CC, as RabbitMQ documents. RabbitMQ keeps it.")
ERROR_TEXT = Exemption(r".*\.headers\.flotilla-dead-error", "A dead letter can have a header with the cause of its last failure.")


def declare(queue, arguments, **flags):
    return ["declare_queue", dict(queue=queue, arguments=arguments, durable=True, **flags)]


def publish(label, queue="q0", **more):
    return ["publish", dict(exchange="", key=queue, label=label, **more)]


def get(queue="q0"):
    return ["get", dict(queue=queue, auto_ack=False)]


QUORUM = {"x-queue-type": "quorum"}
CONSUME = ["consume", dict(queue="q0", prefetch=1, auto_ack=False)]
CONSUME_WITHOUT_QOS = ["consume", dict(queue="q0", prefetch=None, auto_ack=False)]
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
    "If the consumer of an auto-delete queue loses its connection just after another connection has declared the queue, "
    "the queue keeps its messages for 30 s after that declaration.",
    [declare("q0", {}, auto_delete=True), CONSUME, declare("q0", {}, auto_delete=True, client=1), ["drop_connection", {}], publish("a"), get()])
QUORUM_PRIORITIES = KnownDifference(
    "A quorum queue delivers the priorities from 5 to 31 strictly, as in RabbitMQ 4.3.",
    [declare("q0", QUORUM), publish("a", priority=5), publish("b", priority=6), get()])
QUORUM_RETURN_ORDER = KnownDifference(
    "Messages that return to a quorum queue together, from several consumers or from basic.get, can be in another order than in RabbitMQ.",
    [declare("q0", QUORUM), *map(publish, "ab"), get(), CONSUME, ["drop_connection", {}], ["wait", dict(seconds=1)], get()])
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
    [declare("q0", {}), *map(publish, "ab"), get(), GLOBAL_PREFETCH, ["ack", dict(index=0)], CONSUME_WITHOUT_QOS])
GLOBAL_PREFETCH_WITHOUT_ACKS = KnownDifference(
    "A consumer with no-ack ignores a global prefetch, as the specification says. RabbitMQ stops it while other consumers have used that up.",
    [declare("q0", {}), GLOBAL_PREFETCH, ["occupy", dict(label="a")], publish("b"), ["consume", dict(queue="q0", prefetch=None, auto_ack=True)]])

# Only one of the brokers rejects these methods. Each notice is the beginning of a row in the reference.
QUORUM_LENGTH_LIMIT = KnownDifference(
    "Quorum queue: reject-publish | Accepts a message beyond the limit",
    [declare("q0", QUORUM | {"x-max-length": 1, "x-overflow": "reject-publish"}), *map(publish, "ab"), get(), get()])
QUORUM_CONDITIONAL_DELETION = KnownDifference(
    "Quorum queue: if-unused and if-empty | 540", [declare("q0", QUORUM), publish("a"), ["delete_queue", dict(queue="q0", if_unused=True)], get()])
QUORUM_GLOBAL_PREFETCH = KnownDifference(
    "Quorum queue: a global prefetch | 540",
    [declare("q0", QUORUM), publish("a"), GLOBAL_PREFETCH, CONSUME_WITHOUT_QOS])
QUORUM_GET_WHILE_SINGLE_ACTIVE = KnownDifference(
    "Quorum queue: basic.get with a single active consumer | 405", [declare("q0", QUORUM | {"x-single-active-consumer": True}), publish("a"), get()])
EMPTY_BUT_UNACKNOWLEDGED = KnownDifference(
    "if-empty while all messages are unacknowledged | Deletes the queue",
    [declare("q0", {}), publish("a"), get(), ["delete_queue", dict(queue="q0", if_empty=True)], get()])
FOREIGN_BINDING = KnownDifference(
    "Binding or unbinding another connection's exclusive queue, if the exchange or the binding does not exist | 404, or success",
    [declare("q1", {}, exclusive=True, client=1), declare("q0", {}), publish("a"), get(), ["unbind", dict(destination="q1", exchange="x0", key="")],
     get()])

KNOWN = [value for value in list(globals().values()) if isinstance(value, KnownDifference)]


def members(paths, names, notice):
    """Exempts the named members, at any depth, from the responses whose paths begin with one of `paths`."""
    return Exemption(r"\w+\.GET (%s).*\.body(\..*)?\.(%s)(\..*)?" % ("|".join(paths.split()), "|".join(names.split())), notice)


def responses(paths, notice):
    return Exemption(r"\w+\.GET (%s)\.(status|body).*" % "|".join(paths.split()), notice)


CLIENTS = r"connections channels consumers vhosts/\{v\}/(connections|channels)"
STATISTICS = "Figures about Erlang, a node's internals and past samples are absent, as are the rates of exchanges, channels and virtual hosts."
IDENTITY = "The product's name and version, the cluster's name, and the addresses, times and measurements are Flotilla's own."
MANAGEMENT = [
    members("overview", "churn_rates message_stats queue_totals object_totals listeners cluster_name product_name product_version", IDENTITY),
    members("cluster-name", "name", IDENTITY),
    members("definitions", "product_name product_version explanation original_cluster_name original_vhost_name rabbitmq_definition_format "
            "global_parameters", IDENTITY),
    members("nodes", "disk_free mem_limit mem_used sockets_used uptime", IDENTITY),
    members("health", "reason ports protocols", IDENTITY),
    members(CLIENTS, "connected_at port peer_port recv_oct send_oct ssl", IDENTITY),
    members("queues", r"\w+_details\.rate", IDENTITY),
    members("overview", "contexts crypto_lib_version erlang_version erlang_full_version sample_retention_policies enable_queue_totals "
            "is_op_policy_updating_enabled default_queue_type", STATISTICS),
    members("nodes", r"""\w+_details applications auth_mechanisms (channel|connection|queue)_(closed|created|declared|deleted) cluster_links
            config_files context_switches contexts crypto_lib_version db_dir disk_free_limit enabled_plugins erlang_(full_)?version exchange_types
            fd_(total|used) gc_\w+ io_\w+ log_files mem_calculation_strategy metrics_gc_queue_length mnesia_\w+ msg_store_\w+ net_ticktime os_pid
            proc_(total|used) processors queue_index_\w+ ra_open_file_metrics rabbitmq_version rates_mode run_queue sockets_total""", STATISTICS),
    members("queues", r"""garbage_collection reductions(_details)? memory idle_since internal(_owner)? open_files segments readers storage_version
            messages_(paged_out|persistent|(ready_|unacknowledged_)?ram|ready_(high|normal|returned)) incoming deliveries""", STATISTICS),
    members("exchanges", "message_stats incoming outgoing user_who_performed_action", STATISTICS),
    members(r"vhosts(?=\.|/\{v\}\.)", r"message_stats messages\w* (recv|send)_oct(_details)? protected_from_deletion", STATISTICS),
    members(CLIENTS, r"""garbage_collection reductions(_details)? message_stats (acks|messages)_uncommitted cached_segments pending_raft_commands
            idle_since user_who_performed_action (recv|send)_(cnt|oct_details|pend) auth_mechanism peer_cert_\w+ ssl_\w+""", STATISTICS),
    responses(r"config/effective nodes/\{n\}/memory auth/attempts/\{n\} queues/quorum/.*/status", STATISTICS),
    members("queues", r"""consumer_(details|capacity|utilisation) publishers head_message_timestamp message_bytes\w* members online
            owner_pid_details""", "A queue has no consumer_details, consumer_capacity, message_bytes, head_message_timestamp, members or online."),
    members("queues", r"message_stats leader messages_delayed messages_dlx \[stream\]\.consumers",
            "Every queue has leader and the members of the table above, which count in another way than RabbitMQ's."),
    Exemption(r"\w+\.GET queues/\{v\}/stream\.body\.consumers", "A stream has no such count."),
    members(r"queues/[^/]*\?disable_stats=true", "node state delivery_limit effective_policy_definition",
            "With disable_stats=true, a queue has no node and no state, and its other members keep their usual form."),
    responses(r"queues/\{v\}\?name=.* queues/\{v\}\?columns=.*", "name also filters a list without page, and columns can select a single argument."),
    members("bindings queues exchanges", "properties_key", "A binding's properties_key differs if it has arguments, or a space in its routing key."),
    members("exchanges", r"\[amq\.rabbitmq\.(trace|log)\] effective_policy_definition",
            "The exchanges amq.rabbitmq.* are missing, and an exchange with a policy has an effective_policy_definition."),
    members("overview", "exchange_types", "The lists of exchange types, feature flags, deprecated features and extensions have only what Flotilla has."),
    responses("feature-flags deprecated-features(/used)? extensions",
              "The lists of exchange types, feature flags, deprecated features and extensions have only what Flotilla has."),
    members(CLIENTS, r"client_properties\.(?!connection_name)\w+", "A connection's name is its id in Flotilla, and its client_properties have only"),
    Exemption(r"\w+\.GET connections/username/\{u\}\.body\.\[[^]]*\]\.(?!(name|vhost|user|node)$).*", "The connections of a user have all members."),
    members("consumers", r"activity_status arguments channel_details\.(state|vhost)", "A consumer has no arguments and no activity_status."),
    members("users definitions whoami", "password_hash is_internal_user", "A user's password_hash is a placeholder."),
    members("definitions", r"\[transient\] limits", "An export has no transient queues and no limits."),
    Exemption(r"\w+\.GET definitions(/\{v\})?\.body\.(vhosts\.\[\{v\}\]\.)?(description|tags|metadata\.default_queue_type)",
              "It has a virtual host's description and tags only in metadata, and its default queue type only if that was set."),
    responses(r"global-parameters parameters parameters/operator_policy/\{v\}",
              "The lists of parameters also lack the operator policies and the cluster's id."),
    responses(r"""all-configuration auth/hash_password/.* healthchecks/node/\{n\} connections/\{c\}/sessions
              health/checks/quorum-queues-without-elected-leaders/.*""",
              "/all-configuration, /auth/hash_password, /healthchecks/node/NAME, a connection's /sessions and the check "
              "quorum-queues-without-elected-leaders return 404."),
    responses(r"consumers/missing user-limits/missing definitions/missing queues/\{v\}/missing/bindings",
              "The consumers of a missing virtual host and the limits of a missing user are empty lists. A missing virtual host's definitions, and the bindings of a "
              "missing queue, are 404."),
]

FEATURES = [
    Exemption(r"features\.stream_errors: (consume exclusively|delete if (unused|empty))", "Stream: an exclusive consumer, and if-unused | Ignores them"),
    Exemption(r"features\.stream_routing: message \w+\.delivery_mode", "Stream: a message without delivery_mode | Gets the mode 1"),
    Exemption(r"features\.declarations: (classic with x-(dead-letter-strategy|delivery-limit)|quorum with x-max-priority)",
              "x-max-priority for a quorum queue; x-delivery-limit and x-dead-letter-strategy for a classic one | 406"),
    Exemption(r"features\.declarations: (classic with x-quorum-initial-group-size|quorum with x-queue-(mode|version))",
              "x-queue-mode and x-queue-version for a quorum queue; x-quorum-initial-group-size for a classic one | 406"),
]
