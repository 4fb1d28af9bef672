/* Tests of encoding and decoding Raft messages, including corrupt ones. */
#include "node/base/prng.h"
#include "node/consensus/libraft/configuration.h"
#include "tests/unit/consensus/helper_message.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

static int set_up(void **)
{
    heap_install();
    return 0;
}

GROUP_FIXTURE(set_up, NULL);

static struct message append_message(struct log_entry *entries, unsigned n)
{
    struct message message = {.raft_group_id = 77, .term = 5, .commit = 1234};
    message.type = MESSAGE_APPEND_ENTRIES;
    message.append_entries = (struct append_entries){
        .prev_log_index = 9, .prev_log_term = 4, .leader_commit = 8, .entries = entries, .n_entries = n};
    return message;
}

static void round_trip(const struct message *message, struct message *decoded)
{
    struct bytes header;
    struct slice payload;
    bytes_init(&header);
    helper_pack(message, &header, &payload);
    assert_int_equal(helper_unpack(&header, &payload, decoded), 0);
    assert_int_equal(decoded->type, message->type);
    assert_int_equal(decoded->raft_group_id, message->raft_group_id);
    assert_int_equal(decoded->peer, 2);
    assert_int_equal(decoded->term, message->term);
    slice_unref(&payload);
    bytes_close(&header);
}

TEST(test_append_entries_survives_round_trip)
{
    size_t live = heap_live_blocks();
    struct log_entry *entries = helper_entries(3, 5, 100, 5000);
    /* The middle entry is a barrier, which consumes no offset. */
    slice_unref(&entries[1].bytes);
    entries[1].kind = LOG_BARRIER;
    entries[1].bytes = slice_copy("barrier!", 8);
    batch_stamp(entries[2].bytes.data, 101, 5);
    struct message message = append_message(entries, 3), decoded;
    round_trip(&message, &decoded);
    const struct append_entries *a = &decoded.append_entries;
    assert_int_equal(a->prev_log_index, 9);
    assert_int_equal(a->prev_log_term, 4);
    assert_int_equal(a->leader_commit, 8);
    assert_int_equal(decoded.commit, 1234);
    assert_int_equal(a->n_entries, 3);
    assert_memory_equal(a->entries[1].bytes.data, "barrier!", 8);
    for (unsigned i = 0; i < 3; i += 2) {
        assert_int_equal(a->entries[i].term, 5);
        assert_int_equal(a->entries[i].bytes.size, entries[i].bytes.size);
        assert_memory_equal(a->entries[i].bytes.data, entries[i].bytes.data, entries[i].bytes.size);
    }
    message_clear(&decoded);
    heap_batch_destroy(entries);
    assert_int_equal(heap_live_blocks(), live);
}

TEST(test_small_messages_survive_round_trip)
{
    struct message message = {.raft_group_id = 1, .term = 6}, decoded;
    message.type = MESSAGE_REQUEST_VOTE;
    message.request_vote = (struct request_vote){.candidate_id = 2,
                                                 .last_log_index = 10,
                                                 .last_log_term = 2,
                                                 .disrupt_leader = true,
                                                 .pre_vote = true};
    round_trip(&message, &decoded);
    assert_int_equal(decoded.request_vote.candidate_id, 2);
    assert_int_equal(decoded.request_vote.last_log_index, 10);
    assert_int_equal(decoded.request_vote.last_log_term, 2);
    assert_true(decoded.request_vote.disrupt_leader && decoded.request_vote.pre_vote);

    message.type = MESSAGE_REQUEST_VOTE_RESULT;
    message.request_vote_result =
        (struct request_vote_result){.vote_granted = true, .phase = VOTE_PHASE_ELECTION};
    round_trip(&message, &decoded);
    assert_true(decoded.request_vote_result.vote_granted);
    assert_int_equal(decoded.request_vote_result.phase, VOTE_PHASE_ELECTION);

    message.type = MESSAGE_APPEND_ENTRIES_RESULT;
    message.append_entries_result = (struct append_entries_result){.rejected = 7, .last_log_index = 6};
    round_trip(&message, &decoded);
    assert_int_equal(decoded.append_entries_result.rejected, 7);
    assert_int_equal(decoded.append_entries_result.last_log_index, 6);

    message.type = MESSAGE_TIMEOUT_NOW;
    message.timeout_now = (struct timeout_now){.last_log_index = 7, .last_log_term = 2};
    round_trip(&message, &decoded);
    assert_int_equal(decoded.timeout_now.last_log_index, 7);
    assert_int_equal(decoded.timeout_now.last_log_term, 2);

    message.type = MESSAGE_READ_INDEX_RESULT;
    message.term = 9;
    message.read_round = 4;
    round_trip(&message, &decoded);
    assert_int_equal(decoded.term, 9);
    assert_int_equal(decoded.read_round, 4);
}

