/* Tests a transactional producer and its consumer against a model of the transaction coordinator. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "proto/schema/client_transactions.pb-c.h"
#include "tests/unit/client/helper_consumer.h"

enum { PARTITIONS = 2, PRODUCER_ID = 7, PENDING = 1 };

struct fixture {
    struct consumer *c;
    struct broker *broker;
    int status; /* The result of the last step, or PENDING. */

    /* The model coordinator. */
    int32_t epoch;
    int32_t ended_epoch;     /* The epoch of the last transaction that its producer ended, or -1. */
    int32_t timed_out_epoch; /* The epoch that may still recover, or -1. */
    unsigned inits, commits, aborts;
    size_t batches_at_commit;
    bool loses_responses;
    bool loses_init_responses;
    int produce_fault; /* See broker_produce_cb. */
};

/* ---- the model coordinator ---- */

static void end_offsets(struct fixture *f, bool commits)
{
    for (int i = 0; i < PARTITIONS; i++) {
        struct broker_partition *p = &f->broker->partitions[i];
        if (commits && p->pending >= 0)
            p->committed[1] = p->pending;
        p->pending = -1;
    }
}

static int on_init(struct fixture *f, const uint8_t *data, size_t size)
{
    Flotilla__Transactions__InitRequest *m = flotilla__transactions__init_request__unpack(NULL, size, data);
    bool is_fenced = m->producer != NULL && m->producer->epoch != f->timed_out_epoch;

    assert_string_equal(m->transactional_id, "t");
    protobuf_c_message_free_unpacked(&m->base, NULL);
    f->inits++;
    f->epoch += !is_fenced;
    return is_fenced ? ERR_FENCED_PRODUCER : 0;
}

static int on_end(struct fixture *f, const uint8_t *data, size_t size)
{
    Flotilla__Transactions__EndRequest *m = flotilla__transactions__end_request__unpack(NULL, size, data);
    int32_t epoch = m->producer->epoch;
    bool commits = m->commit;

    protobuf_c_message_free_unpacked(&m->base, NULL);
    if (epoch != f->epoch)
        return epoch == f->ended_epoch ? 0 : ERR_FENCED_PRODUCER;
    f->ended_epoch = f->epoch++;
    f->commits += commits;
    f->aborts += !commits;
    f->batches_at_commit = f->broker->partitions[0].batch_count + f->broker->partitions[1].batch_count;
    end_offsets(f, commits);
    return 0;
}

static void on_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    struct fixture *f = s->broker->data;
    Flotilla__Transactions__ProducerResponse m = FLOTILLA__TRANSACTIONS__PRODUCER_RESPONSE__INIT;
    Flotilla__Transactions__Producer producer = FLOTILLA__TRANSACTIONS__PRODUCER__INIT;
    Flotilla__Status status = FLOTILLA__STATUS__INIT;

    if (broker_check_leader(s, &s->broker->offsets, &status))
        status.error =
            (head->type == FRAME_TRANSACTION_INIT ? on_init : on_end)(f, data, head->header_length);
    producer.id = PRODUCER_ID;
    producer.epoch = f->epoch;
    m.status = &status;
    m.producer = &producer;
    if (!f->loses_responses && !(f->loses_init_responses && head->type == FRAME_TRANSACTION_INIT))
        broker_session_send(s, head->type, FRAME_RESPONSE, head->correlation, &m.base, NULL, 0);
}

static int on_produce(struct broker *b, uint32_t partition, const struct batch_header *header)
{
    struct fixture *f = b->data;

    (void)partition;
    assert_true(batch_is_transactional(header));
    assert_int_equal(header->producer_id, PRODUCER_ID);
    return header->producer_epoch != f->epoch ? ERR_FENCED_PRODUCER : f->produce_fault;
}

static void time_out(struct fixture *f)
{
    f->timed_out_epoch = f->epoch++;
    end_offsets(f, false);
}

/* ---- the application ---- */

