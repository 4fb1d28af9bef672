/* Tests a partition's part in transactions: verification, markers, the last stable offset and isolation. */
#include "node/partition/internal.h"
#include "tests/unit/partition/helper_partition.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { PRODUCER = 9, OTHER = 10, QUESTIONS_MAX = 64 };

/* The fake coordinator, which responds when the test tells it to. */
static struct {
    struct transaction_question *questions[QUESTIONS_MAX];
    unsigned asked, responded;
} coordinator;

static void verify(void *data, struct transaction_question *question)
{
    (void)data;
    assert_true(coordinator.asked < QUESTIONS_MAX);
    coordinator.questions[coordinator.asked++] = question;
}

static void respond(struct fixture *f, int status)
{
    assert_true(coordinator.responded < coordinator.asked);
    struct transaction_question *question = coordinator.questions[coordinator.responded++];
    question->done(question, status);
    fixture_run(f);
}

static int setup(void **state)
{
    fixture_setup(state);
    coordinator.asked = coordinator.responded = 0;
    broker_set_verifier(((struct fixture *)*state)->broker, verify, NULL);
    return 0;
}

static int teardown(void **state)
{
    assert_int_equal(coordinator.asked, coordinator.responded);
    return fixture_teardown(state);
}

TEST_FIXTURE(setup, teardown);

static struct batch_spec spec_of(int64_t producer_id, int16_t epoch, int32_t sequence)
{
    return (struct batch_spec){
        .producer_id = producer_id, .epoch = epoch, .sequence = sequence, .transactional_id = "payments"};
}

static void send(struct fixture *f, struct produce *p, struct batch_spec spec)
{
    produce(f, p, &spec, ACKS_ALL);
    fixture_run(f);
}

/* Produces and commits a batch, confirms its transaction if asked, and returns its status. */
static int write_batch(struct fixture *f, struct batch_spec spec)
{
    struct produce p;
    send(f, &p, spec);
    if (coordinator.asked > coordinator.responded)
        respond(f, 0);
    commit_all(f);
    assert_int_equal(p.responses, 1);
    return p.status;
}

struct marking {
    struct marker_req req;
    unsigned responses;
    int status;
};

static void on_marked(struct marker_req *req, int status)
{
    ((struct marking *)req)->responses++;
    ((struct marking *)req)->status = status;
}

static struct marker marker_of(int64_t producer_id, int16_t epoch, bool commits, int64_t decision)
{
    return (struct marker){
        .producer_id = producer_id, .producer_epoch = epoch, .commits = commits, .decision = decision};
}

static void mark(struct fixture *f, struct marking *m, struct marker marker)
{
    *m = (struct marking){0};
    partition_write_marker(f->partition, &m->req, &marker, on_marked);
    assert_int_equal(m->responses, 0);
    fixture_run(f);
}

static int write_marker(struct fixture *f, struct marker marker)
{
    struct marking m;
    mark(f, &m, marker);
    commit_all(f);
    assert_int_equal(m.responses, 1);
    return m.status;
}

static int64_t last_marker_first_offset(const struct fixture *f)
{
    const struct slice *last = &f->group->batches[f->group->count - 1].bytes;
    struct marker marker;
    assert_int_equal(marker_decode(last->data, last->size, &marker), 0);
    return marker.first_offset;
}

static int64_t stable(const struct fixture *f)
{
    return partition_last_stable_offset(f->partition);
}

/* ---- verification ---- */

TEST(test_first_batch_waits_for_coordinator_and_holds_only_its_producer)
{
    struct fixture *f = *state;
    struct produce first, second;
    send(f, &first, spec_of(PRODUCER, 0, 0));
    send(f, &second, spec_of(PRODUCER, 0, 1));
    append_committed(f, 5);
    assert_int_equal(coordinator.asked, 1);
    assert_string_equal(coordinator.questions[0]->claim.transactional_id, "payments");
    assert_int_equal(first.responses + second.responses, 0);
    respond(f, 0);
    commit_all(f);
    assert_response(&first, 0, 5);
    assert_response(&second, 0, 6);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 2)), 0);
    assert_int_equal(coordinator.asked, 1);
    assert_int_equal(stable(f), 5);
}

