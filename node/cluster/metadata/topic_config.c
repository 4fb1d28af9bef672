/* The table of topic settings, with their parsers and list operations. */
#include "node/cluster/metadata/topic_config.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/label.h"
#include "proto/util/nearest.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* ---- tokens and lists ---- */

/* A value or list item without the surrounding white space, which Kafka ignores. It is not NUL-terminated. */
struct config_token {
    const char *data;
    size_t size;
};

static struct config_token trimmed(const char *data, size_t size)
{
    while (size > 0 && (unsigned char)data[0] <= ' ') {
        data++;
        size--;
    }
    while (size > 0 && (unsigned char)data[size - 1] <= ' ') {
        size--;
    }
    return (struct config_token){data, size};
}

static struct config_token token_of(const char *text)
{
    return trimmed(text, strlen(text));
}

static bool token_equal(struct config_token a, struct config_token b)
{
    return a.size == b.size && memcmp(a.data, b.data, a.size) == 0;
}

static bool token_is(struct config_token token, const char *text)
{
    return token_equal(token, token_of(text));
}

/* Returns the cursor for list_next. A blank text is the empty list. */
static const char *list_begin(const char *text)
{
    return token_of(text).size > 0 ? text : NULL;
}

/* Reads the next item and advances the cursor. Returns false at the end. */
static bool list_next(const char **cursor, struct config_token *item)
{
    if (*cursor == NULL) {
        return false;
    }
    size_t size = strcspn(*cursor, ",");
    *item = trimmed(*cursor, size);
    *cursor = (*cursor)[size] == ',' ? *cursor + size + 1 : NULL;
    return true;
}

static bool list_contains(const char *list, struct config_token wanted)
{
    struct config_token item;
    for (const char *cursor = list_begin(list); list_next(&cursor, &item);) {
        if (token_equal(item, wanted)) {
            return true;
        }
    }
    return false;
}

/* ---- parsers: each returns NULL or a description of the problem ---- */

static const char out_of_range[] = "out of range";

static const char *parse_integer(const char *text, int64_t *value)
{
    struct config_token token = token_of(text);
    char *end;
    errno = 0;
    *value = strtoll(token.data, &end, 10);
    if (token.size == 0 || end != token.data + token.size) {
        return "not a whole number";
    }
    return errno == ERANGE ? out_of_range : NULL;
}

static const char *parse_boolean(const char *text, int64_t *value)
{
    struct config_token token = token_of(text);
    *value = token.size == strlen("true") && strncasecmp(token.data, "true", token.size) == 0;
    bool is_false = token.size == strlen("false") && strncasecmp(token.data, "false", token.size) == 0;
    return *value || is_false ? NULL : "allowed: true, false";
}

static const char *parse_ratio(const char *text, int64_t *value)
{
    struct config_token token = token_of(text);
    char *end;
    double ratio = strtod(token.data, &end);
    bool is_valid = token.size > 0 && end == token.data + token.size && ratio >= 0 && ratio <= 1;
    *value = is_valid ? (int64_t)(ratio * TOPIC_RATIO_ONE + 0.5) : 0;
    return is_valid ? NULL : "allowed: a number from 0 to 1";
}

static const char *parse_cleanup_policy(const char *text, int64_t *cleanup)
{
    struct config_token item;
    *cleanup = 0;
    for (const char *cursor = list_begin(text); list_next(&cursor, &item);) {
        if (token_is(item, "delete")) {
            *cleanup |= TOPIC_CLEANUP_DELETE;
        } else if (token_is(item, "compact")) {
            *cleanup |= TOPIC_CLEANUP_COMPACT;
        } else {
            return "allowed: delete, compact, the list \"compact,delete\", or an empty list to keep all "
                   "records";
        }
    }
    return NULL;
}

static const char *parse_compression(const char *text, int64_t *compression)
{
    struct config_token token = token_of(text);
    if (token_is(token, "producer") || token_is(token, "uncompressed")) {
        *compression = token_is(token, "producer") ? TOPIC_COMPRESSION_PRODUCER : BATCH_NONE;
        return NULL;
    }
    for (*compression = BATCH_NONE; *compression <= BATCH_ZSTD; ++*compression) {
        if (token_is(token, batch_codec_name((enum batch_codec)(*compression)))) {
            return NULL;
        }
    }
    return "allowed: producer, uncompressed, gzip, snappy, lz4, zstd";
}

