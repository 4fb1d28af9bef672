/* Stores the nodes, topics and partitions of the cluster metadata, and implements the lookups. */
#include "node/cluster/metadata/metadata.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/sabotage.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

void tables_init(struct metadata *m)
{
    m->feature_level = FEATURE_LEVEL_MIN;
    m->max_feature_level = FEATURE_LEVEL_MAX;
    m->next_group_id = METADATA_GROUP_ID + 1;
    tables_put_cluster(m, &(Flotilla__ClusterRecord)FLOTILLA__CLUSTER_RECORD__INIT);
    defaults_init(&m->defaults);
    m->changes = memory_alloc(sizeof *m->changes);
    *m->changes = (struct change_list){.first = 1, .end = 1};
}

void tables_put_cluster(struct metadata *m, const Flotilla__ClusterRecord *record)
{
    m->cluster = definition_replace(m->cluster, &record->base);
}

const Flotilla__ClusterRecord *metadata_cluster(const struct metadata *m)
{
    return m->cluster;
}

/* ---- nodes ---- */

size_t tables_node_position(const struct metadata *m, uint32_t id)
{
    size_t low = 0, high = m->node_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (m->nodes[middle]->id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

Flotilla__NodeRecord *tables_node(const struct metadata *m, uint32_t id)
{
    size_t i = tables_node_position(m, id);
    return i < m->node_count && m->nodes[i]->id == id ? m->nodes[i] : NULL;
}

bool node_has_registered(const Flotilla__NodeRecord *node)
{
    return node->n_listeners > 0;
}

bool node_advertises(const Flotilla__NodeRecord *node, const char *host, uint32_t port)
{
    for (size_t i = 0; i < node->n_listeners; i++) {
        const Flotilla__ListenerRecord *l = node->listeners[i];
        if (l->redirects && l->port == port && strcasecmp(l->host, host) == 0) {
            return true;
        }
    }
    return false;
}

bool node_has_secret_key(const Flotilla__NodeRecord *node, uint32_t key_id)
{
    for (size_t i = 0; i < node->n_secret_key_ids; i++) {
        if (node->secret_key_ids[i] == key_id) {
            return true;
        }
    }
    return false;
}

Flotilla__NodeRecord node_after_registration(const Flotilla__NodeRecord *former,
                                             const Flotilla__NodeRecord *sent)
{
    Flotilla__NodeRecord record = *sent;
    record.state = former->state;
    record.draining = former->draining;
    record.may_shrink = former->may_shrink;
    record.replaces = former->replaces;
    record.directory_id = former->directory_id;
    return record;
}

static bool listener_record_ok(const Flotilla__ListenerRecord *r)
{
    return strlen(r->name) < LISTENER_NAME_SIZE && strlen(r->protocol) < PROTOCOL_NAME_SIZE &&
           r->security < LISTENER_SECURITIES && strlen(r->host) < ADDRESS_HOST_SIZE && r->port <= UINT16_MAX;
}

static bool node_record_ok(const Flotilla__NodeRecord *r)
{
    for (size_t i = 0; i < r->n_listeners; i++) {
        if (i == LISTENERS_MAX || !listener_record_ok(r->listeners[i])) {
            return false;
        }
    }
    return host_of_node(r->id) != 0 && core_of_node(r->id) < HOST_CORES_MAX && r->cores <= HOST_CORES_MAX &&
           strlen(r->peer_address) <= NODE_TEXT_MAX && strlen(r->rack) <= NODE_TEXT_MAX &&
           strlen(r->software) <= NODE_TEXT_MAX && r->state < NODE_STATES &&
           r->n_secret_key_ids <= SECRET_KEYS_MAX;
}

int tables_put_node(struct metadata *m, const Flotilla__NodeRecord *record)
{
    if (!node_record_ok(record)) {
        return ERR_INVALID_ARGUMENT;
    }
    size_t at = tables_node_position(m, record->id);
    Flotilla__NodeRecord *former = tables_node(m, record->id);
    if (former == NULL) {
        m->nodes = memory_realloc(m->nodes, (m->node_count + 1) * sizeof *m->nodes);
        memmove(m->nodes + at + 1, m->nodes + at, (m->node_count++ - at) * sizeof *m->nodes);
    }
    Flotilla__NodeRecord *node = m->nodes[at] = definition_replace(former, &record->base);
    node->cores = core_of_node(node->id) == 0 ? (uint32_t)max_u64(node->cores, 1) : 0;
    return 0;
}

void tables_remove_node(struct metadata *m, uint32_t id)
{
    Flotilla__NodeRecord *node = tables_node(m, id);
    if (node == NULL) {
        return;
    }
    size_t at = tables_node_position(m, id);
    memmove(m->nodes + at, m->nodes + at + 1, (--m->node_count - at) * sizeof *m->nodes);
    definition_free(node);
}

const Flotilla__NodeRecord *metadata_node(const struct metadata *m, uint32_t id)
{
    return tables_node(m, id);
}

void metadata_each_node(const struct metadata *m, void (*each)(void *data, const Flotilla__NodeRecord *n),
                        void *data)
{
    for (size_t i = 0; i < m->node_count; i++) {
        each(data, m->nodes[i]);
    }
}

size_t metadata_node_count(const struct metadata *m)
{
    return m->node_count;
}

/* ---- topics ---- */

/* Returns the topic's index in m->topics, or the index at which to insert it. */
static size_t topic_position(const struct metadata *m, const char *name, bool *found)
{
    size_t low = 0;
    size_t high = m->topic_count;
    *found = false;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = strcmp(m->topics[middle]->meta.name, name);
        if (order == 0) {
            *found = true;
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void topic_destroy(void *item)
{
    struct topic_entry *topic = item;
    sorted_set_clear(&topic->queues, NULL);
    settings_clear(&topic->meta.settings);
    tables_set_management(topic, &(struct management){0});
    for (uint32_t i = 0; i < topic->meta.partition_count; i++) {
        free(topic->meta.partitions[i].move);
    }
    free(topic->meta.partitions);
    definition_free(topic->meta.subjects_author);
    definition_free(topic->meta.republish_author);
    free(topic->meta.owner);
    free(topic);
}

struct topic_entry *tables_topic_by_id(const struct metadata *m, const void *id, size_t size)
{
    struct topic_entry *topic = NULL;
    if (size == TOPIC_ID_SIZE) {
        HASH_FIND(by_id, m->topics_by_id, id, TOPIC_ID_SIZE, topic);
    }
    return topic;
}

static struct group_entry *find_group(const struct metadata *m, uint64_t raft_group_id)
{
    struct group_entry *group = NULL;
    HASH_FIND(by_group, m->groups, &raft_group_id, sizeof raft_group_id, group);
    return group;
}

bool tables_has_group(const struct metadata *m, uint64_t raft_group_id)
{
    return find_group(m, raft_group_id) != NULL;
}

struct partition_meta *tables_partition(const struct metadata *m, uint64_t raft_group_id,
                                        struct topic_entry **topic)
{
    struct group_entry *group = find_group(m, raft_group_id);
    if (group == NULL) {
        return NULL;
    }
    if (topic != NULL) {
        *topic = group->topic;
    }
    return &group->topic->meta.partitions[group->partition];
}

static int check_replicas(const struct metadata *m, const Flotilla__PartitionRecord *record)
{
    if (record->n_replicas < 1 || record->n_replicas > PARTITION_REPLICAS_MAX) {
        return ERR_INVALID_REPLICATION;
    }
    for (size_t i = 0; i < record->n_replicas; i++) {
        if (tables_node(m, record->replicas[i]) == NULL &&
            !metadata_node_is_retired(m, record->replicas[i])) {
            return ERR_INVALID_REPLICATION;
        }
        for (size_t j = 0; j < i; j++) {
            if (nodes_share_host(record->replicas[j], record->replicas[i]) && !SABOTAGED(m->ignores_hosts)) {
                return ERR_INVALID_REPLICATION;
            }
        }
    }
    return 0;
}

int tables_check_partitions(const struct metadata *m, Flotilla__PartitionRecord *const *records, size_t count,
                            size_t first_index)
{
    if (count > TOPIC_PARTITIONS_MAX || first_index + count > TOPIC_PARTITIONS_MAX ||
        m->partition_count + count > CLUSTER_PARTITIONS_MAX) {
        return ERR_INVALID_PARTITIONS;
    }
    for (size_t i = 0; i < count; i++) {
        if (records[i]->index != first_index + i) {
            return ERR_INVALID_PARTITIONS;
        }
        int rc = check_replicas(m, records[i]);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

static void add_group(struct metadata *m, struct topic_entry *topic, const struct partition_meta *partition)
{
    struct group_entry *group = memory_zalloc(sizeof *group);
    group->raft_group_id = partition->raft_group_id;
    group->topic = topic;
    group->partition = partition->index;
    HASH_ADD(by_group, m->groups, raft_group_id, sizeof group->raft_group_id, group);
}

void tables_add_partitions(struct metadata *m, struct topic_entry *topic,
                           Flotilla__PartitionRecord *const *records, size_t count)
{
    struct topic_meta *meta = &topic->meta;
    meta->partitions =
        memory_realloc(meta->partitions, (meta->partition_count + count) * sizeof *meta->partitions);
    for (size_t i = 0; i < count; i++) {
        struct partition_meta *partition = &meta->partitions[meta->partition_count];
        *partition = (struct partition_meta){
            .index = records[i]->index,
            .is_pinned = records[i]->pinned,
            .declared_factor = (uint8_t)records[i]->declared_factor,
            .raft_group_id = records[i]->raft_group_id,
            .replica_count = (unsigned)records[i]->n_replicas,
            .start_offset = records[i]->start_offset > 0 ? records[i]->start_offset : 0,
            .offset_floor = records[i]->offset_floor,
            .offset_jump = records[i]->offset_jump,
            .added_ms = records[i]->added_ms,
        };
        memcpy(partition->replicas, records[i]->replicas,
               records[i]->n_replicas * sizeof *partition->replicas);
        meta->partition_count++;
        add_group(m, topic, partition);
    }
    m->partition_count += count;
    m->private_partitions += meta->queue_id != 0 ? count : 0;
}

static int compare_change_number(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct topic_entry *)item)->change_number;
    return (a > b) - (a < b);
}

/* Marks the topic as changed by the command or snapshot that is currently being applied. */
static void list_as_changed(struct metadata *m, struct topic_entry *topic)
{
    (void)sorted_set_remove(&m->stored_topics, &topic->change_number, compare_change_number);
    topic->change_number = ++m->last_change_number;
    sorted_set_insert(&m->stored_topics, &topic->change_number, compare_change_number, topic);
    topic->meta.changed = m->version + 1;
}

void tables_note_change(struct metadata *m, struct topic_entry *topic)
{
    list_as_changed(m, topic);
    topic->meta.changed_entirely = topic->meta.changed;
}

void tables_note_partition_change(struct metadata *m, struct topic_entry *topic, struct partition_meta *p)
{
    list_as_changed(m, topic);
    p->changed = topic->meta.changed;
}

static int check_topic(const struct metadata *m, const Flotilla__TopicRecord *record)
{
    static const uint8_t no_id[TOPIC_ID_SIZE];
    bool found;
    if (topic_name_check(record->name) != 0) {
        return ERR_INVALID_TOPIC;
    }
    (void)topic_position(m, record->name, &found);
    if (found && record->queue_id == 0) {
        return ERR_TOPIC_EXISTS;
    }
    if (record->id.len != TOPIC_ID_SIZE || memcmp(record->id.data, no_id, TOPIC_ID_SIZE) == 0 ||
        tables_topic_by_id(m, record->id.data, record->id.len) != NULL) {
        return ERR_INVALID_ARGUMENT;
    }
    if (record->wanted_replicas > PARTITION_REPLICAS_MAX) {
        return ERR_INVALID_REPLICATION;
    }
    if (record->n_partitions == 0) {
        return ERR_INVALID_PARTITIONS;
    }
    return tables_check_partitions(m, record->partitions, record->n_partitions, 0);
}

static void index_name(struct metadata *m, struct topic_entry *topic)
{
    bool found;
    size_t at = topic_position(m, topic->meta.name, &found);
    m->topics = memory_realloc(m->topics, (m->topic_count + 1) * sizeof *m->topics);
    memmove(m->topics + at + 1, m->topics + at, (m->topic_count - at) * sizeof *m->topics);
    m->topics[at] = topic;
    m->topic_count++;
}

int tables_add_topic(struct metadata *m, const Flotilla__TopicRecord *record)
{
    int rc = check_topic(m, record);
    if (rc != 0) {
        return rc;
    }
    struct topic_entry *topic = memory_zalloc(sizeof *topic);
    strcpy(topic->meta.name, record->name); /* check_topic has validated the length. */
    memcpy(topic->meta.id, record->id.data, TOPIC_ID_SIZE);
    topic->meta.internal = record->internal;
    topic->meta.queue_id = record->queue_id;
    topic->meta.owner = record->owner[0] != '\0' ? memory_strdup(record->owner) : NULL;
    topic->meta.wanted_replicas = record->wanted_replicas;
    topic->meta.lifted_fence = record->lifted_fence;
    topic->meta.inherited_producer_ids = record->inherited_producer_ids;
    struct merged_management management;
    rc = management_merge_record(&management, NULL, record->management, RULES_OF_TOPICS, NULL);
    rc = rc != 0 ? rc : tables_put_settings(&topic->meta.settings, record->config, record->n_config);
    if (rc != 0) {
        topic_destroy(topic);
        return rc;
    }
    tables_set_management(topic, &management.value);
    tables_set_author(&topic->meta.subjects_author, record->subjects_author);
    tables_set_author(&topic->meta.republish_author, record->republish_author);
    topic->meta.config = topic_effective_config(&topic->meta, &topic->meta.settings, &m->defaults);
    topic->meta.offset_floor = record->offset_floor;
    topic->meta.offset_jump = record->offset_jump;
    if (record->queue_id == 0) {
        index_name(m, topic);
    }
    HASH_ADD(by_id, m->topics_by_id, meta.id, TOPIC_ID_SIZE, topic);
    tables_add_partitions(m, topic, record->partitions, record->n_partitions);
    tables_note_change(m, topic);
    return 0;
}

void tables_remove_topic(struct metadata *m, struct topic_entry *topic)
{
    if (topic->meta.queue_id == 0) {
        bool found;
        size_t at = topic_position(m, topic->meta.name, &found);
        memmove(m->topics + at, m->topics + at + 1, (m->topic_count - at - 1) * sizeof *m->topics);
        m->topic_count--;
    }
    (void)sorted_set_remove(&m->stored_topics, &topic->change_number, compare_change_number);
    for (uint32_t i = 0; i < topic->meta.partition_count; i++) {
        struct group_entry *group = find_group(m, topic->meta.partitions[i].raft_group_id);
        tables_list_change(m->changes, (struct listed_change){group->raft_group_id, true});
        HASH_DELETE(by_group, m->groups, group);
        free(group);
        tables_end_move(m, &topic->meta.partitions[i]);
    }
    m->partition_count -= topic->meta.partition_count;
    m->private_partitions -= topic->meta.queue_id != 0 ? topic->meta.partition_count : 0;
    HASH_DELETE(by_id, m->topics_by_id, topic);
    topic_destroy(topic);
    losses_drop_deleted(m);
    m->deleted = m->version + 1;
}

void tables_close(struct metadata *m)
{
    struct group_entry *group;
    struct group_entry *next;
    HASH_ITER (by_group, m->groups, group, next) {
        HASH_DELETE(by_group, m->groups, group);
        free(group);
    }
    HASH_CLEAR(by_id, m->topics_by_id);
    sorted_set_clear(&m->stored_topics, topic_destroy);
    for (size_t i = 0; i < m->node_count; i++) {
        definition_free(m->nodes[i]);
    }
    free(m->topics);
    free(m->nodes);
    id_set_close(&m->retired);
    free(m->recovery.skipped_group_ids);
    losses_close(&m->losses);
    flotilla__clone_job__free_unpacked(m->clone, NULL);
    definition_free(m->cluster);
    defaults_close(&m->defaults);
    free(m->changes->ring);
    free(m->changes);
}

/* ---- lookups ---- */

uint64_t metadata_version(const struct metadata *m)
{
    return m->version;
}

uint64_t metadata_version_without_queues(const struct metadata *m)
{
    return m->version_without_queues;
}

void metadata_ignore_hosts(struct metadata *m)
{
    m->ignores_hosts = true;
}

void metadata_set_max_feature_level(struct metadata *m, uint32_t level)
{
    m->max_feature_level = level;
}

uint32_t metadata_feature_level(const struct metadata *m)
{
    return m->feature_level;
}

uint64_t metadata_next_group_id(const struct metadata *m)
{
    return m->next_group_id;
}

int64_t metadata_next_producer_id(const struct metadata *m)
{
    return m->next_producer_id;
}

const struct topic_meta *metadata_topic(const struct metadata *m, const char *name)
{
    bool found;
    size_t at = topic_position(m, name, &found);
    return found ? &m->topics[at]->meta : NULL;
}

const struct topic_meta *metadata_topic_by_id(const struct metadata *m, const uint8_t id[TOPIC_ID_SIZE])
{
    struct topic_entry *topic = tables_topic_by_id(m, id, TOPIC_ID_SIZE);
    return topic == NULL ? NULL : &topic->meta;
}

const struct topic_meta *metadata_public_topic_by_id(const struct metadata *m,
                                                     const uint8_t id[TOPIC_ID_SIZE])
{
    const struct topic_meta *topic = metadata_topic_by_id(m, id);
    return topic != NULL && topic->queue_id == 0 ? topic : NULL;
}

const struct topic_meta *metadata_topic_by_group(const struct metadata *m, uint64_t raft_group_id,
                                                 const struct partition_meta **partition)
{
    struct group_entry *group = find_group(m, raft_group_id);
    if (group == NULL) {
        return NULL;
    }
    if (partition != NULL) {
        *partition = &group->topic->meta.partitions[group->partition];
    }
    return &group->topic->meta;
}

bool metadata_group_was_deleted(const struct metadata *m, uint64_t raft_group_id)
{
    return raft_group_id != METADATA_GROUP_ID && raft_group_id < m->next_group_id &&
           !tables_has_group(m, raft_group_id) && !clone_reserves_group(m, raft_group_id);
}

static int compare_changed(const void *since, const void *item)
{
    return *(const uint64_t *)since >= ((const struct topic_meta *)item)->changed ? 1 : -1;
}

void metadata_each_changed_topic(const struct metadata *m, uint64_t since,
                                 void (*each)(void *data, const struct topic_meta *t), void *data)
{
    const struct sorted_set *topics = &m->stored_topics;
    for (size_t i = sorted_set_position(topics, &since, compare_changed); i < topics->count; i++) {
        each(data, topics->items[i]);
    }
}

void metadata_each_stored_topic(const struct metadata *m,
                                void (*each)(void *data, const struct topic_meta *t), void *data)
{
    metadata_each_changed_topic(m, 0, each, data);
}

void metadata_each_topic(const struct metadata *m, void (*each)(void *data, const struct topic_meta *t),
                         void *data)
{
    for (size_t i = 0; i < m->topic_count; i++) {
        each(data, &m->topics[i]->meta);
    }
}

bool metadata_has_deleted_topics(const struct metadata *m, uint64_t since)
{
    return m->deleted > since;
}

uint64_t metadata_founding_id(const struct metadata *m)
{
    if (m->cluster->founding_id != 0)
        return m->cluster->founding_id;

    const struct topic_meta *topic = metadata_topic(m, OFFSETS_TOPIC);
    return topic != NULL ? load_be64(topic->id) : 0;
}

size_t metadata_topic_count(const struct metadata *m)
{
    return m->topic_count;
}

size_t metadata_partition_count(const struct metadata *m)
{
    return m->partition_count;
}

bool topic_name_is_internal(const char *name)
{
    return strcmp(name, OFFSETS_TOPIC) == 0 || strcmp(name, TRANSACTIONS_TOPIC) == 0 ||
           strcmp(name, AUDIT_TOPIC) == 0;
}

bool topic_holds_events(const struct topic_meta *topic)
{
    return topic->internal &&
           (strcmp(topic->name, EVENTS_TOPIC) == 0 || strcmp(topic->name, AUDIT_TOPIC) == 0);
}

bool metadata_lacks_events_topic(const struct metadata *m, const char *name)
{
    return strcmp(name, EVENTS_TOPIC) == 0 && metadata_topic(m, name) == NULL;
}

int topic_name_check(const char *name)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    size_t size = strlen(name);
    if (size == 0 || size > TOPIC_NAME_MAX || strspn(name, allowed) != size || strcmp(name, ".") == 0 ||
        strcmp(name, "..") == 0) {
        return ERR_INVALID_TOPIC;
    }
    return 0;
}

bool metadata_group_was_skipped(const struct metadata *m, uint64_t raft_group_id)
{
    for (size_t i = 0; i < m->recovery.count; i++)
        if (raft_group_id - m->recovery.skipped_group_ids[i] < SKIPPED_GROUP_IDS)
            return true;
    return false;
}

int64_t metadata_recovered_producer_id(const struct metadata *m)
{
    return m->recovery.first_producer_id;
}
