/* Derives the definition of a clone from that of the archived topic or queue. It omits the settings that
 * would delete the restored data, or connect the clone to anything that is in use. */
#include "node/archive/catalog/timeline.h"
#include "node/archive/clone/internal.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/kafka/migration.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <string.h>

struct clone_definition {
    const struct metadata *archived, *current;
    const struct catalog *catalog;
    const struct clone_query *query;
    struct arena *arena;
    Flotilla__CloneJob *job;
    bool has_archive;    /* Of the current cluster. */
    int64_t restored_ms; /* The restore point as a time of the current cluster. */
};

static void *allocate(struct clone_definition *d, size_t size)
{
    return memory_checked(arena_alloc(d->arena, size));
}

static char *copy_text(struct clone_definition *d, const char *text)
{
    return memory_checked(arena_strndup(d->arena, text != NULL ? text : "", text != NULL ? strlen(text) : 0));
}

/* ---- settings ---- */

/* These two clear the list. */
static Flotilla__TopicConfigRecord **topic_records(struct clone_definition *d, struct settings *s,
                                                   size_t *count)
{
    Flotilla__TopicConfigRecord **list = allocate(d, s->count * sizeof *list);
    for (size_t i = 0; i < s->count; i++) {
        flotilla__topic_config_record__init(list[i] = allocate(d, sizeof **list));
        list[i]->name = copy_text(d, s->names[i]);
        list[i]->value = copy_text(d, s->values[i]);
    }
    *count = s->count;
    settings_clear(s);
    return list;
}

static Flotilla__QueueSettingRecord **queue_records(struct clone_definition *d, struct settings *s,
                                                    size_t *count)
{
    Flotilla__TopicConfigRecord **texts = topic_records(d, s, count);
    Flotilla__QueueSettingRecord **list = allocate(d, *count * sizeof *list);
    for (size_t i = 0; i < *count; i++) {
        flotilla__queue_setting_record__init(list[i] = allocate(d, sizeof **list));
        list[i]->name = texts[i]->name;
        list[i]->value = texts[i]->value;
    }
    return list;
}

/* Under its former name, the manager's clients find the object again. */
static Flotilla__Management *define_management(struct clone_definition *d, const char *former_name,
                                               const struct management *source)
{
    const struct management copy =
        strcmp(d->query->name, former_name) == 0 ? *source : management_of_clone(source);
    struct settings attributes = {0};
    if (management_is_empty(&copy))
        return NULL;
    for (size_t i = 0; i < copy.attribute_count; i++)
        settings_set(&attributes, copy.attributes[i].name, copy.attributes[i].value);
    Flotilla__Management *record = allocate(d, sizeof *record);
    flotilla__management__init(record);
    record->manager = copy_text(d, copy.manager);
    record->rules = copy.rules;
    record->attributes = queue_records(d, &attributes, &record->n_attributes);
    return record;
}

/* The default subject of a contract derives from the name, which changes. */
static int keep_subject(struct settings *s, const char *setting, const char *source, const char *part)
{
    char subject[QUEUE_NAME_MAX + 16];
    const char *own = settings_get(s, setting);
    snprintf(subject, sizeof subject, "%s-%s", source, part);
    return own == NULL || own[0] == '\0' ? settings_put(s, setting, subject) : 0;
}

static const char *default_of(const struct metadata *m, const struct topic_config_key *key)
{
    const char *value = topic_cluster_default(m, NULL, key);
    return value != NULL ? value : key->default_value;
}

/* Without a Location, no partition of the archived cluster had remote records. */
static bool uses_remote_storage(const struct clone_definition *d, const struct topic_meta *source)
{
    bool uses = source->config.wants_remote_storage;
    for (uint32_t i = 0; i < source->partition_count; i++) {
        const struct catalog_group *g = catalog_group(d->catalog, source->partitions[i].raft_group_id);
        uses |= g != NULL && !remote_log_is_empty(&g->remote);
    }
    return uses && !topic_config_compacts(&source->config) && !topic_config_is_indexed(&source->config) &&
           (d->has_archive || metadata_archive(d->archived)->remote.len > 0);
}

