/* Tests the metadata state machine: commands, lookups, snapshots and feature levels. */
#include "node/cluster/metadata/log/state_machine.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/prng.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PARTITIONS_MAX = 12, CONFIG_MAX = 4 };

static struct prng prng;

/* ---- building commands ---- */

static int apply_message(struct metadata *m, Flotilla__MetadataCommand *command)
{
    unsigned char packed[8192];
    assert_true(flotilla__metadata_entry__get_packed_size(METADATA_ENTRY(command)) <= sizeof packed);
    size_t size = flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed);
    return metadata_apply(m, packed, size);
}

static int register_node(struct metadata *m, uint32_t id, const char *host, bool draining)
{
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    node.id = id;
    node.peer_address = "127.0.0.1:9292";
    Flotilla__ListenerRecord listener = FLOTILLA__LISTENER_RECORD__INIT, *listeners = &listener;
    listener.redirects = true;
    listener.host = (char *)host;
    listener.port = 9192;
    node.listeners = &listeners;
    node.n_listeners = 1;
    node.draining = draining;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    body.node = &node;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REGISTER_NODE;
    command.register_node = &body;
    return apply_message(m, &command);
}

/* A topic record and the storage that it points to. topic_of builds a valid record, which tests may then make
 * invalid. */
struct topic_builder {
    Flotilla__TopicRecord record;
    uint8_t id[TOPIC_ID_SIZE];
    uint32_t replicas[PARTITIONS_MAX][8];
    Flotilla__PartitionRecord partitions[PARTITIONS_MAX];
    Flotilla__PartitionRecord *partition_list[PARTITIONS_MAX];
    Flotilla__TopicConfigRecord config[CONFIG_MAX];
    Flotilla__TopicConfigRecord *config_list[CONFIG_MAX];
};

static void fill_partitions(struct topic_builder *b, uint32_t first_index, uint64_t first_group,
                            unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        flotilla__partition_record__init(&b->partitions[i]);
        b->partitions[i].index = first_index + i;
        b->partitions[i].raft_group_id = first_group + i;
        b->partitions[i].n_replicas = 3;
        b->partitions[i].replicas = b->replicas[i];
        for (uint32_t k = 0; k < 3; k++) {
            b->replicas[i][k] = 1 + (i + k) % 3;
        }
        b->partition_list[i] = &b->partitions[i];
    }
}

static void topic_of(struct topic_builder *b, const char *name, uint8_t id, uint64_t first_group,
                     unsigned partitions)
{
    memset(b, 0, sizeof *b);
    flotilla__topic_record__init(&b->record);
    memset(b->id, id, sizeof b->id);
    b->record.name = (char *)name;
    b->record.id = (ProtobufCBinaryData){sizeof b->id, b->id};
    fill_partitions(b, 0, first_group, partitions);
    b->record.n_partitions = partitions;
    b->record.partitions = b->partition_list;
    b->record.config = b->config_list;
}

static void add_config(struct topic_builder *b, const char *name, const char *value)
{
    Flotilla__TopicConfigRecord *config = &b->config[b->record.n_config];
    flotilla__topic_config_record__init(config);
    config->name = (char *)name;
    config->value = (char *)value;
    b->config_list[b->record.n_config] = config;
    b->record.n_config++;
}

static int create(struct metadata *m, struct topic_builder *b)
{
    Flotilla__CreateTopic body = FLOTILLA__CREATE_TOPIC__INIT;
    body.topic = &b->record;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_TOPIC;
    command.create_topic = &body;
    return apply_message(m, &command);
}

static int delete_topic(struct metadata *m, uint8_t id)
{
    uint8_t bytes[TOPIC_ID_SIZE];
    memset(bytes, id, sizeof bytes);
    Flotilla__DeleteTopic body = FLOTILLA__DELETE_TOPIC__INIT;
    body.id = (ProtobufCBinaryData){sizeof bytes, bytes};
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_TOPIC;
    command.delete_topic = &body;
    return apply_message(m, &command);
}

