/* Applies the commands for topics, for the records of nodes, and for the cluster as a whole. Each function
 * validates the whole command before it changes anything, so an invalid command leaves the metadata unchanged
 * and returns the same error on every node. */
#include "node/cluster/metadata/log/apply.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/error.h"
#include <inttypes.h>
#include <string.h>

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
    return rc != 0 ? rc
                   : tables_check_new_group_ids(m, command->add_partitions, command->n_add_partitions, next);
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
        const uint32_t first_added = topic->meta.partition_count;
        tables_add_partitions(m, topic, command->add_partitions, command->n_add_partitions);
        loss_raise_added_logs(m, &topic->meta, first_added);
        m->next_group_id = next;
        for (size_t i = 0; i < topic->queues.count; i++) {
            tables_note_queue_change(m->queues, topic->queues.items[i]);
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

int tables_set_defaults(struct metadata *m, Flotilla__TopicConfigRecord *const *records, size_t count)
{
    struct defaults defaults;
    defaults_init(&defaults);
    for (size_t i = 0; i < count; i++) {
        if (defaults_set(&defaults, records[i]->name, records[i]->value, NULL) != 0) {
            defaults_close(&defaults);
            return ERR_INVALID_CONFIG;
        }
    }
    defaults_close(&m->defaults);
    m->defaults = defaults;
    /* All topics count as changed, so their order stays the same and tables_note_change is not needed. */
    for (size_t i = 0; i < m->stored_topics.count; i++) {
        struct topic_meta *topic = &((struct topic_entry *)m->stored_topics.items[i])->meta;
        topic->config = topic_effective_config(topic, &topic->settings, &m->defaults);
        topic->changed = topic->changed_entirely = m->version + 1;
    }
    for (size_t i = 0; i < m->stored_topics.count; i++) {
        tables_sync_stream_of(m, &((struct topic_entry *)m->stored_topics.items[i])->meta);
    }
    return 0;
}