TEST(test_failed_verification_gives_all_held_batches_its_error)
{
    struct fixture *f = *state;
    const int errors[][2] = {{ERR_TRANSACTION_UNVERIFIED, ERR_TRANSACTION_UNVERIFIED},
                             {ERR_INVALID_TRANSACTION_STATE, ERR_INVALID_TRANSACTION_STATE},
                             {ERR_TOO_LARGE, ERR_TRANSACTION_FAILED}};
    for (size_t i = 0; i < 3; i++) {
        struct produce first, second;
        send(f, &first, spec_of(PRODUCER, 0, 0));
        send(f, &second, spec_of(PRODUCER, 0, 1));
        respond(f, errors[i][0]);
        assert_response(&first, errors[i][1], -1);
        assert_response(&second, errors[i][1], -1);
    }
    assert_int_equal(partition_end_offset(f->partition), 0);
}

TEST(test_marker_during_verification_repeats_the_question)
{
    struct fixture *f = *state;
    struct produce late;
    send(f, &late, spec_of(PRODUCER, 0, 0));
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, false, 1)), 0);
    respond(f, 0);
    assert_int_equal(late.responses, 0);
    respond(f, ERR_INVALID_TRANSACTION_STATE);
    assert_response(&late, ERR_INVALID_TRANSACTION_STATE, -1);
    assert_int_equal(stable(f), partition_high_watermark(f->partition));
}

TEST(test_batch_ahead_of_previous_epochs_marker_needs_one_question)
{
    struct fixture *f = *state;
    struct produce next;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    send(f, &next, spec_of(PRODUCER, 1, 0));
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 1, true, 1)), 0);
    respond(f, 0);
    commit_all(f);
    assert_response(&next, 0, 2);
}

TEST(test_new_term_fails_held_batches_and_ignores_the_response)
{
    struct fixture *f = *state;
    struct produce old, retry;
    send(f, &old, spec_of(PRODUCER, 0, 0));
    fake_group_lose(f->group, 2, 0);
    fixture_run(f);
    assert_response(&old, ERR_NOT_LEADER, -1);
    fake_group_lead(f->group);
    send(f, &retry, spec_of(PRODUCER, 0, 0));
    respond(f, 0);
    assert_int_equal(partition_end_offset(f->partition), 0);
    respond(f, 0);
    commit_all(f);
    assert_response(&retry, 0, 0);
}

TEST(test_replica_stops_without_waiting_for_the_coordinator)
{
    struct fixture *f = *state;
    struct produce p;
    send(f, &p, spec_of(PRODUCER, 0, 0));
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_int_equal(f->cluster.stopped, 1);
    assert_response(&p, ERR_NOT_LEADER, -1);
    respond(f, 0);
}

TEST(test_held_batches_beyond_the_limit_are_rejected_as_overload)
{
    struct fixture *f = *state;
    struct produce p[5];
    for (int32_t i = 0; i < 5; i++) {
        struct batch_spec spec = spec_of(PRODUCER, 0, i);
        spec.value_size = 60000; /* Four fit into a quarter of produce_bytes. */
        send(f, &p[i], spec);
    }
    assert_response(&p[4], ERR_OVERLOADED, -1);
    respond(f, 0);
    commit_all(f);
    assert_response(&p[3], 0, 3);
}

TEST(test_retry_of_stored_batch_is_a_duplicate_after_its_marker)
{
    struct fixture *f = *state;
    struct produce next, retry;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, true, 1)), 0);
    send(f, &next, spec_of(PRODUCER, 0, 1));
    send(f, &retry, spec_of(PRODUCER, 0, 0));
    assert_response(&retry, 0, 0);
    respond(f, 0);
    commit_all(f);
    assert_response(&next, 0, 2); /* The sequence continues across transactions. */
}

TEST(test_batches_outside_the_open_transaction_are_rejected)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_batch(f, idempotent_batch(1, 1)), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(write_batch(f, (struct batch_spec){.producer_id = PRODUCER, .epoch = 1}),
                     ERR_INVALID_TRANSACTION_STATE);
}

/* A deposed leader lacks the markers that its successor has written. */
TEST(test_confirmed_epoch_without_previous_marker_is_retriable)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 1, 0)), ERR_TRANSACTION_UNVERIFIED);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 1, true, 1)), 0);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 1, 0)), 0);
}

TEST(test_batch_on_stopping_node_gets_retriable_error)
{
    struct fixture *f = *state;
    broker_set_verifier(f->broker, NULL, NULL);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), ERR_TRANSACTION_UNVERIFIED);
}

/* The transaction could otherwise commit without a batch that the next leader lacks. */
TEST(test_transactional_batch_without_acks_all_is_rejected)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    for (int acks = ACKS_NONE; acks <= ACKS_LEADER; acks++) {
        struct produce p;
        const struct batch_spec spec = spec_of(PRODUCER, 0, 1);
        produce(f, &p, &spec, acks);
        fixture_run(f);
        commit_all(f);
        assert_response(&p, ERR_INVALID_ARGUMENT, -1);
    }
}