/* Applies an AlterTopic command with the partitions and settings in `b`. `reset` may be NULL. */
static int alter(struct metadata *m, struct topic_builder *b, const char *reset)
{
    char *reset_list[1] = {(char *)reset};
    Flotilla__AlterTopic body = FLOTILLA__ALTER_TOPIC__INIT;
    body.id = b->record.id;
    body.n_set = b->record.n_config;
    body.set = b->config_list;
    body.n_reset = reset == NULL ? 0 : 1;
    body.reset = reset_list;
    body.n_add_partitions = b->record.n_partitions;
    body.add_partitions = b->partition_list;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_TOPIC;
    command.alter_topic = &body;
    return apply_message(m, &command);
}

static int drain(struct metadata *m, uint32_t node_id, bool draining)
{
    Flotilla__DrainNode body = FLOTILLA__DRAIN_NODE__INIT;
    body.node_id = node_id;
    body.draining = draining;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DRAIN_NODE;
    command.drain_node = &body;
    return apply_message(m, &command);
}

static int allocate(struct metadata *m, uint32_t count)
{
    Flotilla__AllocateProducerIds body = FLOTILLA__ALLOCATE_PRODUCER_IDS__INIT;
    body.count = count;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALLOCATE_PRODUCER_IDS;
    command.allocate_producer_ids = &body;
    return apply_message(m, &command);
}

static int delete_records(struct metadata *m, uint8_t id, uint32_t index, int64_t offset)
{
    uint8_t bytes[TOPIC_ID_SIZE];
    memset(bytes, id, sizeof bytes);
    Flotilla__PartitionStart start = FLOTILLA__PARTITION_START__INIT;
    Flotilla__PartitionStart *starts[1] = {&start};
    start.index = index;
    start.offset = offset;
    Flotilla__DeleteRecords body = FLOTILLA__DELETE_RECORDS__INIT;
    body.id = (ProtobufCBinaryData){sizeof bytes, bytes};
    body.n_starts = 1;
    body.starts = starts;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_RECORDS;
    command.delete_records = &body;
    return apply_message(m, &command);
}

static struct metadata *three_nodes(void)
{
    struct metadata *m = metadata_create();
    for (uint32_t id = 3; id >= 1; id--) {
        assert_int_equal(register_node(m, id, "host", false), 0);
    }
    return m;
}

static void assert_same_metadata(const struct metadata *a, const struct metadata *b)
{
    struct bytes left;
    struct bytes right;
    bytes_init(&left);
    bytes_init(&right);
    metadata_snapshot(a, &left);
    metadata_snapshot(b, &right);
    assert_int_equal(left.size, right.size);
    assert_memory_equal(left.data, right.data, left.size);
    bytes_close(&left);
    bytes_close(&right);
}

static struct metadata *restored_copy(const struct metadata *m)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    struct metadata *copy = metadata_create();
    assert_int_equal(metadata_restore(copy, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
    return copy;
}

/* ---- tests ---- */

TEST(test_topic_is_found_by_name_id_and_raft_group)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 7, 5, 4);
    add_config(&b, "retention.ms", "1000");
    assert_int_equal(create(m, &b), 0);
    const struct topic_meta *topic = metadata_topic(m, "orders");
    assert_non_null(topic);
    assert_ptr_equal(metadata_topic_by_id(m, b.id), topic);
    const struct partition_meta *partition;
    assert_ptr_equal(metadata_topic_by_group(m, 7, &partition), topic);
    assert_int_equal(partition->index, 2);
    assert_int_equal(partition->replicas[0], 3);
    assert_int_equal(topic->config.retention_ms, 1000);
    assert_int_equal(metadata_next_group_id(m), 9);
    assert_int_equal(metadata_partition_count(m), 4);
    assert_null(metadata_topic(m, "order"));
    assert_null(metadata_topic_by_group(m, 9, &partition));
    assert_int_equal(delete_topic(m, 7), 0);
    assert_null(metadata_topic_by_group(m, 7, &partition));
    assert_int_equal(metadata_partition_count(m), 0);
    assert_int_equal(metadata_next_group_id(m), 9);
    metadata_destroy(m);
}

