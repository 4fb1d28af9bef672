/* Tests the tables of commands and of controller requests, and the encoding of topics. The cases come from
 * the protobuf descriptors. */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/operations/pending.h"
#include "proto/error.h"
#include <string.h>

#include "tests/runner/c_test.h"

#define FOR_EACH_MEMBER(field, descriptor)                                                                   \
    for (const ProtobufCFieldDescriptor *field = descriptor.fields;                                          \
         field < descriptor.fields + descriptor.n_fields; field++)                                           \
        if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)

/* Calls `test` for every command with an empty body, alone and in a batch. */
static void for_each_command(void (*test)(struct metadata *m, const Flotilla__MetadataEntry *entry,
                                          const struct command_type *type))
{
    FOR_EACH_MEMBER(field, flotilla__metadata_command__descriptor)
    {
        unsigned tag =
            field->id << 3 | (field->type >= PROTOBUF_C_TYPE_STRING ? PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED
                                                                    : PROTOBUF_C_WIRE_TYPE_VARINT);
        const uint8_t packed[] = {(uint8_t)(tag | 0x80), (uint8_t)(tag >> 7), 0};
        Flotilla__MetadataCommand *command = flotilla__metadata_command__unpack(NULL, sizeof packed, packed);
        Flotilla__CommandBatch batch = FLOTILLA__COMMAND_BATCH__INIT;
        batch.sequence = batch.n_commands = 1;
        batch.commands = &command;
        if (command_type_of(command) == NULL)
            fail_msg("%s has no row in node/cluster/metadata/log/commands.c", field->name);
        struct metadata *m = metadata_create();
        test(m, METADATA_ENTRY(command), command_type_of(command));
        test(m, METADATA_BATCH_ENTRY(&batch), command_type_of(command));
        metadata_destroy(m);
        flotilla__metadata_command__free_unpacked(command, NULL);
    }
}

/* Returns the result of the entry's only command. */
static int apply(struct metadata *m, const Flotilla__MetadataEntry *entry)
{
    uint8_t packed[64];
    struct bytes before = {0}, after = {0};
    metadata_snapshot(m, &before);
    int status = metadata_apply(m, packed, flotilla__metadata_entry__pack(entry, packed));
    metadata_snapshot(m, &after);
    assert_true(status == 0 ||
                (before.size == after.size && memcmp(before.data, after.data, after.size) == 0));
    assert_int_equal(metadata_restore(m, after.data, after.size), 0);
    bytes_close(&before);
    bytes_close(&after);
    return status == 0 && entry->batch != NULL ? metadata_queue_receipt(m, 0)->errors[0] : status;
}

static void check_row(struct metadata *m, const Flotilla__MetadataEntry *entry,
                      const struct command_type *type)
{
    assert_int_not_equal(type->kind, 0);
    assert_true((type->demand != 0) != (type->demand_of != NULL));
    assert_in_range(metadata_entry_demand(m, entry), SPACE_ADDITION, SPACE_EXEMPT);
}

TEST(test_every_command_has_a_complete_row)
{
    for_each_command(check_row);
}

static void check_kind(struct metadata *m, const Flotilla__MetadataEntry *entry,
                       const struct command_type *type)
{
    bool fits = (type->kind == COMMAND_BATCHED) == (entry->batch != NULL);
    Flotilla__ControllerRequest request = request_for_command(entry->command);
    if (entry->batch != NULL) {
        request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_BATCH;
        request.batch = entry->batch;
    }
    assert_int_equal(request_check_size(&request, NULL) == 0, fits && type->kind != COMMAND_PLANNED);
    assert_true(apply(m, entry) == ERR_INVALID_ARGUMENT || fits);
}

TEST(test_command_is_accepted_only_in_the_way_of_its_kind)
{
    for_each_command(check_kind);
}