static int set_up(void **state)
{
    static const char *const options[] = {"transactional.id", "t",         "group", "g1", "processing",
                                          "exactly-once",     "linger.ms", "60000", NULL};
    struct fixture *f = *state = calloc(1, sizeof(*f));

    f->c = consumer_start(PARTITIONS, options);
    f->broker = &f->c->n.broker;
    f->broker->on_queue_frame = on_frame;
    f->ended_epoch = f->timed_out_epoch = -1;
    broker_on_produce(f->broker, on_produce, f);
    network_open_producer(&f->c->n, NULL, NULL);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    consumer_stop(f->c);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_step(void *data, int status, const char *message)
{
    struct fixture *f = data;

    assert_int_equal(f->status, PENDING);
    assert_int_equal(status != 0, message[0] != '\0');
    f->status = status;
}

static bool is_done(struct network *n, void *data)
{
    (void)n;
    return ((struct fixture *)data)->status != PENDING;
}

static void step_start(struct fixture *f, enum core_step_kind kind)
{
    struct core_transaction_step step = {kind, f->c->n.consumer, 500 * MS, on_step, f};

    f->status = PENDING;
    core_transaction_step(f->c->n.producer, &step);
}

static int step(struct fixture *f, enum core_step_kind kind)
{
    step_start(f, kind);
    network_run_until(&f->c->n, is_done, f, 1000 * MS);
    return f->status;
}

static void begin_and_produce(struct fixture *f)
{
    assert_int_equal(step(f, CORE_BEGIN), 0);
    assert_int_equal(network_produce(&f->c->n, 1, 0), 0);
}

static void run(struct fixture *f)
{
    for (int i = 0; i < 30; i++) {
        network_run(&f->c->n, 10 * MS);
        consumer_take_all(f->c);
    }
}

/* Joins the group, and processes the 5 records of partition 0 in an open transaction. */
static struct broker_member *process_as_member(struct fixture *f)
{
    static const char *const topics[] = {"orders"};

    consumer_append(f->c, 0, 5);
    begin_and_produce(f);
    core_consumer_join(f->c->n.consumer, &(struct core_join){.topics = topics, .topic_count = 1});
    run(f);
    broker_member_push(f->broker, &f->broker->members[0], 1);
    run(f);
    assert_int_equal(f->c->count, 5);
    return &f->broker->members[0];
}

/* ---- producing ---- */

TEST(test_commit_delivers_all_records_before_it_ends)
{
    struct fixture *f = *state;

    for (unsigned i = 1; i <= 3; i++) {
        begin_and_produce(f);
        network_step(&f->c->n, f->c->n.now);
        assert_int_equal(network_produce(&f->c->n, 1, 1), 0); /* This record would linger. */
        assert_int_equal(network_produce(&f->c->n, 0, 2), 0);
        assert_int_equal(step(f, CORE_COMMIT), 0);
        assert_int_equal(f->commits, i);
        assert_int_equal(f->batches_at_commit, 3 * i);
        assert_int_equal(f->broker->partitions[0].batches[i - 1].sequence, 0);
    }
    assert_int_equal(f->inits, 1);
}

static bool is_odd(int number)
{
    return number % 2 == 1;
}

static void keep_status(void *data, const struct flotilla_delivery *d)
{
    ((int *)data)[(intptr_t)d->opaque] = d->status;
}

TEST(test_violation_fails_transaction_and_identifies_records)
{
    struct fixture *f = *state;
    int statuses[4] = {0};

    network_close_producer(&f->c->n);
    network_open_producer(&f->c->n, keep_status, statuses);
    f->broker->violates = is_odd;
    begin_and_produce(f);
    for (int i = 1; i < 4; i++)
        assert_int_equal(network_produce(&f->c->n, 1, i), 0);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), ERR_CONTRACT_VIOLATED);
    assert_int_equal(accumulator_poll(f->c->n.accumulator, 0), 4);
    for (int i = 0; i < 4; i++)
        assert_int_equal(statuses[i], is_odd(i) ? ERR_CONTRACT_VIOLATED : ERR_TRANSACTION_FAILED);

    assert_int_equal(step(f, CORE_ABORT), 0);
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(accumulator_poll(f->c->n.accumulator, 0), 1);
    assert_int_equal(f->broker->partitions[1].next_offset, 1);
}