struct spoiled {
    void (*spoil)(struct topic_builder *b);
    int error;
};

static void spoil_name(struct topic_builder *b)
{
    b->record.name = "no/slash";
}
static void spoil_existing_name(struct topic_builder *b)
{
    b->record.name = "there";
}
static void spoil_id_size(struct topic_builder *b)
{
    b->record.id.len = 15;
}
static void spoil_id_zero(struct topic_builder *b)
{
    memset(b->id, 0, sizeof b->id);
}
static void spoil_id_taken(struct topic_builder *b)
{
    memset(b->id, 1, sizeof b->id);
}
static void spoil_no_partitions(struct topic_builder *b)
{
    b->record.n_partitions = 0;
}
static void spoil_index(struct topic_builder *b)
{
    b->partitions[1].index = 2;
}
static void spoil_old_group(struct topic_builder *b)
{
    b->partitions[0].raft_group_id = 1;
}
static void spoil_group_twice(struct topic_builder *b)
{
    b->partitions[1].raft_group_id = b->partitions[0].raft_group_id;
}
static void spoil_group_last(struct topic_builder *b)
{
    b->partitions[1].raft_group_id = UINT64_MAX;
}
static void spoil_replica_unknown(struct topic_builder *b)
{
    b->replicas[1][0] = 9;
}
static void spoil_replica_twice(struct topic_builder *b)
{
    b->replicas[1][0] = b->replicas[1][2];
}
static void spoil_replicas_none(struct topic_builder *b)
{
    b->partitions[0].n_replicas = 0;
}
static void spoil_replicas_many(struct topic_builder *b)
{
    b->partitions[0].n_replicas = 8;
}
static void spoil_config(struct topic_builder *b)
{
    add_config(b, "retention.ms", "tomorrow");
}

static const struct spoiled spoiled_topics[] = {
    {spoil_name, ERR_INVALID_TOPIC},
    {spoil_existing_name, ERR_TOPIC_EXISTS},
    {spoil_id_size, ERR_INVALID_ARGUMENT},
    {spoil_id_zero, ERR_INVALID_ARGUMENT},
    {spoil_id_taken, ERR_INVALID_ARGUMENT},
    {spoil_no_partitions, ERR_INVALID_PARTITIONS},
    {spoil_index, ERR_INVALID_PARTITIONS},
    {spoil_old_group, ERR_INVALID_ARGUMENT},
    {spoil_group_twice, ERR_INVALID_ARGUMENT},
    {spoil_group_last, ERR_INVALID_ARGUMENT},
    {spoil_replica_unknown, ERR_INVALID_REPLICATION},
    {spoil_replica_twice, ERR_INVALID_REPLICATION},
    {spoil_replicas_none, ERR_INVALID_REPLICATION},
    {spoil_replicas_many, ERR_INVALID_REPLICATION},
    {spoil_config, ERR_INVALID_CONFIG},
};

TEST(test_creating_invalid_topic_leaves_metadata_unchanged)
{
    struct metadata *m = three_nodes();
    struct topic_builder there;
    topic_of(&there, "there", 1, 1, 2);
    assert_int_equal(create(m, &there), 0);
    struct metadata *before = restored_copy(m);
    for (size_t i = 0; i < sizeof spoiled_topics / sizeof spoiled_topics[0]; i++) {
        struct topic_builder b;
        topic_of(&b, "new", 2, 3, 2);
        spoiled_topics[i].spoil(&b);
        assert_int_equal(create(m, &b), spoiled_topics[i].error);
        assert_same_metadata(m, before);
    }
    struct topic_builder b;
    topic_of(&b, "new", 2, 3, 2);
    assert_int_equal(create(m, &b), 0);
    metadata_destroy(before);
    metadata_destroy(m);
}

