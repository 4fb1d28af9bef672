/* Applies the commands for topics, for the records of nodes, and for the cluster as a whole. Each function
 * validates the whole command before it changes anything, so an invalid command leaves the metadata unchanged
 * and returns the same error on every node. */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <inttypes.h>
#include <string.h>

/* Checks that the new Raft group ids are increasing and unused, and stores the next free id in `next`.
 * Increasing ids let a node distinguish a deleted group (below next_group_id and missing from the metadata)
 * from a group whose creation it has not applied yet. */
static int check_new_group_ids(const struct metadata *m, Flotilla__PartitionRecord *const *records,
                               size_t count, uint64_t *next)
{
    *next = m->next_group_id;
    for (size_t i = 0; i < count; i++) {
        if (records[i]->raft_group_id < *next || records[i]->raft_group_id == UINT64_MAX) {
            return ERR_INVALID_ARGUMENT;
        }
        *next = records[i]->raft_group_id + 1;
    }
    return 0;
}

int command_register_node(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__RegisterNode *command = message->register_node;
    if (command->node == NULL) {
        return ERR_INVALID_ARGUMENT;
    }
    if (metadata_node_is_retired(m, command->node->id)) {
        return ERR_NODE_RETIRED;
    }
    if (core_of_node(command->node->id) != 0 && tables_node(m, command->node->id) == NULL) {
        return ERR_NOT_FOUND;
    }
    const Flotilla__NodeRecord *former = tables_node(m, command->node->id);
    const Flotilla__NodeRecord record =
        node_after_registration(former != NULL ? former : command->node, command->node);
    int rc = tables_put_node(m, &record);
    if (rc == 0) {
        hosts_derive_cores(m);
    }
    return rc;
}

static uint32_t name_hash(const char *name)
{
    return crc32c(0, name, strlen(name));
}

static void remember_deletion(struct deleted_topics *deleted, const char *name, int64_t next_producer_id)
{
    if (deleted->count == DELETED_TOPICS_MAX) {
        deleted->inherited_producer_ids = deleted->list[0].next_producer_id;
        memmove(deleted->list, deleted->list + 1, --deleted->count * sizeof deleted->list[0]);
    }
    deleted->list[deleted->count++] = (struct deleted_topic){name_hash(name), next_producer_id};
}

int64_t tables_inherited_producer_ids(const struct metadata *m, const char *name)
{
    const struct deleted_topics *deleted = &m->deleted_topics;
    uint32_t hash = name_hash(name);
    for (size_t i = deleted->count; i-- > 0;) {
        if (deleted->list[i].name_hash == hash) {
            return deleted->list[i].next_producer_id;
        }
    }
    return deleted->inherited_producer_ids;
}

int tables_create_topic(struct metadata *m, const Flotilla__TopicRecord *record)
{
    uint64_t next;
    int rc = check_new_group_ids(m, record->partitions, record->n_partitions, &next);
    if (rc == 0) {
        /* The lost end of the metadata may have had a topic or queue of this name, whose clients still run.
         */
        Flotilla__TopicRecord created = *record;
        created.offset_floor = m->recovery.offset_floor;
        created.offset_jump = m->recovery.offset_jump;
        rc = tables_add_topic(m, &created);
    }
    if (rc == 0) {
        m->next_group_id = next;
    }
    return rc;
}

int command_create_topic(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__TopicRecord *topic = message->create_topic->topic;
    if (topic == NULL) {
        return ERR_INVALID_ARGUMENT;
    }
    /* If the name is taken, a competing request probably used the Raft group ids too. Report the name
     * conflict, which is the more useful error. */
    if (metadata_topic(m, topic->name) != NULL) {
        return ERR_TOPIC_EXISTS;
    }
    Flotilla__TopicRecord record = *topic;
    record.inherited_producer_ids = tables_inherited_producer_ids(m, topic->name);
    record.queue_id = 0;
    return tables_create_topic(m, &record);
}

void tables_delete_topic(struct metadata *m, struct topic_entry *topic)
{
    m->queues.version++; /* Routers also publish to topics without queues. */
    remember_deletion(&m->deleted_topics, topic->meta.name, m->next_producer_id);
    tables_remove_topic(m, topic);
    m->version_without_queues = m->version + 1; /* The deletion of a stream comes here too. */
}

int command_delete_topic(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__DeleteTopic *command = message->delete_topic;
    struct topic_entry *topic = tables_topic_by_id(m, command->id.data, command->id.len);
    if (topic == NULL || topic->meta.queue_id != 0) {
        return ERR_UNKNOWN_TOPIC;
    }
    if (command->if_unused && topic->queues.count > 0) {
        return ERR_IN_USE;
    }
    return removals_delete_topic(m, topic, command->removal);
}