TEST(test_rejected_claim_of_another_id_does_not_fail_the_producer)
{
    struct fixture *f = *state;
    struct produce forged, own;
    struct batch_spec spec = spec_of(PRODUCER, 0, 0);
    spec.transactional_id = "intruder";
    send(f, &forged, spec);
    send(f, &own, spec_of(PRODUCER, 0, 0));
    respond(f, ERR_UNKNOWN_PRODUCER);
    assert_response(&forged, ERR_UNKNOWN_PRODUCER, -1);
    assert_int_equal(own.responses, 0);
    respond(f, 0);
    commit_all(f);
    assert_response(&own, 0, 0);
}

TEST(test_batch_in_the_produce_queue_is_verified_after_an_overtaking_marker)
{
    struct fixture *f = *state;
    struct produce slow;
    struct marking m = {0};
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    struct batch_spec spec = spec_of(PRODUCER, 0, 1);
    spec.codec = BATCH_ZSTD;
    spec.value_size = 1 << 20; /* Only a worker decompresses this much. */
    produce(f, &slow, &spec, ACKS_ALL);
    mark(f, &m, marker_of(PRODUCER, 0, false, 1));
    commit_all(f);
    respond(f, ERR_INVALID_TRANSACTION_STATE);
    assert_response(&slow, ERR_INVALID_TRANSACTION_STATE, -1);
    assert_int_equal(stable(f), 2);
}

static struct produce joined_batch;

static void produce_when_joined(struct transaction_join_req *req, int status)
{
    struct batch_spec spec = spec_of(PRODUCER, 0, -1);
    spec.is_joined = true;
    joined_batch.status = status;
    if (status == 0)
        produce(req->data, &joined_batch, &spec, ACKS_ALL);
}

TEST(test_join_lets_its_callback_propose_without_another_question)
{
    struct fixture *f = *state;
    struct transaction_join_req req = {.data = f, .claim = {"payments", PRODUCER, 0, false}};
    partition_join_transaction(f->partition, &req, produce_when_joined);
    fixture_run(f);
    respond(f, ERR_FENCED_PRODUCER);
    assert_int_equal(joined_batch.status, ERR_FENCED_PRODUCER);
    partition_join_transaction(f->partition, &req, produce_when_joined);
    fixture_run(f);
    respond(f, 0);
    commit_all(f);
    assert_response(&joined_batch, 0, 0);
}

static void on_joined(struct transaction_join_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_join_at_the_producer_limit_names_the_limit)
{
    struct fixture *f = *state;
    int status = 1;
    struct transaction_join_req req = {.data = &status, .claim = {"payments", OTHER, 0, false}};
    f->broker->options.producer_state_bytes = PRODUCER_ENTRY_BYTES;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    partition_join_transaction(f->partition, &req, on_joined);
    fixture_run(f);
    assert_int_equal(status, ERR_LIMIT_REACHED);
    assert_non_null(strstr(req.message, "the limit producers"));
}

TEST(test_rejected_join_of_another_id_does_not_fail_the_producer)
{
    struct fixture *f = *state;
    int forged_status = 1, own_status = 1;
    struct transaction_join_req forged = {.data = &forged_status, .claim = {"intruder", PRODUCER, 0, false}};
    struct transaction_join_req own = {.data = &own_status, .claim = {"payments", PRODUCER, 0, false}};
    partition_join_transaction(f->partition, &forged, on_joined);
    partition_join_transaction(f->partition, &own, on_joined);
    fixture_run(f);
    respond(f, ERR_UNKNOWN_PRODUCER);
    assert_int_equal(forged_status, ERR_UNKNOWN_PRODUCER);
    assert_int_equal(own_status, 1);
    respond(f, 0);
    assert_int_equal(own_status, 0);
}

/* An offset commit may wait for its group's transition after the join. If its batch were then held, the next
 * transition could move the partition to a member that does not find the pending offset. */
TEST(test_joined_batch_after_its_callback_is_rejected_instead_of_held)
{
    struct fixture *f = *state;
    int status = 1;
    struct produce late;
    struct transaction_join_req req = {.data = &status, .claim = {"payments", PRODUCER, 0, false}};
    partition_join_transaction(f->partition, &req, on_joined);
    fixture_run(f);
    respond(f, 0);
    assert_int_equal(status, 0);
    struct batch_spec spec = spec_of(PRODUCER, 0, 0);
    spec.is_joined = true;
    send(f, &late, spec);
    assert_response(&late, ERR_TRANSACTION_UNVERIFIED, -1);
}