static const char *parse_gzip_level(const char *text, int64_t *level)
{
    const char *problem = parse_integer(text, level);
    return problem == NULL && *level == 0 ? "allowed: 1 to 9, or -1 for the default" : problem;
}

static const char *parse_timestamp_type(const char *text, int64_t *log_append_time)
{
    *log_append_time = token_is(token_of(text), "LogAppendTime");
    return *log_append_time || token_is(token_of(text), "CreateTime") ? NULL
                                                                      : "allowed: CreateTime, LogAppendTime";
}

static const char *parse_validation(const char *text, int64_t *level)
{
    static const char *const names[] = {
        [CONTRACT_NONE] = "none", [CONTRACT_ID] = "id", [CONTRACT_PAYLOAD] = "payload"};
    for (*level = CONTRACT_NONE; *level <= CONTRACT_PAYLOAD; ++*level) {
        if (token_is(token_of(text), names[*level])) {
            return NULL;
        }
    }
    return "allowed: none, id, payload";
}

static const char *parse_retention_policy(const char *text, int64_t *policy)
{
    static const char *const names[] = {[TOPIC_RETAIN_LIMITS] = "limits",
                                        [TOPIC_RETAIN_INTEREST] = "interest",
                                        [TOPIC_RETAIN_WORK_QUEUE] = "workqueue"};
    for (*policy = TOPIC_RETAIN_LIMITS; *policy <= TOPIC_RETAIN_WORK_QUEUE; ++*policy) {
        if (token_is(token_of(text), names[*policy])) {
            return NULL;
        }
    }
    return "allowed: limits, interest, workqueue";
}

static const char *parse_discard(const char *text, int64_t *discard)
{
    static const char *const names[] = {[TOPIC_DISCARD_OLD] = "old",
                                        [TOPIC_DISCARD_NEW] = "new",
                                        [TOPIC_DISCARD_NEW_PER_SUBJECT] = "new-per-subject"};
    for (*discard = TOPIC_DISCARD_OLD; *discard <= TOPIC_DISCARD_NEW_PER_SUBJECT; ++*discard) {
        if (token_is(token_of(text), names[*discard])) {
            return NULL;
        }
    }
    return "allowed: old, new, new-per-subject";
}

static const char *parse_subject(const char *text, int64_t *value)
{
    *value = 0;
    return text[0] == '\0' || schema_subject_name_is_valid(text)
               ? NULL
               : "allowed: up to 255 bytes without control characters";
}

static const char *parse_text(const char *text, int64_t *value)
{
    (void)text;
    *value = 0;
    return NULL;
}

static bool is_partition_and_broker(struct config_token item)
{
    static const char digits[] = "0123456789";
    size_t first = strspn(item.data, digits);
    return item.data[first] == ':' && first + 1 + strspn(item.data + first + 1, digits) == item.size;
}

static const char *parse_replicas(const char *text, int64_t *value)
{
    struct config_token item;
    *value = 0;
    if (token_is(token_of(text), "*")) {
        return NULL;
    }
    for (const char *cursor = list_begin(text); list_next(&cursor, &item);) {
        if (item.size > 0 && !is_partition_and_broker(item)) {
            return "allowed: * or a list of PARTITION:BROKER";
        }
    }
    return NULL;
}

static const char *parse_format_version(const char *text, int64_t *value)
{
    struct config_token token = token_of(text);
    *value = 0;
    bool is_version = token.size > 0 && strspn(token.data, "0123456789.-IV") == token.size;
    return is_version ? NULL : "not a Kafka version such as 3.0-IV1";
}

/* ---- the table of settings ---- */

#define LONG_MAX_TEXT       "9223372036854775807"
#define BOOLEAN(text)       .type = TOPIC_CONFIG_BOOLEAN, .default_value = (text), .max = true
#define INT(text, from, to) .type = TOPIC_CONFIG_INT, .default_value = (text), .min = (from), .max = (to)
#define LONG(text, from)    .type = TOPIC_CONFIG_LONG, .default_value = (text), .min = (from), .max = INT64_MAX
#define PARSED(kind, text, parser)                                                                           \
    .type = TOPIC_CONFIG_##kind, .default_value = (text), .parse = (parser), .min = INT64_MIN,               \
    .max = INT64_MAX
