/* Tests the records and snapshots of __transaction_state. */
#include "node/transaction/id_table.h"
#include "proto/error.h"

#include "tests/runner/c_test.h"

static uint64_t partitions[] = {3, 70000};

static struct transaction decided(void)
{
    return (struct transaction){.state = TRANSACTION_PREPARE_COMMIT,
                                .producer = {9, 0},
                                .previous = {0, PRODUCER_EPOCH_LAST},
                                .marked = {0, INT16_MAX},
                                .timeout_ms = 500,
                                .start_time_ms = 1000,
                                .start_time_trusted = true,
                                .update_time_ms = 1200,
                                .creator = 77,
                                .partitions = partitions,
                                .partition_count = 2};
}

/* Applies a record that stores `t`, or deletes the id if `t` is NULL. */
static int apply(struct id_table *table, const char *id, const struct transaction *t, int64_t offset)
{
    struct bytes value;
    bytes_init(&value);
    if (t != NULL)
        id_table_encode_value(t, &value);
    const struct record record = {.offset = offset,
                                  .key = (const unsigned char *)id,
                                  .key_size = strlen(id),
                                  .value = value.data,
                                  .value_size = value.size};
    int status = id_table_apply(table, &record, (uint64_t)offset);
    bytes_close(&value);
    return status;
}

TEST(test_snapshot_keeps_every_field_and_the_decision)
{
    struct id_table table = {0}, restored = {0};
    struct transaction t = decided();
    struct bytes snapshot;
    bytes_init(&snapshot);
    assert_int_equal(apply(&table, "deleted", &t, 40), 0);
    assert_int_equal(apply(&table, "a", &t, 41), 0);
    assert_int_equal(apply(&table, "b", &t, 42), 0);
    assert_int_equal(apply(&table, "deleted", NULL, 43), 0);
    id_table_snapshot(&table, &snapshot);
    assert_true(snapshot.size <= table.usage.bytes);
    assert_int_equal(id_table_restore(&restored, snapshot.data, snapshot.size, 0), 0);

    const struct id_entry *e = id_table_find(&restored, "b");
    const struct transaction *r = &e->transaction;
    assert_true(restored.usage.ids == 2 && restored.usage.unfinished == 2);
    assert_int_equal(restored.usage.bytes, table.usage.bytes);
    assert_true(e->offset == 42 && r->state == t.state && r->timeout_ms == 500);
    assert_true(r->producer.id == 9 && r->producer.epoch == 0);
    assert_true(r->previous.id == 0 && r->previous.epoch == PRODUCER_EPOCH_LAST);
    assert_true(r->marked.id == 0 && r->marked.epoch == INT16_MAX);
    assert_true(r->start_time_ms == 1000 && r->start_time_trusted && r->update_time_ms == 1200);
    assert_int_equal(r->creator, 77);
    assert_int_equal(r->partition_count, 2);
    assert_memory_equal(r->partitions, partitions, sizeof(partitions));

    assert_int_equal(id_table_restore(&restored, snapshot.data, snapshot.size - 1, 0), ERR_CORRUPT);
    assert_true(restored.entries == NULL && restored.usage.bytes == 0);
    id_table_clear(&table);
    bytes_close(&snapshot);
}

TEST(test_invalid_record_changes_nothing)
{
    struct id_table table = {0};
    struct transaction invalid[] = {decided(), decided(), decided(), decided()};
    invalid[0].timeout_ms = 0;
    invalid[1].producer.epoch = INT16_MAX;
    invalid[2].marked = NO_PRODUCER_IDENTITY;
    invalid[3].partitions = (uint64_t[]){5, 5};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_int_equal(apply(&table, "a", &invalid[i], 1), ERR_CORRUPT);
    struct transaction later = decided();
    later.state = TRANSACTION_STATES;
    assert_int_equal(apply(&table, "a", &later, 1), ERR_UNSUPPORTED_VERSION);
    static const unsigned char unknown_field[] = {0xf8, 0x7f, 1};
    const struct record record = {.key = (const unsigned char *)"a",
                                  .key_size = 1,
                                  .value = unknown_field,
                                  .value_size = sizeof unknown_field};
    assert_int_equal(id_table_apply(&table, &record, 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(id_table_restore(&table, unknown_field, sizeof unknown_field, 0),
                     ERR_UNSUPPORTED_VERSION);
    assert_null(table.entries);
}

TEST(test_added_partitions_keep_the_start_of_the_timeout)
{
    struct id_table table = {0};
    struct transaction t = decided();
    t.state = TRANSACTION_ONGOING;
    assert_int_equal(apply(&table, "a", &t, 10), 0);
    assert_int_equal(apply(&table, "a", &t, 20), 0);
    assert_int_equal(id_table_find(&table, "a")->since_ns, 10);
    id_table_clear(&table);
}
