/* Tests that the hand-written snapshot encoder produces the same bytes as protobuf-c. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "node/base/prng.h"
#include "node/coordinator/offsets.h"
#include "node/coordinator/offsets/offsets_table.h"
#include "node/security/user_tag.h"
#include "tests/unit/seed.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ENTRIES = 2000 };

static void set(struct offsets_table *t, const char *group, uint32_t partition, int64_t offset, int32_t epoch,
                const char *metadata, int64_t time_ms)
{
    uint8_t topic_id[TOPIC_ID_SIZE] = {0, 1, 0x80};
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    Flotilla__OffsetValue value = FLOTILLA__OFFSET_VALUE__INIT;
    key.group = (char *)(uintptr_t)group;
    key.topic_id = (ProtobufCBinaryData){sizeof(topic_id), topic_id};
    key.partition = partition;
    value.offset = offset;
    value.leader_epoch = epoch;
    value.metadata = (ProtobufCBinaryData){strlen(metadata), (uint8_t *)(uintptr_t)metadata};
    value.commit_time_ms = time_ms;
    assert_int_equal(offsets_table_set(t, &key, &value), 0);
}

static void check_against_protobuf(const struct offsets_table *t, size_t entries)
{
    struct bytes by_hand;
    bytes_init(&by_hand);
    offsets_table_pack(t, &by_hand);
    Flotilla__OffsetTable *table = flotilla__offset_table__unpack(NULL, by_hand.size, by_hand.data);
    assert_non_null(table);
    assert_int_equal(table->n_entries, entries);
    size_t size = flotilla__offset_table__get_packed_size(table);
    uint8_t *packed = malloc(size + 1);
    flotilla__offset_table__pack(table, packed);
    assert_int_equal(size, by_hand.size);
    if (size > 0)
        assert_memory_equal(packed, by_hand.data, size);
    free(packed);
    flotilla__offset_table__free_unpacked(table, NULL);
    bytes_close(&by_hand);
}

TEST(test_snapshot_with_extreme_values_matches_protobuf)
{
    struct offsets_table *t = offsets_table_create();
    char longest[OFFSETS_METADATA_MAX + 1], name[OFFSETS_GROUP_MAX + 1];
    check_against_protobuf(t, 0);
    memset(longest, 'm', sizeof(longest) - 1);
    longest[sizeof(longest) - 1] = '\0';
    memset(name, 'g', sizeof(name) - 1);
    name[sizeof(name) - 1] = '\0';
    set(t, "g", 0, 0, 0, "", 0);
    set(t, "g", 1, INT64_MAX, -1, "a", -1);
    set(t, "g", UINT32_MAX, 127, INT32_MIN, longest, INT64_MAX);
    set(t, "g", 127, 128, INT32_MAX, "", INT64_MIN);
    set(t, "g", 128, 16383, 1, "", 16384);
    set(t, name, 5, 5, 5, longest, 5);
    set(t, "", 0, INT64_MIN, 0, "", 0);
    check_against_protobuf(t, 7);
    offsets_table_destroy(t);
}

/* Returns a random number with a random width of up to `bits` bits. */
static uint64_t random_number(struct prng *p, unsigned bits)
{
    return prng_next(p) >> (64 - 1 - prng_below(p, bits));
}

TEST(test_snapshot_with_random_entries_matches_protobuf)
{
    struct offsets_table *t = offsets_table_create();
    struct prng p;
    prng_init(&p, unit_seed());
    for (uint32_t i = 0; i < ENTRIES; i++) {
        char group[16], metadata[300];
        snprintf(group, sizeof(group), "group-%u", (unsigned)prng_below(&p, 50));
        size_t size = prng_below(&p, 2) == 0 ? 0 : prng_below(&p, sizeof(metadata));
        memset(metadata, 'x', size);
        metadata[size] = '\0';
        set(t, group, i, (int64_t)random_number(&p, 63), (int32_t)prng_next(&p), metadata,
            (int64_t)random_number(&p, 63));
    }
    check_against_protobuf(t, ENTRIES);
    offsets_table_destroy(t);
}

TEST(test_snapshot_keeps_retention_and_first_creator_of_group)
{
    struct offsets_table *t = offsets_table_create();
    uint8_t topic_id[TOPIC_ID_SIZE] = {0};
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    Flotilla__OffsetValue value = FLOTILLA__OFFSET_VALUE__INIT;
    const char *const users[] = {"", "alice", "bob"};
    struct bytes packed = {0};
    key.topic_id = (ProtobufCBinaryData){sizeof(topic_id), topic_id};
    value.retention_ms = 1234;
    for (key.partition = 0; key.partition < 3; key.partition++) {
        value.creator = user_tag(users[key.partition]);
        assert_int_equal(offsets_table_set(t, &key, &value), 0);
    }
    check_against_protobuf(t, 3);
    offsets_table_pack(t, &packed);
    Flotilla__OffsetTable *table = flotilla__offset_table__unpack(NULL, packed.size, packed.data);
    assert_int_equal(offsets_table_unpack(t, table->entries, table->n_entries), 0);
    struct offsets_entry entry;
    assert_true(offsets_table_find(t, key.group, topic_id, 0, &entry));
    assert_int_equal(entry.retention_ms, value.retention_ms);
    assert_int_equal(offsets_table_group_creator(t, key.group), user_tag("alice"));
    assert_int_equal(user_tag("alice"), 0xefa57f29471b); /* Records store it, so it must never change. */
    flotilla__offset_table__free_unpacked(table, NULL);
    bytes_close(&packed);
    offsets_table_destroy(t);
}