TEST(test_new_partition_is_rejected_if_its_index_or_id_is_taken)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 1, 1, 2);
    assert_int_equal(create(m, &b), 0);
    fill_partitions(&b, 2, 3, 3);
    b.record.n_partitions = 3;
    assert_int_equal(alter(m, &b, NULL), 0);
    assert_int_equal(metadata_topic(m, "orders")->partition_count, 5);
    /* Repeating the command fails, because its indexes and Raft group ids are taken. */
    assert_int_equal(alter(m, &b, NULL), ERR_INVALID_PARTITIONS);
    fill_partitions(&b, 5, 3, 1);
    b.record.n_partitions = 1;
    assert_int_equal(alter(m, &b, NULL), ERR_INVALID_ARGUMENT);
    assert_int_equal(metadata_partition_count(m), 5);
    metadata_destroy(m);
}

TEST(test_topic_settings_change_atomically)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 1, 1, 1);
    add_config(&b, "segment.bytes", "65536");
    assert_int_equal(create(m, &b), 0);
    struct topic_builder change;
    topic_of(&change, "orders", 1, 1, 0);
    add_config(&change, "retention.ms", "5000");
    add_config(&change, "segment.ms", "never");
    assert_int_equal(alter(m, &change, "segment.bytes"), ERR_INVALID_CONFIG);
    const struct topic_meta *topic = metadata_topic(m, "orders");
    assert_int_equal(topic->settings.count, 1);
    assert_int_equal(topic->config.segment_bytes, 65536);
    change.config[1].value = "9000";
    assert_int_equal(alter(m, &change, "segment.bytes"), 0);
    topic = metadata_topic(m, "orders");
    assert_int_equal(topic->settings.count, 2);
    assert_string_equal(topic->settings.names[0], "retention.ms");
    assert_int_equal(topic->config.segment_bytes, 256 << 20);
    assert_int_equal(topic->config.segment_ms, 9000);
    metadata_destroy(m);
}

/* An older node must store a setting that only newer versions know, or its metadata would diverge. */
TEST(test_unknown_setting_from_newer_version_is_kept)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 1, 1, 1);
    add_config(&b, "tiering.enable", "true");
    assert_int_equal(create(m, &b), 0);
    struct metadata *copy = restored_copy(m);
    assert_string_equal(metadata_topic(copy, "orders")->settings.values[0], "true");
    metadata_destroy(copy);
    metadata_destroy(m);
}

TEST(test_delete_records_never_lowers_start_offset)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 7, 5, 2);
    assert_int_equal(create(m, &b), 0);
    assert_int_equal(delete_records(m, 7, 1, 100), 0);
    assert_int_equal(delete_records(m, 7, 1, 40), 0);
    assert_int_equal(delete_records(m, 7, 0, -5), 0);
    assert_int_equal(delete_records(m, 7, 2, 1), ERR_UNKNOWN_PARTITION);
    assert_int_equal(delete_records(m, 8, 0, 1), ERR_UNKNOWN_TOPIC);
    struct metadata *copy = restored_copy(m);
    assert_int_equal(metadata_topic(copy, "orders")->partitions[0].start_offset, 0);
    assert_int_equal(metadata_topic(copy, "orders")->partitions[1].start_offset, 100);
    metadata_destroy(copy);
    metadata_destroy(m);
}

static void append_name(void *data, const struct topic_meta *topic)
{
    strcat(data, topic->name);
}

static void assert_changed(const struct metadata *m, uint64_t since, const char *names, bool has_deleted)
{
    char found[100] = "";
    metadata_each_changed_topic(m, since, append_name, found);
    assert_string_equal(found, names);
    assert_int_equal(metadata_has_deleted_topics(m, since), has_deleted);
}