TEST(test_steps_out_of_order_are_rejected)
{
    struct fixture *f = *state;

    assert_int_equal(network_produce(&f->c->n, 0, 0), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(step(f, CORE_COMMIT), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(step(f, CORE_ABORT), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(step(f, CORE_BEGIN), 0);
    assert_int_equal(step(f, CORE_BEGIN), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->commits, 0); /* An empty transaction needs no request. */
    assert_int_equal(network_produce(&f->c->n, 0, 0), ERR_INVALID_TRANSACTION_STATE);
}

TEST(test_commit_with_unknown_outcome_can_only_be_repeated)
{
    struct fixture *f = *state;

    begin_and_produce(f);
    f->loses_responses = true;
    assert_int_equal(step(f, CORE_COMMIT), ERR_TIMED_OUT);
    assert_int_equal(step(f, CORE_ABORT), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(network_produce(&f->c->n, 0, 0), ERR_INVALID_TRANSACTION_STATE);
    f->loses_responses = false;
    f->broker->offsets.leader = 2;
    f->broker->offsets.epoch++;
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->commits, 1);
}

TEST(test_failed_record_makes_transaction_abort_only)
{
    struct fixture *f = *state;

    f->produce_fault = ERR_TOO_LARGE;
    begin_and_produce(f);
    run(f);
    assert_int_equal(network_produce(&f->c->n, 0, 0), ERR_TRANSACTION_FAILED);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(step(f, CORE_ABORT), 0);
    assert_int_equal(f->aborts, 1);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), ERR_TOO_LARGE);
    f->produce_fault = 0;
    begin_and_produce(f);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), 0);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->commits, 1);
}

TEST(test_broken_sequence_fails_transaction_without_a_new_epoch)
{
    struct fixture *f = *state;

    f->produce_fault = ERR_OUT_OF_ORDER_SEQUENCE;
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(f->broker->produce_requests, 3);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), 0);
}

TEST(test_batch_outside_its_transaction_is_a_transient_failure)
{
    struct fixture *f = *state;

    f->produce_fault = ERR_INVALID_TRANSACTION_STATE;
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), 0);
}

TEST(test_abort_does_not_wait_for_unacknowledged_records)
{
    struct fixture *f = *state;

    f->produce_fault = BROKER_IGNORE_REQUEST;
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TIMED_OUT);
    assert_int_equal(step(f, CORE_ABORT), 0);
    assert_int_equal(f->commits, 0);
    assert_int_equal(f->aborts, 1);
    assert_int_equal(accumulator_pending(f->c->n.accumulator), 0);
}

TEST(test_producer_recovers_after_transaction_timeout)
{
    struct fixture *f = *state;

    /* The first transaction learns of its timeout from the coordinator, and the second from a leader. */
    for (int i = 0; i < 2; i++) {
        begin_and_produce(f);
        if (i == 0)
            run(f);
        time_out(f);
        assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
        assert_int_equal(step(f, CORE_ABORT), 0);
        assert_int_equal(core_transaction_permanent_error(f->c->n.producer), 0);
    }
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->commits, 1);
}

TEST(test_producer_replaced_by_another_stays_fenced)
{
    struct fixture *f = *state;

    begin_and_produce(f);
    run(f);
    f->epoch++;
    assert_int_equal(step(f, CORE_COMMIT), ERR_FENCED_PRODUCER);
    assert_int_equal(step(f, CORE_ABORT), ERR_FENCED_PRODUCER);
    assert_int_equal(step(f, CORE_BEGIN), ERR_FENCED_PRODUCER);
    assert_int_equal(network_produce(&f->c->n, 0, 0), ERR_FENCED_PRODUCER);
    assert_int_equal(f->inits, 2);
}

