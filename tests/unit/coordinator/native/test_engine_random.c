/* Runs random events against the engine, with delayed messages, delayed and failed commits, and coordinator
 * failovers. After each event, no partition may have two owners, and no member may read a partition that it
 * does not own. At the end, the subscribed partitions must be spread evenly with one reader each, and the
 * table must survive a snapshot round trip. */
#include "node/base/prng.h"
#include "proto/error.h"
#include "tests/unit/coordinator/helper_pollers.h"
#include "tests/unit/seed.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { RUNS = 60, EVENTS = 400, POLLERS = 4, POLLER_EVENTS = 1500 };

static const char *const groups[WORLD_GROUPS] = {"email", "audit"};
static const char *const topic_names[] = {"orders", "clicks", "returns", "audit", "__internal"};

static struct client *random_client(struct world *w, struct prng *random)
{
    return &w->clients[prng_below(random, WORLD_CLIENTS)];
}

static void subscribe_at_random(struct client *c, struct prng *random)
{
    c->topic_count = 0;
    c->pattern = prng_below(random, 4) == 0 ? "*" : "";
    for (unsigned i = 0; i < 3; i++)
        if (prng_below(random, 2) == 0)
            client_subscribe(c, topic_names[i]);
    if (c->topic_count == 0)
        client_subscribe(c, "orders");
}

static void join_if_absent(struct world *w, struct client *c, struct prng *random)
{
    if (c->world == NULL) {
        unsigned number = (unsigned)(c - w->clients);
        world_client(w, number, groups[number % WORLD_GROUPS]);
        if (number % 7 == 0)
            c->instance_id = number % 2 == 0 ? "first" : "second";
    }
    if (!c->joined && !c->joining) {
        c->replaced = false;
        if (c->epoch == 0)
            subscribe_at_random(c, random);
        client_join(c);
    }
}

static void advance(struct world *w, uint64_t ms)
{
    w->time.now_ms += ms;
    w->time.wall_ms += (int64_t)ms;
}

static void grow_topics(struct world *w, struct prng *random)
{
    size_t n = w->topic_count;
    if (n < sizeof(topic_names) / sizeof(topic_names[0]) && prng_below(random, 2) == 0)
        world_add_topic(w, topic_names[n], 1 + (uint32_t)prng_below(random, 12));
    else
        w->topics[prng_below(random, n)].partition_count += (uint32_t)prng_below(random, 3);
    engine_topics_changed(w->engine);
}

/* Rejoins after an error, as the client library would. */
static void rejoin_if_needed(struct client *c)
{
    if (client_must_rejoin(c))
        client_join(c);
}

static void one_event(struct world *w, struct prng *random)
{
    struct client *c = random_client(w, random);
    unsigned choice = (unsigned)prng_below(random, 100);
    if (choice < 12) {
        join_if_absent(w, c, random);
    } else if (c->world == NULL) {
        return;
    } else if (choice < 15 && c->joined) {
        client_leave(c);
        c->lost = 0;
    } else if (choice < 19 && c->connected) {
        client_disconnect(c);
    } else if (choice < 50) {
        client_read(c, prng_below(random, 3) > 0);
        rejoin_if_needed(c);
    } else if (choice < 70 && c->joined) {
        client_heartbeat(c);
        rejoin_if_needed(c);
    } else if (choice < 95) {
        advance(w, prng_below(random, 3) == 0 ? prng_below(random, 400) : prng_below(random, 5));
    } else if (choice < 97) {
        grow_topics(w, random);
    } else if (c->joined) { /* Change the subscription, even if the client has unread assignments. */
        subscribe_at_random(c, random);
        client_join(c);
    }
}

static void on_wait_over(struct engine_waiter *waiter)
{
    (void)waiter;
}

/* Checks that a commit is accepted if and only if the table has listed the client as the partition's owner
 * since the client's epoch. */
