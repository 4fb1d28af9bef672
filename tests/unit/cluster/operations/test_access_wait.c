/* Tests that a change of users, ACLs or quotas waits for the other nodes, and names those that are late. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/routing/lease_state.h"
#include "tests/unit/cluster/fixture.h"
#include <string.h>

static void start_change(struct fixture *f, struct operation *o)
{
    const struct quota_meta quota = {{QUOTA_NAMED, QUOTA_UNUSED, "alice", NULL}, {1000}, 0};
    Flotilla__QuotaRecord record = quota_encode(&quota);
    Flotilla__AlterQuota body = FLOTILLA__ALTER_QUOTA__INIT;
    body.quota = &record;
    body.changes_produce = true;
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT;
    change.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_QUOTA;
    change.alter_quota = &body;
    fake_world_run(&f->world, 100); /* A starting voter requires whatever version the controller has. */
    f->world.held_node = 3;
    cluster_submit(cluster_of(f, 1), &o->op, &change, on_done);
}

static bool has_change(struct fixture *f, uint32_t id)
{
    return metadata_quota_for(cluster_metadata(cluster_of(f, id)), QUOTA_PRODUCE, "alice", "") != NULL;
}

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_access_change_with_slow_node_waits_for_it)
{
    struct fixture *f = *state;
    struct operation o = {0};
    start_change(f, &o);
    fake_world_run(&f->world, PEER_WAIT_MS / 2);
    assert_true(has_change(f, 1) && !has_change(f, 3));
    assert_false(o.is_done);

    f->world.held_node = 0;
    fake_world_commit(&f->world);
    assert_int_equal(await_operation(f, &o), 0);
    assert_true(has_change(f, 3));
    assert_string_equal(o.error.message, "");
}

TEST(test_access_change_with_late_node_succeeds_and_names_it)
{
    struct fixture *f = *state;
    struct operation o = {0};
    start_change(f, &o);
    assert_int_equal(await_operation(f, &o), 0);
    assert_string_equal(o.error.message, "the change is stored, but may not be in effect yet on node 3");
    assert_true(routing_lease_is_behind(cluster_of(f, 3)));
}