static int define_topic_settings(struct clone_definition *d, const struct topic_meta *source)
{
    struct settings kept = settings_copy(&source->settings), omitted = {0};
    const struct topic_config *config = &source->config;
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    int rc = 0;
    for (const struct topic_config_key *key = keys; key < keys + count; key++) {
        const char *own = topic_setting(source, key->name);
        const char *value = own != NULL ? own : default_of(d->archived, key);
        if (strcmp(key->name, "retention.ms") == 0 || strcmp(key->name, "retention.bytes") == 0) {
            rc |= value[0] != '-' ? settings_put(&omitted, key->name, value) : 0;
            rc |= settings_put(&kept, key->name, "-1");
        } else if (own == NULL && key->broker_name != NULL &&
                   strcmp(value, default_of(d->current, key)) != 0) {
            rc |= settings_put(&kept, key->name, value); /* The defaults have changed. */
        }
    }
    if (topic_setting(source, TOPIC_SUBJECTS) != NULL)
        rc |= settings_put(&omitted, TOPIC_SUBJECTS, topic_setting(source, TOPIC_SUBJECTS));
    settings_remove(&kept, TOPIC_SUBJECTS);
    if (topic_setting(source, TOPIC_REPUBLISH) !=
        NULL) /* It would have no author, and outlast a revocation. */
        rc |= settings_put(&omitted, TOPIC_REPUBLISH, topic_setting(source, TOPIC_REPUBLISH));
    settings_remove(&kept, TOPIC_REPUBLISH);
    if (config->retention_policy != TOPIC_RETAIN_LIMITS)
        rc |= settings_put(&omitted, "retention.policy", topic_setting(source, "retention.policy"));
    settings_remove(&kept, "retention.policy");
    if (uses_remote_storage(d, source))
        rc |= settings_put(&kept, "remote.storage.enable", "true");
    else
        settings_remove(&kept, "remote.storage.enable");
    settings_remove(&kept, "remote.log.delete.on.disable"); /* The source may have been turning it off. */
    if (config->stops_remote_copy) /* The local limits must equal the total ones, which are now -1. */
        rc |= settings_put(&kept, "local.retention.ms", "-2") |
              settings_put(&kept, "local.retention.bytes", "-2");
    settings_remove(&kept, MIGRATION_SETTING);
    settings_remove(&kept, MIGRATION_SOURCE);
    settings_remove(&kept, MIGRATION_END);
    if (config->key_validation != CONTRACT_NONE || config->checks_key_ids)
        rc |= keep_subject(&kept, "key.schema.subject", source->name, "key");
    if (config->value_validation != CONTRACT_NONE || config->checks_value_ids)
        rc |= keep_subject(&kept, "value.schema.subject", source->name, "value");
    d->job->topic->config = topic_records(d, &kept, &d->job->topic->n_config);
    d->job->omitted_topic_settings = topic_records(d, &omitted, &d->job->n_omitted_topic_settings);
    return rc;
}

