/* Parses and validates topic settings. One table lists all topic settings of Kafka 4.3, with Kafka's names,
 * types and syntax, and serves both protocols.
 *
 * The metadata stores values as text, exactly as they were set (settings.h); `struct topic_config`
 * holds the parsed result. All functions are pure and may be called on any thread. */
#ifndef CLUSTER_METADATA_TOPIC_CONFIG_H
#define CLUSTER_METADATA_TOPIC_CONFIG_H

#include "proto/contract.h"
#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TOPIC_CONFIG_ENTRIES_MAX = 64,       /* Limit on settings per topic and per request, without labels. */
    TOPIC_CONFIG_VALUE_MAX = 1024,       /* Limit on the length of a value, in bytes. */
    TOPIC_SUBJECTS_BYTES_MAX = 16 << 10, /* Replaces it for TOPIC_SUBJECTS. */
    TOPIC_COMPRESSION_PRODUCER = -1,
    TOPIC_RATIO_ONE = 1000000, /* A ratio is stored in millionths. */
};

/* The items of cleanup.policy. */
enum topic_cleanup { TOPIC_CLEANUP_DELETE = 1 << 0, TOPIC_CLEANUP_COMPACT = 1 << 1 };

/* The values of retention.discard. */
enum topic_discard { TOPIC_DISCARD_OLD, TOPIC_DISCARD_NEW, TOPIC_DISCARD_NEW_PER_SUBJECT };

/* The values of retention.policy: when the topic's queues remove a record. */
enum topic_retention { TOPIC_RETAIN_LIMITS, TOPIC_RETAIN_INTEREST, TOPIC_RETAIN_WORK_QUEUE };

/* The effective configuration of a topic: the built-in defaults, overridden by the cluster-wide ones
 * (defaults.h) and then by the topic's own settings. */
struct topic_config {
    uint32_t cleanup;        /* Bits of enum topic_cleanup. The retention limits apply only with DELETE. */
    int64_t retention_ms;    /* -1 means no limit. */
    int64_t retention_bytes; /* Limit per partition; a negative value means no limit. */
    uint64_t segment_bytes;
    uint64_t segment_ms;
    enum topic_retention retention_policy;
    uint32_t max_message_bytes;
    uint32_t min_insync_replicas;
    int32_t compression; /* An enum batch_codec value, or TOPIC_COMPRESSION_PRODUCER. */
    int32_t gzip_level;  /* Levels use Kafka's numbering; see topic_config_compression_level. */
    int32_t lz4_level;
    int32_t zstd_level;
    bool log_append_time;            /* True if message.timestamp.type is LogAppendTime. */
    int64_t timestamp_before_max_ms; /* INT64_MAX means no limit. */
    int64_t timestamp_after_max_ms;
    int64_t min_compaction_lag_ms;
    int64_t max_compaction_lag_ms; /* INT64_MAX means no limit. */
    int64_t delete_retention_ms;
    uint32_t min_dirty_ratio; /* From 0 to TOPIC_RATIO_ONE. */
    int64_t dedup_window_ms;  /* 0 if publishers' duplicates are stored. */
    bool is_migrating;        /* Only `flotilla migrate` may append (proto/kafka/migration.h). */
    /* These need the index by subject (topic_config_is_indexed). A negative limit means none. */
    bool captures_subjects; /* Derived from TOPIC_SUBJECTS. */
    bool counts_as_memory;  /* From RULE_COUNTS_MEMORY_SIZE; see stream_record_size. */
    bool republishes;       /* Derived from TOPIC_REPUBLISH. */
    bool allows_rollup;
    bool is_sealed;
    int64_t max_captured_bytes; /* Of one message. This limit and the next apply only if they are positive. */
    int64_t max_consumers;
    enum topic_discard discard;
    int64_t retention_messages;
    int64_t retention_subject_messages;
    /* The contract. Its subjects are text, which only the topic's settings hold. */
    enum contract_level key_validation;
    enum contract_level value_validation;
    bool checks_key_ids; /* Confluent's settings, which raise the level to CONTRACT_ID. */
    bool checks_value_ids;
    /* Remote storage. The local limits are -2 if they equal the other retention limits, and -1 for no limit.
     */
    bool wants_remote_storage;
    bool stops_remote_copy;         /* remote.log.copy.disable */
    bool deletes_remote_on_disable; /* remote.log.delete.on.disable */
    int64_t local_retention_ms;
    int64_t local_retention_bytes;
    /* This has no effect. */
    bool wants_unclean_election;
};

static inline bool topic_config_deletes(const struct topic_config *config)
{
    return (config->cleanup & TOPIC_CLEANUP_DELETE) != 0;
}

static inline bool topic_config_compacts(const struct topic_config *config)
{
    return (config->cleanup & TOPIC_CLEANUP_COMPACT) != 0;
}

/* Returns true if each replica keeps an index by subject, and the leader enforces all limits exactly. */
bool topic_config_is_indexed(const struct topic_config *config);

/* Returns true if the leader gives each record an exact time (proto/batch.h) after that of its predecessor.
 */
