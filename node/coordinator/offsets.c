/* The state machine of the __consumer_offsets partitions, which applies committed records to the offset and
 * group tables. */
#include "node/coordinator/offsets.h"

#include "node/coordinator/state.h"
#include "node/env/sabotage.h"
#include "proto/crc32c.h"
#include "proto/marker.h"
#include "proto/unknown_fields.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Size limit for a decompressed batch. The coordinator never writes a batch this large. */
enum { UNCOMPRESSED_MAX = 64 * 1024 * 1024 };

static void *create(void *data, struct partition *p)
{
    struct group_state *state = memory_zalloc(sizeof(*state));
    state->partition = p;
    state->service = data;
    state->offsets = offsets_table_create();
    outbox_init(&state->outbox, p);
    list_init(&state->commits);
    return state;
}

static void destroy(void *data)
{
    struct group_state *state = data;
    coordinator_stop(state);
    restored_stop(state);
    missed_records_detach(state);
    outbox_close(&state->outbox);
    while (!list_empty(&state->commits)) /* These commits complete after the state is freed. */
        list_remove(list_first(&state->commits));
    offsets_table_destroy(state->offsets);
    pending_offsets_clear(&state->pending);
    group_table_clear(&state->groups);
    classic_table_clear(&state->classic);
    free(state);
}

/* ---- records ---- */

/* Returns NULL for a kind of record of a later version. */
static const ProtobufCMessageDescriptor *value_descriptor(Flotilla__GroupRecord kind)
{
    switch (kind) {
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_OFFSET:
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_OFFSET:
        return &flotilla__offset_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_GROUP:
        return &flotilla__group_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_MEMBER:
        return &flotilla__member_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_ASSIGNMENT:
        return &flotilla__assignment_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC:
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_CLASSIC:
        return &flotilla__classic_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_RESTORED:
        return &flotilla__restored_value__descriptor;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_MISSED:
        return &flotilla__missed_value__descriptor;
    default:
        return NULL;
    }
}

struct unpacked_record {
    Flotilla__GroupKey *key; /* NULL if it is malformed. */
    ProtobufCMessage *value; /* NULL if it is null, malformed or of an unknown kind. */
};

static struct unpacked_record unpack_record(const struct record *record)
{
    struct unpacked_record r = {flotilla__group_key__unpack(NULL, record->key_size, record->key), NULL};
    const ProtobufCMessageDescriptor *type = r.key != NULL ? value_descriptor(r.key->record) : NULL;
    if (type != NULL && record->value != NULL)
        r.value = protobuf_c_message_unpack(type, NULL, record->value_size, record->value);
    return r;
}

static void unpacked_record_free(struct unpacked_record r)
{
    protobuf_c_message_free_unpacked(r.value, NULL);
    flotilla__group_key__free_unpacked(r.key, NULL);
}

static bool is_of_later_version(struct unpacked_record r)
{
    return r.key != NULL &&
           (value_descriptor(r.key->record) == NULL || unknown_fields_find(&r.key->base) != NULL ||
            unknown_fields_find(r.value) != NULL);
}

static ProtobufCBinaryData binary(const unsigned char *data, size_t size)
{
    return (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)data};
}

static void apply_record(struct group_state *state, const struct record *record,
                         struct unpacked_record unpacked)
{
    const Flotilla__GroupKey *key = unpacked.key;
    if (key == NULL || (record->value != NULL && unpacked.value == NULL))
        return;
    if (key->record == FLOTILLA__GROUP_RECORD__GROUP_RECORD_OFFSET)
        offsets_table_set(state->offsets, key, (const Flotilla__OffsetValue *)unpacked.value);
    else if (key->record == FLOTILLA__GROUP_RECORD__GROUP_RECORD_MISSED)
        offsets_table_set_missed(state->offsets, key, (const Flotilla__MissedValue *)unpacked.value);
    else if (key->record == FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC)
        (void)classic_table_apply(&state->classic, key->group, record->value, record->value_size);
    else if (key->record == FLOTILLA__GROUP_RECORD__GROUP_RECORD_RESTORED)
        restored_apply(state, record);
    else if (key->record != FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_OFFSET &&
             key->record != FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_CLASSIC)
        (void)group_table_apply(&state->groups, key, record->value, record->value_size);
}

static void apply_pending(void *state, ProtobufCBinaryData key, ProtobufCBinaryData value)
{
    const struct record record = {
        .key = key.data, .key_size = key.len, .value = value.data, .value_size = value.len};
    struct unpacked_record unpacked = unpack_record(&record);
    apply_record(state, &record, unpacked);
    unpacked_record_free(unpacked);
}

static void apply_marker(struct group_state *state, const struct slice *batch)
{
    struct marker marker;
    if (marker_decode(batch->data, batch->size, &marker) == 0)
        pending_offsets_end(&state->pending, marker.producer_id, marker.commits ? apply_pending : NULL,
                            state);
}