static void commit_at_random(struct world *w, struct prng *random)
{
    static struct engine_waiter waiter;
    struct client *c = random_client(w, random);
    const struct engine_topic *topic = &w->topics[prng_below(random, w->topic_count)];
    struct topic_partition p = {.partition = (uint32_t)prng_below(random, topic->partition_count)};
    memcpy(p.topic_id, topic->id, TOPIC_ID_SIZE);
    if (c->world == NULL || w->transition_count > 0)
        return;
    const struct consumer_member *m = world_member(w, c);
    bool owns =
        m != NULL && (partition_set_has(&m->share.assigned, &p) || partition_set_has(&m->share.revoking, &p));
    bool is_current_membership = m != NULL && c->epoch >= m->value->joined_epoch;
    bool is_current_ownership = owns && c->epoch >= member_assignment_owned_since(&m->share, &p);
    assert_true(!owns || c->epoch < m->share.epoch || is_current_ownership);
    int expected = is_current_ownership && is_current_membership ? 0
                   : m != NULL                                   ? ERR_FENCED_MEMBER
                                                                 : ERR_UNKNOWN_MEMBER;
    assert_int_equal(
        engine_check_commit(w->engine, c->group, c->id, c->epoch, &p, 1, w->time, &waiter, on_wait_over),
        expected);
}

static void after_event(struct world *w, struct prng *random)
{
    w->should_yield = prng_below(random, 3) == 0;
    if (prng_below(random, 2) == 0)
        world_run(w);
    if (prng_below(random, 3) == 0)
        world_commit(w, prng_below(random, 12) == 0 ? ERR_OVERLOADED : 0);
    if (prng_below(random, 120) == 0)
        world_fail_over(w, prng_below(random, w->transition_count + 1));
    commit_at_random(w, random);
    world_check_owners(w);
}

static void check_snapshot(const struct world *w)
{
    struct packed_groups packed;
    group_table_pack(&w->table, &packed);
    Flotilla__OffsetTable message = FLOTILLA__OFFSET_TABLE__INIT;
    message.groups = packed.entries;
    message.n_groups = packed.count;
    size_t size = flotilla__offset_table__get_packed_size(&message);
    unsigned char *bytes = malloc(size + 1);
    flotilla__offset_table__pack(&message, bytes);
    packed_groups_close(&packed);

    Flotilla__OffsetTable *read = flotilla__offset_table__unpack(NULL, size, bytes);
    assert_non_null(read);
    struct group_table copy = {0};
    assert_int_equal(group_table_unpack(&copy, read->groups, read->n_groups), 0);
    struct bytes original, restored;
    bytes_init(&original);
    bytes_init(&restored);
    world_print_table(&w->table, &original);
    world_print_table(&copy, &restored);
    assert_int_equal(original.size, restored.size);
    assert_memory_equal(original.data != NULL ? original.data : (void *)"",
                        restored.data != NULL ? restored.data : (void *)"", original.size);
    bytes_close(&original);
    bytes_close(&restored);
    group_table_clear(&copy);
    flotilla__offset_table__free_unpacked(read, NULL);
    free(bytes);
}

/* Asserts that recomputing the assignments of a stable group writes no records. */
static void check_idempotent(struct world *w)
{
    size_t records = w->record_count;
    engine_topics_changed(w->engine);
    world_run(w);
    assert_int_equal(w->transition_count, 0);
    assert_int_equal(w->record_count, records);
}

static void run(uint64_t seed)
{
    struct prng random;
    struct world *w = malloc(sizeof(*w));
    prng_init(&random, seed);
    world_open(w);
    for (unsigned i = 0; i < 3; i++)
        world_add_topic(w, topic_names[i], 1 + (uint32_t)prng_below(&random, 12));
    for (unsigned i = 0; i < EVENTS; i++) {
        one_event(w, &random);
        after_event(w, &random);
    }
    w->should_yield = false;
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) /* Disconnected clients do not return. */
        if (w->clients[i].world != NULL && !w->clients[i].connected)
            w->clients[i].lost = 0;
    world_settle(w, 25000);
    for (unsigned g = 0; g < WORLD_GROUPS; g++)
        if (group_table_find(&w->table, groups[g]) != NULL)
            world_check_stable(w, groups[g]);
    check_snapshot(w);
    check_idempotent(w);
    world_close(w);
    free(w);
}

/* ---- members that poll, in one group with native ones ---- */