TEST(test_metadata_reports_topics_changed_since_given_version)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "a", 1, 1, 2);
    assert_int_equal(create(m, &b), 0);
    topic_of(&b, "b", 2, 3, 2);
    assert_int_equal(create(m, &b), 0);
    uint64_t both = metadata_version(m);
    assert_changed(m, 0, "ab", false);
    assert_changed(m, both - 1, "b", false);
    assert_changed(m, both, "", false);
    assert_int_equal(delete_records(m, 1, 0, 5), 0);
    assert_changed(m, both, "a", false);
    topic_of(&b, "b", 2, 1, 0);
    assert_int_equal(alter(m, &b, "segment.bytes"), 0);
    assert_changed(m, both + 1, "b", false);
    assert_int_equal(delete_topic(m, 1), 0);
    assert_changed(m, both + 1, "b", true);
    assert_changed(m, both + 3, "", false);
    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(m, snapshot.data, snapshot.size), 0);
    assert_changed(m, both + 3, "b", true); /* After a restore, every topic counts as changed. */
    bytes_close(&snapshot);
    metadata_destroy(m);
}

TEST(test_node_keeps_draining_flag_when_it_registers_again)
{
    struct metadata *m = three_nodes();
    assert_int_equal(drain(m, 2, true), 0);
    assert_int_equal(register_node(m, 2, "elsewhere", false), 0);
    assert_true(metadata_node(m, 2)->draining);
    assert_string_equal(metadata_node(m, 2)->listeners[0]->host, "elsewhere");
    assert_int_equal(drain(m, 2, false), 0);
    assert_false(metadata_node(m, 2)->draining);
    assert_int_equal(drain(m, 9, true), ERR_NOT_FOUND);
    assert_int_equal(register_node(m, 0, "invalid", false), ERR_INVALID_ARGUMENT);
    metadata_destroy(m);
}