TEST(test_destroy_during_commit_cancels_it)
{
    struct fixture *f = *state;

    begin_and_produce(f);
    f->loses_responses = true;
    step_start(f, CORE_COMMIT);
    network_run(&f->c->n, 100 * MS);
    network_close_producer(&f->c->n);
    assert_int_equal(f->status, ERR_CANCELED);
    network_run(&f->c->n, 1000 * MS);
}

/* ---- the consumer's offsets ---- */

TEST(test_abort_rewinds_consumer_to_last_commit)
{
    struct fixture *f = *state;

    process_as_member(f);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], 5);
    begin_and_produce(f);
    consumer_append(f->c, 0, 3);
    run(f);
    assert_int_equal(f->c->next[0], 8);
    assert_int_equal(step(f, CORE_ABORT), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], 5);
    f->c->next[0] = 5;
    begin_and_produce(f);
    run(f);
    assert_int_equal(f->c->count, 11);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], 8);
}

TEST(test_transaction_cannot_end_while_a_batch_is_held)
{
    struct fixture *f = *state;

    process_as_member(f);
    consumer_append(f->c, 0, 1);
    network_run(&f->c->n, 100 * MS);
    struct flotilla_batch *batch = inbox_poll(f->c->n.inbox, 0);
    assert_int_equal(step(f, CORE_COMMIT), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(step(f, CORE_ABORT), ERR_INVALID_TRANSACTION_STATE);
    consumer_take(f->c, batch);
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], 6);
}

static void check_revocation_waits_for(struct fixture *f, enum core_step_kind end, int64_t committed)
{
    struct broker_member *member = process_as_member(f);

    broker_member_push(f->broker, member, 0);
    run(f);
    assert_int_equal(broker_member_holds(member), 1);
    assert_int_equal(step(f, end), 0);
    run(f);
    assert_int_equal(broker_member_holds(member), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], committed);
    assert_int_equal(f->c->count, 5);
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), 0);
}

TEST(test_revoked_partition_is_kept_until_commit)
{
    check_revocation_waits_for(*state, CORE_COMMIT, 5);
}

TEST(test_revoked_partition_is_kept_until_abort)
{
    check_revocation_waits_for(*state, CORE_ABORT, -1);
}

TEST(test_lost_partition_fails_transaction)
{
    struct fixture *f = *state;

    broker_member_fence(f->broker, process_as_member(f), ERR_FENCED_MEMBER);
    f->c->next[0] = 0; /* The member rejoins and receives the same records again. */
    run(f);
    assert_int_equal(f->c->count, 10);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(step(f, CORE_ABORT), 0);
    assert_int_equal(f->commits, 0);
    begin_and_produce(f);
    assert_int_equal(step(f, CORE_COMMIT), 0);
}

/* After an outage, a member whose session has expired only on its own side joins again with its old epoch. */
TEST(test_partition_lost_before_its_offset_is_stored_fails_transaction)
{
    struct fixture *f = *state;
    struct broker_member *member = process_as_member(f);
    int64_t epoch = member->joined_epoch;

    f->broker->commit_error = ERR_OVERLOADED;
    assert_int_equal(step(f, CORE_COMMIT), ERR_TIMED_OUT);
    broker_member_fence(f->broker, member, ERR_FENCED_MEMBER);
    network_run(&f->c->n, 300 * MS);
    member->joined_epoch = epoch;
    f->broker->commit_error = 0;
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(f->broker->commits_rejected, 0);
    assert_int_equal(step(f, CORE_ABORT), 0);
    assert_int_equal(f->commits, 0);
    f->c->next[0] = 0;
    run(f);
    assert_int_equal(f->c->count, 10);
}

