/* Moves messages through a graph of queues under random faults, and checks that each arrives exactly once and
 * in order:
 *
 *      source --+--> relay --> end         (end is transient)
 *               +--> spread                (with three partitions)
 *               \--> narrow                (often full)
 *
 * Set the variable SEED to repeat one case. */
#include "tests/unit/queue/move/world.h"

#include <stdio.h>
#include <stdlib.h>

enum { SEEDS = 6, STEPS = 600, MESSAGES_MAX = STEPS * 20 };

struct tally {
    unsigned char counts[MESSAGES_MAX];
    int64_t previous;
};

static void count_record(void *data, const struct record *record)
{
    struct tally *tally = data;
    int64_t id;
    assert_true(message_header_number(message_header(record, HEADER_MESSAGE_ID), &id));
    assert_true(id > tally->previous);
    tally->previous = id;
    tally->counts[id]++;
}

static void count_queue(struct world *w, const char *queue, uint32_t partitions, struct tally *tally)
{
    *tally = (struct tally){.previous = -1};
    for (uint32_t i = 0; i < partitions; i++, tally->previous = -1)
        world_each_record(world_log(w, queue, i), count_record, tally);
}

static void inject_fault(struct world *w)
{
    struct world_log *log = &w->logs[prng_below(&w->prng, w->log_count)];
    struct rig *r = log->rig;
    unsigned replica = (unsigned)prng_below(&w->prng, RIG_REPLICAS);
    switch (prng_below(&w->prng, 8)) {
    case 0:
        rig_commit(r, prng_below(&w->prng, 3)); /* This can separate a tied entry from its batch. */
        rig_elect(r, replica);
        break;
    case 1:
        if (&r->replicas[replica] != r->leader)
            rig_restart_from_snapshot(r, replica);
        break;
    case 2:
    case 3:
        r->holds_commits = prng_below(&w->prng, 2) == 0;
        break;
    case 4:
        log->has_no_leader = prng_below(&w->prng, 4) == 0;
        break;
    case 5:
        r->propose_error = prng_below(&w->prng, 4) == 0 ? ERR_NO_SPACE : 0;
        break;
    default:
        queue_engine_link_reset(r->leader->engine, 1);
    }
}

static void heal(struct world *w)
{
    w->loss_percent = 0;
    for (size_t i = 0; i < w->log_count; i++) {
        w->logs[i].has_no_leader = w->logs[i].rig->holds_commits = false;
        w->logs[i].rig->propose_error = 0;
    }
    world_run(w, 50);
}

static void run_seed(uint64_t seed)
{
    struct world *w = world_start(seed);
    world_create_queue(w, "source", "max-length=0;dead-letter-exchange=amq.fanout");
    world_create_queue(w, "relay", "max-length=0;dead-letter-queue=tmp-end");
    world_create_queue(w, "spread", "partitions=3");
    world_create_queue(w, "tmp-end", "");
    world_bind(w, "amq.fanout", "relay", "");
    world_bind(w, "amq.fanout", "spread", "");
    world_create_queue(w, "narrow", "overflow=reject-publish");
    world_bind(w, "amq.fanout", "narrow", "");
    w->loss_percent = (unsigned)prng_below(&w->prng, 30);
    w->repeat_percent = 20;
    w->delay_max_ms = (unsigned)prng_below(&w->prng, 20);

    for (unsigned step = 0, published = 0; step < STEPS; step++) {
        unsigned count = (unsigned)prng_below(&w->prng, MESSAGES_MAX / STEPS);
        world_publish(w, "source", published, count, step % 2 == 0);
        published += count;
        inject_fault(w);
        if (step % 50 == 0)
            world_alter_queue(w, "narrow", step % 100 == 0 ? "max-length=1" : "max-length=none");
    }
    heal(w);
    world_settle(w);

    static struct tally source, target;
    count_queue(w, "source", 1, &source);
    assert_true(world_rig(w, "source")->end_offset > STEPS);
    const char *const targets[] = {"relay", "tmp-end", "spread", "narrow"};
    for (unsigned i = 0; i < 4; i++) {
        count_queue(w, targets[i], i == 2 ? 3 : 1, &target);
        assert_memory_equal(target.counts, source.counts, MESSAGES_MAX);
    }
    world_stop(w);
}

TEST(test_moves_under_random_faults_arrive_once_and_in_order)
{
    const char *chosen = getenv("SEED");
    for (uint64_t i = 1; i <= (chosen != NULL ? 1 : SEEDS); i++) {
        uint64_t seed = chosen != NULL ? strtoull(chosen, NULL, 10) : i;
        printf("seed %llu\n", (unsigned long long)seed);
        run_seed(seed);
    }
}