TEST(test_producer_id_blocks_do_not_overlap)
{
    struct metadata *m = metadata_create();
    assert_int_equal(allocate(m, 1000), 0);
    assert_int_equal(allocate(m, 1000), 0);
    assert_int_equal(metadata_next_producer_id(m), 2000);
    assert_true(metadata_version_without_queues(m) < metadata_version(m));
    assert_int_equal(allocate(m, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(allocate(m, UINT32_MAX), ERR_INVALID_ARGUMENT);
    struct metadata *copy = restored_copy(m);
    assert_int_equal(metadata_next_producer_id(copy), 2000);
    metadata_destroy(copy);
    metadata_destroy(m);
}

/* Creates the topic, deletes it again, and returns its inherited_producer_ids. */
static int64_t inherited_by(struct metadata *m, const char *name)
{
    struct topic_builder b;
    topic_of(&b, name, 1, metadata_next_group_id(m), 1);
    assert_int_equal(create(m, &b), 0);
    struct metadata *copy = restored_copy(m);
    int64_t inherited = metadata_topic(copy, name)->inherited_producer_ids;
    metadata_destroy(copy);
    assert_int_equal(delete_topic(m, 1), 0);
    return inherited;
}

TEST(test_recreated_topic_inherits_producer_ids_allocated_before_deletion)
{
    struct metadata *m = three_nodes();
    assert_int_equal(allocate(m, 100), 0);
    int64_t at_deletion = metadata_next_producer_id(m);
    assert_int_equal(inherited_by(m, "reused"), 0);
    assert_int_equal(inherited_by(m, "dropped"), 0);
    assert_int_equal(allocate(m, 100), 0);
    struct metadata *copy = restored_copy(m);
    assert_int_equal(inherited_by(copy, "reused"), at_deletion);
    metadata_destroy(copy);

    for (int i = 0; i < DELETED_TOPICS_MAX; i++)
        inherited_by(m, "filler");
    copy = restored_copy(m);
    assert_int_equal(inherited_by(copy, "dropped"), at_deletion);
    metadata_destroy(copy);
    metadata_destroy(m);
}

static void remember_name(void *data, const struct topic_meta *topic)
{
    char *last = data;
    assert_true(strcmp(last, topic->name) < 0);
    strcpy(last, topic->name);
}

static void random_command(struct metadata *m)
{
    char name[16];
    struct topic_builder b;
    uint8_t which = (uint8_t)(1 + prng_below(&prng, 20));
    /* Use mostly unused Raft group ids, but sometimes stale ones, as a deposed controller would. */
    uint64_t group = metadata_next_group_id(m) + prng_below(&prng, 3) - (prng_below(&prng, 5) == 0 ? 1 : 0);
    (void)snprintf(name, sizeof name, "topic-%u", which);
    topic_of(&b, name, which, group, 1 + (unsigned)prng_below(&prng, PARTITIONS_MAX));
    if (prng_below(&prng, 2) == 0) {
        add_config(&b, "retention.ms", prng_below(&prng, 4) == 0 ? "x" : "77");
    }
    switch (prng_below(&prng, 7)) {
    case 0:
    case 1:
        (void)create(m, &b);
        break;
    case 2:
        (void)delete_topic(m, which);
        break;
    case 3:
        fill_partitions(&b, (uint32_t)prng_below(&prng, 12), group, (unsigned)b.record.n_partitions);
        (void)alter(m, &b, prng_below(&prng, 2) == 0 ? "retention.ms" : NULL);
        break;
    case 4:
        (void)drain(m, which % 5, prng_below(&prng, 2) == 0);
        break;
    case 5:
        (void)register_node(m, which % 5, name, false);
        break;
    default:
        (void)allocate(m, (uint32_t)prng_below(&prng, 3) * 100);
        break;
    }
}

/* Two nodes apply the same commands, and one of them is repeatedly restored from a snapshot. Both must end
 * with the same metadata. */
TEST(test_metadata_restored_from_snapshot_applies_commands_identically)
{
    for (int round = 0; round < 20; round++) {
        struct metadata *a = three_nodes();
        struct metadata *b = restored_copy(a);
        for (int i = 0; i < 150; i++) {
            struct prng same = prng;
            random_command(a);
            prng = same;
            random_command(b);
            if (prng_below(&prng, 10) == 0) {
                struct metadata *copy = restored_copy(b);
                metadata_destroy(b);
                b = copy;
            }
        }
        assert_same_metadata(a, b);
        char last[TOPIC_NAME_MAX + 1] = "";
        metadata_each_topic(a, remember_name, last);
        metadata_destroy(a);
        metadata_destroy(b);
    }
}

TEST(test_corrupt_snapshot_or_command_is_rejected)
{
    struct metadata *m = three_nodes();
    struct topic_builder b;
    topic_of(&b, "orders", 1, 1, 6);
    add_config(&b, "retention.ms", "1");
    assert_int_equal(create(m, &b), 0);
    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    for (int i = 0; i < 5000; i++) {
        struct bytes copy;
        bytes_init(&copy);
        bytes_append(&copy, snapshot.data, prng_below(&prng, snapshot.size + 1));
        for (uint64_t flips = prng_below(&prng, 6); flips > 0 && copy.size > 0; flips--) {
            copy.data[prng_below(&prng, copy.size)] = (unsigned char)prng_next(&prng);
        }
        struct metadata *victim = three_nodes();
        uint64_t version = metadata_version(victim);
        if (metadata_restore(victim, copy.data, copy.size) != 0) {
            assert_int_equal(metadata_version(victim), version);
            assert_int_equal(metadata_node_count(victim), 3);
        }
        (void)metadata_apply(victim, copy.data, copy.size);
        metadata_destroy(victim);
        bytes_close(&copy);
    }
    bytes_close(&snapshot);
    assert_int_equal(metadata_apply(m, "\xff\xff\xff", 3), ERR_CORRUPT);
    assert_int_equal(metadata_apply(m, "", 0), ERR_UNSUPPORTED_VERSION);
    metadata_destroy(m);
}

/* ---- feature levels ---- */

static int raise_level(struct metadata *m, uint32_t level)
{
    Flotilla__RaiseFeatureLevel body = FLOTILLA__RAISE_FEATURE_LEVEL__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.level = level;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RAISE_FEATURE_LEVEL;
    command.raise_feature_level = &body;
    return apply_message(m, &command);
}

static int set_default(struct metadata *m, const char *name, const char *value)
{
    Flotilla__TopicConfigRecord record = FLOTILLA__TOPIC_CONFIG_RECORD__INIT, *records = &record;
    Flotilla__SetDefaults body = FLOTILLA__SET_DEFAULTS__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    record.name = (char *)name;
    record.value = (char *)value;
    body.settings = &records;
    body.n_settings = 1;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_SET_DEFAULTS;
    command.set_defaults = &body;
    return apply_message(m, &command);
}

TEST(test_defaults_survive_snapshot_and_invalid_command)
{
    struct metadata *m = metadata_create(), *restored = metadata_create();
    struct bytes snapshot;
    assert_int_equal(set_default(m, "from.a.newer.version", "1"), 0);
    assert_int_equal(set_default(m, "log.retention.ms", "5"), 0);
    assert_int_equal(set_default(m, "log.retention.ms", "soon"), ERR_INVALID_CONFIG);
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    assert_int_equal(metadata_defaults(restored)->settings.count, 1);
    assert_int_equal(metadata_defaults(restored)->topic.retention_ms, 5);
    bytes_close(&snapshot);
    metadata_destroy(restored);
    metadata_destroy(m);
}

TEST(test_feature_level_only_rises_and_survives_a_snapshot)
{
    struct metadata *m = metadata_create(), *restored = metadata_create();
    struct bytes snapshot;
    bytes_init(&snapshot);
    assert_int_equal(raise_level(m, FEATURE_LEVEL_MAX + 1), ERR_UNSUPPORTED_VERSION);
    metadata_set_max_feature_level(m, FEATURE_LEVEL_MAX + 1);
    assert_int_equal(raise_level(m, FEATURE_LEVEL_MAX + 1), 0);
    assert_int_equal(raise_level(m, FEATURE_LEVEL_MIN), 0);
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), ERR_UNSUPPORTED_VERSION);
    metadata_set_max_feature_level(restored, FEATURE_LEVEL_MAX + 1);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    assert_int_equal(metadata_feature_level(restored), FEATURE_LEVEL_MAX + 1);
    bytes_close(&snapshot);
    metadata_destroy(restored);
    metadata_destroy(m);
}