#define TEXT(bytes) PARSED(STRING, "", parse_text), .text_max = (bytes)
#define FIELD(member)                                                                                        \
    .field_offset = offsetof(struct topic_config, member),                                                   \
    .field_size = sizeof(((struct topic_config *)0)->member)
#define SUPPORTED(member, text) FIELD(member), .support = TOPIC_CONFIG_SUPPORTED, .help = (text)
#define NO_EFFECT(reason)       .support = TOPIC_CONFIG_NO_EFFECT, .help = "No effect: " reason
#define OWN(text)               .support = TOPIC_CONFIG_OWN, .help = (text)
#define UNLISTED(reason)        .support = TOPIC_CONFIG_UNLISTED, .help = "No effect: " reason

#define ALWAYS_SYNCED "every write is synced before it is acknowledged"
#define OWN_INDEX     "the index adapts to the size of the segment"
#define ONE_FORMAT    "records are always stored and served in format 2"

/* Never narrow a setting's range: committed commands are validated again on every replay and must stay
 * valid. */
static const struct topic_config_key keys[] = {
    {"cleanup.policy", "log.cleanup.policy", PARSED(LIST, "delete", parse_cleanup_policy),
     SUPPORTED(cleanup, "delete: retention.ms and retention.bytes apply; compact: the latest record of each "
                        "key is kept; empty: all records are kept")},
    {"compression.gzip.level", "compression.gzip.level", INT("-1", -1, 9), .parse = parse_gzip_level,
     SUPPORTED(gzip_level, "Level for compression.type=gzip: 1 to 9, or -1 for the default of zlib")},
    {"compression.lz4.level", "compression.lz4.level", INT("9", 1, 17),
     SUPPORTED(lz4_level, "Level for compression.type=lz4: 1 to 17; 9 selects the fast compressor")},
    {"compression.type", "compression.type", PARSED(STRING, "producer", parse_compression),
     SUPPORTED(compression,
               "Codec of stored batches: producer (as sent), uncompressed, gzip, snappy, lz4, zstd")},
    {"compression.zstd.level", "compression.zstd.level", INT("3", -131072, 22),
     SUPPORTED(zstd_level, "Level for compression.type=zstd: -131072 to 22")},
    {"confluent.key.schema.validation", NULL, BOOLEAN("false"), FIELD(checks_key_ids),
     OWN("true: key.schema.validation is at least id")},
    {"confluent.value.schema.validation", NULL, BOOLEAN("false"), FIELD(checks_value_ids),
     OWN("true: value.schema.validation is at least id")},
    {TOPIC_CONFIG_DEDUP_WINDOW, NULL, LONG("0", 0), FIELD(dedup_window_ms), .support = TOPIC_CONFIG_OWN,
     .help = "Time within which a published message with a repeated id is dropped; 0: never"},
    {"delete.retention.ms", "log.cleaner.delete.retention.ms", LONG("86400000", 0),
     SUPPORTED(delete_retention_ms, "How long a tombstone stays readable after its first compaction")},
    {"file.delete.delay.ms", "log.segment.delete.delay.ms", LONG("60000", 0),
     NO_EFFECT("a segment is deleted as soon as it is no longer needed")},
    {"flush.messages", "log.flush.interval.messages", LONG(LONG_MAX_TEXT, 1), NO_EFFECT(ALWAYS_SYNCED)},
    {"flush.ms", "log.flush.interval.ms", LONG(LONG_MAX_TEXT, 0), NO_EFFECT(ALWAYS_SYNCED)},
    {"follower.replication.throttled.replicas", NULL, PARSED(LIST, "", parse_replicas),
     .support = TOPIC_CONFIG_SUPPORTED,
     .help = "Replicas that a move fills at their node's follower.replication.throttled.rate"},
    {"index.interval.bytes", "log.index.interval.bytes", INT("4096", 0, INT32_MAX), NO_EFFECT(OWN_INDEX)},
    {"internal.segment.bytes", NULL, INT("0", INT32_MIN, INT32_MAX), UNLISTED("use segment.bytes")},
    {"key.schema.subject", NULL, PARSED(STRING, "", parse_subject),
     OWN("Subject whose schemas the keys must match; empty: TOPIC-key")},
    {"key.schema.validation", NULL, PARSED(STRING, "none", parse_validation), FIELD(key_validation),
     OWN("Check of keys against the subject: none, id or payload")},
    {"leader.replication.throttled.replicas", NULL, PARSED(LIST, "", parse_replicas),
     .support = TOPIC_CONFIG_SUPPORTED,
     .help = "Replicas that a move copies from at their node's leader.replication.throttled.rate"},
    {"local.retention.bytes", "log.local.retention.bytes", LONG("-2", -2),
     SUPPORTED(
         local_retention_bytes,
         "With remote storage, the size of a partition on each disk; -2: retention.bytes; -1: no limit")},
    {"local.retention.ms", "log.local.retention.ms", LONG("-2", -2),
     SUPPORTED(
         local_retention_ms,
         "With remote storage, the age at which records leave the disks; -2: retention.ms; -1: no limit")},
    {"max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", LONG(LONG_MAX_TEXT, 1),
     SUPPORTED(max_compaction_lag_ms,
               "Age at which a record is compacted regardless of min.cleanable.dirty.ratio")},
    {"max.message.bytes", "message.max.bytes", INT("1048588", 0, INT32_MAX),
     SUPPORTED(max_message_bytes,
               "Largest record batch, after compression; values above 67108864 act as 67108864")},
    {"message.downconversion.enable", NULL, BOOLEAN("true"), UNLISTED(ONE_FORMAT)},
    {"message.format.version", NULL, PARSED(STRING, "3.0-IV1", parse_format_version), UNLISTED(ONE_FORMAT)},
    {"message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", LONG("3600000", 0),
     SUPPORTED(timestamp_after_max_ms, "How far a CreateTime timestamp may be ahead of the broker's time")},
    {"message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", LONG(LONG_MAX_TEXT, 0),
     SUPPORTED(timestamp_before_max_ms, "How far a CreateTime timestamp may be behind the broker's time")},
    {"message.timestamp.difference.max.ms", NULL, LONG(LONG_MAX_TEXT, INT64_MAX),
     .range_reason = "use message.timestamp.before.max.ms and message.timestamp.after.max.ms",
     UNLISTED("replaced by message.timestamp.before.max.ms and message.timestamp.after.max.ms")},
    {"message.timestamp.type", "log.message.timestamp.type",
     PARSED(STRING, "CreateTime", parse_timestamp_type),
     SUPPORTED(log_append_time,
               "Source of record timestamps: CreateTime (producer) or LogAppendTime (leader)")},
    {MIGRATION_END, NULL, LONG("-1", -1),
     OWN("Set by `flotilla migrate`: the sum of the end offsets at the cutover")},
    {MIGRATION_SETTING, NULL, BOOLEAN("false"), FIELD(is_migrating),
     OWN("true: only `flotilla migrate` appends, and retention and compaction wait")},
    {MIGRATION_SOURCE, NULL, TEXT(TOPIC_CONFIG_VALUE_MAX),
     OWN("Set by `flotilla migrate`: the id of the source cluster")},
    {"min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", PARSED(RATIO, "0.5", parse_ratio),
     SUPPORTED(min_dirty_ratio, "Share of a partition that must be uncompacted before a compaction starts")},
    {"min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", LONG("0", 0),
     SUPPORTED(min_compaction_lag_ms, "Age below which a record is not compacted")},
    {"min.insync.replicas", "min.insync.replicas", INT("1", 1, INT32_MAX),
     SUPPORTED(min_insync_replicas, "In-sync replicas required for acks=all, capped at the replica count; a "
                                    "majority is always required")},
    {"preallocate", "log.preallocate", BOOLEAN("false"),
     NO_EFFECT("segments are always preallocated in steps")},
    {"remote.log.copy.disable", NULL, BOOLEAN("false"),
     SUPPORTED(stops_remote_copy,
               "true: no more records move to the bucket, and those that are there stay readable")},
    {"remote.log.delete.on.disable", NULL, BOOLEAN("false"),
     SUPPORTED(deletes_remote_on_disable,
               "true: remote.storage.enable=false deletes the records that only the bucket has")},
    {"remote.storage.enable", NULL, BOOLEAN("false"),
     SUPPORTED(
         wants_remote_storage,
         "true: records beyond local.retention.ms or local.retention.bytes are kept only in the bucket")},
    {"retention.bytes", "log.retention.bytes", LONG("-1", INT64_MIN),
     SUPPORTED(retention_bytes,
               "Size of a partition above which its oldest segments are deleted; -1: no limit")},
    {"retention.discard", NULL, PARSED(STRING, "old", parse_discard), FIELD(discard),
     OWN("At a limit on messages or bytes: old (delete the oldest), new (reject), or new-per-subject")},
    {"retention.messages", NULL, LONG("-1", -1), FIELD(retention_messages),
     OWN("Messages that a partition keeps; -1: no limit")},
    {"retention.ms", "log.retention.ms", LONG("604800000", -1),
     SUPPORTED(retention_ms, "Age at which records are deleted; -1: no limit")},
    {"retention.policy", NULL, PARSED(STRING, "limits", parse_retention_policy), FIELD(retention_policy),
     OWN("limits; interest: a record is removed once no attached queue needs it; workqueue: once one "
         "acknowledges it")},
    {"retention.rollup", NULL, BOOLEAN("false"), FIELD(allows_rollup),
     OWN("true: a rollup header deletes the earlier messages of its subject or partition")},
    {"retention.subject.messages", NULL, LONG("-1", -1), FIELD(retention_subject_messages),
     OWN("Messages that a partition keeps of each subject (routing key); -1: no limit")},
    {"saved.retention.bytes", NULL, LONG("-1", -1),
     OWN("The retention.bytes that returns when no policy limits the topic's stream; -1: none")},
    {"saved.retention.ms", NULL, LONG("-1", -1),
     OWN("The retention.ms that returns when no policy limits the topic's stream; -1: none")},
    {"segment.bytes", "log.segment.bytes", INT("268435456", 65536, INT32_MAX),
     SUPPORTED(segment_bytes, "Size at which a new segment file is started; at least 65536")},
    {"segment.index.bytes", "log.index.size.max.bytes", INT("10485760", 4, INT32_MAX), NO_EFFECT(OWN_INDEX)},
    {"segment.jitter.ms", "log.roll.jitter.ms", LONG("0", 0),
     NO_EFFECT("segments roll at exactly segment.ms")},
    {"segment.ms", "log.roll.ms", LONG("604800000", 1),
     SUPPORTED(segment_ms, "Age at which a new segment file is started")},
    {TOPIC_SUBJECTS, NULL, TEXT(TOPIC_SUBJECTS_BYTES_MAX),
     OWN("Patterns of the subjects whose messages the topic stores, separated by spaces")},
    {"subjects.max.consumers", NULL, LONG("-1", -1), FIELD(max_consumers),
     OWN("Attached queues with the rule claims-subjects; -1: no limit")},
    {"subjects.max.message.bytes", NULL, LONG("-1", -1), FIELD(max_captured_bytes),
     OWN("Largest message that the topic stores from its subjects; -1: no limit")},
    {TOPIC_REPUBLISH, NULL, TEXT(4096),
     OWN("SOURCE DESTINATION: stored messages that match the first are published to the second")},
    {"subjects.sealed", NULL, BOOLEAN("false"), FIELD(is_sealed),
     OWN("true: the topic stores no more messages from its subjects")},
    {"unclean.leader.election.enable", "unclean.leader.election.enable", BOOLEAN("false"),
     FIELD(wants_unclean_election),
     NO_EFFECT("a replica that lacks acknowledged records never becomes leader")},
    {"value.schema.subject", NULL, PARSED(STRING, "", parse_subject),
     OWN("Subject whose schemas the values must match; empty: TOPIC-value")},
    {"value.schema.validation", NULL, PARSED(STRING, "none", parse_validation), FIELD(value_validation),
     OWN("Check of values against the subject: none, id or payload")},
};

