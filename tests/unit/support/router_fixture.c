#include "tests/unit/support/router_fixture.h"
#include "proto/util/units.h"

void router_fixture_open(struct router_fixture *f, uint64_t seed, bool has_users)
{
    static const char *const users[] = {"alice", NULL};
    memset(f, 0, sizeof *f);
    if (has_users)
        local_nodes_open_with_users(&f->cluster, seed, LOCAL_NODES_MAX, users, NULL);
    else
        local_nodes_open_simulated(&f->cluster, seed, LOCAL_NODES_MAX, NULL);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        visitor_init(&f->at[i], &f->cluster, i, has_users ? LOCAL_NODES_ADMIN : NULL);
}

void router_fixture_close(struct router_fixture *f)
{
    for (unsigned i = 0; i < FIXTURE_PUBLISHERS; i++)
        if (f->publishers[i].publisher != NULL)
            publisher_destroy(f->publishers[i].publisher);
    for (unsigned i = 0; i < FIXTURE_RECEIVERS; i++)
        if (f->receivers[i].receiver != NULL)
            receiver_close(f->receivers[i].receiver, NULL, NULL);
    local_nodes_close(&f->cluster);
}

int router_fixture_tear_down(void **state)
{
    router_fixture_close(*state);
    return 0;
}

void router_fixture_declare(struct router_fixture *f, const char *settings)
{
    f->queue_id = visitor_declare(&f->at[0], "q", settings);
    f->leader = visitor_find_leader(&f->at[0], f->queue_id);
    f->follower = (f->leader + 1) % LOCAL_NODES_MAX;
    f->other_follower = (f->leader + 2) % LOCAL_NODES_MAX;
    test_publisher_open(&f->publishers[0], &f->at[f->follower], (struct publisher_options){0});
}

void router_fixture_run(struct router_fixture *f, uint64_t ms)
{
    sim_run_for(f->cluster.sim, ms * NS_PER_MS);
}