TEST(test_offsets_of_removed_member_fail_transaction)
{
    struct fixture *f = *state;

    process_as_member(f)->is_known = false; /* The member has not learned of its removal. */
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(f->broker->commits_rejected, 1);
    assert_int_equal(f->commits, 0);
    assert_int_equal(core_transaction_permanent_error(f->c->n.producer), 0);
}

TEST(test_destroyed_consumer_fails_transaction)
{
    struct fixture *f = *state;

    process_as_member(f);
    network_close_consumer(&f->c->n);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
    assert_int_equal(step(f, CORE_ABORT), 0);
}

TEST(test_consumer_skips_committed_records_if_producer_ends_before_it_learns_of_fencing)
{
    struct fixture *f = *state;

    process_as_member(f);
    f->loses_responses = true;
    assert_int_equal(step(f, CORE_COMMIT), ERR_TIMED_OUT);
    assert_int_equal(f->broker->partitions[0].committed[1], 5);
    f->epoch++; /* Another producer takes the id, so the coordinator forgets the outcome. */
    f->ended_epoch = -1;
    f->loses_responses = false;
    f->loses_init_responses = true;
    assert_int_equal(step(f, CORE_COMMIT), ERR_TIMED_OUT);
    assert_int_equal(step(f, CORE_ABORT), ERR_TIMED_OUT);
    network_close_producer(&f->c->n);
    consumer_append(f->c, 0, 1);
    consumer_await(f->c, &f->c->count, 6);
    assert_int_equal(f->c->next[0], 6);
}

TEST(test_consumer_in_another_producers_transaction_is_rejected)
{
    struct fixture *f = *state;
    struct network *n = &f->c->n;
    struct core_producer *first = n->producer;
    struct accumulator *first_accumulator = n->accumulator;

    process_as_member(f);
    network_open_producer(n, NULL, NULL);
    assert_int_equal(step(f, CORE_BEGIN), ERR_INVALID_TRANSACTION_STATE);
    network_close_producer(n);
    n->producer = first;
    n->accumulator = first_accumulator;
    assert_int_equal(step(f, CORE_COMMIT), 0);
    assert_int_equal(f->broker->partitions[0].committed[1], 5);
}

TEST(test_consumer_waits_only_for_its_unstable_offsets)
{
    struct fixture *f = *state;

    consumer_append(f->c, 0, 5);
    consumer_append(f->c, 1, 1);
    f->broker->partitions[0].pending = 3;
    core_consumer_subscribe(f->c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0);
    run(f);
    assert_int_equal(f->c->count, 1);
    end_offsets(f, true);
    f->c->next[0] = 3;
    run(f);
    assert_int_equal(f->c->count, 3);
}

TEST(test_unread_records_belong_to_the_next_transaction)
{
    struct fixture *f = *state;

    process_as_member(f);
    consumer_append(f->c, 0, 3);
    network_run(&f->c->n, 100 * MS);
    for (int64_t offset = 5; offset < 8; offset++) {
        struct flotilla_batch *batch = inbox_poll(f->c->n.inbox, 0);
        assert_non_null(batch);
        assert_int_equal(flotilla_batch_next(batch)->offset, offset);
        flotilla_batch_release(batch);
        assert_int_equal(step(f, CORE_COMMIT), 0);
        assert_int_equal(f->broker->partitions[0].committed[1], offset + 1);
        assert_int_equal(step(f, CORE_BEGIN), 0);
    }
}

TEST(test_transaction_with_a_gap_in_its_input_fails)
{
    struct fixture *f = *state;

    process_as_member(f);
    consumer_append(f->c, 0, 3);
    consumer_append(f->c, 0, 3);
    network_run(&f->c->n, 100 * MS);
    struct flotilla_batch *unread = inbox_poll(f->c->n.inbox, 0);
    f->c->next[0] = 8;
    consumer_take_all(f->c);
    flotilla_batch_release(unread);
    assert_int_equal(step(f, CORE_COMMIT), ERR_TRANSACTION_FAILED);
}