/* ---- markers ---- */

/* In version 1, a producer can have a marker written to any partition without sending a batch. */
TEST(test_markers_of_unknown_producers_stop_above_the_limit)
{
    enum { LIMIT = 16 };
    struct fixture *f = *state;
    f->broker->options.producer_state_bytes = LIMIT * PRODUCER_ENTRY_BYTES;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    int64_t count = 1;
    while (count < 2 * LIMIT && write_marker(f, marker_of(100 + count, 0, false, 1)) == 0)
        count++;
    assert_int_equal(count, LIMIT + LIMIT / 4);
    assert_int_equal(write_marker(f, marker_of(OTHER, 0, false, 1)), ERR_TOO_MANY_PRODUCERS);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, true, 1)), 0);
    assert_int_equal(stable(f), partition_high_watermark(f->partition));
}

TEST(test_marker_names_first_offset_of_uncommitted_batch)
{
    struct fixture *f = *state;
    struct produce p;
    struct marking m, copy;
    append_committed(f, 3);
    send(f, &p, spec_of(PRODUCER, 0, 0));
    respond(f, 0);
    mark(f, &m, marker_of(PRODUCER, 0, false, 1));
    mark(f, &copy, marker_of(PRODUCER, 0, false, 1));
    assert_int_equal(last_marker_first_offset(f), 3);
    assert_int_equal(copy.responses, 0);
    commit_all(f);
    assert_true(m.responses == 1 && m.status == 0 && copy.responses == 1 && copy.status == 0);
    assert_int_equal(partition_end_offset(f->partition), 5);
}

TEST(test_copy_of_lost_marker_fails_with_it)
{
    struct fixture *f = *state;
    struct marking m, copy;
    mark(f, &m, marker_of(PRODUCER, 0, true, 1));
    mark(f, &copy, marker_of(PRODUCER, 0, true, 1));
    fake_group_lose(f->group, 2, 0);
    fixture_run(f);
    assert_int_equal(copy.status, ERR_OUTCOME_UNKNOWN);
}

TEST(test_late_marker_does_not_end_next_transaction_after_a_snapshot)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, true, 0)), 0);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 1)), 0);
    fixture_snapshot_and_restore(f);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, true, 0)), 0);
    assert_int_equal(stable(f), 2);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, true, 7)), 0);
    assert_int_equal(last_marker_first_offset(f), 2);
    assert_int_equal(stable(f), 4);
}

TEST(test_marker_with_higher_epoch_fences_and_restarts_sequences)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 1, false, 1)), 0);
    fixture_snapshot_and_restore(f);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 1)), ERR_FENCED_PRODUCER);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 1, 1)), ERR_OUT_OF_ORDER_SEQUENCE);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 1, 0)), 0);
}

TEST(test_forced_abort_needs_an_open_transaction_of_its_epoch)
{
    struct fixture *f = *state;
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 2, false, -1)), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 2, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 3, false, -1)), ERR_FENCED_PRODUCER);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 2, true, -1)), ERR_INVALID_ARGUMENT);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 2, false, -1)), 0);
    assert_int_equal(stable(f), 2);
}

TEST(test_forced_abort_fences_the_epoch_but_not_its_successor)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 2, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 2, false, -1)), 0);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 2, 1)), ERR_FENCED_PRODUCER);
    /* The coordinator can still end the transaction, with either version of the protocol. */
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 2, false, 7)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 3, false, 8)), 0);
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 3, 0)), 0);
}

TEST(test_expiry_spares_open_transactions_and_version_2_still_needs_sequence_0)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_batch(f, (struct batch_spec){.producer_id = OTHER}), 0);
    f->group->callbacks->command(f->group->data, BATCH_CONTROL_EXPIRE_PRODUCERS, 2);
    assert_int_equal(stable(f), 0);
    struct batch_spec spec = spec_of(OTHER, 0, 5);
    spec.adds_partition = true;
    assert_int_equal(write_batch(f, spec), ERR_OUT_OF_ORDER_SEQUENCE);
    assert_int_equal(write_batch(f, spec_of(OTHER, 0, 5)), 0);
}

TEST(test_last_stable_offset_is_not_below_log_start_offset)
{
    struct fixture *f = *state;
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    append_committed(f, 10);
    f->meta.start_offset = 4;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    commit_all(f);
    assert_int_equal(stable(f), 4);
}