/* Changes the topic's settings. Returns 0, or ERR_INVALID_CONFIG with nothing changed. */
static int alter_settings(const struct metadata *m, struct topic_meta *topic,
                          const Flotilla__AlterTopic *command)
{
    struct settings settings = settings_copy(&topic->settings);
    for (size_t i = 0; i < command->n_reset; i++) {
        settings_remove(&settings, command->reset[i]);
    }
    struct merged_management management;
    int rc =
        management_merge_record(&management, &topic->management, command->management, RULES_OF_TOPICS, NULL);
    rc = rc != 0 ? rc : tables_put_settings(&settings, command->set, command->n_set);
    if (rc == 0) {
        rc = metadata_streams_permit(m, topic, topic->partition_count + command->n_add_partitions, &settings,
                                     NULL);
    }
    if (rc != 0) {
        settings_clear(&settings);
        return rc;
    }
    settings_clear(&topic->settings);
    topic->settings = settings;
    tables_set_management((struct topic_entry *)topic, &management.value);
    for (size_t i = 0; i < command->n_set; i++) {
        if (strcmp(command->set[i]->name, TOPIC_SUBJECTS) == 0)
            tables_set_author(&topic->subjects_author, command->author);
        else if (strcmp(command->set[i]->name, TOPIC_REPUBLISH) == 0)
            tables_set_author(&topic->republish_author, command->author);
    }
    topic->config = topic_effective_config(topic, &settings, &m->defaults);
    return 0;
}

static int check_growth(const struct metadata *m, const struct topic_meta *topic,
                        const Flotilla__AlterTopic *command, uint64_t *next)
{
    int rc = tables_check_partitions(m, command->add_partitions, command->n_add_partitions,
                                     topic->partition_count);
    return rc != 0 ? rc : check_new_group_ids(m, command->add_partitions, command->n_add_partitions, next);
}

int command_alter_topic(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__AlterTopic *command = message->alter_topic;
    struct topic_entry *topic = tables_topic_by_id(m, command->id.data, command->id.len);
    if (topic == NULL || topic->meta.queue_id != 0) {
        return ERR_UNKNOWN_TOPIC;
    }
    uint64_t next;
    int rc = check_growth(m, &topic->meta, command, &next);
    if (rc == 0) {
        rc = alter_settings(m, &topic->meta, command);
    }
    if (rc != 0) {
        return rc;
    }
    if (command->n_add_partitions > 0) {
        tables_add_partitions(m, topic, command->add_partitions, command->n_add_partitions);
        m->next_group_id = next;
        for (size_t i = 0; i < topic->queues.count; i++) {
            tables_note_queue_change(&m->queues, topic->queues.items[i]);
        }
    }
    tables_sync_stream_of(m, &topic->meta);
    tables_note_change(m, topic);
    return 0;
}

int command_check_delete_records(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    if (tables_topic_by_id(c->m, command->delete_records->id.data, command->delete_records->id.len) != NULL) {
        return 0;
    }
    return command_reject(c, ERR_UNKNOWN_TOPIC, "there is no such topic");
}

int command_delete_records(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__DeleteRecords *command = message->delete_records;
    struct topic_entry *topic = tables_topic_by_id(m, command->id.data, command->id.len);
    for (size_t i = 0; i < command->n_starts; i++) {
        if (command->starts[i]->index >= topic->meta.partition_count) {
            return ERR_UNKNOWN_PARTITION;
        }
    }
    for (size_t i = 0; i < command->n_starts; i++) {
        struct partition_meta *partition = &topic->meta.partitions[command->starts[i]->index];
        if (command->starts[i]->offset > partition->start_offset) {
            partition->start_offset = command->starts[i]->offset;
        }
    }
    tables_note_change(m, topic);
    return 0;
}

int command_check_drain_node(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    if (metadata_host(c->m, command->drain_node->node_id) != NULL) {
        return 0;
    }
    return command_reject(c, ERR_NOT_FOUND, "there is no node %" PRIu32, command->drain_node->node_id);
}

int command_drain_node(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    tables_node(m, command->drain_node->node_id)->draining = command->drain_node->draining;
    hosts_derive_cores(m);
    return 0;
}

int command_allocate_producer_ids(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__AllocateProducerIds *command = message->allocate_producer_ids;
    if (command->count == 0 || command->count > PRODUCER_ID_BLOCK_MAX ||
        m->next_producer_id > INT64_MAX - (int64_t)command->count) {
        return ERR_INVALID_ARGUMENT;
    }
    m->next_producer_id += command->count;
    return 0;
}

/* A node may join after an upgrade has checked the nodes, and before it raises the level. */
static bool has_node_below(const struct metadata *m, uint32_t level)
{
    for (size_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i]->directory_id != 0 && m->nodes[i]->max_feature_level < level) {
            return true;
        }
    }
    return false;
}

int command_raise_feature_level(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    uint32_t level = message->raise_feature_level->level;
    if (has_node_below(m, level)) {
        return ERR_UPGRADE_BLOCKED;
    }
    if (level > m->max_feature_level) {
        return ERR_UNSUPPORTED_VERSION;
    }
    if (level > m->feature_level) {
        m->feature_level = level;
    }
    return 0;
}

int command_set_defaults(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    return tables_set_defaults(m, message->set_defaults->settings, message->set_defaults->n_settings);
}

/* Nodes have different files during a rollout, and an old one must not undo its successor. */
int command_record_definitions_file(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    char *digests[DEFINITIONS_FILES_KEPT] = {command->record_definitions_file};
    Flotilla__ClusterRecord record = *m->cluster;
    record.definitions_files = digests;
    record.n_definitions_files = 1;
    for (size_t i = 0;
         i < m->cluster->n_definitions_files && record.n_definitions_files < DEFINITIONS_FILES_KEPT; i++) {
        if (strcmp(m->cluster->definitions_files[i], digests[0]) != 0) {
            digests[record.n_definitions_files++] = m->cluster->definitions_files[i];
        }
    }
    tables_put_cluster(m, &record);
    return 0;
}