enum { KEY_COUNT = sizeof keys / sizeof keys[0] };
_Static_assert(sizeof keys / sizeof keys[0] <= TOPIC_CONFIG_ENTRIES_MAX,
               "a topic must be able to set every setting");

const struct topic_config_key *topic_config_keys(size_t *count)
{
    *count = KEY_COUNT;
    return keys;
}

const struct topic_config_key *topic_config_key(const char *name)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        if (strcmp(keys[i].name, name) == 0) {
            return &keys[i];
        }
    }
    return NULL;
}

size_t topic_config_value_max(const char *name)
{
    const struct topic_config_key *key = topic_config_key(name);
    if (key != NULL && key->text_max > 0) {
        return key->text_max;
    }
    return label_key(name) != NULL ? LABEL_VALUE_MAX : TOPIC_CONFIG_VALUE_MAX;
}

/* ---- setting values ---- */

static int reject_unknown(const char *name, struct error *error)
{
    const char *names[KEY_COUNT];
    for (size_t i = 0; i < KEY_COUNT; i++) {
        names[i] = keys[i].name;
    }
    const char *nearest = nearest_name(name, names, KEY_COUNT);
    if (nearest != NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "unknown setting %.64s, did you mean %s?", name, nearest);
    }
    return error_set(error, ERR_INVALID_CONFIG,
                     "unknown setting %.64s; `flotilla topic describe --all` lists the settings", name);
}