/* Leased messages become ready, so even a length limit could drop some. */
static bool is_omitted(const struct queue_setting *s)
{
    static const char *const prefixes[] = {"ttl",
                                           "expires",
                                           "auto-delete",
                                           "max-length",
                                           "max-bytes",
                                           "overflow",
                                           "dead-letter-queue",
                                           "dead-letter-exchange",
                                           "dead-letter-routing-key",
                                           "webhook-url",
                                           "webhook-secret",
                                           "callback-secret",
                                           "deliver-subject",
                                           "subscription-of"};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++)
        if (strncmp(s->name, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return strcmp(s->name, "dead-letter") == 0 && strcmp(s->value, "exchange") == 0;
}

static int define_queue_settings(struct clone_definition *d, const struct queue_meta *source)
{
    struct settings kept = {0}, omitted = {0};
    const struct policy_subject subject = queue_policy_subject(source);
    const uint64_t lifted = queue_settings_lifted(&subject, NULL, NULL);
    int rc = 0;
    for (const struct queue_setting *s = source->set; s < source->set + source->set_count; s++) {
        if ((lifted & queue_setting_bit(s->name)) != 0) /* The clone may have no manager. */
            continue;
        if (is_omitted(s) && queue_setting_idle_reason(&source->settings, s->name, s->value) != NULL)
            continue; /* The operator could not set it again. */
        bool is_secret = queue_setting_is_encrypted(s->name, s->value) ||
                         queue_setting_needs_encryption(s->name, s->value);
        settings_set(is_omitted(s) ? &omitted : &kept, s->name, is_secret ? "..." : s->value);
    }
    if (source->storage == QUEUE_ATTACHED)
        rc |= settings_put(&kept, "topic", d->query->name);
    if (source->settings.schema_validation != CONTRACT_NONE)
        rc |= keep_subject(&kept, "schema-subject", source->name, "value");
    d->job->queue->settings = queue_records(d, &kept, &d->job->queue->n_settings);
    for (size_t i = 0; i < d->job->queue->n_settings; i++) {
        Flotilla__QueueSettingRecord *s = d->job->queue->settings[i];
        s->is_chosen = (source->chosen & queue_setting_bit(s->name)) != 0;
    }
    d->job->queue->has_default_deadline = source->has_default_deadline;
    d->job->omitted_queue_settings = queue_records(d, &omitted, &d->job->n_omitted_queue_settings);
    return rc;
}

/* ---- partitions ---- */

/* `wanted_replicas` tells the controller the replication factor. */
static Flotilla__TopicRecord *define_partitions(struct clone_definition *d, const struct topic_meta *source)
{
    Flotilla__TopicRecord *topic = allocate(d, sizeof *topic);
    flotilla__topic_record__init(topic);
    topic->wanted_replicas =
        (uint32_t)max_u64(source->wanted_replicas, partition_target(&source->partitions[0]).count);
    topic->partitions = allocate(d, source->partition_count * sizeof *topic->partitions);
    for (uint32_t i = 0; i < source->partition_count; i++) {
        const struct catalog_group *g = catalog_group(d->catalog, source->partitions[i].raft_group_id);
        Flotilla__PartitionRecord *p = topic->partitions[topic->n_partitions++] = allocate(d, sizeof *p);
        flotilla__partition_record__init(p);
        p->index = i;
        p->start_offset = g != NULL ? min_i64(source->partitions[i].start_offset, g->end_offset) : 0;
        d->job->source_groups[d->job->n_source_groups++] = source->partitions[i].raft_group_id;
        d->job->replica_bytes += g != NULL ? catalog_group_bytes(g) : 0;
    }
    return topic;
}

/* A topic or queue that returns under its name meets clients that have seen its later records. */
static int64_t offset_floor(const struct clone_definition *d, const struct topic_meta *source, int64_t now_ms)
{
    if (strcmp(d->query->source, d->query->name) != 0 && strcmp(source->name, d->query->name) != 0)
        return 0;
    int64_t highest = 0;
    for (uint32_t i = 0; i < source->partition_count; i++) {
        const struct catalog_group *g = catalog_group(d->catalog, source->partitions[i].raft_group_id);
        highest = max_i64(highest, g != NULL ? g->end_offset : 0);
    }
    return offset_after_loss(now_ms, highest);
}

static int define_topic(struct clone_definition *d, const struct topic_meta *source, int64_t now_ms)
{
    Flotilla__CloneJob *job = d->job;
    const struct topic_meta *coordinators = metadata_topic(d->archived, TRANSACTIONS_TOPIC);
    job->source_groups = allocate(d, (source->partition_count + 1) * sizeof *job->source_groups);
    job->topic = define_partitions(d, source);
    job->topic->offset_floor = offset_floor(d, source, now_ms);
    job->n_transaction_groups = coordinators != NULL ? coordinators->partition_count : 0;
    job->transaction_groups = allocate(d, job->n_transaction_groups * sizeof *job->transaction_groups);
    for (size_t i = 0; i < job->n_transaction_groups; i++)
        job->transaction_groups[i] = coordinators->partitions[i].raft_group_id;
    if (source->queue_id != 0)
        return 0;
    job->topic->name = copy_text(d, d->query->name);
    job->topic->owner = copy_text(d, source->owner);
    job->topic->management = define_management(d, source->name, &source->management);
    return define_topic_settings(d, source);
}

static int define_queue(struct clone_definition *d, const struct queue_meta *source, int64_t now_ms)
{
    Flotilla__QueueRecord *queue = d->job->queue = allocate(d, sizeof *queue);
    flotilla__queue_record__init(queue);
    queue->vhost = copy_text(d, source->vhost);
    queue->name = copy_text(d, d->query->name);
    queue->management = define_management(d, source->name, &source->management);
    queue->user = copy_text(d, source->user);
    queue->created_ms = queue->changed_ms = max_i64(now_ms, d->restored_ms + 1);
    d->job->source_queue_id = source->id;
    d->job->inbox = source->inbox != NULL ? define_partitions(d, source->inbox) : NULL;
    if (source->inbox != NULL)
        d->job->inbox->offset_floor = offset_floor(d, source->inbox, now_ms);
    return define_queue_settings(d, source);
}

bool definition_exists(const struct metadata *archived, const struct clone_query *query)
{
    return query->vhost != NULL ? metadata_queue(archived, query->vhost, query->source) != NULL
                                : metadata_topic(archived, query->source) != NULL;
}

static const char *obstacle(const struct topic_meta *topic, const struct queue_meta *queue, const char *name)
{
    if (topic == NULL)
        return "it is a transient queue, whose messages are in no backup";
    if (queue != NULL && queue->inbox != NULL && queue->inbox->partition_count != 1)
        return "its archived definition is invalid";
    if (queue != NULL && queue->storage == QUEUE_STREAM)
        return "it is a stream; restore its topic, and declare a stream with the new name";
    if (topic->internal)
        return "the topic is internal, and is restored only with the whole cluster";
    if (queue != NULL && strncmp(name, "amq.", 4) == 0)
        return "names that begin with amq. are reserved";
    if (topic->queue_id == 0 && topic_name_check(name) != 0)
        return queue != NULL ? "its topic is copied too, so the new name must be valid for a topic"
                             : error_text(ERR_INVALID_TOPIC);
    return NULL;
}

int definition_fill(const struct clone_options *o, const struct metadata *archived,
                    const struct catalog *catalog, const struct clone_query *query, struct arena *arena,
                    Flotilla__CloneJob *job, struct error *error)
{
    struct clone_definition d = {.archived = archived,
                                 .current = cluster_metadata(o->cluster),
                                 .catalog = catalog,
                                 .query = query,
                                 .arena = arena,
                                 .job = job,
                                 .has_archive = o->bucket != NULL};
    const struct queue_meta *queue =
        query->vhost != NULL ? metadata_queue(archived, query->vhost, query->source) : NULL;
    const struct topic_meta *topic = queue != NULL ? metadata_topic_by_id(archived, queue->topic_id)
                                                   : metadata_topic(archived, query->source);
    const char *reason = obstacle(topic, queue, query->name);
    if (reason == NULL && !d.has_archive && uses_remote_storage(&d, topic))
        reason = "it uses remote storage, so this cluster needs the setting archive; add that, or restore "
                 "the whole cluster";
    flotilla__clone_job__init(job);
    job->url = copy_text(&d, query->url);
    job->source = copy_text(&d, query->source);
    job->cut = catalog->header->number;
    job->cut_id = catalog->header->id;
    job->restore_point_ms = timeline_timestamp(catalog->header->timeline, catalog->header->time_ms);
    d.restored_ms = timestamp_to_time(o->cluster, job->restore_point_ms, STAMPED_BY_CLUSTER);
    const int64_t now_ms = cluster_time_ms(o->cluster);
    if (reason == NULL &&
        (define_topic(&d, topic, now_ms) != 0 || (queue != NULL && define_queue(&d, queue, now_ms) != 0)))
        reason = "its settings exceed a limit";
    if (reason != NULL)
        return error_set(error, ERR_INVALID_ARGUMENT, "cannot restore %s: %s", query->source, reason);
    return 0;
}
