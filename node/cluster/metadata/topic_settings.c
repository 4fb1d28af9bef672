/* Derives a topic's configuration from its own settings and the cluster-wide defaults. */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

const char *topic_setting(const struct topic_meta *topic, const char *name)
{
    const char *value = settings_get(&topic->settings, name);
    /* Kafka's tools expect this value. An internal topic does keep the latest state of each key, but in its
     * snapshot (partition/internal_topic.h). */
    return value == NULL && topic->internal && !topic_holds_events(topic) &&
                   strcmp(name, "cleanup.policy") == 0
               ? "compact"
               : value;
}

static bool follows_defaults(const struct topic_meta *topic)
{
    return topic == NULL || (!topic->internal && topic->queue_id == 0);
}

const char *topic_cluster_default(const struct metadata *m, const struct topic_meta *topic,
                                  const struct topic_config_key *key)
{
    return key->broker_name != NULL && follows_defaults(topic)
               ? settings_get(&m->defaults.settings, key->broker_name)
               : NULL;
}

/* The configuration of a private topic is not stored, because all of them have the same. The queue deletes
 * its records, and the leader's timestamps decide when they expire. */
static void configure_private(struct topic_config *config)
{
    /* A dead letter or a batch adds headers to a message of the largest size. */
    enum { OVERHEAD_BYTES = 1 << 20 };
    config->log_append_time = true;
    config->cleanup = TOPIC_CLEANUP_DELETE;
    config->retention_ms = config->retention_bytes = -1;
    config->segment_bytes = 16 << 20;
    config->max_message_bytes = MESSAGE_BODY_MAX + MESSAGE_HEADER_BYTES_MAX + OVERHEAD_BYTES;
}

struct topic_config topic_effective_config(const struct topic_meta *topic, const struct settings *settings,
                                           const struct defaults *defaults)
{
    struct topic_config config = defaults->topic;
    if (!follows_defaults(topic)) {
        topic_config_defaults(&config);
    }
    for (size_t i = 0; i < settings->count; i++) {
        /* This fails only for keys from a newer version, which this binary ignores. */
        (void)topic_config_set(&config, settings->names[i], settings->values[i], NULL);
    }
    config.captures_subjects = settings_get_text(settings, TOPIC_SUBJECTS) != NULL;
    config.counts_as_memory = (topic->management.rules & RULE_COUNTS_MEMORY_SIZE) != 0;
    config.republishes = config.captures_subjects && settings_get_text(settings, TOPIC_REPUBLISH) != NULL;
    if (topic->queue_id != 0) {
        configure_private(&config);
    }
    return config;
}

int tables_put_settings(struct settings *settings, Flotilla__TopicConfigRecord *const *records, size_t count)
{
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        const struct topic_config_key *key = topic_config_key(records[i]->name);
        int64_t value;
        rc = key != NULL ? topic_config_parse(key, records[i]->value, &value, NULL) : 0;
        if (rc == 0) {
            rc = settings_put(settings, records[i]->name, records[i]->value);
        }
    }
    return rc;
}

void tables_set_author(Flotilla__Author **stored, const Flotilla__Author *author)
{
    Flotilla__Author *former = *stored;
    *stored = author != NULL ? definition_copy(&author->base) : NULL;
    definition_free(former);
}

void tables_set_management(struct topic_entry *topic, const struct management *management)
{
    Flotilla__Management *former = topic->management, *record = management_encode(management);
    topic->management = record != NULL ? definition_copy(&record->base) : NULL;
    free(record);
    management_release(&topic->meta.management);
    topic->meta.management = management_decode(topic->management);
    flotilla__management__free_unpacked(former, NULL);
}

const struct defaults *metadata_defaults(const struct metadata *m)
{
    return &m->defaults;
}
