/* Finds and parses the cluster-wide defaults. */
#include "node/cluster/metadata/defaults.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include "proto/util/nearest.h"
#include <string.h>

static const struct topic_config_key creation_keys[CREATION_DEFAULTS] = {
    [DEFAULT_AUTO_CREATE] = {.broker_name = "auto.create.topics.enable",
                             .type = TOPIC_CONFIG_BOOLEAN,
                             .max = true,
                             .help = "Whether a client that asks for a missing topic may create it"},
    [DEFAULT_REPLICAS] = {.broker_name = "default.replication.factor",
                          .type = TOPIC_CONFIG_INT,
                          .min = 1,
                          .max = PARTITION_REPLICAS_MAX,
                          .help = "Replicas of a new topic or queue, at most the number of nodes"},
    [DEFAULT_PARTITIONS] = {.broker_name = "num.partitions",
                            .type = TOPIC_CONFIG_INT,
                            .min = 1,
                            .max = TOPIC_PARTITIONS_MAX,
                            .help = "Partitions of a new topic"},
};

const struct topic_config_key *defaults_creation_key(enum creation_default which)
{
    return &creation_keys[which];
}

const struct topic_config_key *defaults_next_key(const struct topic_config_key *key)
{
    if (key == NULL || (key->name == NULL && key != &creation_keys[CREATION_DEFAULTS - 1])) {
        return key == NULL ? creation_keys : key + 1;
    }
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    for (key = key->name == NULL ? keys : key + 1; key < keys + count; key++) {
        if (key->broker_name != NULL) {
            return key;
        }
    }
    return NULL;
}

/* Kafka's synonyms in other units. As in Kafka, only the form in milliseconds can change at run time. */
static const struct {
    const char *name, *ms_name, *unit;
} time_synonyms[] = {
    {"log.retention.hours", "log.retention.ms", "an hour is 3600000"},
    {"log.retention.minutes", "log.retention.ms", "a minute is 60000"},
    {"log.roll.hours", "log.roll.ms", "an hour is 3600000"},
    {"log.roll.jitter.hours", "log.roll.jitter.ms", "an hour is 3600000"},
};

static int reject_unknown(const char *name, struct error *error)
{
    for (size_t i = 0; i < sizeof time_synonyms / sizeof time_synonyms[0]; i++) {
        if (strcmp(name, time_synonyms[i].name) == 0) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "%s is not a cluster-wide default; use %s, in which %s", name,
                             time_synonyms[i].ms_name, time_synonyms[i].unit);
        }
    }

    const char *names[DEFAULTS_MAX];
    size_t count = 0;
    for (const struct topic_config_key *key = NULL; (key = defaults_next_key(key)) != NULL;) {
        names[count++] = key->broker_name;
    }
    const struct topic_config_key *topic_key = topic_config_key(name);
    const char *nearest = topic_key != NULL ? topic_key->broker_name : nearest_name(name, names, count);
    if (nearest != NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "%.64s is not a cluster-wide default, did you mean %s?",
                         name, nearest);
    }
    return error_set(error, ERR_INVALID_CONFIG,
                     "%.64s cannot be changed at run time; `flotilla cluster config get --all` lists the "
                     "settings that can, and a node's own are in its configuration file",
                     name);
}

const struct topic_config_key *defaults_key(const char *name, struct error *error)
{
    for (const struct topic_config_key *key = NULL; (key = defaults_next_key(key)) != NULL;) {
        if (strcmp(key->broker_name, name) == 0) {
            return key;
        }
    }
    (void)reject_unknown(name, error);
    return NULL;
}

void defaults_init(struct defaults *d)
{
    d->settings = (struct settings){0};
    topic_config_defaults(&d->topic);
    for (size_t i = 0; i < CREATION_DEFAULTS; i++) {
        d->creation[i] = -1;
    }
}

void defaults_close(struct defaults *d)
{
    settings_clear(&d->settings);
}

static int parse_default(struct defaults *d, const struct topic_config_key *key, const char *text,
                         struct error *error)
{
    struct topic_config_key named = *key;
    named.name = key->broker_name; /* A rejection must use the name that the client sent. */
    int64_t value;
    int rc = topic_config_parse(&named, text, &value, error);
    if (rc == 0 && key->name != NULL) {
        return topic_config_set(&d->topic, key->name, text, error);
    }
    if (rc == 0) {
        d->creation[key - creation_keys] = value;
    }
    return rc;
}

int defaults_set(struct defaults *d, const char *name, const char *value, struct error *error)
{
    const struct topic_config_key *key = defaults_key(name, NULL);
    int rc = key != NULL ? parse_default(d, key, value, error) : 0;
    if (rc == 0 && (rc = settings_put(&d->settings, name, value)) != 0) {
        return error_set(error, rc, "%.64s: the settings are too long or too many", name);
    }
    return rc;
}

uint32_t defaults_for_creation(const struct defaults *d, enum creation_default which, uint32_t node_setting)
{
    return d->creation[which] >= 0 ? (uint32_t)d->creation[which] : node_setting;
}