static inline bool topic_config_has_exact_times(const struct topic_config *config)
{
    return config->log_append_time && config->captures_subjects;
}

/* Returns true if the leaders move old records to the bucket. */
static inline bool topic_config_is_tiered(const struct topic_config *config)
{
    return config->wants_remote_storage && !config->stops_remote_copy && !topic_config_compacts(config) &&
           !topic_config_is_indexed(config);
}

enum topic_config_type {
    TOPIC_CONFIG_BOOLEAN,
    TOPIC_CONFIG_STRING,
    TOPIC_CONFIG_INT,
    TOPIC_CONFIG_LONG,
    TOPIC_CONFIG_RATIO, /* A decimal number from 0 to 1. */
    TOPIC_CONFIG_LIST,  /* A comma-separated list. */
};

enum topic_config_support {
    TOPIC_CONFIG_SUPPORTED,
    TOPIC_CONFIG_NO_EFFECT, /* The setting is validated, stored and described, but has no effect. */
    /* The setting has no effect and is described only if set. It is internal to Kafka or was removed in Kafka
     * 4.0. */
    TOPIC_CONFIG_UNLISTED,
    TOPIC_CONFIG_OWN, /* Kafka lacks the setting, so it is described only if set. */
};

struct topic_config_key {
    const char *name;
    const char *broker_name; /* Name of the Kafka broker setting that provides the default, or NULL. */
    enum topic_config_type type;
    const char *default_value;
    enum topic_config_support support;
    const char *help; /* A one-line description. */
    size_t text_max;  /* The limit in bytes if the value is free text, or 0. */
    /* The remaining fields are private. `min` and `max` give the range of a number or boolean. */
    int64_t min;
    int64_t max;
    const char *range_reason; /* Explains why the range is narrower than Kafka's; NULL if it is not. */
    /* Parses `text` into `value` and returns NULL, or returns a description of the problem. If this pointer
     * is NULL, the default parser for `type` is used. */
    const char *(*parse)(const char *text, int64_t *value);
    size_t field_offset; /* Offset of the setting's field in struct topic_config. */
    size_t field_size;   /* Size of the field, or 0 if the setting has none. */
};

#define TOPIC_CONFIG_DEDUP_WINDOW "dedup.window.ms"
#define TOPIC_SUBJECTS            "subjects" /* For these two, see topic_subjects.h. */
#define TOPIC_REPUBLISH           "subjects.republish"

/* Returns true if Kafka describes the setting also for a topic that does not set it. */
static inline bool topic_config_is_listed(const struct topic_config_key *key)
{
    return key->support != TOPIC_CONFIG_UNLISTED && key->support != TOPIC_CONFIG_OWN;
}

/* Returns all keys, in name order. */
const struct topic_config_key *topic_config_keys(size_t *count);
/* Returns the key with this name, or NULL if it is unknown. */
const struct topic_config_key *topic_config_key(const char *name);

/* Returns the limit on the value of a setting or a label, in bytes. */
size_t topic_config_value_max(const char *name);

void topic_config_defaults(struct topic_config *config);
/* Parses and validates a value. Returns 0 or ERR_INVALID_CONFIG. */
int topic_config_parse(const struct topic_config_key *key, const char *text, int64_t *value,
                       struct error *error);
/* Parses `value` and sets one key; a NULL value selects the default. Returns 0, or ERR_INVALID_CONFIG with
 * `config` unchanged. The error names the key, the value and the allowed values; for an unknown key, it
 * suggests the most similar name. A label (proto/label.h) is only checked. */
int topic_config_set(struct topic_config *config, const char *name, const char *value, struct error *error);
/* Checks the rules that involve several keys. Returns 0 or ERR_INVALID_CONFIG. */
int topic_config_check(const struct topic_config *config, struct error *error);
bool topic_config_equal(const struct topic_config *a, const struct topic_config *b);
/* Returns the compression level of the configured codec, in the form that codec_compress expects. */
int topic_config_compression_level(const struct topic_config *config);

enum topic_config_operation {
    TOPIC_CONFIG_SET = 0,
    TOPIC_CONFIG_APPEND = 1,   /* Adds the items that are not in the list yet. */
    TOPIC_CONFIG_SUBTRACT = 2, /* Removes items from the list. */
};
/* One change to a topic's settings. */
struct topic_config_entry {
    const char *name;
    const char *value; /* NULL restores the default. */
    enum topic_config_operation operation;
};

/* Writes the value that a key has after the operation to `result`, without validating it. A NULL `current`
 * means the default value. Returns 0, or ERR_INVALID_CONFIG if a list operation names a key
 * that is not a list, or if the result is too long. */
int topic_config_resolve(const char *name, const char *current, enum topic_config_operation operation,
                         const char *operand, char result[TOPIC_CONFIG_VALUE_MAX + 1], struct error *error);

enum { SCHEMA_SUBJECT_MAX = 255 }; /* Bytes in the name of a subject of the schema registry. */
bool schema_subject_name_is_valid(const char *name);

#endif
