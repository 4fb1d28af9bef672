/* Tests nodes that restart with a wiped data directory. In the hardest case the only complete replica is down
 * and the third replica lags. The partition must then stay unavailable rather than lose acknowledged
 * records. */
#include "tests/cluster/support/harness.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static void wipe_disk(struct scenario *s, unsigned node)
{
    char path[4300], command[4400];
    local_node_path(&s->cluster, node, "data", path, sizeof(path));
    snprintf(command, sizeof(command), "rm -rf '%s'", path);
    assert_int_equal(system(command), 0);
}

static bool has_leader(struct scenario *s)
{
    const struct flotilla_topic_info *info = NULL;
    if (flotilla_topic_describe(s->client, s->topic, 1000, &info, NULL, 0) != 0) {
        return false;
    }
    bool led = info->partitions[0]->leader_id != 0;
    flotilla_result_free(info);
    return led;
}

TEST(test_wiped_and_lagging_replicas_elect_no_leader)
{
    struct scenario *s = scenario_start("replaced", 1, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 2000);
    unsigned complete = scenario_leader(s, 0), wiped = complete % 3 + 1, lagging = (complete + 1) % 3 + 1;
    scenario_kill(s, lagging);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 5000);
    scenario_kill(s, complete);
    scenario_kill(s, wiped);
    uint64_t before = s->workload.verifier.acknowledged;
    wipe_disk(s, wiped);
    scenario_start_node(s, wiped);
    scenario_start_node(s, lagging);
    /* Wait for several election timeouts. Neither the wiped nor the lagging replica may become leader. */
    for (uint64_t end = cli_now_ns() + 5000000000u; cli_now_ns() < end;) {
        assert_false(has_leader(s) && scenario_leader(s, 0) != complete);
        assert_int_equal(s->workload.verifier.acknowledged, before);
    }
    scenario_start_node(s, complete);
    scenario_wait_acknowledged(s, before + 1000);
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_end(s);
}

/* The wiped node must recover even if it is killed repeatedly before it has caught up. */
TEST(test_wiped_node_recovers_despite_kills_during_catchup)
{
    enum { KILLS = 5 };
    struct scenario *s = scenario_start("refilled", 3, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 4000);
    scenario_kill(s, 2);
    wipe_disk(s, 2);
    for (int i = 0; i < KILLS; i++) {
        scenario_start_node(s, 2);
        scenario_kill(s, 2);
    }
    scenario_start_node(s, 2);
    scenario_wait_settled(s);
    scenario_kill(s, 1);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 3000);
    scenario_start_node(s, 1);
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_end(s);
}