/* ---- isolation ---- */

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_read_overtaken_by_retention_is_not_served_without_its_aborts)
{
    struct fixture *f = *state;
    int status = 1;
    struct fetch_req req = {.data = &status, .isolation = {.read_committed = true, .is_filtered = true}};
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, false, 1)), 0);
    f->group->async_reads = f->group->hold_reads = true;
    partition_fetch(f->partition, &req, 0, 1 << 20, NULL, on_fetched);
    f->group->deleted = f->group->count;
    f->group->start_offset = 2;
    fake_group_release_reads(f->group);
    fixture_run(f);
    assert_int_equal(status, ERR_OFFSET_OUT_OF_RANGE);
}

/* A search for each batch would take quadratic time, because every transaction spans the later batches. */
TEST(test_read_of_many_overlapping_aborts_searches_them_once)
{
    enum { PRODUCERS = 20 };
    struct fixture *f = *state;
    int status = 1;
    struct fetch_req req = {.data = &status, .isolation = {.read_committed = true, .is_filtered = true}};
    for (int32_t round = 0; round < 2; round++) {
        for (int64_t id = PRODUCERS; id > 0; id--)
            assert_int_equal(write_batch(f, spec_of(id, 0, round)), 0);
        for (int64_t id = PRODUCERS; id > 0; id--)
            assert_int_equal(write_marker(f, marker_of(id, 0, id % 4 == round, round)), 0);
    }
    partition_fetch(f->partition, &req, 0, 1 << 20, NULL, on_fetched);
    fixture_run(f);
    assert_int_equal(status, 0);
    struct batch_header header;
    unsigned kept = 0;
    for (struct slice *s = req.read.slices; s < req.read.slices + req.read.n; slice_unref(s++))
        for (size_t at = 0; batch_header_decode(s->data + at, s->size - at, s->size - at, &header) == 0;
             at += header.size, kept++)
            assert_int_equal(header.producer_id % 4, header.base_sequence);
    assert_int_equal(kept, 2 * PRODUCERS / 4);
    assert_int_equal(f->group->abort_searches, 1);
}

/* A consumer skips the batches of a listed producer until it receives the marker. */
TEST(test_removed_range_keeps_the_marker_of_a_listed_transaction)
{
    struct fixture *f = *state;
    struct aborted_list aborted = {0};
    assert_int_equal(write_batch(f, spec_of(PRODUCER, 0, 0)), 0);
    append_committed(f, 1);
    assert_int_equal(write_marker(f, marker_of(PRODUCER, 0, false, 1)), 0);
    append_committed(f, 1);
    append_committed(f, 1);
    assert_int_equal(partition_remove(f->partition, 1, 4), 0);
    fixture_run(f);
    commit_all(f);
    /* A new response lists nothing and skips the marker. One that has begun at offset 0 must not. */
    static const struct {
        int64_t offset, found;
        size_t listed;
    } reads[] = {{1, 4, 0}, {0, 0, 1}, {1, 2, 1}};
    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        int status = 1;
        struct batch_header header;
        struct fetch_req req = {.data = &status, .isolation.read_committed = true, .aborted = &aborted};
        partition_fetch(f->partition, &req, reads[i].offset, 1, NULL, on_fetched);
        fixture_run(f);
        assert_int_equal(status, 0);
        assert_int_equal(req.read.n, 1);
        assert_int_equal(batch_header_decode(req.read.slices[0].data, req.read.size, req.read.size, &header),
                         0);
        assert_int_equal(header.base_offset, reads[i].found);
        assert_int_equal(header.record_count, 1);
        aborted_list_finish(&aborted, req.read.next_offset);
        assert_int_equal(aborted.count, reads[i].listed);
        slice_unref(&req.read.slices[0]);
    }
    free(aborted.items);
}

/* The set drops its runs below the log start offset. */
TEST(test_read_overtaken_by_a_deletion_does_not_return_removed_records)
{
    struct fixture *f = *state;
    int status = 1;
    struct fetch_req req = {.data = &status};
    for (unsigned i = 0; i < 4; i++)
        append_committed(f, 1);
    assert_int_equal(partition_remove(f->partition, 1, 2), 0);
    fixture_run(f);
    commit_all(f);
    f->group->async_reads = f->group->hold_reads = true;
    partition_fetch(f->partition, &req, 0, 1 << 20, NULL, on_fetched);
    partition_delete_below(f->partition, 3);
    commit_all(f);
    fake_group_release_reads(f->group);
    fixture_run(f);
    assert_int_equal(status, ERR_OFFSET_OUT_OF_RANGE);
}