typedef int metadata_reader(struct metadata *m, const void *packed, size_t size);

/* The fields that lead from an entry or a snapshot to one of its messages, innermost first. */
struct field_path {
    uint32_t number;
    const struct field_path *outer;
};

/* Puts an unknown field into the message at `path`, and then into each message that it can contain. Returns
 * the number of cases. */
static unsigned check_unknown_fields(metadata_reader *read, const ProtobufCMessageDescriptor *type,
                                     const struct field_path *path)
{
    const struct field_path unknown = {2000, path};
    unsigned char packed[128], *end = packed + sizeof packed, *at = end;
    for (const struct field_path *p = &unknown; p != NULL; p = p->outer) {
        uint32_t tag = p->number << 3 | PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED;
        const uint8_t prefix[] = {(uint8_t)(tag | 0x80), (uint8_t)(tag >> 7), (uint8_t)(end - at)};
        at = memcpy(at - sizeof prefix, prefix, sizeof prefix);
    }
    struct metadata *m = metadata_create();
    if (read(m, at, (size_t)(end - at)) != ERR_UNSUPPORTED_VERSION || metadata_version(m) != 0) {
        fail_msg("an unknown field of %s was not detected", type->name);
    }
    metadata_destroy(m);
    unsigned cases = 1;
    for (const ProtobufCFieldDescriptor *f = type->fields; f < type->fields + type->n_fields; f++) {
        if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
            cases += check_unknown_fields(read, f->descriptor, &(struct field_path){f->id, path});
        }
    }
    return cases;
}

TEST(test_unknown_field_anywhere_in_entry_or_snapshot_is_unsupported)
{
    assert_true(check_unknown_fields(metadata_apply, &flotilla__metadata_entry__descriptor, NULL) > 200);
    assert_true(check_unknown_fields(metadata_restore, &flotilla__metadata_snapshot__descriptor, NULL) > 50);
}

int main(int argc, char **argv)
{
    prng_init(&prng, unit_seed());
    return test_main(argc, argv);
}