static int reject_value(const struct topic_config_key *key, const char *text, const char *problem,
                        struct error *error)
{
    if (problem != out_of_range) {
        return error_set(error, ERR_INVALID_CONFIG, "%s=%.64s: %s", key->name, text, problem);
    }
    if (key->range_reason != NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "%s=%.64s: not supported: %s", key->name, text,
                         key->range_reason);
    }
    return error_set(error, ERR_INVALID_CONFIG, "%s=%.64s: out of range, allowed: %" PRId64 " to %" PRId64,
                     key->name, text, key->min, key->max);
}

static const char *parse(const struct topic_config_key *key, const char *text, int64_t *value)
{
    const char *problem;
    if (key->parse != NULL) {
        problem = key->parse(text, value);
    } else if (key->type == TOPIC_CONFIG_BOOLEAN) {
        problem = parse_boolean(text, value);
    } else {
        problem = parse_integer(text, value);
    }

    return problem == NULL && (*value < key->min || *value > key->max) ? out_of_range : problem;
}

static void store(struct topic_config *config, const struct topic_config_key *key, int64_t value)
{
    void *field = (char *)config + key->field_offset;
    if (key->field_size == sizeof(bool)) {
        *(bool *)field = value != 0;
    } else if (key->field_size == sizeof(int32_t)) {
        *(int32_t *)field = (int32_t)value;
    } else if (key->field_size == sizeof(int64_t)) {
        *(int64_t *)field = value;
    }
}

