/* Keeps a stream and its topic consistent; see streams.h. */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/streams.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/queue/policy.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* ---- new topics ---- */

/* As in RabbitMQ, a stream keeps its messages by default, and accepts those of the largest size. */
static const struct topic_config_entry initial_settings[STREAM_TOPIC_SETTINGS] = {
    {"cleanup.policy", "delete", TOPIC_CONFIG_SET},
    {"max.message.bytes", "18087936", TOPIC_CONFIG_SET},
    {"retention.bytes", "-1", TOPIC_CONFIG_SET},
    {"retention.ms", "-1", TOPIC_CONFIG_SET},
};

const struct topic_config_entry *stream_topic_settings(void)
{
    return initial_settings;
}

/* Returns the end of the output. The escapes keep different names apart. */
static char *put_escaped(char *out, const char *text, bool keeps_dots)
{
    for (; *text != '\0'; text++) {
        char c = *text;
        if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
            (c == '.' && keeps_dots))
            *out++ = c;
        else
            out += sprintf(out, "_%02X", (unsigned char)c);
    }
    *out = '\0';
    return out;
}

void stream_topic_derive_name(const char *vhost, const char *stream, char name[TOPIC_NAME_MAX + 1])
{
    char full[sizeof STREAM_TOPIC_PREFIX "." + 2 * 3 * QUEUE_NAME_MAX];
    char *end =
        put_escaped(stpcpy(full, STREAM_TOPIC_PREFIX), strcmp(vhost, VHOST_DEFAULT) != 0 ? vhost : "", false);
    end = put_escaped(stpcpy(end, "."), stream, true);
    size_t length = (size_t)(end - full);
    if (length <= TOPIC_NAME_MAX)
        memcpy(name, full, length + 1);
    else
        snprintf(name, TOPIC_NAME_MAX + 1, "%.*s__%08" PRIx32, TOPIC_NAME_MAX - 10, full,
                 crc32c(0, full, length));
}

/* ---- lookups ---- */

const struct queue_meta *topic_stream(const struct metadata *m, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct topic_entry *topic = tables_topic_by_id(m, topic_id, TOPIC_ID_SIZE);
    for (size_t i = 0; topic != NULL && i < topic->queues.count; i++) {
        const struct queue_meta *q = topic->queues.items[i];
        if (q->storage == QUEUE_STREAM)
            return q;
    }
    return NULL;
}

const struct queue_meta *metadata_stream_of_topic(const struct metadata *m,
                                                  const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct queue_meta *q = topic_stream(m, topic_id);
    return q != NULL && stream_owns_topic(q) ? q : NULL;
}

/* ---- limits ---- */

struct limit {
    const char *stream_name, *topic_name;
    const char *unlimited;  /* The topic's value once the limit is removed, or NULL for its default. */
    int64_t value;          /* May be QUEUE_NO_LIMIT. */
    const char *saved_name; /* Keeps the topic's own value while a policy hides it. May be NULL. */
    char text[24];
};

/* Returns the topic's saved value, or QUEUE_NO_LIMIT. */
static int64_t hidden_value(const struct limit *l, const struct settings *settings)
{
    const char *text = l->saved_name != NULL ? settings_get(settings, l->saved_name) : NULL;
    char *end;
    int64_t value = text != NULL ? strtoll(text, &end, 10) : -1;
    return value >= 0 && end != text && *end == '\0' ? value : QUEUE_NO_LIMIT;
}

static bool is_own(const struct queue_meta *q, const struct limit *l)
{
    return queue_setting_value(q->set, q->set_count, l->stream_name) != NULL;
}

static void limits_of(const struct queue_meta *q, const struct settings *settings,
                      struct limit limits[STREAM_LIMITS])
{
    enum { SEGMENT_BYTES_MIN = 65536 };
    const struct queue_settings *s = &q->settings;
    int64_t segment_bytes = s->segment_bytes != QUEUE_NO_LIMIT
                                ? MIN(MAX(s->segment_bytes, SEGMENT_BYTES_MIN), INT32_MAX)
                                : QUEUE_NO_LIMIT;
    limits[0] = (struct limit){"max-age", "retention.ms", "-1", .value = s->max_age_ms, "saved.retention.ms"};
    limits[1] =
        (struct limit){"max-bytes", "retention.bytes", "-1", .value = s->max_bytes, "saved.retention.bytes"};
    limits[2] = (struct limit){"segment-bytes", "segment.bytes", NULL, .value = segment_bytes};
    for (struct limit *l = limits; l < limits + STREAM_LIMITS; l++) {
        int64_t hidden = hidden_value(l, settings);
        /* An operator policy can only lower the topic's own value. */
        if (l->value != QUEUE_NO_LIMIT && hidden != QUEUE_NO_LIMIT && !is_own(q, l) &&
            policy_value(q->policy, l->stream_name) == NULL)
            l->value = MIN(l->value, hidden);
        snprintf(l->text, sizeof l->text, "%" PRId64, l->value);
    }
}

static bool has_setting(const struct settings *settings, const char *name, const char *value)
{
    const char *present = settings_get(settings, name);
    return present == NULL || value == NULL ? present == value : strcmp(present, value) == 0;
}

