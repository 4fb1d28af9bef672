"""Scenarios for DescribeConfigs, AlterConfigs and IncrementalAlterConfigs."""
from differential.scenarios.common import INT32_MAX, INT64_MAX, config_list, create_topic, scenario, topic_configs
from differential.session import BROKER_RESOURCE, TOPIC_RESOURCE

SET, DELETE, APPEND, SUBTRACT = range(4)
BROKER_LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE = 8, 16, 32

# Values at and just beyond the limits of each topic setting.
TOPIC_SETTING_VALUES = {
    "cleanup.policy": ["delete", "compact", "compact,delete", "delete,delete", "", "DELETE", "other"],
    "compression.type": ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd", "none", "GZIP"],
    "compression.gzip.level": [-1, 0, 1, 9, 10],
    "compression.lz4.level": [0, 1, 17, 18],
    "compression.zstd.level": [-131073, -131072, 22, 23],
    "delete.retention.ms": [-1, 0, INT64_MAX],
    "file.delete.delay.ms": [-1, 0, INT64_MAX],
    "flush.messages": [0, 1, INT64_MAX],
    "flush.ms": [-1, 0, INT64_MAX],
    "follower.replication.throttled.replicas": ["", "*", "0:1,1:1", "x"],
    "index.interval.bytes": [-1, 0, INT32_MAX, INT32_MAX + 1],
    "leader.replication.throttled.replicas": ["", "*", "0:1,1:1", "x"],
    "local.retention.bytes": [-3, -2, -1, 1000],
    "local.retention.ms": [-3, -2, -1, 1000],
    "max.compaction.lag.ms": [0, 1, INT64_MAX],
    "max.message.bytes": [-1, 0, 1, INT32_MAX, INT32_MAX + 1],
    "message.downconversion.enable": ["true"],
    "message.format.version": ["3.0"],
    "message.timestamp.after.max.ms": [-1, 0, INT64_MAX],
    "message.timestamp.before.max.ms": [-1, 0, INT64_MAX],
    "message.timestamp.difference.max.ms": [INT64_MAX],
    "message.timestamp.type": ["CreateTime", "LogAppendTime", "createtime"],
    "min.cleanable.dirty.ratio": [-0.1, 0, 0.5, 1, 1.1, "x"],
    "min.compaction.lag.ms": [-1, 0, INT64_MAX],
    "min.insync.replicas": [0, 1, 2, INT32_MAX],
    "preallocate": ["true", "FALSE", "1"],
    "remote.log.copy.disable": ["true", "false"],
    "remote.log.delete.on.disable": ["true", "false"],
    "remote.storage.enable": ["true", "false"],
    "retention.bytes": [-2, -1, 0, INT64_MAX],
    "retention.ms": [-2, -1, 0, INT64_MAX, INT64_MAX + 1, " 5 ", "+5", "5.0", "1e3", "0x10", "5s", ""],
    "segment.bytes": [2**20 - 1, 2**20, INT32_MAX, INT32_MAX + 1],
    "segment.index.bytes": [3, 4, INT32_MAX],
    "segment.jitter.ms": [-1, 0, INT64_MAX],
    "segment.ms": [0, 1, INT64_MAX],
    "unclean.leader.election.enable": ["true", "false"],
}


def resource(name, resource_type=TOPIC_RESOURCE, **fields):
    return {"resource_type": resource_type, "resource_name": name, **fields}


@scenario("DescribeConfigs")
def describe_configs(s):
    def check(label, name, keys, resource_type=TOPIC_RESOURCE, repeat=1, view=None, **fields):
        s.check(label, {"resources": [resource(name, resource_type, configuration_keys=keys)] * repeat, **fields},
                view=view)

    topic = create_topic(s, configs={"retention.ms": "60000"}).name
    check("own and default setting", topic, ["retention.ms", "retention.bytes"])
    check("synonyms", topic, ["retention.bytes"], include_synonyms=True)
    check("unknown setting", topic, ["no.such.setting"])
    check("setting named twice", topic, ["retention.ms"] * 2)
    check("topic named twice", topic, ["retention.ms"], repeat=2)
    check("empty list of settings", topic, [], view=lambda r: any(c["name"] == "retention.ms" for c in r["results"][0]["configs"]))
    check("unknown topic", s.name("unknown"), None)
    check("invalid topic name", "a b", None)
    check("empty resource list", topic, None, repeat=0)
    check("this broker", "1", ["node.id"], BROKER_RESOURCE)
    check("cluster-wide broker defaults", "", ["num.partitions"], BROKER_RESOURCE)
    check("another broker", "2", None, BROKER_RESOURCE)
    check("broker id that is no number", "x", None, BROKER_RESOURCE)
    for label, resource_type in {"broker loggers": BROKER_LOGGER_RESOURCE, "client metrics": CLIENT_METRICS_RESOURCE,
                                 "group": GROUP_RESOURCE, "unknown": 99}.items():
        check(f"resource type {label}", "1", ["no.such.setting"], resource_type)


