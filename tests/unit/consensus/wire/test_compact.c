/* Tests of the compact encoding of heartbeats, small appends and their responses. */
#include "node/consensus/wire/compact.h"
#include "tests/unit/consensus/helper_message.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MAX_BATCH_BYTES = 1 << 20 };

static struct message append_of(uint64_t prev, uint64_t prev_term)
{
    struct message message = {.raft_group_id = 4711, .term = 3, .commit = 1u << 20};
    message.type = MESSAGE_APPEND_ENTRIES;
    message.append_entries =
        (struct append_entries){.prev_log_index = prev, .prev_log_term = prev_term, .leader_commit = 300};
    return message;
}

static struct message result_of(uint64_t rejected, uint64_t last)
{
    struct message message = {.raft_group_id = UINT64_MAX, .term = 1};
    message.type = MESSAGE_APPEND_ENTRIES_RESULT;
    message.append_entries_result =
        (struct append_entries_result){.rejected = rejected, .last_log_index = last};
    return message;
}

static struct message append_with(unsigned n, size_t payload)
{
    struct message message = append_of(1000, 2);
    message.append_entries.entries = helper_entries(n, message.term, 50, payload);
    message.append_entries.n_entries = n;
    return message;
}

static bool can_encode_and_clear(struct message message)
{
    bool can_encode = message_compact_can_encode(&message);
    message_clear(&message);
    return can_encode;
}

TEST(test_only_small_appends_and_results_are_compact)
{
    struct message message = append_of(1, 1);
    assert_true(message_compact_can_encode(&message));
    assert_true(can_encode_and_clear(append_with(COMPACT_MAX_ENTRIES, 10)));
    assert_false(can_encode_and_clear(append_with(COMPACT_MAX_ENTRIES + 1, 10)));
    assert_false(can_encode_and_clear(append_with(2, COMPACT_MAX_ENTRY_BYTES / 2)));
    message = append_with(2, 10);
    message.append_entries.entries[0].term--;
    assert_false(can_encode_and_clear(message));
    message = append_with(2, 10);
    message.append_entries.entries[1].kind = LOG_BARRIER;
    assert_false(can_encode_and_clear(message));
    message = append_with(1, 10);
    message.founding = true;
    assert_false(can_encode_and_clear(message));
    message = result_of(0, 1);
    assert_true(message_compact_can_encode(&message));
    message.type = MESSAGE_REQUEST_VOTE;
    assert_false(message_compact_can_encode(&message));
}

TEST(test_consecutive_heartbeats_round_trip)
{
    const struct message messages[] = {append_of(1000, 2), result_of(0, UINT64_MAX), append_of(0, 0),
                                       result_of(7, 5)};
    enum { N = sizeof messages / sizeof messages[0] };
    unsigned char bytes[N * COMPACT_MAX_SIZE];
    size_t size = 0;
    struct reader r;
    for (unsigned i = 0; i < N; i++)
        size += message_compact_encode(&messages[i], bytes + size);
    reader_init(&r, bytes, size);
    for (unsigned i = 0; i < N; i++) {
        struct message decoded;
        const char *reason;
        assert_int_equal(message_compact_decode(&r, 9, MAX_BATCH_BYTES, &decoded, &reason), 0);
        assert_int_equal(decoded.peer, 9);
        assert_int_equal(decoded.type, messages[i].type);
        assert_int_equal(decoded.raft_group_id, messages[i].raft_group_id);
        assert_int_equal(decoded.term, messages[i].term);
        assert_int_equal(decoded.commit, messages[i].commit);
        if (decoded.type == MESSAGE_APPEND_ENTRIES)
            assert_memory_equal(&decoded.append_entries, &messages[i].append_entries,
                                sizeof decoded.append_entries);
        else
            assert_memory_equal(&decoded.append_entries_result, &messages[i].append_entries_result,
                                sizeof decoded.append_entries_result);
    }
    assert_int_equal(reader_left(&r), 0);
}

