#include "node/coordinator/offsets/offsets_table.h"

#include "node/base/hash.h"
#include "node/coordinator/offsets/offset_commit.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* The offsets table is a two-level hash table:
 *
 *    table -- group "email" -- (topic, partition) -> offset, epoch, metadata, time
 *         \-- group "audit" -- ... */

struct entry_key {
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partition;
};

struct entry {
    struct entry_key key;
    int32_t leader_epoch;
    int64_t offset;
    int64_t commit_time_ms;
    uint64_t retention_ms;
    char *metadata; /* NULL if the metadata is empty. */
    size_t metadata_size;
    struct missed_count *missed; /* NULL until one is set. */
    struct commit_trail *trail;
    UT_hash_handle hh;
};

struct group_offsets {
    struct entry *entries; /* Hash table with at least one entry. */
    size_t metadata_bytes;
    uint64_t creator;
    UT_hash_handle hh;
    char name[];
};

struct offsets_table {
    struct group_offsets *groups;
    size_t bytes;
};

/* Maximum size of a snapshot entry, excluding the group name and metadata. */
enum { ENTRY_BYTES = 80, MISSED_BYTES = 48 };

static size_t texts_length(const struct group_offsets *group, const struct entry *entry)
{
    return strlen(group->name) + entry->metadata_size;
}

struct offsets_table *offsets_table_create(void)
{
    return memory_zalloc(sizeof(struct offsets_table));
}

static void entry_remove(struct offsets_table *t, struct group_offsets *group, struct entry *entry)
{
    HASH_DEL(group->entries, entry);
    t->bytes -= ENTRY_BYTES + texts_length(group, entry);
    group->metadata_bytes -= entry->metadata_size;
    t->bytes -= entry->missed != NULL ? MISSED_BYTES : 0;
    free(entry->missed);
    free(entry->trail);
    free(entry->metadata);
    free(entry);
}

void offsets_table_clear(struct offsets_table *t)
{
    struct group_offsets *group, *next_group;
    HASH_ITER (hh, t->groups, group, next_group) {
        struct entry *entry, *next;
        HASH_ITER (hh, group->entries, entry, next) {
            entry_remove(t, group, entry);
        }
        HASH_DEL(t->groups, group);
        free(group);
    }
}

void offsets_table_destroy(struct offsets_table *t)
{
    offsets_table_clear(t);
    free(t);
}

static struct group_offsets *group_find(const struct offsets_table *t, const char *name)
{
    struct group_offsets *group;
    HASH_FIND_STR(t->groups, name, group);
    return group;
}

static struct group_offsets *group_find_or_create(struct offsets_table *t, const char *name)
{
    struct group_offsets *group = group_find(t, name);
    if (group != NULL)
        return group;
    size_t size = strlen(name) + 1;
    group = memory_zalloc(sizeof *group + size);
    memcpy(group->name, name, size);
    HASH_ADD_STR(t->groups, name, group);
    return group;
}

static struct entry *entry_find(const struct group_offsets *group, const struct entry_key *key)
{
    struct entry *entry;
    HASH_FIND(hh, group->entries, key, sizeof *key, entry);
    return entry;
}

static struct entry *entry_create(struct offsets_table *t, struct group_offsets *group,
                                  const struct entry_key *key)
{
    struct entry *entry = memory_zalloc(sizeof *entry);
    entry->key = *key;
    HASH_ADD(hh, group->entries, key, sizeof entry->key, entry);
    t->bytes += ENTRY_BYTES + texts_length(group, entry);
    return entry;
}

static void remove_key(struct offsets_table *t, const char *name, const struct entry_key *key)
{
    struct group_offsets *group = group_find(t, name);
    struct entry *entry = group != NULL ? entry_find(group, key) : NULL;
    if (entry == NULL)
        return;
    entry_remove(t, group, entry);
    if (group->entries == NULL) {
        HASH_DEL(t->groups, group);
        free(group);
    }
}

static void set_metadata(struct entry *entry, ProtobufCBinaryData metadata)
{
    free(entry->metadata);
    entry->metadata = NULL;
    entry->metadata_size = metadata.len;
    if (metadata.len > 0)
        entry->metadata = memcpy(memory_alloc(metadata.len), metadata.data, metadata.len);
}

static void extend_trail(struct entry *entry, const Flotilla__OffsetValue *value)
{
    if (entry->trail == NULL) {
        entry->trail = memory_zalloc(sizeof(*entry->trail));
        commit_trail_add(entry->trail, entry->offset, entry->commit_time_ms);
    }
    commit_trail_add(entry->trail, value->offset, value->commit_time_ms);
}

