/* Tests encoding and decoding control batches. */
#include "proto/error.h"
#include "tests/unit/proto/helper_batch.h"

#include "tests/runner/c_test.h"

static struct batch_control example(void)
{
    return (struct batch_control){
        .type = BATCH_CONTROL_CHANGE,
        .index = 0x1122334455667788,
        .term = 9,
        .next_offset = 1000,
        .payload = (const unsigned char *)"configuration",
        .payload_size = 13,
    };
}

TEST(test_decode_after_encode_returns_same_fields)
{
    struct batch_control in = example();
    struct batch_control out;
    struct batch_header h;
    struct bytes b;

    bytes_init(&b);
    bytes_append(&b, "before", 6); /* Encoding must append to existing content. */
    batch_control_encode(&b, &in);
    const unsigned char *data = b.data + 6;
    size_t size = b.size - 6;
    assert_int_equal(size, BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 13);
    assert_int_equal(batch_header_decode(data, size, size, &h), 0);
    assert_true(batch_crc_ok(data, &h));
    assert_true(batch_is_control(&h));
    assert_int_equal(h.leader_epoch, 9);
    assert_int_equal(h.producer_id, -1);
    assert_int_equal(h.record_count, 0);
    assert_int_equal(batch_next_offset(&h), 1000); /* A control batch uses no offset. */
    assert_int_equal(batch_control_decode(data, size, &out), 0);
    assert_int_equal(out.type, BATCH_CONTROL_CHANGE);
    assert_int_equal(out.index, in.index);
    assert_int_equal(out.term, 9);
    assert_int_equal(out.next_offset, 1000);
    assert_int_equal(out.payload_size, 13);
    assert_memory_equal(out.payload, "configuration", 13);
    bytes_close(&b);
}

TEST(test_control_batch_with_empty_payload_is_accepted)
{
    struct batch_control in = {.type = BATCH_CONTROL_BARRIER, .index = 1, .term = 1};
    struct batch_control out;
    struct bytes b;

    bytes_init(&b);
    batch_control_encode(&b, &in);
    assert_int_equal(batch_control_decode(b.data, b.size, &out), 0);
    assert_int_equal(out.type, BATCH_CONTROL_BARRIER);
    assert_int_equal(out.payload_size, 0);
    bytes_close(&b);
}

TEST(test_corruption_of_any_byte_is_detected)
{
    struct batch_control control = example();
    struct batch_header h;
    struct bytes b;

    bytes_init(&b);
    batch_control_encode(&b, &control);
    for (size_t at = 0; at < b.size; at++) {
        b.data[at] ^= 0x10;
        bool caught = batch_header_decode(b.data, b.size, b.size, &h) != 0 || h.size != b.size ||
                      !batch_crc_ok(b.data, &h) || batch_control_decode(b.data, b.size, &control) != 0;
        /* The base offset and epoch are checked against their copies in the body. */
        assert_true(caught);
        b.data[at] ^= 0x10;
    }
    bytes_close(&b);
}

TEST(test_log_start_command_accepts_only_offsets_in_range)
{
    static const struct {
        int64_t offset;
        int status;
    } cases[] = {{0, 0}, {1, 0}, {1000, 0}, {1001, ERR_CORRUPT}, {-1, ERR_CORRUPT}, {INT64_MIN, ERR_CORRUPT}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct batch_control control;
        struct bytes b;
        bytes_init(&b);
        batch_command_encode(&b, BATCH_CONTROL_START, 7, 3, 1000, cases[i].offset);
        assert_int_equal(b.size, BATCH_COMMAND_SIZE);
        assert_int_equal(batch_control_decode(b.data, b.size, &control), cases[i].status);
        assert_int_equal(control.type, BATCH_CONTROL_START);
        assert_int_equal(control.index, 7);
        assert_int_equal(control.term, 3);
        assert_int_equal(control.next_offset, 1000);
        assert_int_equal(control.offset, cases[i].offset);
        bytes_close(&b);
    }
}

