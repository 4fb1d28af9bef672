/* Tests idempotent producers. A batch must be stored exactly once despite retries, leader changes and
 * snapshot restores. */
#include "node/base/prng.h"
#include "tests/unit/partition/helper_partition.h"
#include "tests/unit/seed.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_retry_of_committed_batch_gets_original_offset)
{
    struct fixture *f = *state;
    append_committed(f, 100);
    struct produce p;
    struct batch_spec spec = idempotent_batch(0, 5);
    produce(f, &p, &spec, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 100);
    unsigned batches = f->group->count;

    struct produce again;
    produce(f, &again, &spec, ACKS_LEADER);
    fixture_run(f);
    assert_response(&again, 0, 100);
    assert_true(again.req.duplicate);
    assert_int_equal(again.req.durability, ACKS_ALL);
    assert_int_equal(f->group->count, batches);
}

TEST(test_retry_of_in_flight_batch_waits_for_original)
{
    struct fixture *f = *state;
    struct batch_spec spec = idempotent_batch(0, 5);
    struct produce first, all, leader, none, late_leader;
    produce(f, &first, &spec, ACKS_ALL);
    produce(f, &all, &spec, ACKS_ALL);
    produce(f, &leader, &spec, ACKS_LEADER);
    produce(f, &none, &spec, ACKS_NONE);
    fixture_run(f);
    assert_int_equal(f->group->count, 1);
    assert_int_equal(all.responses + leader.responses, 0);
    assert_response(&none, 0, 0);

    fake_group_store(f->group, 1);
    fixture_run(f);
    assert_response(&leader, 0, 0);
    assert_int_equal(all.responses, 0);
    produce(f, &late_leader, &spec, ACKS_LEADER);
    fixture_run(f);
    assert_response(&late_leader, 0, 0);
    assert_int_equal(late_leader.req.durability, ACKS_LEADER);

    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&first, 0, 0);
    assert_false(first.req.duplicate);
    assert_response(&all, 0, 0);
    assert_true(all.req.duplicate);
}

TEST(test_batch_with_sequence_gap_or_old_epoch_is_rejected)
{
    struct fixture *f = *state;
    struct produce p, q, newer;
    struct batch_spec spec = idempotent_batch(0, 5);
    produce(f, &p, &spec, ACKS_ALL);
    spec = idempotent_batch(6, 1);
    produce(f, &q, &spec, ACKS_ALL);
    fixture_run(f);
    assert_response(&q, ERR_OUT_OF_ORDER_SEQUENCE, -1);
    assert_string_equal(q.req.message, "producer 9: the next sequence is 5, this batch has 6");
    spec = idempotent_batch(0, 1);
    spec.epoch = 1;
    produce(f, &newer, &spec, ACKS_NONE);
    spec = idempotent_batch(5, 1);
    produce(f, &q, &spec, ACKS_ALL);
    fixture_run(f);
    assert_response(&q, ERR_FENCED_PRODUCER, -1);
    commit_all(f);
}

TEST(test_produce_returns_outcome_unknown_when_leadership_is_lost)
{
    struct fixture *f = *state;
    struct produce first, repeat, waiting_leader;
    struct batch_spec spec = idempotent_batch(0, 5), next = idempotent_batch(5, 5);
    produce(f, &first, &spec, ACKS_ALL);
    produce(f, &repeat, &spec, ACKS_ALL);
    produce(f, &waiting_leader, &next, ACKS_LEADER);
    fixture_run(f);
    fake_group_lose(f->group, 2, 1); /* The first batch stays in the log, and the second is truncated. */
    fixture_run(f);
    assert_response(&first, ERR_OUTCOME_UNKNOWN, -1);
    assert_response(&repeat, ERR_OUTCOME_UNKNOWN, -1);
    assert_response(&waiting_leader, ERR_OUTCOME_UNKNOWN, -1);

    fake_group_lead(f->group); /* This commits the surviving batch. */
    fixture_run(f);
    assert_int_equal(partition_high_watermark(f->partition), 5);
    struct produce again;
    produce(f, &again, &spec, ACKS_ALL);
    fixture_run(f);
    assert_response(&again, 0, 0);
    assert_true(again.req.duplicate);
    produce(f, &again, &next, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&again, 0, 5);
    assert_false(again.req.duplicate);
}

/* ---- snapshots ---- */

TEST(test_snapshot_restore_keeps_producer_state)
{
    struct fixture *f = *state;
    struct produce p;
    for (int i = 0; i < 7; i++) {
        struct batch_spec spec = idempotent_batch(i * 5, 5);
        produce(f, &p, &spec, ACKS_ALL);
        fake_group_commit(f->group, 1);
        fixture_run(f);
    }
    fixture_snapshot_and_restore(f);
    struct batch_spec repeat = idempotent_batch(10, 5), gap = idempotent_batch(36, 1),
                      next = idempotent_batch(35, 1);
    produce(f, &p, &repeat, ACKS_ALL);
    fixture_run(f);
    assert_response(&p, 0, 10);
    struct batch_spec old = idempotent_batch(0, 5);
    produce(f, &p, &old, ACKS_ALL);
    fixture_run(f);
    assert_response(&p, ERR_DUPLICATE_SEQUENCE, -1);
    produce(f, &p, &gap, ACKS_ALL);
    fixture_run(f);
    assert_response(&p, ERR_OUT_OF_ORDER_SEQUENCE, -1);
    produce(f, &p, &next, ACKS_NONE);
    fixture_run(f);
    assert_response(&p, 0, 35);
}

