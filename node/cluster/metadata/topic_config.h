/* The settings of a topic: one table of all topic settings of Kafka 4.3, for both protocols. Names, types and
 * syntax are Kafka's. Values are stored as text, exactly as they were set (topic_settings.c); this file
 * parses them. Pure functions, callable on any thread. */
#ifndef CLUSTER_METADATA_TOPIC_CONFIG_H
#define CLUSTER_METADATA_TOPIC_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TOPIC_CONFIG_ENTRIES_MAX = 64, /* per topic and per request */
    TOPIC_CONFIG_VALUE_MAX = 1024, /* bytes */
    TOPIC_COMPRESSION_PRODUCER = -1,
};

/* The effective configuration of a topic: the defaults, overridden by the topic's own settings. */
struct topic_config {
    bool cleanup_delete;     /* cleanup.policy contains "delete": the retention limits apply */
    int64_t retention_ms;    /* -1: no limit */
    int64_t retention_bytes; /* per partition; negative: no limit */
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint32_t max_message_bytes;
    uint32_t min_insync_replicas;
    int32_t compression; /* enum batch_codec, or TOPIC_COMPRESSION_PRODUCER */
    int32_t gzip_level;  /* in Kafka's numbering: see topic_config_compression_level */
    int32_t lz4_level;
    int32_t zstd_level;
    bool log_append_time;            /* message.timestamp.type=LogAppendTime */
    int64_t timestamp_before_max_ms; /* INT64_MAX: no limit */
    int64_t timestamp_after_max_ms;
    int64_t min_compaction_lag_ms; /* these two are only compared with each other */
    int64_t max_compaction_lag_ms;
};

enum topic_config_type {
    TOPIC_CONFIG_BOOLEAN,
    TOPIC_CONFIG_STRING,
    TOPIC_CONFIG_INT,
    TOPIC_CONFIG_LONG,
    TOPIC_CONFIG_RATIO, /* a decimal from 0 to 1 */
    TOPIC_CONFIG_LIST,  /* separated by commas */
};

enum topic_config_support {
    TOPIC_CONFIG_OBEYED,
    TOPIC_CONFIG_NO_EFFECT, /* validated, stored and described, but changes nothing */
    TOPIC_CONFIG_UNLISTED,  /* the same, but described only if set: internal to Kafka, or removed in 4.0 */
};

struct topic_config_key {
    const char *name;
    const char *broker_name; /* of Kafka's broker setting that provides the default; NULL: none */
    enum topic_config_type type;
    const char *default_value;
    enum topic_config_support support;
    const char *help; /* one line */
    /* Private from here. The range of a number or boolean: */
    int64_t min;
    int64_t max;
    const char *range_reason; /* why the range is narrower than Kafka's; NULL: it is not */
    /* Returns NULL and the value for the field, or the problem. NULL: `type` and the range suffice. */
    const char *(*parse)(const char *text, int64_t *value);
    size_t field_offset; /* in struct topic_config */
    size_t field_size;   /* 0: no field */
};

/* Returns all keys, in name order. */
const struct topic_config_key *topic_config_keys(size_t *count);
/* Returns NULL for an unknown name. */
const struct topic_config_key *topic_config_key(const char *name);

void topic_config_defaults(struct topic_config *config);
/* Sets one key from its text; NULL is the default. Returns 0, or ERR_INVALID_CONFIG with `config` unchanged
 * and a reason that names the key, the value and what is allowed; for an unknown key, the nearest name. */
int topic_config_set(struct topic_config *config, const char *name, const char *value, char *reason,
                     size_t reason_size);
/* Checks the rules that involve several keys. Returns 0, or ERR_INVALID_CONFIG with a reason. */
int topic_config_check(const struct topic_config *config, char *reason, size_t reason_size);
bool topic_config_equal(const struct topic_config *a, const struct topic_config *b);
/* Returns the level for codec_compress that belongs to config->compression. */
int topic_config_compression_level(const struct topic_config *config);

enum topic_config_operation {
    TOPIC_CONFIG_SET,
    TOPIC_CONFIG_APPEND,   /* adds the items that the list does not have yet */
    TOPIC_CONFIG_SUBTRACT, /* removes items from the list */
};
/* One change to a topic's settings. */
struct topic_config_entry {
    const char *name;
    const char *value; /* NULL: restores the default */
    enum topic_config_operation operation;
};

/* Writes to `result` the value that a key has after an operation with `operand`. `current` NULL is the
 * default. Does not validate the result. Returns 0, or ERR_INVALID_CONFIG with a reason if a list operation
 * names a key that is not a list, or if the result is too long. */
int topic_config_resolve(const char *name, const char *current, enum topic_config_operation operation,
                         const char *operand, char result[TOPIC_CONFIG_VALUE_MAX + 1], char *reason,
                         size_t reason_size);

#endif