int topic_config_parse(const struct topic_config_key *key, const char *text, int64_t *value,
                       struct error *error)
{
    const char *problem = parse(key, text, value);
    return problem != NULL ? reject_value(key, text, problem, error) : 0;
}

int topic_config_set(struct topic_config *config, const char *name, const char *value, struct error *error)
{
    if (label_key(name) != NULL) {
        return value != NULL ? label_usage_add(&(struct label_usage){0}, name, value, error) : 0;
    }

    const struct topic_config_key *key = topic_config_key(name);
    if (key == NULL) {
        return reject_unknown(name, error);
    }
    int64_t parsed;
    int rc = topic_config_parse(key, value != NULL ? value : key->default_value, &parsed, error);
    if (rc == 0) {
        store(config, key, parsed);
    }
    return rc;
}

void topic_config_defaults(struct topic_config *config)
{
    *config = (struct topic_config){0};
    for (size_t i = 0; i < KEY_COUNT; i++) {
        int64_t value;
        (void)parse(&keys[i], keys[i].default_value, &value);
        store(config, &keys[i], value);
    }
}

static bool has_indexed_setting(const struct topic_config *config)
{
    return config->retention_messages >= 0 || config->retention_subject_messages >= 0 ||
           config->discard != TOPIC_DISCARD_OLD || config->allows_rollup;
}

bool topic_config_is_indexed(const struct topic_config *config)
{
    return (config->captures_subjects || has_indexed_setting(config)) && !topic_config_compacts(config);
}