TEST(test_malformed_snapshot_is_rejected)
{
    struct fixture *f = *state;
    assert_int_equal(f->group->callbacks->restore(f->group->data, "\x0a\xff\xff\xff", 4, 0), ERR_CORRUPT);
    /* This snapshot lists producer 0 without any batches. */
    assert_int_equal(f->group->callbacks->restore(f->group->data, "\x0a\x00", 2, 0), ERR_CORRUPT);
}

/* In a node, a checksum catches the flipped bit first. Here, a flipped tag can look like a later version's
 * field. */
TEST(test_snapshot_with_flipped_bit_does_not_crash)
{
    struct fixture *f = *state;
    struct produce p;
    for (int i = 0; i < 6; i++) {
        struct batch_spec spec = idempotent_batch(i * 5, 5);
        produce(f, &p, &spec, ACKS_ALL);
        commit_all(f);
    }
    struct bytes good;
    bytes_init(&good);
    f->group->callbacks->snapshot(f->group->data, &good);
    unsigned rejections = 0;
    for (size_t at = 0; at < good.size; at++) {
        for (unsigned bit = 0; bit < 8; bit++) {
            good.data[at] ^= (unsigned char)(1u << bit);
            int status = f->group->callbacks->restore(f->group->data, good.data, good.size, 30);
            assert_true(status == 0 || status == ERR_CORRUPT || status == ERR_UNSUPPORTED_VERSION);
            rejections += status != 0;
            good.data[at] ^= (unsigned char)(1u << bit);
        }
    }
    assert_true(rejections > 0);
    bytes_close(&good);
}

/* ---- producers that retry after lost responses and leader changes ---- */

enum { RANDOM_PRODUCERS = 4, RANDOM_PIPELINE = 5, RANDOM_STEPS = 8000 };

struct sender {
    struct produce sent[RANDOM_PIPELINE];
    int32_t sequences[RANDOM_PIPELINE];
    int32_t counts[RANDOM_PIPELINE];
    unsigned waiting; /* Number of unacknowledged batches; index 0 is the oldest. */
    int32_t next_sequence;
};

static struct batch_spec sender_spec(int64_t id, int32_t sequence, int32_t count)
{
    return (struct batch_spec){.producer_id = id, .sequence = sequence, .count = count};
}

static bool all_completed(const struct sender *s)
{
    for (unsigned i = 0; i < s->waiting; i++)
        if (s->sent[i].responses == 0)
            return false;
    return true;
}

/* Once all of the sender's requests have completed, removes the acknowledged batches, adds new ones, and
 * sends all that remain in order. */
static void sender_step(struct fixture *f, struct sender *s, int64_t id, struct prng *random)
{
    if (!all_completed(s))
        return;
    unsigned acknowledged = 0;
    while (acknowledged < s->waiting && s->sent[acknowledged].status == 0)
        acknowledged++;
    s->waiting -= acknowledged;
    memmove(s->sequences, s->sequences + acknowledged, s->waiting * sizeof s->sequences[0]);
    memmove(s->counts, s->counts + acknowledged, s->waiting * sizeof s->counts[0]);
    while (s->waiting < RANDOM_PIPELINE && prng_below(random, 3) > 0) {
        s->sequences[s->waiting] = s->next_sequence;
        s->counts[s->waiting] = 1 + (int32_t)prng_below(random, 3);
        s->next_sequence += s->counts[s->waiting];
        s->waiting++;
    }
    for (unsigned i = 0; i < s->waiting; i++) {
        struct batch_spec spec = sender_spec(id, s->sequences[i], s->counts[i]);
        produce(f, &s->sent[i], &spec, ACKS_ALL);
    }
}

static void check_log(const struct fixture *f, const struct sender *senders)
{
    int32_t next[RANDOM_PRODUCERS] = {0};
    int64_t offset = 0;
    for (unsigned i = 0; i < f->group->committed; i++) {
        const struct batch_header *h = &f->group->batches[i].header;
        assert_int_equal(h->base_offset, offset);
        assert_int_equal(h->base_sequence, next[h->producer_id]); /* No duplicates and no gaps. */
        next[h->producer_id] += h->record_count;
        offset = batch_next_offset(h);
    }
    for (int id = 0; id < RANDOM_PRODUCERS; id++)
        for (unsigned i = 0; i < senders[id].waiting; i++)
            if (senders[id].sent[i].responses == 1 && senders[id].sent[i].status == 0)
                assert_true(next[id] >= senders[id].sequences[i] + senders[id].counts[i]);
}

TEST(test_random_retries_store_each_record_once)
{
    struct fixture *f = *state;
    struct prng random;
    prng_init(&random, unit_seed());
    struct sender *senders = calloc(RANDOM_PRODUCERS, sizeof *senders);
    unsigned changes = 0;
    for (int step = 0; step < RANDOM_STEPS && f->group->count < FAKE_BATCHES_MAX - 100; step++) {
        int64_t id = (int64_t)prng_below(&random, RANDOM_PRODUCERS);
        if (prng_below(&random, 60) == 0) {
            unsigned uncommitted = f->group->count - f->group->committed;
            fake_group_lose(f->group, 2, (unsigned)prng_below(&random, uncommitted + 1));
            if (prng_below(&random, 2) == 0)
                fixture_snapshot_and_restore(f);
            changes++;
        } else if (!f->group->ready && prng_below(&random, 4) == 0) {
            fake_group_lead(f->group);
        } else if (prng_below(&random, 2) == 0) {
            if (f->group->ready)
                fake_group_commit(f->group, (unsigned)prng_below(&random, 4));
        } else {
            sender_step(f, &senders[id], id, &random);
        }
        fixture_run(f);
    }
    check_log(f, senders);
    assert_true(f->group->committed > 200);
    assert_true(changes > 20);
    fake_group_lose(f->group, 2, 0);
    fixture_run(f);
    free(senders);
}