static void poller_event(struct polling_client *c, struct prng *random)
{
    unsigned choice = (unsigned)prng_below(random, 100);
    if (choice < 20)
        polling_take_up(c);
    else if (c->in_flight && c->call.is_done)
        polling_receive(c, prng_below(random, 5) == 0);
    else if (!c->in_flight && choice < 24)
        polling_send(c, c->instance_id != NULL && choice < 22 ? POLL_STEP_AWAY : POLL_LEAVE);
    else if (!c->in_flight)
        polling_send(c, c->epoch);
}

/* No timeout passes during a run, so a member that has joined must still be one, and must own all partitions
 * that it reads or may take up. */
static void check_poller(const struct polling_client *c)
{
    const struct consumer_member *m = polling_member(c);
    if (c->epoch == POLL_JOIN)
        return;
    assert_non_null(m);
    for (size_t i = 0; i < c->reading.count; i++)
        assert_true(partition_set_has(&m->share.assigned, &c->reading.items[i]) ||
                    partition_set_has(&m->share.revoking, &c->reading.items[i]));
    for (size_t i = 0; i < c->target.count && !c->in_flight; i++)
        assert_true(partition_set_has(&m->share.assigned, &c->target.items[i]) ||
                    partition_set_has(&m->share.revoking, &c->target.items[i]));
}

static void native_event(struct world *w, struct prng *random)
{
    struct client *c = &w->clients[prng_below(random, 2)];
    if (c->joined && prng_below(random, 20) == 0)
        client_leave(c);
    else if (!c->joined && !c->joining)
        client_join(c);
    else
        client_read(c, true);
}

static void settle_pollers(struct world *w, struct polling_client *pollers)
{
    size_t reading = 0;
    world_settle(w, 5);
    for (unsigned i = 0; i < POLLERS; i++)
        if (pollers[i].in_flight)
            polling_receive(&pollers[i], false);
    for (unsigned s = 0; s < 25; s++) { /* A report may count only after a session timeout. */
        polling_settle(pollers, POLLERS);
        world_settle(w, 1000);
    }
    assert_true(consumer_group_is_stable(group_table_find(&w->table, GROUP)));
    for (unsigned i = 0; i < POLLERS; i++) {
        assert_true(partition_set_equal(&pollers[i].reading, &polling_member(&pollers[i])->share.assigned));
        reading += pollers[i].reading.count;
    }
    assert_int_equal(reading + w->clients[0].reading.count + w->clients[1].reading.count, 12);
}

static void run_with_pollers(uint64_t seed)
{
    struct polling_client pollers[POLLERS];
    struct prng random;
    void *state;
    members_set_up(&state);
    struct world *w = state;
    prng_init(&random, seed);
    join_many(w, 2);
    for (unsigned i = 0; i < POLLERS; i++)
        polling_init(&pollers[i], w, i);
    pollers[0].instance_id = "static";
    for (unsigned i = 0; i < POLLER_EVENTS; i++) {
        if (prng_below(&random, 4) == 0)
            native_event(w, &random);
        else
            poller_event(&pollers[prng_below(&random, POLLERS)], &random);
        advance(w, prng_below(&random, 3));
        if (prng_below(&random, 2) == 0)
            world_run(w);
        if (prng_below(&random, 3) == 0)
            world_commit(w, prng_below(&random, 12) == 0 ? ERR_OVERLOADED : 0);
        if (prng_below(&random, 120) == 0)
            world_fail_over(w, prng_below(&random, w->transition_count + 1));
        for (unsigned k = 0; k < POLLERS; k++)
            check_poller(&pollers[k]);
    }
    settle_pollers(w, pollers);
    check_snapshot(w);
    for (unsigned i = 0; i < POLLERS; i++)
        polling_close(&pollers[i]);
    members_tear_down(&state);
}

static void run_seeds(void (*run_one)(uint64_t seed))
{
    uint64_t first = unit_seed();
    for (unsigned i = 0; i < RUNS; i++) {
        fprintf(stderr, "\rSEED=%llu ", (unsigned long long)(first + i));
        run_one(first + i);
    }
    fprintf(stderr, "\n");
}

TEST(test_engine_keeps_invariants_under_random_events)
{
    run_seeds(run);
}

TEST(test_engine_keeps_invariants_with_members_that_poll)
{
    run_seeds(run_with_pollers);
}
