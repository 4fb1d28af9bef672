/* Implements the members that poll in engine tests. */
#include "tests/unit/coordinator/helper_pollers.h"
#include "proto/error.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

void polling_init(struct polling_client *c, struct world *w, unsigned number)
{
    *c = (struct polling_client){.world = w, .topic = "orders"};
    snprintf(c->id, sizeof(c->id), "poller-%02u", number);
}

static void drop_partitions(struct polling_client *c)
{
    partition_set_close(&c->target);
    partition_set_close(&c->reading);
    c->epoch = POLL_JOIN;
}

void polling_close(struct polling_client *c)
{
    assert_false(c->in_flight);
    drop_partitions(c);
}

void polling_send(struct polling_client *c, int32_t epoch)
{
    struct engine_poll *poll = &c->call.poll;
    bool is_full = epoch == POLL_JOIN || c->needs_full;
    assert_false(c->in_flight);
    c->call = (struct world_poll){.poll = {.member_id = c->id,
                                           .epoch = epoch,
                                           .instance_id = c->instance_id,
                                           .host = "h",
                                           .user = "",
                                           .roles = ""}};
    if (epoch <= POLL_JOIN)
        drop_partitions(c);
    if (is_full) {
        poll->revocation_timeout_ms = POLLER_REVOCATION_TIMEOUT_MS;
        poll->assignor = c->assignor;
        poll->regex = c->regex;
        poll->has_topics = true;
        poll->topics = (char **)(uintptr_t)&c->topic;
        poll->topic_count = c->topic != NULL;
    }
    poll->has_owned = is_full || c->needs_report;
    if (poll->has_owned)
        partition_set_copy(&poll->owned, &c->reading);
    c->needs_full = c->needs_report = false;
    c->in_flight = true;
    engine_poll(c->world->engine, GROUP, poll, c->world->time);
}

int polling_receive(struct polling_client *c, bool is_lost)
{
    struct engine_poll *poll = &c->call.poll;
    int status = c->call.status;
    assert_true(c->in_flight && c->call.is_done);
    c->in_flight = false;
    c->needs_full = is_lost || status != 0;
    if (!is_lost && (status == ERR_UNKNOWN_MEMBER || status == ERR_FENCED_EPOCH)) {
        c->fenced++;
        drop_partitions(c);
    } else if (!is_lost && status == 0 && poll->epoch >= POLL_JOIN) {
        assert_true(poll->new_epoch >= 1 && poll->new_epoch >= c->epoch);
        c->epoch = poll->new_epoch;
        c->interval_ms = poll->interval_ms;
        if (poll->has_assignment)
            partition_set_move(&c->target, &poll->assigned);
    }
    partition_set_close(&poll->assigned);
    partition_set_close(&poll->owned);
    return status;
}

int polling_call(struct polling_client *c, int32_t epoch)
{
    polling_send(c, epoch);
    world_settle(c->world, 5);
    return polling_receive(c, false);
}

void polling_take_up(struct polling_client *c)
{
    if (partition_set_equal(&c->reading, &c->target))
        return;
    partition_set_close(&c->reading);
    partition_set_copy(&c->reading, &c->target);
    c->needs_report = true;
}

void polling_settle(struct polling_client *clients, size_t count)
{
    /* A join, a revocation, its report, the new assignment and its report each need a round. */
    for (unsigned round = 0; round < 5; round++) {
        for (size_t i = 0; i < count; i++) {
            polling_call(&clients[i], clients[i].epoch);
            polling_take_up(&clients[i]);
        }
    }
}

const struct consumer_member *polling_member(const struct polling_client *c)
{
    const struct consumer_group *g = group_table_find(&c->world->table, GROUP);
    return g != NULL ? consumer_group_member(g, c->id) : NULL;
}
