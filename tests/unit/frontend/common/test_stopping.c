/* Tests that a stopping node leaves no connection looking open while it discards the input. The protocols are
 * those of the build's descriptors, and the clock is simulated. */
#include "node/app/frontends.h"
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/frontend/common/connection.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/wire.h"

#include "tests/runner/c_test.h"

enum { TRANSIT_MS = 20 };

static struct local_nodes cluster;
static struct wire wire;
static bool is_stopped;

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    static unsigned char ignored[4096];
    (void)data;
    *into = ignored;
    *size = sizeof ignored;
}

static void on_read(void *data, ssize_t n)
{
    if (n < 0)
        wire_ended(data, (int)n);
}

static void on_stopped(void *data)
{
    (void)data;
    is_stopped = true;
}

static bool has_stopped(void *data)
{
    (void)data;
    return is_stopped;
}

static bool is_draining(void *server)
{
    return ((const struct server *)server)->draining;
}

static bool client_reads_the_end(const char *name, enum sabotage sabotage)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    local_nodes_open_simulated(&cluster, 1, 1, local_nodes_enable_protocols);
    cluster.env->sabotage = sabotage;
    struct node *n = cluster.nodes[0];
    wire_open(&wire, cluster.env, node_port(n, name), &callbacks, &wire);
    run_loop_for(cluster.env, TRANSIT_MS);
    assert_false(wire.ended);
    is_stopped = false;
    cluster.nodes[0] = NULL;
    node_stop(n, true, on_stopped, NULL);
    run_until(cluster.env, is_draining, &n->server, CONNECTION_FINISH_TIMEOUT_MS);
    run_loop_for(cluster.env, TRANSIT_MS);
    bool has_ended = wire.ended && wire.status == ERR_CLOSED;
    /* The node still reads, because a reset could destroy responses that the client has not read. */
    assert_false(is_stopped);
    assert_int_equal(n->server.connection_count, 1);
    wire_close(&wire);
    run_until(cluster.env, has_stopped, NULL, CONNECTION_FINISH_TIMEOUT_MS);
    local_nodes_close(&cluster);
    return has_ended;
}

TEST(test_client_reads_the_end_as_soon_as_its_input_is_discarded)
{
    unsigned checked = 0;
    for (const struct frontend *const *f = built_frontends; *f != NULL; f++) {
        if ((*f)->connections != NULL && (*f)->protocol != NULL) {
            const char *name = (*f)->protocol->name;
            if (!client_reads_the_end(name, SABOTAGE_NONE))
                fail_msg("a client of %s has not read the end of the stream", name);
            assert_false(client_reads_the_end(name, SABOTAGE_CLOSING_DISCARDS));
            checked++;
        }
    }
    assert_true(checked > 0);
}