/* Saves the retention of a topic before a policy replaces it. Returns true if it has saved any. */
static bool save_own_retention(const struct queue_entry *queue, struct topic_meta *topic)
{
    const int64_t own[] = {topic->config.retention_ms, topic->config.retention_bytes};
    struct limit limits[STREAM_LIMITS];
    bool has_saved = false;
    limits_of(&queue->meta, &topic->settings, limits);
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        const struct limit *l = &limits[i];
        char text[sizeof l->text];
        /* In a snapshot, the topic already has the policy's value. */
        bool is_given = queue->stream_limits != NULL ? queue->stream_limits[i] != QUEUE_NO_LIMIT
                                                     : has_setting(&topic->settings, l->topic_name, l->text);
        if (is_given || own[i] < 0 || l->value == QUEUE_NO_LIMIT || is_own(&queue->meta, l) ||
            settings_get(&topic->settings, l->saved_name) != NULL)
            continue;
        snprintf(text, sizeof text, "%" PRId64, own[i]);
        (void)settings_put(&topic->settings, l->saved_name, text);
        has_saved = true;
    }
    return has_saved;
}

void tables_sync_stream(struct metadata *m, struct queue_entry *queue)
{
    static const int64_t none[STREAM_LIMITS] = {QUEUE_NO_LIMIT, QUEUE_NO_LIMIT, QUEUE_NO_LIMIT};
    if (!stream_owns_topic(&queue->meta))
        return;
    struct topic_entry *topic = tables_topic_by_id(m, queue->meta.topic_id, TOPIC_ID_SIZE);
    struct settings *settings = &topic->meta.settings;
    struct limit limits[STREAM_LIMITS];
    if (queue->is_only_compacted == topic_config_deletes(&topic->meta.config)) {
        queue->is_only_compacted = !queue->is_only_compacted;
        tables_match_queue(m->queues, queue);
        tables_note_queue_change(m->queues, queue);
    }
    bool has_changed = save_own_retention(queue, &topic->meta);
    limits_of(&queue->meta, settings, limits);
    if (queue->stream_limits == NULL)
        queue->stream_limits = memory_dup(none, sizeof none);
    for (size_t i = 0; i < STREAM_LIMITS; i++) {
        struct limit *l = &limits[i];
        const char *text = l->value != QUEUE_NO_LIMIT ? l->text : l->unlimited;
        bool is_new = queue->stream_limits[i] != l->value;
        queue->stream_limits[i] = l->value;
        if (is_new && l->value == QUEUE_NO_LIMIT && hidden_value(l, settings) != QUEUE_NO_LIMIT) {
            snprintf(l->text, sizeof l->text, "%" PRId64, hidden_value(l, settings));
            settings_remove(settings, l->saved_name);
            text = l->text;
            has_changed = true;
        }
        if (!is_new || has_setting(settings, l->topic_name, text))
            continue;
        if (text != NULL)
            (void)settings_put(settings, l->topic_name, text); /* A topic has space for all known settings. */
        else
            settings_remove(settings, l->topic_name);
        has_changed = true;
    }
    if (!has_changed)
        return;
    topic->meta.config = topic_effective_config(&topic->meta, settings, &m->defaults);
    tables_note_change(m, topic);
    m->version_without_queues = m->version + 1;
}

void tables_sync_stream_of(struct metadata *m, const struct topic_meta *topic)
{
    const struct queue_meta *q = metadata_stream_of_topic(m, topic->id);
    if (q != NULL)
        tables_sync_stream(m, (struct queue_entry *)q);
}

int metadata_streams_permit(const struct metadata *m, const struct topic_meta *topic, size_t partitions,
                            const struct settings *settings, struct error *error)
{
    const struct queue_meta *q = topic_stream(m, topic->id);
    struct limit limits[STREAM_LIMITS];
    if (q == NULL)
        return 0;
    if (partitions != 1)
        return error_set(error, ERR_INVALID_CONFIG, "the topic is a stream, so it must keep one partition");
    limits_of(q, settings, limits);
    for (const struct limit *l = limits; l < limits + STREAM_LIMITS; l++) {
        if (l->value == QUEUE_NO_LIMIT || has_setting(settings, l->topic_name, l->text))
            continue;
        return error_set(error, ERR_INVALID_CONFIG,
                         "the topic's stream sets %s=%s; change the stream's %s instead", l->topic_name,
                         l->text, l->stream_name);
    }
    const struct topic_config config = topic_effective_config(topic, settings, &m->defaults);
    if (topic_awaits_queues(&config))
        return error_set(error, ERR_INVALID_CONFIG, "the topic has a stream queue, so " STREAM_CYCLE_REASON);
    if (!stream_has_retention(&q->settings) || topic_config_deletes(&config))
        return 0;
    return error_set(error, ERR_INVALID_CONFIG,
                     "the topic's stream has max-age or max-bytes, so cleanup.policy needs delete");
}

static bool is_implied(const struct limit limits[STREAM_LIMITS], const char *name, const char *value)
{
    for (size_t i = 0; i < STREAM_LIMITS; i++)
        if (limits[i].value != QUEUE_NO_LIMIT && strcmp(limits[i].topic_name, name) == 0)
            return true;
    for (size_t i = 0; i < STREAM_TOPIC_SETTINGS; i++)
        if (strcmp(initial_settings[i].name, name) == 0)
            return strcmp(initial_settings[i].value, value) == 0;
    return false;
}

bool topic_is_implied_by_stream(const struct metadata *m, const struct topic_meta *topic)
{
    const struct queue_meta *q = metadata_stream_of_topic(m, topic->id);
    struct limit limits[STREAM_LIMITS];
    if (q == NULL || topic->management.manager != NULL || topic->management.attribute_count > 0 ||
        tables_topic_by_id(m, topic->id, TOPIC_ID_SIZE)->queues.count > 1)
        return false;
    limits_of(q, &topic->settings, limits);
    for (size_t i = 0; i < topic->settings.count; i++)
        if (!is_implied(limits, topic->settings.names[i], topic->settings.values[i]))
            return false;
    for (size_t i = 0; i < STREAM_TOPIC_SETTINGS; i++)
        if (settings_get(&topic->settings, initial_settings[i].name) == NULL)
            return false;
    return true;
}
