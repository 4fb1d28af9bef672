/* Tests of the compact heartbeat encoding. */
#include "node/consensus/wire/heartbeat.h"
#include "proto/error.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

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

static void test_heartbeat_encoding_accepts_only_empty_appends_and_results(void **state)
{
    (void)state;
    struct message message = append_of(1, 1);
    assert_true(heartbeat_can_encode(&message));
    message.append_entries.n_entries = 1;
    assert_false(heartbeat_can_encode(&message));
    message = result_of(0, 1);
    assert_true(heartbeat_can_encode(&message));
    message.type = MESSAGE_REQUEST_VOTE;
    assert_false(heartbeat_can_encode(&message));
}

static void test_consecutive_heartbeats_round_trip(void **state)
{
    (void)state;
    const struct message messages[] = {append_of(1000, 2), result_of(0, UINT64_MAX), append_of(0, 0),
                                       result_of(7, 5)};
    enum { N = sizeof messages / sizeof messages[0] };
    unsigned char bytes[N * HEARTBEAT_MAX_SIZE];
    size_t size = 0;
    struct reader r;
    for (unsigned i = 0; i < N; i++)
        size += heartbeat_encode(&messages[i], bytes + size);
    reader_init(&r, bytes, size);
    for (unsigned i = 0; i < N; i++) {
        struct message decoded;
        assert_int_equal(heartbeat_decode(&r, 9, &decoded), 0);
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
    reader_init(&r, bytes, size);
    return heartbeat_decode(&r, 1, &decoded);
}

static void test_malformed_heartbeat_is_rejected(void **state)
{
    (void)state;
    unsigned char bytes[HEARTBEAT_MAX_SIZE];
    const struct message good = append_of(1000, 2), no_previous_term = append_of(1000, 0);
    struct message no_term = result_of(0, 1);
    no_term.term = 0;
    size_t size = heartbeat_encode(&good, bytes);
    for (size_t i = 0; i < size; i++)
        assert_int_equal(decode(bytes, i), ERR_PROTOCOL); /* The input is truncated. */
    bytes[0] = 2;
    assert_int_equal(decode(bytes, size), ERR_PROTOCOL);
    assert_int_equal(decode(bytes, heartbeat_encode(&no_term, bytes)), ERR_PROTOCOL);
    assert_int_equal(decode(bytes, heartbeat_encode(&no_previous_term, bytes)), ERR_PROTOCOL);
    memset(bytes, 0xff, sizeof bytes);
    assert_int_equal(decode(bytes, sizeof bytes), ERR_PROTOCOL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_heartbeat_encoding_accepts_only_empty_appends_and_results),
        cmocka_unit_test(test_consecutive_heartbeats_round_trip),
        cmocka_unit_test(test_malformed_heartbeat_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