static void apply_or_hold(struct group_state *state, const struct batch_header *header,
                          const struct record *record, struct unpacked_record unpacked)
{
    ProtobufCBinaryData key = binary(record->key, record->key_size);
    if (key.len == 0)
        return;
    if (batch_is_transactional(header) &&
        !env_sabotaged(partition_env(state->partition), SABOTAGE_PENDING_OFFSET_VISIBLE)) {
        pending_offsets_add(&state->pending, header->producer_id, key,
                            binary(record->value, record->value_size));
        return;
    }
    pending_offsets_supersede(&state->pending, key);
    apply_record(state, record, unpacked);
}

/* Applies a batch. Every replica skips the same malformed records. */
static int apply(void *state, const struct batch_header *header, const struct slice *batch)
{
    if (batch_is_marker(header)) {
        apply_marker(state, batch);
        return 0;
    }
    struct batch_reader reader;
    if (batch_reader_init(&reader, batch->data, batch->size, UNCOMPRESSED_MAX) != 0)
        return 0;
    struct record record;
    int status = 0;
    while (status == 0 && batch_reader_next(&reader, &record) == 1) {
        struct unpacked_record unpacked = unpack_record(&record);
        if (is_of_later_version(unpacked))
            status = ERR_UNSUPPORTED_VERSION;
        else
            apply_or_hold(state, header, &record, unpacked);
        unpacked_record_free(unpacked);
    }
    batch_reader_close(&reader);
    return status;
}

/* ---- snapshot ---- */

static void snapshot(void *data, struct bytes *out)
{
    const struct group_state *state = data;
    struct packed_groups groups;
    offsets_table_pack(state->offsets, out);
    pending_offsets_pack(&state->pending, out);
    group_table_pack(&state->groups, &groups);
    /* Concatenated protobuf messages merge when decoded. */
    Flotilla__OffsetTable table = FLOTILLA__OFFSET_TABLE__INIT;
    table.groups = groups.entries;
    table.n_groups = groups.count;
    table.history = state->history;
    table.classic = classic_table_pack(&state->classic, &table.n_classic);
    flotilla__offset_table__pack(&table, bytes_extend(out, flotilla__offset_table__get_packed_size(&table)));
    classic_table_free_packed(table.classic, table.n_classic);
    packed_groups_close(&groups);
}

static void clear(struct group_state *state)
{
    state->history = 0;
    offsets_table_clear(state->offsets);
    pending_offsets_clear(&state->pending);
    group_table_clear(&state->groups);
    classic_table_clear(&state->classic);
}

static int restore(void *data, const void *bytes, size_t size)
{
    struct group_state *state = data;
    clear(state);
    if (size == 0)
        return 0;
    Flotilla__OffsetTable *table = flotilla__offset_table__unpack(NULL, size, bytes);
    if (table == NULL)
        return ERR_CORRUPT;
    state->history = table->history;
    int status = unknown_fields_find(&table->base) != NULL ? ERR_UNSUPPORTED_VERSION : 0;
    if (status == 0)
        status = offsets_table_unpack(state->offsets, table->entries, table->n_entries);
    if (status == 0)
        status = group_table_unpack(&state->groups, table->groups, table->n_groups);
    if (status == 0)
        status = classic_table_unpack(&state->classic, table->classic, table->n_classic);
    for (size_t i = 0; i < table->n_pending && status == 0; i++) {
        const Flotilla__PendingOffset *entry = table->pending[i];
        if (entry->key.len == 0)
            status = ERR_CORRUPT;
        else
            pending_offsets_add(&state->pending, entry->producer_id, entry->key, entry->value);
    }
    flotilla__offset_table__free_unpacked(table, NULL);
    if (status != 0)
        clear(state);
    return status;
}

static void leading(void *data, bool leads, uint64_t term)
{
    struct group_state *state = data;
    if (state->service == NULL)
        return;
    if (!leads) {
        restored_stop(state);
        coordinator_stop(state);
    } else if (restored_check(state)) {
        coordinator_start(state, term);
    }
}

const struct partition_state_machine offsets_state_machine = {
    .create = create,
    .destroy = destroy,
    .apply = apply,
    .snapshot = snapshot,
    .restore = restore,
    .leading = leading,
};

/* ---- reading ---- */

struct visit {
    const uint8_t *topic_id;
    void (*each)(void *data, const struct offset_commit *commit);
    void *data;
};

static struct offset_commit commit_of(const struct offsets_entry *entry)
{
    struct offset_commit commit = {
        .partition = entry->partition,
        .offset = entry->offset,
        .leader_epoch = entry->leader_epoch,
        .metadata = entry->metadata,
        .metadata_size = entry->metadata_size,
        .commit_time_ms = entry->commit_time_ms,
        .missed = entry->missed.records,
    };
    memcpy(commit.topic_id, entry->topic_id, TOPIC_ID_SIZE);
    return commit;
}

