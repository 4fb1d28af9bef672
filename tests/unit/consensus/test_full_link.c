/* The bound of what waits for a peer, and frames that are larger than it. On simulated hosts. */
#include "helper_simulated.h"
#include "node/consensus/consensus_internal.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { NODES = 3, QUEUE_BYTES = 4096 };

static struct simulated simulated;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_bring_up(&simulated);
    return 0;
}

static int send_ping(struct peer *p, size_t payload_bytes)
{
    struct slice payload = cluster_batch(NULL, 0, payload_bytes);
    return peer_send(p, FRAME_PEER_PING, 0, PEER_PING_OF_LINK, NULL, &payload, 1);
}

static void test_a_large_frame_goes_behind_small_ones_and_fills_it(void **state)
{
    (void)state;
    struct consensus *c = simulated.cluster.nodes[0].consensus;
    struct peer *p = peer_find(c, 2);
    c->options.link_queue_bytes = QUEUE_BYTES;
    assert_int_equal(send_ping(p, 1), 0);
    assert_int_equal(send_ping(p, QUEUE_BYTES), 0);
    assert_int_equal(send_ping(p, 1), ERR_OVERLOADED);
    sim_run_for(simulated.sim, 100ull * MS);
    assert_int_equal(send_ping(p, QUEUE_BYTES), 0);
    sim_run_for(simulated.sim, 100ull * MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_large_frame_goes_behind_small_ones_and_fills_it, set_up,
                                        simulated_tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
