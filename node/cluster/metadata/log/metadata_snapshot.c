/* Encodes and decodes the metadata as one MetadataSnapshot message. The order of the records is fixed, so
 * equal metadata produces equal bytes. */
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/log/apply.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/recovery/recovery_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "proto/error.h"
#include "proto/unknown_fields.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* The protobuf structs for one topic. They point into the metadata. */
struct topic_pack {
    Flotilla__TopicRecord record;
    Flotilla__PartitionRecord *partitions;
    Flotilla__PartitionRecord **partition_list;
};

static void fill_partitions(struct topic_pack *pack, const struct topic_meta *topic)
{
    pack->partitions = memory_alloc(topic->partition_count * sizeof *pack->partitions);
    pack->partition_list = memory_alloc(topic->partition_count * sizeof(void *));
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        Flotilla__PartitionRecord *record = &pack->partitions[i];
        flotilla__partition_record__init(record);
        record->index = topic->partitions[i].index;
        record->raft_group_id = topic->partitions[i].raft_group_id;
        record->n_replicas = topic->partitions[i].replica_count;
        record->replicas = topic->partitions[i].replicas;
        record->start_offset = topic->partitions[i].start_offset;
        record->offset_floor = topic->partitions[i].offset_floor;
        record->offset_jump = topic->partitions[i].offset_jump;
        record->added_ms = topic->partitions[i].added_ms;
        membership_encode_partition(&topic->partitions[i], record);
        pack->partition_list[i] = record;
    }
    pack->record.n_partitions = topic->partition_count;
    pack->record.partitions = pack->partition_list;
}

static void topic_pack_fill(struct topic_pack *pack, struct topic_meta *topic)
{
    flotilla__topic_record__init(&pack->record);
    pack->record.name = topic->name;
    pack->record.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, topic->id};
    pack->record.internal = topic->internal;
    pack->record.queue_id = topic->queue_id;
    pack->record.wanted_replicas = topic->wanted_replicas;
    pack->record.lifted_fence = topic->lifted_fence;
    if (topic->owner != NULL) {
        pack->record.owner = topic->owner;
    }
    pack->record.inherited_producer_ids = topic->inherited_producer_ids;
    pack->record.offset_floor = topic->offset_floor;
    pack->record.offset_jump = topic->offset_jump;
    fill_partitions(pack, topic);
    pack->record.subjects_author = topic->subjects_author;
    pack->record.republish_author = topic->republish_author;
    pack->record.management = ((struct topic_entry *)topic)->management;
    pack->record.n_config = topic->settings.count;
    pack->record.config = settings_records(&topic->settings);
}

static void topic_pack_free(struct topic_pack *pack)
{
    for (size_t i = 0; i < pack->record.n_partitions; i++) {
        free(pack->partitions[i].move);
    }
    free(pack->partitions);
    free(pack->partition_list);
    free(pack->record.config);
}

struct deleted_pack {
    Flotilla__DeletedTopic records[DELETED_TOPICS_MAX];
    Flotilla__DeletedTopic *list[DELETED_TOPICS_MAX];
};

static void fill_deleted(Flotilla__MetadataSnapshot *snapshot, struct deleted_pack *pack,
                         const struct deleted_topics *deleted)
{
    for (size_t i = 0; i < deleted->count; i++) {
        flotilla__deleted_topic__init(&pack->records[i]);
        pack->records[i].name_hash = deleted->list[i].name_hash;
        pack->records[i].next_producer_id = deleted->list[i].next_producer_id;
        pack->list[i] = &pack->records[i];
    }
    snapshot->n_deleted_topics = deleted->count;
    snapshot->deleted_topics = pack->list;
    snapshot->inherited_producer_ids = deleted->inherited_producer_ids;
}

/* Fills `packs` with the topics in name order, followed by the private topics in the order of their queues.
 * Returns their number. */
static size_t fill_topics(const struct metadata *m, struct topic_pack *packs)
{
    size_t count = 0;
    for (size_t i = 0; i < m->topic_count; i++) {
        topic_pack_fill(&packs[count++], &m->topics[i]->meta);
    }
    for (size_t i = 0; i < m->queues->queues.count; i++) {
        const struct queue_meta *q = m->queues->queues.items[i];
        if (q->storage == QUEUE_OWN_TOPIC) {
            topic_pack_fill(&packs[count++], &tables_topic_by_id(m, q->topic_id, TOPIC_ID_SIZE)->meta);
        } else if (q->inbox != NULL) {
            topic_pack_fill(&packs[count++], &tables_topic_by_id(m, q->inbox->id, TOPIC_ID_SIZE)->meta);
        }
    }
    return count;
}