int offsets_table_set(struct offsets_table *t, const Flotilla__GroupKey *key,
                      const Flotilla__OffsetValue *value)
{
    if (strlen(key->group) > OFFSETS_GROUP_MAX || key->topic_id.len != TOPIC_ID_SIZE)
        return ERR_CORRUPT;
    struct entry_key entry_key = {.partition = key->partition};
    memcpy(entry_key.topic_id, key->topic_id.data, TOPIC_ID_SIZE);
    if (value == NULL) {
        remove_key(t, key->group, &entry_key);
        return 0;
    }
    if (value->metadata.len > OFFSETS_METADATA_MAX_BYTES)
        return ERR_CORRUPT;
    struct group_offsets *group = group_find_or_create(t, key->group);
    struct entry *entry = entry_find(group, &entry_key);
    if (entry == NULL)
        entry = entry_create(t, group, &entry_key);
    else if (entry->offset != value->offset)
        extend_trail(entry, value);
    if (group->creator == 0)
        group->creator = value->creator;
    entry->offset = value->offset;
    entry->leader_epoch = value->leader_epoch;
    entry->commit_time_ms = value->commit_time_ms;
    entry->retention_ms = value->retention_ms;
    t->bytes -= texts_length(group, entry);
    group->metadata_bytes += value->metadata.len - entry->metadata_size;
    set_metadata(entry, value->metadata);
    t->bytes += texts_length(group, entry);
    return 0;
}

void offsets_table_set_missed(struct offsets_table *t, const Flotilla__GroupKey *key,
                              const Flotilla__MissedValue *value)
{
    const struct group_offsets *group = group_find(t, key->group);
    if (group == NULL || key->topic_id.len != TOPIC_ID_SIZE || value == NULL || value->records < 0 ||
        value->records > value->end || value->first < 0 || value->first > value->end || value->time_ms < 0)
        return;
    struct entry_key entry_key = {.partition = key->partition};
    memcpy(entry_key.topic_id, key->topic_id.data, TOPIC_ID_SIZE);
    struct entry *entry = entry_find(group, &entry_key);
    if (entry == NULL)
        return;
    if (entry->missed == NULL) {
        entry->missed = memory_alloc(sizeof(*entry->missed));
        t->bytes += MISSED_BYTES;
    }
    *entry->missed = (struct missed_count){value->records, value->first, value->end, value->time_ms,
                                           value->may_be_prefetched};
}

Flotilla__MissedValue offsets_missed_value(const struct missed_count *count)
{
    Flotilla__MissedValue value = FLOTILLA__MISSED_VALUE__INIT;
    value.records = count->records;
    value.first = count->first;
    value.end = count->end;
    value.time_ms = count->time_ms;
    value.may_be_prefetched = count->may_be_prefetched;
    return value;
}

static struct offsets_entry view_of(const struct entry *entry)
{
    return (struct offsets_entry){
        .topic_id = entry->key.topic_id,
        .partition = entry->key.partition,
        .offset = entry->offset,
        .leader_epoch = entry->leader_epoch,
        .metadata = entry->metadata != NULL ? entry->metadata : "",
        .metadata_size = entry->metadata_size,
        .commit_time_ms = entry->commit_time_ms,
        .retention_ms = entry->retention_ms,
        .missed = entry->missed != NULL ? *entry->missed : (struct missed_count){0},
        .trail = entry->trail,
    };
}

bool offsets_table_find(const struct offsets_table *t, const char *group_name, const uint8_t *topic_id,
                        uint32_t partition, struct offsets_entry *found)
{
    const struct group_offsets *group = group_find(t, group_name);
    struct entry_key key = {.partition = partition};
    memcpy(key.topic_id, topic_id, TOPIC_ID_SIZE);
    const struct entry *entry = group != NULL ? entry_find(group, &key) : NULL;
    if (entry == NULL)
        return false;
    *found = view_of(entry);
    return true;
}

void offsets_table_each(const struct offsets_table *t, const char *group_name,
                        void (*each)(void *data, const struct offsets_entry *entry), void *data)
{
    const struct group_offsets *group = group_find(t, group_name);
    if (group == NULL)
        return;
    for (const struct entry *entry = group->entries; entry != NULL; entry = entry->hh.next) {
        struct offsets_entry view = view_of(entry);
        each(data, &view);
    }
}

size_t offsets_table_bytes(const struct offsets_table *t)
{
    return t->bytes;
}

size_t offsets_table_group_bytes(const struct offsets_table *t, const char *name)
{
    const struct group_offsets *group = group_find(t, name);
    return group != NULL ? HASH_COUNT(group->entries) * (ENTRY_BYTES + strlen(name)) + group->metadata_bytes
                         : 0;
}

uint64_t offsets_table_group_creator(const struct offsets_table *t, const char *name)
{
    const struct group_offsets *group = group_find(t, name);
    return group != NULL ? group->creator : 0;
}

size_t offsets_table_group_count(const struct offsets_table *t)
{
    return HASH_COUNT(t->groups);
}