static int decode(const unsigned char *bytes, size_t size)
{
    struct message decoded;
    struct reader r;
    const char *reason;
    reader_init(&r, bytes, size);
    int rv = message_compact_decode(&r, 1, MAX_BATCH_BYTES, &decoded, &reason);
    if (rv == 0)
        message_clear(&decoded);
    return rv;
}

TEST(test_append_after_a_corrupt_one_round_trips)
{
    struct message sent = append_with(3, 100), decoded;
    unsigned char bytes[2 * COMPACT_MAX_SIZE];
    const char *reason;
    struct reader r;
    size_t size = message_compact_encode(&sent, bytes);
    bytes[size - 1] ^= 1;
    size += message_compact_encode(&sent, bytes + size);
    reader_init(&r, bytes, size);
    assert_int_equal(message_compact_decode(&r, 9, MAX_BATCH_BYTES, &decoded, &reason), ERR_CORRUPT);
    assert_string_equal(reason, "record batch fails its checksum");
    assert_int_equal(message_compact_decode(&r, 9, MAX_BATCH_BYTES, &decoded, &reason), 0);
    assert_int_equal(reader_left(&r), 0);
    memset(bytes, 0, sizeof bytes); /* The entries must not depend on the frame. */
    assert_int_equal(decoded.commit, sent.commit);
    assert_int_equal(decoded.append_entries.leader_commit, sent.append_entries.leader_commit);
    assert_int_equal(decoded.append_entries.n_entries, 3);
    for (unsigned i = 0; i < 3; i++) {
        const struct log_entry *a = &sent.append_entries.entries[i], *b = &decoded.append_entries.entries[i];
        assert_true(b->index == 1001 + i && b->term == sent.term && b->kind == LOG_DATA);
        assert_int_equal(b->bytes.size, a->bytes.size);
        assert_memory_equal(b->bytes.data, a->bytes.data, a->bytes.size);
    }
    message_clear(&sent);
    message_clear(&decoded);
}

TEST(test_malformed_append_is_rejected_without_a_leak)
{
    size_t live = heap_live_blocks();
    struct message good = append_with(2, 20);
    unsigned char bytes[COMPACT_MAX_SIZE];
    size_t size = message_compact_encode(&good, bytes);
    for (size_t i = 0; i < size; i++)
        assert_int_equal(decode(bytes, i), ERR_PROTOCOL);
    for (size_t bit = 0; bit < 8 * size; bit++) {
        bytes[bit / 8] ^= (unsigned char)(1u << bit % 8);
        int rv = decode(bytes, size);
        assert_true(rv == 0 || rv == ERR_PROTOCOL || rv == ERR_CORRUPT);
        bytes[bit / 8] ^= (unsigned char)(1u << bit % 8);
    }
    message_clear(&good);
    assert_int_equal(heap_live_blocks(), live);
}

TEST(test_malformed_heartbeat_is_rejected)
{
    unsigned char bytes[COMPACT_MAX_SIZE];
    const struct message good = append_of(1000, 2), no_previous_term = append_of(1000, 0);
    struct message no_term = result_of(0, 1);
    no_term.term = 0;
    size_t size = message_compact_encode(&good, bytes);
    for (size_t i = 0; i < size; i++)
        assert_int_equal(decode(bytes, i), ERR_PROTOCOL); /* The input is truncated. */
    bytes[0] = 3;
    assert_int_equal(decode(bytes, size), ERR_PROTOCOL);
    assert_int_equal(decode(bytes, message_compact_encode(&no_term, bytes)), ERR_PROTOCOL);
    assert_int_equal(decode(bytes, message_compact_encode(&no_previous_term, bytes)), ERR_PROTOCOL);
    memset(bytes, 0xff, sizeof bytes);
    assert_int_equal(decode(bytes, sizeof bytes), ERR_PROTOCOL);
}

int main(int argc, char **argv)
{
    heap_install();
    return test_main(argc, argv);
}
