/* Tests that a node visits only the queues that have changed or are active, and still misses nothing. */
#include "node/app/node_internal.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/queue/runtime_figures.h"
#include "node/queue/runtime_internal.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

static void count_change(void *count, uint64_t id)
{
    assert_int_equal(id, ++*(uint64_t *)count);
}

TEST(test_reader_gets_all_changes_or_must_compare_everything)
{
    const struct change_visitor visitor = {.queue = count_change};
    struct metadata *m = metadata_create();
    uint64_t cursor = 0, count = 0;
    assert_false(metadata_read_changes(m, &cursor, visitor, &count));
    uint64_t slow = cursor;
    for (uint64_t id = 1; id <= CHANGES_KEPT + 1; id++) {
        tables_list_change(m->changes, (struct listed_change){.id = id});
        assert_true(id < CHANGES_KEPT || metadata_read_changes(m, &cursor, visitor, &count));
    }
    assert_int_equal(count, CHANGES_KEPT + 1);
    assert_false(metadata_read_changes(m, &slow, visitor, &count));
    assert_int_equal(metadata_restore(m, NULL, 0), 0);
    assert_false(metadata_read_changes(m, &cursor, visitor, &count));
    assert_true(metadata_read_changes(m, &cursor, visitor, &count));
    metadata_destroy(m);
}

TEST_WITH(test_figures_follow_an_active_queue_and_skip_most_idle_ones, NULL, router_fixture_tear_down)
{
    enum { IDLE = 600, ROUNDS = 3 };
    static struct router_fixture f;
    router_fixture_open(&f, 1, false);
    *state = &f;
    router_fixture_declare(&f, "");
    for (unsigned i = 0; i < IDLE; i++) {
        char name[16];
        snprintf(name, sizeof name, "idle%u", i);
        visitor_declare_exclusive(&f.at[f.leader], name);
    }
    router_fixture_run(&f, 3000);
    const struct queue_runtime *runtime = f.cluster.nodes[f.leader]->service.queue_runtime;
    uint64_t log_id = runtime_find_queue(runtime, f.queue_id)->log_ids[0];
    assert_int_equal(metadata_queue_partitions(runtime_metadata(runtime)), 1);
    for (unsigned round = 1; round <= ROUNDS; round++) {
        test_publish(&f.publishers[0], "q", 1);
        test_publisher_confirm(&f.publishers[0]);
        uint64_t visits = runtime->metrics.generation;
        router_fixture_run(&f, 1100);
        assert_int_equal(queue_runtime_find_figures(runtime, f.queue_id, log_id)->ready, round);
        assert_in_range(runtime->metrics.generation - visits, 1, IDLE / 2);
        router_fixture_run(&f, 2000);
    }
}