void metadata_snapshot(const struct metadata *m, struct bytes *out)
{
    struct topic_pack *topics = memory_alloc((m->stored_topics.count + 1) * sizeof *topics);
    Flotilla__TopicRecord **topic_list = memory_alloc((m->stored_topics.count + 1) * sizeof *topic_list);
    size_t topic_count = fill_topics(m, topics);
    for (size_t i = 0; i < topic_count; i++) {
        topic_list[i] = &topics[i].record;
    }
    Flotilla__MetadataSnapshot snapshot = FLOTILLA__METADATA_SNAPSHOT__INIT;
    snapshot.version = m->version;
    snapshot.feature_level = m->feature_level;
    snapshot.next_group_id = m->next_group_id;
    snapshot.next_producer_id = m->next_producer_id;
    snapshot.n_nodes = m->node_count;
    snapshot.nodes = m->nodes;
    snapshot.n_retired_nodes = m->retired.count;
    snapshot.retired_nodes = m->retired.ids;
    snapshot.cluster = m->cluster;
    snapshot.secrets_key_id = m->secrets.key_id;
    snapshot.secrets_need_erasure = m->secrets.needs_erasure;
    snapshot.secrets_erase_below = m->secrets.erase_below;
    snapshot.n_topics = topic_count;
    snapshot.topics = topic_list;
    snapshot.n_defaults = m->defaults.settings.count;
    snapshot.defaults = settings_records(&m->defaults.settings);
    Flotilla__ArchiveRecord archive;
    snapshot.archive = archive_encode(m->archive, &archive);
    snapshot.clone = m->clone;
    snapshot.losses = m->losses.items;
    snapshot.n_losses = m->losses.count;
    snapshot.last_loss_id = m->losses.last_id;
    Flotilla__RecoverySnapshot recovery;
    snapshot.recovery = recovery_encode(&m->recovery, &recovery);
    struct deleted_pack deleted;
    fill_deleted(&snapshot, &deleted, &m->deleted_topics);
    struct access_pack access;
    access_pack_init(&access, m->access);
    snapshot.access = &access.snapshot;
    Flotilla__QueuesSnapshot queues;
    queues_pack_init(&queues, m->queues);
    snapshot.queues = &queues;
    struct arena arena;
    arena_init(&arena, SIZE_MAX);
    snapshot.schemas = schemas_encode(m->schemas, &arena);
    size_t size = flotilla__metadata_snapshot__get_packed_size(&snapshot);
    flotilla__metadata_snapshot__pack(&snapshot, bytes_extend(out, size));
    arena_close(&arena);
    queues_pack_close(&queues);
    access_pack_close(&access);
    for (size_t i = 0; i < topic_count; i++) {
        topic_pack_free(&topics[i]);
    }
    free(snapshot.defaults);
    free(topic_list);
    free(topics);
}

/* Checks that the topic's Raft group ids are valid and unused. Their order across topics cannot be checked,
 * because a snapshot sorts topics by name and not by creation. */
static int check_group_ids(const struct metadata *m, const Flotilla__TopicRecord *topic)
{
    for (size_t i = 0; i < topic->n_partitions; i++) {
        uint64_t id = topic->partitions[i]->raft_group_id;
        if (id == METADATA_GROUP_ID || id >= m->next_group_id || tables_has_group(m, id) ||
            (i > 0 && id <= topic->partitions[i - 1]->raft_group_id)) {
            return ERR_CORRUPT;
        }
    }
    return 0;
}

static int read_deleted(struct deleted_topics *deleted, const Flotilla__MetadataSnapshot *snapshot)
{
    if (snapshot->n_deleted_topics > DELETED_TOPICS_MAX) {
        return ERR_CORRUPT;
    }
    deleted->count = snapshot->n_deleted_topics;
    deleted->inherited_producer_ids = snapshot->inherited_producer_ids;
    for (size_t i = 0; i < deleted->count; i++) {
        const Flotilla__DeletedTopic *record = snapshot->deleted_topics[i];
        deleted->list[i] = (struct deleted_topic){record->name_hash, record->next_producer_id};
    }
    return 0;
}

static int read_nodes(struct metadata *m, const Flotilla__MetadataSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_nodes; i++) {
        if (tables_node(m, snapshot->nodes[i]->id) != NULL || tables_put_node(m, snapshot->nodes[i]) != 0) {
            return ERR_CORRUPT;
        }
    }
    for (size_t i = 0; i < snapshot->n_retired_nodes; i++) {
        tables_retire_node(m, snapshot->retired_nodes[i]);
    }
    return hosts_are_valid(m) ? 0 : ERR_CORRUPT;
}

