/* Holds the state of a migration from Kafka; see state.h. */
#include "client/cli/migrate/kafka/state.h"

#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdlib.h>

bool kafka_open(struct kafka_migration *k, struct migration *m)
{
    *k = (struct kafka_migration){.m = m,
                                  .topics_end = &k->topics,
                                  .topics_by_name = json_object(),
                                  .known_rules = json_object(),
                                  .noted = json_object()};
    if (!kafka_connect(&k->source, m, false, &k->error) || !topics_read_source(k))
        return false;
    k->cluster_id = rd_kafka_clusterid(k->source.handle, k->source.timeout_ms);
    return k->cluster_id != NULL ||
           kafka_give_up(&k->error, "%s reports no cluster id; a migration needs Kafka 0.11 or later",
                         k->m->source.url);
}

void kafka_close(struct kafka_migration *k)
{
    copier_destroy(k->copier);
    kafka_reader_destroy(k->sampler);
    for (struct moving_topic *t; (t = k->topics) != NULL; free(t)) {
        k->topics = t->next;
        json_decref(t->settings);
        json_decref(t->applied_settings);
        free(t->ranges);
        free(t->partitions);
        free(t->name);
    }
    if (k->cluster_id != NULL)
        rd_kafka_mem_free(k->source.handle, k->cluster_id);
    kafka_disconnect(&k->source);
    json_decref(k->topics_by_name);
    json_decref(k->known_rules);
    json_decref(k->noted);
}

void kafka_note(struct kafka_migration *k, enum migrate_finding finding, const char *kind, const char *name,
                const char *format, ...)
{
    char text[2 * KAFKA_ERROR_SIZE], key[3 * KAFKA_ERROR_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    snprintf(key, sizeof(key), "%.100s\n%.800s\n%s", kind, name, text);
    if (json_object_get(k->noted, key) == NULL)
        migrate_note(k->m, finding, kind, name, "%s", text);
    json_object_set_new_nocheck(k->noted, key, json_true());
}

static int note_call(struct kafka_migration *k, int rc)
{
    if (rc != 0)
        kafka_fail(&k->error, "%s", k->m->target.error.message);
    return rc;
}

int kafka_call(struct kafka_migration *k, const char *operation, json_t *arguments, json_t **result)
{
    return note_call(k, cli_call(&k->m->target, operation, arguments, result));
}

int kafka_call_all(struct kafka_migration *k, const char *operation, json_t *arguments, json_t **result)
{
    return note_call(k, cli_call_all(&k->m->target, operation, arguments, result));
}

struct moving_topic *kafka_find_topic(const struct kafka_migration *k, const char *name)
{
    return (struct moving_topic *)(intptr_t)json_integer_value(json_object_get(k->topics_by_name, name));
}

struct moving_topic *kafka_add_topic(struct kafka_migration *k, const char *name)
{
    struct moving_topic *t = kafka_find_topic(k, name);
    if (t != NULL)
        return t;
    t = *k->topics_end = memory_zalloc(sizeof(*t));
    k->topics_end = &t->next;
    t->name = memory_strdup(name);
    json_object_set_new_nocheck(k->topics_by_name, name, json_integer((intptr_t)t));
    return t;
}

size_t kafka_count_topics(const struct kafka_migration *k, enum topic_phase phase)
{
    size_t count = 0;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next)
        count += t->phase == phase;
    return count;
}

bool topic_is_followed(const struct moving_topic *t)
{
    return t->phase == TOPIC_COPYING && t->difference[0] == 0;
}

struct offset_range topic_sums(const struct moving_topic *t)
{
    struct offset_range sums = {0};
    for (uint32_t i = 0; i < t->count; i++) {
        sums.start += t->ranges[i].start;
        sums.end += t->ranges[i].end;
    }
    return sums;
}