static void visit_entry(void *data, const struct offsets_entry *entry)
{
    const struct visit *visit = data;
    if (visit->topic_id != NULL && memcmp(visit->topic_id, entry->topic_id, TOPIC_ID_SIZE) != 0)
        return;
    struct offset_commit commit = commit_of(entry);
    visit->each(visit->data, &commit);
}

bool offsets_find(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                  uint32_t partition, struct offset_commit *found)
{
    const struct group_state *state = partition_state(coordinator);
    struct offsets_entry entry;
    if (state == NULL || !offsets_table_find(state->offsets, group, topic_id, partition, &entry))
        return false;
    *found = commit_of(&entry);
    return true;
}

int offsets_each(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                 void (*each)(void *data, const struct offset_commit *commit), void *data)
{
    const struct group_state *state = partition_state(coordinator);
    if (state == NULL)
        return ERR_INVALID_ARGUMENT;
    struct visit visit = {.topic_id = topic_id, .each = each, .data = data};
    offsets_table_each(state->offsets, group, visit_entry, &visit);
    return 0;
}

/* ---- pending offsets ---- */

Flotilla__GroupKey offsets_key(const char *group, const uint8_t *topic_id, uint32_t partition)
{
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    key.group = (char *)(uintptr_t)group;
    key.topic_id = binary(topic_id, TOPIC_ID_SIZE);
    key.partition = partition;
    return key;
}

bool offsets_is_pending(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                        uint32_t partition)
{
    const struct group_state *state = partition_state(coordinator);
    if (state == NULL || state->pending.bytes == 0 || strlen(group) > OFFSETS_GROUP_MAX)
        return false;
    uint8_t packed[OFFSETS_GROUP_MAX + TOPIC_ID_SIZE + 16];
    Flotilla__GroupKey key = offsets_key(group, topic_id, partition);
    return pending_offsets_has(&state->pending, binary(packed, flotilla__group_key__pack(&key, packed)));
}

struct pending_search {
    const char *group;
    struct partition_set *found;
};

static void collect_pending(void *data, ProtobufCBinaryData packed, ProtobufCBinaryData value)
{
    const struct pending_search *search = data;
    (void)value;
    Flotilla__GroupKey *key = flotilla__group_key__unpack(NULL, packed.len, packed.data);
    if (key == NULL)
        return;
    if (key->topic_id.len == TOPIC_ID_SIZE && strcmp(key->group, search->group) == 0)
        partition_set_append(search->found, key->topic_id.data, key->partition);
    flotilla__group_key__free_unpacked(key, NULL);
}

void offsets_find_pending(struct partition *coordinator, const char *group, struct partition_set *found)
{
    const struct group_state *state = partition_state(coordinator);
    pending_offsets_each(&state->pending, collect_pending, &(struct pending_search){group, found});
}

/* ---- deletion ---- */

enum { DELETE_BATCH_BYTES = 1024 * 1024 };

bool offsets_delete_one(const char *group, const struct offsets_entry *entry, struct group_records *records)
{
    if (records->bytes.size >= DELETE_BATCH_BYTES)
        return false;
    Flotilla__GroupKey key = offsets_key(group, entry->topic_id, entry->partition);
    group_records_add(records, &key, NULL);
    return true;
}

struct deletion {
    const char *group;
    const struct partition_set *partitions;
    struct group_records *records;
    bool complete;
};

static void delete_entry(void *data, const struct offsets_entry *entry)
{
    struct deletion *f = data;
    struct topic_partition p = {.partition = entry->partition};
    memcpy(p.topic_id, entry->topic_id, TOPIC_ID_SIZE);
    if (f->partitions != NULL && !partition_set_has(f->partitions, &p))
        return;
    f->complete = offsets_delete_one(f->group, entry, f->records);
}

bool offsets_delete(const struct group_state *state, const char *group,
                    const struct partition_set *partitions, struct group_records *records)
{
    struct deletion f = {.group = group, .partitions = partitions, .records = records, .complete = true};
    offsets_table_each(state->offsets, group, delete_entry, &f);
    /* An open transaction must not bring a deleted offset back when it commits. */
    struct partition_set pending = {0};
    offsets_find_pending(state->partition, group, &pending);
    for (size_t i = 0; i < pending.count && f.complete; i++)
        delete_entry(&f, &(struct offsets_entry){.topic_id = pending.items[i].topic_id,
                                                 .partition = pending.items[i].partition});
    partition_set_close(&pending);
    return f.complete;
}

uint32_t offsets_partition_for(const char *group, uint32_t partition_count)
{
    return crc32c(0, group, strlen(group)) % partition_count;
}