static int read_topic(struct metadata *m, const Flotilla__TopicRecord *topic)
{
    int rc = check_group_ids(m, topic) != 0 || tables_add_topic(m, topic) != 0 ? ERR_CORRUPT : 0;
    for (size_t i = 0; rc == 0 && i < topic->n_partitions; i++) {
        rc = membership_decode_partition(m, topic->partitions[i]);
    }
    return rc;
}

static int read_snapshot(struct metadata *m, const Flotilla__MetadataSnapshot *snapshot)
{
    m->feature_level = snapshot->feature_level;
    if (m->feature_level > m->max_feature_level || unknown_fields_find(&snapshot->base) != NULL) {
        return ERR_UNSUPPORTED_VERSION;
    }
    if (m->feature_level == 0 || snapshot->next_group_id <= METADATA_GROUP_ID ||
        snapshot->next_producer_id < 0) {
        return ERR_CORRUPT;
    }
    m->version = m->version_without_queues = snapshot->version;
    m->deleted = snapshot->version + 1;
    m->next_group_id = snapshot->next_group_id;
    m->next_producer_id = snapshot->next_producer_id;
    if (snapshot->cluster != NULL) {
        tables_put_cluster(m, snapshot->cluster);
    }
    m->secrets = (struct secrets_meta){snapshot->secrets_key_id, snapshot->secrets_need_erasure,
                                       snapshot->secrets_erase_below};
    if (tables_set_defaults(m, snapshot->defaults, snapshot->n_defaults) != 0 ||
        read_nodes(m, snapshot) != 0 ||
        (snapshot->archive != NULL && archive_decode(m->archive, snapshot->archive) != 0)) {
        return ERR_CORRUPT;
    }
    for (size_t i = 0; i < snapshot->n_topics; i++) {
        if (read_topic(m, snapshot->topics[i]) != 0) {
            return ERR_CORRUPT;
        }
    }
    if (snapshot->recovery != NULL && recovery_decode(&m->recovery, snapshot->recovery) != 0) {
        return ERR_CORRUPT;
    }
    if (losses_decode(m, snapshot) != 0) {
        return ERR_CORRUPT;
    }
    if (snapshot->access != NULL && access_tables_restore(m->access, snapshot->access) != 0) {
        return ERR_CORRUPT;
    }
    if (snapshot->schemas != NULL && schemas_restore(m, snapshot->schemas) != 0) {
        return ERR_CORRUPT;
    }
    if (snapshot->queues != NULL && queue_tables_restore(m, snapshot->queues) != 0) {
        return ERR_CORRUPT;
    }
    for (size_t i = 0; i < m->stored_topics.count; i++) {
        const struct topic_entry *topic = m->stored_topics.items[i];
        if (topic->meta.queue_id != 0 && topic->queues.count == 0) {
            return ERR_CORRUPT;
        }
    }
    const Flotilla__CloneJob *clone = snapshot->clone;
    if (clone != NULL &&
        (!clone_job_is_valid(clone) || clone->state < CLONE_RUNNING || clone->state > CLONE_CANCELED)) {
        return ERR_CORRUPT;
    }
    m->clone = clone != NULL ? definition_copy(&clone->base) : NULL;
    return read_deleted(&m->deleted_topics, snapshot);
}

void metadata_swap(struct metadata *a, struct metadata *b)
{
    struct metadata former = *a;
    *a = *b;
    *b = former;
    uint64_t highest = a->access->version > b->access->version ? a->access->version : b->access->version;
    a->access->version = b->access->version = highest + 1;
    highest = a->queues->version > b->queues->version ? a->queues->version : b->queues->version;
    queue_tables_set_version(a->queues, highest + 1);
    queue_tables_set_version(b->queues, highest + 1);
    struct change_list *x = a->changes, *y = b->changes;
    highest = x->end > y->end ? x->end : y->end;
    x->first = x->end = y->first = y->end = highest + 1;
    /* A restored snapshot may have raised the value beyond the one that replaying the log yields. */
    if (a->version >= b->version && a->version_without_queues < b->version_without_queues) {
        a->version_without_queues = b->version_without_queues;
    }
}

int metadata_restore(struct metadata *m, const void *data, size_t size)
{
    struct metadata *restored = metadata_create();
    restored->max_feature_level = m->max_feature_level;
    restored->env = m->env;
    restored->ignores_hosts = m->ignores_hosts;
    int rc = 0;
    if (size > 0) {
        Flotilla__MetadataSnapshot *snapshot = flotilla__metadata_snapshot__unpack(NULL, size, data);
        rc = snapshot == NULL ? ERR_CORRUPT : read_snapshot(restored, snapshot);
        flotilla__metadata_snapshot__free_unpacked(snapshot, NULL);
    }
    if (rc == 0) {
        metadata_swap(m, restored);
    }
    metadata_destroy(restored);
    return rc;
}