int topic_config_check(const struct topic_config *config, struct error *error)
{
    if (has_indexed_setting(config) && config->cleanup != TOPIC_CLEANUP_DELETE) {
        return error_set(
            error, ERR_INVALID_CONFIG,
            "retention.messages, retention.subject.messages, retention.discard and retention.rollup need "
            "cleanup.policy=delete");
    }
    if (config->retention_policy != TOPIC_RETAIN_LIMITS &&
        (topic_config_compacts(config) || config->is_migrating)) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "a topic that is compacted or being migrated needs retention.policy=limits");
    }
    if (config->min_compaction_lag_ms <= config->max_compaction_lag_ms) {
        return 0;
    }
    return error_set(error, ERR_INVALID_CONFIG,
                     "min.compaction.lag.ms=%" PRId64 " must not exceed max.compaction.lag.ms=%" PRId64,
                     config->min_compaction_lag_ms, config->max_compaction_lag_ms);
}

bool topic_config_equal(const struct topic_config *a, const struct topic_config *b)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        size_t offset = keys[i].field_offset;
        if (memcmp((const char *)a + offset, (const char *)b + offset, keys[i].field_size) != 0) {
            return false;
        }
    }
    return a->captures_subjects == b->captures_subjects && a->counts_as_memory == b->counts_as_memory &&
           a->republishes == b->republishes;
}

int topic_config_compression_level(const struct topic_config *config)
{
    /* Kafka uses these numbers for the codec's default level, whereas codec_compress uses 0. */
    enum { GZIP_DEFAULT = -1, LZ4_DEFAULT = 9 };
    switch (config->compression) {
    case BATCH_GZIP:
        return config->gzip_level == GZIP_DEFAULT ? 0 : config->gzip_level;
    case BATCH_LZ4:
        return config->lz4_level == LZ4_DEFAULT ? 0 : config->lz4_level;
    case BATCH_ZSTD:
        return config->zstd_level;
    default:
        return 0;
    }
}

/* ---- list operations ---- */

/* Appends to `list` the items of `source` that are not in `excluded`. Returns false if they do not fit. */
static bool list_add(char list[TOPIC_CONFIG_VALUE_MAX + 1], const char *source, const char *excluded)
{
    struct config_token item;
    for (const char *cursor = list_begin(source); list_next(&cursor, &item);) {
        if (list_contains(excluded, item)) {
            continue;
        }
        size_t used = strlen(list);
        size_t left = TOPIC_CONFIG_VALUE_MAX + 1 - used;
        if ((size_t)snprintf(list + used, left, "%s%.*s", used > 0 ? "," : "", (int)item.size, item.data) >=
            left) {
            return false;
        }
    }
    return true;
}

int topic_config_resolve(const char *name, const char *current, enum topic_config_operation operation,
                         const char *operand, char result[TOPIC_CONFIG_VALUE_MAX + 1], struct error *error)
{
    const struct topic_config_key *key = topic_config_key(name);
    if (key == NULL) {
        return reject_unknown(name, error);
    }
    if (operation != TOPIC_CONFIG_SET && key->type != TOPIC_CONFIG_LIST) {
        return reject_value(key, operand, "APPEND and SUBTRACT need a setting that is a list", error);
    }
    const char *before = current != NULL ? current : key->default_value;
    bool fits;
    result[0] = '\0';
    if (operation == TOPIC_CONFIG_APPEND) {
        fits = list_add(result, before, "") && list_add(result, operand, result);
    } else if (operation == TOPIC_CONFIG_SUBTRACT) {
        fits = list_add(result, before, operand);
    } else {
        fits = snprintf(result, TOPIC_CONFIG_VALUE_MAX + 1, "%s", operand) <= TOPIC_CONFIG_VALUE_MAX;
    }
    return fits ? 0 : reject_value(key, operand, "the value would be too long", error);
}

bool schema_subject_name_is_valid(const char *name)
{
    size_t size = 0;
    while ((unsigned char)name[size] >= ' ' && name[size] != '\x7f')
        size++;
    return name[size] == '\0' && size > 0 && size <= SCHEMA_SUBJECT_MAX;
}