static void check_role(struct metadata *m, const Flotilla__MetadataEntry *entry,
                       const struct command_type *type)
{
    *m->archive = (struct archive_meta){.revision = 1, .is_frozen = true};
    assert_int_equal(apply(m, entry), ERR_NOT_PRIMARY);
    *m->archive = (struct archive_meta){.revision = 1, .role = ROLE_STANDBY};
    if (type->in_any_role_if == NULL)
        assert_int_equal(apply(m, entry) != ERR_NOT_PRIMARY, type->in_any_role);
}

TEST(test_standby_applies_only_the_commands_for_any_role)
{
    for_each_command(check_role);
}

TEST(test_every_request_has_one_function)
{
    FOR_EACH_MEMBER(field, flotilla__controller_request__descriptor)
    {
        const struct request_type *type =
            request_type_of(&(Flotilla__ControllerRequest){.request_case = field->id});
        if (type == NULL || (type->plan != NULL) + (type->propose != NULL) + (type->serve != NULL) != 1)
            fail_msg("%s has no valid row in node/cluster/controller/controller.c", field->name);
    }
}

/* Changes each number and text of `part` in turn. The snapshot must be rejected, or survive as it is. Returns
 * how many have survived. */
static unsigned count_surviving_fields(const Flotilla__MetadataSnapshot *snapshot, ProtobufCMessage *part)
{
    unsigned count = 0;
    for (unsigned i = 0; i < part->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &part->descriptor->fields[i];
        if (field->label == PROTOBUF_C_LABEL_REPEATED || field->type > PROTOBUF_C_TYPE_STRING)
            continue;
        uint8_t packed[512], *value = (uint8_t *)part + field->offset;
        void *former = memory_dup(part, part->descriptor->sizeof_message);
        if (field->type == PROTOBUF_C_TYPE_STRING)
            memcpy(value, &(const char *){"other"}, sizeof(char *));
        else
            ++*value;
        struct metadata *m = metadata_create();
        if (metadata_restore(m, packed, flotilla__metadata_snapshot__pack(snapshot, packed)) == 0) {
            struct bytes out = {0};
            metadata_snapshot(m, &out);
            Flotilla__MetadataSnapshot *stored =
                flotilla__metadata_snapshot__unpack(NULL, out.size, out.data);
            if (!definition_equals(&stored->topics[0]->base, &snapshot->topics[0]->base))
                fail_msg("a snapshot loses %s.%s", part->descriptor->short_name, field->name);
            definition_free(stored);
            bytes_close(&out);
            count++;
        }
        metadata_destroy(m);
        memcpy(part, former, part->descriptor->sizeof_message);
        free(former);
    }
    return count;
}

/* A snapshot encodes struct topic_meta field by field, so a field can be forgotten. */
TEST(test_scalar_fields_of_a_topic_survive_a_snapshot)
{
    uint32_t nodes[] = {1, 2};
    Flotilla__MoveRecord move = FLOTILLA__MOVE_RECORD__INIT;
    Flotilla__PartitionRecord partition = FLOTILLA__PARTITION_RECORD__INIT, *partitions = &partition;
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT, *topics = &topic;
    Flotilla__MetadataSnapshot snapshot = FLOTILLA__METADATA_SNAPSHOT__INIT;
    move.origin = move.voters = &nodes[0];
    move.n_origin = move.n_voters = partition.n_replicas = topic.n_partitions = snapshot.n_topics = 1;
    partition.raft_group_id = 1;
    partition.replicas = &nodes[1];
    partition.move = &move;
    topic.name = "t";
    topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)"0123456789abcdef"};
    topic.partitions = &partitions;
    snapshot.topics = &topics;
    snapshot.feature_level = FEATURE_LEVEL_MIN;
    snapshot.next_group_id = 3;
    snapshot.retired_nodes = nodes;
    snapshot.n_retired_nodes = 2;
    assert_true(count_surviving_fields(&snapshot, &topic.base) >= 6);
    assert_true(count_surviving_fields(&snapshot, &partition.base) >= 6);
    assert_true(count_surviving_fields(&snapshot, &move.base) >= 4);
}
