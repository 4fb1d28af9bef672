/* Tests that records appear in the log once and in order when batches or responses are lost or rejected. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"

static const char *const small_batches[] = {"batch.bytes", "1k", "linger.ms", "0", NULL};

static int lose_responses(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    int *left = b->data;

    (void)partition, (void)h;
    return (*left)-- > 0 ? BROKER_LOSE_RESPONSE : 0;
}

TEST(test_producer_retries_without_duplicates_after_lost_response)
{
    struct producer *p = producer_start(1, NULL);
    int lose = 3;

    broker_on_produce(&p->n.broker, lose_responses, &lose);
    producer_send_range(p, 0, 10);
    producer_await(p, 10, 1000);
    assert_int_equal(p->r.failed, 0);
    assert_true(p->n.broker.produce_requests >= 4);
    producer_check_log(p, 0, 0, 10);
    producer_stop(p);
}

static int reject_nth(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    (void)partition, (void)h;
    return b->produce_requests == *(unsigned *)b->data ? ERR_OVERLOADED : 0;
}

TEST(test_producer_keeps_order_when_pipelined_batch_fails)
{
    struct producer *p = producer_start(1, small_batches);
    unsigned fails_at = 4;

    broker_on_produce(&p->n.broker, reject_nth, &fails_at);
    producer_send_range(p, 0, 2000);
    producer_await(p, 2000, 2000);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 2000);
    producer_stop(p);
}

/* A leader without state for the producer accepts any sequence number as the first, so it must receive the
 * oldest batch first. */
TEST(test_first_batch_of_sequence_is_not_pipelined)
{
    struct producer *p = producer_start(1, small_batches);
    unsigned fails_at = 1;

    p->n.broker.is_lenient = true;
    broker_on_produce(&p->n.broker, reject_nth, &fails_at);
    producer_send_range(p, 0, 1000);
    producer_await(p, 1000, 2000);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 1000);
    producer_stop(p);
}

static int reject_second_record_repeatedly(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    unsigned *times = b->data;

    (void)partition;
    if (h->base_sequence != 1 || *times == 0)
        return 0;
    --*times;
    return ERR_OVERLOADED;
}

/* With acks=1, the next leader may have lost all acknowledged batches and have no state for the producer. */
TEST(test_first_batch_to_new_leader_is_not_pipelined)
{
    struct producer *p = producer_start(1, small_batches);
    unsigned times = 5;

    p->n.broker.is_lenient = true;
    producer_send(p, 0);
    producer_await(p, 1, 1000);
    broker_on_produce(&p->n.broker, reject_second_record_repeatedly, &times);
    p->n.broker.partitions[0].batches[0].producer_id = -1;
    broker_move_leader(&p->n.broker, 0, 2);
    producer_send_range(p, 1, 1000);
    producer_await(p, 1000, 2000);
    assert_int_equal(times, 0);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 1000);
    producer_stop(p);
}

TEST(test_producer_starts_new_epoch_when_leader_has_lost_producer_state)
{
    struct producer *p = producer_start(1, NULL);

    producer_send(p, 0);
    producer_await(p, 1, 1000);
    int64_t id = p->n.broker.partitions[0].batches[0].producer_id;
    /* Simulates the loss of an acks=1 batch in a leader change. */
    p->n.broker.partitions[0].batches[0].producer_id = -1;
    producer_send(p, 1);
    producer_await(p, 2, 1000);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 2);
    /* The new epoch makes the leader reject delayed batches of the old sequence. */
    assert_int_equal(p->n.broker.partitions[0].batches[1].producer_id, id);
    assert_int_equal(p->n.broker.partitions[0].batches[1].producer_epoch, 1);
    producer_stop(p);
}

TEST(test_non_idempotent_producer_reports_unknown_outcome_after_lost_response)
{
    static const char *const options[] = {"idempotence", "false", NULL};
    struct producer *p = producer_start(1, options);
    int lose = 1;

    broker_on_produce(&p->n.broker, lose_responses, &lose);
    producer_send(p, 0);
    producer_await(p, 1, 1000);
    assert_int_equal(p->r.status[0], ERR_OUTCOME_UNKNOWN);
    producer_send(p, 1);
    producer_await(p, 2, 1000);
    assert_int_equal(p->r.status[1], 0);
    producer_check_log(p, 0, 0, 2);
    producer_stop(p);
}