bool offsets_table_has_group(const struct offsets_table *t, const char *group)
{
    return group_find(t, group) != NULL;
}

void offsets_table_each_group(const struct offsets_table *t, void (*each)(void *data, const char *group),
                              void *data)
{
    for (const struct group_offsets *group = t->groups; group != NULL; group = group->hh.next)
        each(data, group->name);
}

/* ---- snapshot ---- */

/* The snapshot is encoded by hand for speed, with the same output as protobuf-c. It may hold a hundred
 * thousand entries, and encoding blocks the event loop. */

static size_t varint_length(uint64_t value)
{
    return (64u - (unsigned)__builtin_clzll(value | 1) + 6) / 7;
}

static unsigned char *put_varint(unsigned char *at, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        *at++ = (unsigned char)(value | 0x80);
    *at++ = (unsigned char)value;
    return at;
}

enum { FIELD_VARINT = 0, FIELD_BYTES = 2 };

/* Returns the encoded size of a numeric field. All field numbers are below 16, so a tag takes one byte. Zero
 * values are omitted. */
static size_t number_length(uint64_t value)
{
    return value != 0 ? 1 + varint_length(value) : 0;
}

static unsigned char *put_number(unsigned char *at, unsigned field, uint64_t value)
{
    if (value == 0)
        return at;
    *at++ = (unsigned char)(field << 3 | FIELD_VARINT);
    return put_varint(at, value);
}

static size_t bytes_length(size_t size)
{
    return size != 0 ? 1 + varint_length(size) + size : 0;
}

static unsigned char *put_length(unsigned char *at, unsigned field, size_t size)
{
    *at++ = (unsigned char)(field << 3 | FIELD_BYTES);
    return put_varint(at, size);
}

static unsigned char *put_bytes(unsigned char *at, unsigned field, const void *data, size_t size)
{
    if (size == 0)
        return at;
    at = put_length(at, field, size);
    memcpy(at, data, size);
    return at + size;
}

static uint64_t sign_extended(int32_t value)
{
    return (uint64_t)(int64_t)value;
}

/* Appends one OffsetEntry{GroupKey, OffsetValue} as an element of OffsetTable.entries. */
static void pack_entry(struct bytes *out, const char *group, size_t group_size, const struct entry *e,
                       uint64_t creator)
{
    size_t key = bytes_length(group_size) + bytes_length(TOPIC_ID_SIZE) + number_length(e->key.partition);
    size_t value = number_length((uint64_t)e->offset) + number_length(sign_extended(e->leader_epoch)) +
                   bytes_length(e->metadata_size) + number_length((uint64_t)e->commit_time_ms) +
                   number_length(creator) + number_length(e->retention_ms);
    unsigned char missed[MISSED_BYTES];
    size_t missed_size = 0;
    if (e->missed != NULL) {
        const Flotilla__MissedValue m = offsets_missed_value(e->missed);
        missed_size = flotilla__missed_value__pack(&m, missed);
    }
    size_t entry = bytes_length(key) + 1 + varint_length(value) + value + bytes_length(missed_size);
    unsigned char *at = bytes_extend(out, bytes_length(entry));
    at = put_length(at, 1, entry);
    at = put_length(at, 1, key);
    at = put_bytes(at, 1, group, group_size);
    at = put_bytes(at, 2, e->key.topic_id, TOPIC_ID_SIZE);
    at = put_number(at, 3, e->key.partition);
    at = put_length(at, 2, value);
    at = put_number(at, 1, (uint64_t)e->offset);
    at = put_number(at, 2, sign_extended(e->leader_epoch));
    at = put_bytes(at, 3, e->metadata, e->metadata_size);
    at = put_number(at, 4, (uint64_t)e->commit_time_ms);
    at = put_number(at, 5, creator);
    at = put_number(at, 6, e->retention_ms);
    put_bytes(at, 3, missed, missed_size);
}

void offsets_table_pack(const struct offsets_table *t, struct bytes *out)
{
    for (const struct group_offsets *group = t->groups; group != NULL; group = group->hh.next) {
        size_t group_size = strlen(group->name);
        for (const struct entry *entry = group->entries; entry != NULL; entry = entry->hh.next)
            pack_entry(out, group->name, group_size, entry, entry == group->entries ? group->creator : 0);
    }
}

int offsets_table_unpack(struct offsets_table *t, Flotilla__OffsetEntry *const *entries, size_t count)
{
    offsets_table_clear(t);
    int status = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        const Flotilla__OffsetEntry *entry = entries[i];
        status = entry->key != NULL && entry->value != NULL ? offsets_table_set(t, entry->key, entry->value)
                                                            : ERR_CORRUPT;
        if (status == 0 && entry->missed != NULL)
            offsets_table_set_missed(t, entry->key, entry->missed);
    }
    if (status != 0)
        offsets_table_clear(t);
    return status;
}