TEST(test_install_snapshot_survives_round_trip)
{
    size_t live = heap_live_blocks();
    const uint32_t ids[] = {1, 2, 3};
    struct message message = {.raft_group_id = 1, .term = 6}, decoded;
    message.type = MESSAGE_INSTALL_SNAPSHOT;
    struct install_snapshot *s = &message.install_snapshot;
    *s = (struct install_snapshot){.last_index = 50, .last_term = 5, .configuration_index = 1};
    s->configuration = configuration_encode_voters(ids, 3);
    s->data = slice_copy("state", 5);
    round_trip(&message, &decoded);
    assert_int_equal(decoded.install_snapshot.last_index, 50);
    assert_int_equal(decoded.install_snapshot.last_term, 5);
    assert_memory_equal(decoded.install_snapshot.configuration.data, s->configuration.data,
                        s->configuration.size);
    assert_memory_equal(decoded.install_snapshot.data.data, "state", 5);
    message_clear(&decoded);
    message_clear(&message);
    assert_int_equal(heap_live_blocks(), live);
}

/* Encodes two batches, lets `corrupt` modify the payload, and returns the decoder's result. */
static int decode_corrupted(void (*corrupt)(struct slice *payload, size_t first))
{
    struct log_entry *entries = helper_entries(2, 5, 100, 100);
    struct message message = append_message(entries, 2), decoded;
    struct bytes header;
    struct slice payload;
    bytes_init(&header);
    helper_pack(&message, &header, &payload);
    corrupt(&payload, entries[0].bytes.size);
    int rv = helper_unpack(&header, &payload, &decoded);
    if (rv == 0)
        message_clear(&decoded);
    slice_unref(&payload);
    bytes_close(&header);
    heap_batch_destroy(entries);
    return rv;
}

static void corrupt_nothing(struct slice *payload, size_t first)
{
    (void)payload;
    (void)first;
}
static void corrupt_record(struct slice *payload, size_t first)
{
    payload->data[first - 1] ^= 1;
}
static void corrupt_epoch(struct slice *payload, size_t first)
{
    batch_stamp(payload->data + first, 101, 4);
}
static void corrupt_offset(struct slice *payload, size_t first)
{
    batch_stamp(payload->data + first, 102, 5);
}
static void corrupt_magic(struct slice *payload, size_t first)
{
    payload->data[first + 16] = 1;
}
static void corrupt_length(struct slice *payload, size_t first)
{
    payload->data[first + 11] ^= 1;
}
static void corrupt_by_thinning(struct slice *payload, size_t first)
{
    struct batch_header header;
    assert_int_equal(batch_header_decode(payload->data + first, payload->size - first, first, &header), 0);
    header.last_offset_delta++;
    batch_seal(payload->data + first, &header);
}
static void corrupt_payload_size(struct slice *payload, size_t first)
{
    (void)first;
    payload->size--;
}

TEST(test_corrupt_batch_is_rejected)
{
    size_t live = heap_live_blocks();
    assert_int_equal(decode_corrupted(corrupt_nothing), 0);
    assert_int_equal(decode_corrupted(corrupt_record), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_epoch), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_offset), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_magic), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_length), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_by_thinning), ERR_CORRUPT);
    assert_int_equal(decode_corrupted(corrupt_payload_size), ERR_PROTOCOL);
    assert_int_equal(heap_live_blocks(), live);
}