TEST(test_malformed_control_batch_is_rejected)
{
    static const struct {
        size_t at;
        uint16_t value;
    } changes[] = {
        {61, 0}, {61, 3}, {61, 4}, {63, 1}, {21, 0}, {21, 0x21}, {23, 0}, {57, 1},
    };
    struct batch_control control = example();
    struct bytes b;

    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        bytes_init(&b);
        control = example();
        batch_control_encode(&b, &control);
        store_be16(b.data + changes[i].at, changes[i].value);
        batch_reseal(&b);
        assert_int_equal(batch_control_decode(b.data, b.size, &control), ERR_CORRUPT);
        bytes_close(&b);
    }
}

TEST(test_truncated_control_batch_is_rejected)
{
    struct batch_control control = {.type = BATCH_CONTROL_BARRIER, .index = 1, .term = 1};
    struct bytes b;

    bytes_init(&b);
    batch_control_encode(&b, &control);
    for (size_t size = 0; size < b.size; size++) {
        assert_int_equal(batch_control_decode(b.data, size, &control), ERR_CORRUPT);
        if (size >= BATCH_HEADER_SIZE) {
            store_be32(b.data + 8, (uint32_t)size - BATCH_LENGTH_OFFSET);
            assert_int_equal(batch_control_decode(b.data, size, &control), ERR_CORRUPT);
        }
        store_be32(b.data + 8, (uint32_t)b.size - BATCH_LENGTH_OFFSET);
    }
    bytes_close(&b);
}

TEST(test_control_batch_has_no_records_and_fails_client_validation)
{
    struct batch_control control = example();
    struct bytes b;

    bytes_init(&b);
    batch_control_encode(&b, &control);
    assert_int_equal(batch_walk(&b), 0);
    assert_int_equal(batch_check(&b), ERR_INVALID_ARGUMENT);
    bytes_close(&b);
}

TEST(test_data_batch_cannot_be_decoded_as_control_batch)
{
    struct batch_control control;
    struct bytes b;

    bytes_init(&b);
    batch_make(&b, BATCH_NONE, 10);
    assert_int_equal(batch_control_decode(b.data, b.size, &control), ERR_CORRUPT);
    bytes_close(&b);
}

TEST(test_gap_decodes_only_if_it_advances)
{
    static const struct {
        uint64_t end_index;
        int64_t end_offset;
        bool is_valid;
    } cases[] = {{8, 100, true}, {900, 5000, true},        {7, 100, false},      {6, 200, false},
                 {8, 99, false}, {UINT64_MAX, 100, false}, {8, INT64_MAX, false}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct batch_gap gap = {7, cases[i].end_index, 3, 100, cases[i].end_offset};
        struct batch_gap decoded;
        struct batch_control control;
        struct bytes b;
        bytes_init(&b);
        batch_gap_encode(&b, &gap);
        assert_int_equal(b.size, BATCH_GAP_SIZE);
        assert_int_equal(batch_control_decode(b.data, b.size, &control) == 0, cases[i].is_valid);
        assert_int_equal(batch_gap_decode(b.data, b.size, &decoded), cases[i].is_valid);
        if (cases[i].is_valid)
            assert_memory_equal(&decoded, &gap, sizeof gap);
        bytes_close(&b);
    }
}

TEST(test_unknown_type_is_accepted_only_with_its_checksum)
{
    struct batch_control control = {.type = (enum batch_control_type)0x100, .index = 1, .term = 1};
    struct bytes b = {0};

    batch_control_encode(&b, &control);
    assert_int_equal(batch_control_decode(b.data, b.size, &control), 0);
    b.data[BATCH_HEADER_SIZE] ^= 0x80;
    assert_int_equal(batch_control_decode(b.data, b.size, &control), ERR_CORRUPT);
    bytes_close(&b);
}
