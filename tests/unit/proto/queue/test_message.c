/* Tests the facts of a message and the run reader. */
#include "proto/error.h"
#include "proto/queue/expiry.h"
#include "proto/queue/message.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

static struct record_header header(const char *name, const char *value)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value,
                                  value ? strlen(value) : 0};
}

TEST(test_header_number_malformed_or_too_large_is_rejected)
{
    static const char *const malformed[] = {NULL, "", "-1", "+1", " 1", "1 ", "1.0", "9223372036854775808"};
    int64_t value = 7;
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        struct record_header h = header("n", malformed[i]);
        assert_false(message_header_number(&h, &value));
    }
    assert_false(message_header_number(NULL, &value));
    assert_int_equal(value, 7);
    struct record_header h = header("n", "9223372036854775807");
    assert_true(message_header_number(&h, &value));
    assert_int_equal(value, INT64_MAX);
}

TEST(test_facts_repeated_header_first_one_counts)
{
    struct record_header headers[] = {header(HEADER_DUE, "x"), header(HEADER_DUE, "5"),
                                      header(HEADER_TTL, "0"), header(HEADER_PRIORITY, "300"),
                                      header(HEADER_TTL, "9"), header(HEADER_MESSAGE_ID, "")};
    struct message_facts facts;
    message_facts_of(&(struct record){.headers = headers, .header_count = 6}, &facts);
    assert_int_equal(facts.due_ms, 0);
    assert_int_equal(facts.ttl_ms, 0);
    assert_int_equal(facts.priority, MESSAGE_PRIORITY_LEVELS - 1);
    assert_false(facts.has_id);
    assert_int_equal(facts.key_hash, 0);
    assert_true(message_header_is_reserved(&headers[0]));
    assert_false(message_header_is_reserved(&headers[5]));
}

TEST(test_facts_absolute_expiry_shortens_the_lifetime)
{
    static const struct {
        const char *expires, *due, *ttl;
        int64_t ttl_ms;
    } cases[] = {{"150", "", "", 50},
                 {"150", "120", "", 30},
                 {"150", "", "7", 7},
                 {"150", "", "70", 50},
                 {"100", "", "70", MESSAGE_EXPIRED_TTL},
                 {"150", "151", "", MESSAGE_EXPIRED_TTL},
                 {"0", "", "", MESSAGE_NO_TTL}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct record_header headers[] = {header(HEADER_EXPIRES, cases[i].expires),
                                          header(HEADER_DUE, cases[i].due), header(HEADER_TTL, cases[i].ttl)};
        struct message_facts facts;
        message_facts_of(&(struct record){.timestamp_ms = 100, .headers = headers, .header_count = 3},
                         &facts);
        assert_int_equal(facts.ttl_ms, cases[i].ttl_ms);
    }
}

TEST(test_facts_key_hash_equals_published_fnv1a_vector)
{
    struct message_facts facts;
    message_facts_of(&(struct record){.key = (const unsigned char *)"foobar", .key_size = 6}, &facts);
    assert_int_equal(facts.key_hash, UINT64_C(0x85944171f73967e8));
}

/* Builds three records with the timestamps 100 to 102 and the priority 3. */
static struct record_run build_run(struct bytes *batch)
{
    struct batch_builder builder;
    struct batch_header decoded;
    struct record_header priority = header(HEADER_PRIORITY, "3");
    batch_builder_init(&builder);
    for (int i = 0; i < 3; i++)
        batch_builder_add(&builder, 100 + i, "k", 1, "body", 4, &priority, 1);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, batch), 0);
    batch_builder_close(&builder);
    batch_stamp(batch->data, 40, 1);
    assert_int_equal(batch_header_decode(batch->data, batch->size, batch->size, &decoded), 0);
    return record_run_of_batch(&decoded);
}

TEST(test_run_reader_part_of_batch_keeps_offsets_and_timestamps)
{
    struct bytes batch = {0};
    struct run_reader reader = {0};
    struct record record;
    struct message_facts facts;
    struct record_run run = build_run(&batch);
    run_reader_start(&reader, &run, batch.data + BATCH_HEADER_SIZE, batch.size - BATCH_HEADER_SIZE);
    assert_int_equal(run_reader_skip(&reader, 1), 0);
    const unsigned char *rest = run_reader_position(&reader);
    run.first_offset++;
    run.count--;
    run_reader_start(&reader, &run, rest, (size_t)(batch.data + batch.size - rest));
    assert_int_equal(run_reader_next(&reader, &record), 1);
    assert_int_equal(record.offset, 41);
    assert_int_equal(record.timestamp_ms, 101);
    assert_non_null(message_header(&record, HEADER_PRIORITY));
    assert_int_equal(run_reader_next_facts(&reader, &facts), 1);
    assert_int_equal(facts.timestamp_ms, 102);
    assert_int_equal(facts.priority, 3);
    assert_int_equal(facts.body_size, 4);
    assert_int_equal(run_reader_next(&reader, &record), 0);
    run_reader_close(&reader);
    bytes_close(&batch);
}

TEST(test_run_reader_wrong_size_or_count_returns_corrupt)
{
    struct bytes batch = {0};
    struct run_reader reader = {0};
    struct record record;
    struct record_run run = build_run(&batch);
    size_t full = batch.size - BATCH_HEADER_SIZE;
    for (size_t size = 0; size <= full; size++) {
        int status;
        run.count = size < full ? 3 : 2;
        run_reader_start(&reader, &run, batch.data + BATCH_HEADER_SIZE, size);
        while ((status = run_reader_next(&reader, &record)) == 1)
            continue;
        assert_int_equal(status, ERR_CORRUPT);
    }
    run_reader_close(&reader);
    bytes_close(&batch);
}

TEST(test_run_to_batch_keeps_log_append_time)
{
    struct bytes batch = {0}, out = {0};
    struct batch_header decoded;
    struct record_run run = build_run(&batch);
    run.is_log_append_time = true;
    record_run_to_batch(&run, batch.data + BATCH_HEADER_SIZE, batch.size - BATCH_HEADER_SIZE, &out);
    assert_int_equal(batch_header_decode(out.data, out.size, out.size, &decoded), 0);
    assert_true(decoded.attributes & BATCH_LOG_APPEND_TIME);
    assert_int_equal(decoded.max_timestamp_ms, run.base_timestamp_ms);
    bytes_close(&batch);
    bytes_close(&out);
}

TEST(test_run_to_batch_hides_bcc_keys_and_relocation)
{
    const struct record_header headers[] = {header("a", "b"), header(HEADER_BCC, "secret"),
                                            header(HEADER_RELOCATED, "1")};
    const struct record_run run = {.first_offset = INBOX_FIRST_OFFSET, .count = 3};
    struct bytes out[2] = {0};
    for (size_t hides = 0; hides < 2; hides++) {
        struct batch_builder b;
        batch_builder_init(&b);
        for (uint32_t i = 0; i < run.count; i++) {
            const bool is_relocated = hides && i == 1;
            batch_builder_add(&b, is_relocated ? 99 : i, "k", 1, "body", 4, headers, is_relocated ? 3 : 1);
        }
        record_run_to_batch(&run, b.bytes.data + BATCH_HEADER_SIZE, b.bytes.size - BATCH_HEADER_SIZE,
                            &out[hides]);
        batch_builder_close(&b);
    }
    assert_int_equal(out[1].size, out[0].size);
    assert_memory_equal(out[1].data, out[0].data, out[0].size);
    bytes_close(&out[0]);
    bytes_close(&out[1]);
}