/* Decodes entries 10 to 12, of which the middle one is `control` and consumes no offset. Returns the
 * decoder's result. */
static int decode_start(struct batch_control control)
{
    struct log_entry *entries = helper_entries(3, 5, 100, 500);
    struct message message = append_message(entries, 3), decoded;
    struct bytes header, start;
    struct slice payload;
    unsigned char offset[8] = {0};
    bytes_init(&header);
    bytes_init(&start);
    control.payload = offset;
    control.payload_size = sizeof offset;
    batch_control_encode(&start, &control);
    slice_unref(&entries[1].bytes);
    entries[1].bytes = slice_copy(start.data, start.size);
    batch_stamp(entries[2].bytes.data, 101, 5);
    helper_pack(&message, &header, &payload);
    int rv = helper_unpack(&header, &payload, &decoded);
    if (rv == 0) {
        const struct log_entry *entry = &decoded.append_entries.entries[1];
        assert_int_equal(entry->kind, LOG_DATA);
        assert_int_equal(entry->bytes.size, start.size);
        assert_memory_equal(entry->bytes.data, start.data, start.size);
        message_clear(&decoded);
    }
    slice_unref(&payload);
    bytes_close(&header);
    bytes_close(&start);
    heap_batch_destroy(entries);
    return rv;
}

TEST(test_inconsistent_log_start_command_is_rejected)
{
    size_t live = heap_live_blocks();
    const struct batch_control good = {
        .type = BATCH_CONTROL_START, .index = 11, .term = 5, .next_offset = 101};
    struct batch_control bad = good;
    assert_int_equal(decode_start(good), 0);
    bad.type = BATCH_CONTROL_BARRIER;
    assert_int_equal(decode_start(bad), ERR_CORRUPT);
    bad = good;
    bad.index = 12;
    assert_int_equal(decode_start(bad), ERR_CORRUPT);
    bad = good;
    bad.term = 6;
    assert_int_equal(decode_start(bad), ERR_CORRUPT);
    bad = good;
    bad.next_offset = 102;
    assert_int_equal(decode_start(bad), ERR_CORRUPT);
    assert_int_equal(heap_live_blocks(), live);
}

/* With random bytes in the header and payload, the decoder must neither crash nor leak. */
TEST(test_decoding_random_bytes_does_not_leak)
{
    uint64_t seed = 20240601;
    struct prng random;
    prng_init(&random, seed);
    size_t live = heap_live_blocks();
    for (int i = 0; i < 20000; i++) {
        struct log_entry *entries = helper_entries(2, 5, 100, 20);
        struct message message = append_message(entries, 2), decoded;
        struct bytes header;
        struct slice payload;
        bytes_init(&header);
        helper_pack(&message, &header, &payload);
        for (uint64_t k = prng_below(&random, 4); k > 0; k--)
            header.data[prng_below(&random, header.size)] = (unsigned char)prng_next(&random);
        if (prng_below(&random, 2))
            payload.data[prng_below(&random, payload.size)] ^= (unsigned char)(1 + prng_below(&random, 255));
        if (helper_unpack(&header, &payload, &decoded) == 0)
            message_clear(&decoded);
        slice_unref(&payload);
        bytes_close(&header);
        heap_batch_destroy(entries);
    }
    if (heap_live_blocks() != live)
        fail_msg("leak with seed %llu", (unsigned long long)seed);
}

TEST(test_dropping_entries_keeps_the_rest_and_releases_each_slice_once)
{
    struct message message = append_message(helper_entries(3, 5, 100, 20), 3);
    struct slice first = slice_ref(message.append_entries.entries[0].bytes);
    struct slice last = slice_ref(message.append_entries.entries[2].bytes);
    message_drop_entries(&message, 2);
    assert_int_equal(first.owner->references, 1);
    assert_int_equal(message.append_entries.n_entries, 1);
    assert_ptr_equal(message.append_entries.entries[0].bytes.data, last.data);
    struct message moved = message_move(&message);
    message_clear(&message);
    assert_int_equal(last.owner->references, 2);
    message_clear(&moved);
    assert_int_equal(last.owner->references, 1);
    slice_unref(&first);
    slice_unref(&last);
}