@scenario("DescribeConfigs", since=4)
def default_settings(s):
    for label, name, resource_type in (("default of", create_topic(s).name, TOPIC_RESOURCE), ("broker setting", "1", BROKER_RESOURCE),
                                       ("group setting", s.name("group"), GROUP_RESOURCE), ("logger", "1", BROKER_LOGGER_RESOURCE),
                                       ("client metrics setting", s.name("metrics"), CLIENT_METRICS_RESOURCE)):
        request = {"resources": [resource(name, resource_type, configuration_keys=None)], "include_documentation": True,
                   "include_synonyms": resource_type == TOPIC_RESOURCE}
        for config in s.call("DescribeConfigs", request)["results"][0]["configs"]:
            s.observe(f"{label} {config['name']}", config)


@scenario("AlterConfigs", "IncrementalAlterConfigs")
def alter_configs(s):
    def check(label, configs, name=None, resource_type=TOPIC_RESOURCE, repeat=1, **fields):
        changed = resource(topic if name is None else name, resource_type, configs=configs)
        s.check(label, {"resources": [changed] * repeat, **fields})

    topic = create_topic(s, configs={"retention.bytes": "1000000"}).name
    valid = config_list({"retention.ms": "60000"})
    check("valid", valid)
    check("validate only", config_list({"retention.ms": "1"}), validate_only=True)
    check("one valid and one invalid setting", config_list({"retention.ms": "2", "segment.ms": "x"}))
    if s.api == "IncrementalAlterConfigs":  # Kafka never responds to these as AlterConfigs requests.
        check("topic named twice", config_list({"retention.ms": "3"}), repeat=2)
        check("setting named twice", config_list({"retention.ms": "4"}) * 2)
    s.observe("resulting settings", topic_configs(s, topic))
    check("unknown setting", config_list({"no.such.setting": "1"}))
    check("null value", config_list({"retention.ms": None}))
    check("unknown topic", valid, s.name("unknown"))
    check("invalid topic name", valid, "a b")
    check("empty topic name", valid, "")
    check("empty resource list", valid, repeat=0)
    check("resource type broker", config_list({"log.retention.ms": "1"}), "1", BROKER_RESOURCE, validate_only=True)
    check("resource type unknown", valid, "x", 99)
    check("no settings", [])
    s.observe("no settings, result", topic_configs(s, topic))


@scenario("AlterConfigs", "IncrementalAlterConfigs")
def cluster_defaults(s):
    def check(label, configs, **fields):
        kept = config_list({"min.insync.replicas": "1"})  # Kafka does not allow a request to remove this default.
        s.check(f"defaults, {label}", {"resources": [resource("", BROKER_RESOURCE, configs=configs + kept)], **fields})

    def describe(label):
        for what, name, resource_type, key in (("topic", topic, TOPIC_RESOURCE, "segment.jitter.ms"),
                                               ("broker", "1", BROKER_RESOURCE, default),
                                               ("cluster", "", BROKER_RESOURCE, default)):
            request = {"resources": [resource(name, resource_type, configuration_keys=[key])], "include_synonyms": True}
            s.observe(f"defaults, {label}, {what}", s.call("DescribeConfigs", request))

    topic, default = create_topic(s).name, "log.roll.jitter.ms"
    check("valid", config_list({default: "7"}))
    check("validate only", config_list({default: "8"}), validate_only=True)
    check("invalid value", config_list({default: "x"}))
    check("static setting", config_list({"log.dirs": "/"}))
    describe("set")
    check("reset", [] if s.api == "AlterConfigs" else [{"name": default, "config_operation": DELETE, "value": None}])
    s.observe("defaults, reset, result", topic_configs(s, topic))


@scenario("IncrementalAlterConfigs")
def config_operations(s):
    def check(label, operation, name, value=None):
        change = {"name": name, "config_operation": operation, "value": value}
        s.check(label, {"resources": [resource(topic, configs=[change])]})

    topic = create_topic(s, configs={"retention.ms": "60000", "retention.bytes": "1000000"}).name
    check("delete", DELETE, "retention.ms")
    check("delete a default", DELETE, "segment.ms", "ignored")
    s.observe("delete, result", topic_configs(s, topic))
    check("delete an unknown setting", DELETE, "no.such.setting")
    check("append to a list", APPEND, "cleanup.policy", "delete")
    check("subtract from a list", SUBTRACT, "cleanup.policy", "compact")
    check("append to a number", APPEND, "retention.ms", "1")
    check("unknown operation", 9, "retention.ms", "1")


@scenario("IncrementalAlterConfigs", since=1)
def topic_setting_ranges(s):
    topic = create_topic(s).name
    for name, values in TOPIC_SETTING_VALUES.items():
        for value in values:
            s.check(f"{name}={value}",
                    {"resources": [resource(topic, configs=config_list({name: str(value)}))], "validate_only": True})
