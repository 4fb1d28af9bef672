/* Starts and stops the nodes of the RPC tests, and records their events. */
#include "tests/unit/rpc/helper_nodes.h"
#include "proto/util/units.h"
#include <string.h>

static const char *const host_names[NODES + 1] = {"spare", "n1", "n2", "n3"};

static void on_restarted(void *data, uint32_t node_id)
{
    ((struct test_node *)data)->restarts[node_id]++;
}

static void on_changed(void *data, uint32_t node_id, bool up)
{
    struct test_node *n = data;
    (up ? n->ups : n->downs)[node_id]++;
}

static void on_dead(void *data, uint32_t node_id)
{
    ((struct test_node *)data)->deaths[node_id]++;
}

void node_start(struct nodes *s, struct test_node *n, uint32_t id, const char *cluster_id)
{
    const struct rpc_options options = {.env = sim_host_env(n->host),
                                        .logger = s->logger,
                                        .cluster_id = cluster_id,
                                        .node_id = id,
                                        .security = n->security,
                                        .keyring = n->keyring};
    *n = (struct test_node){.id = id,
                            .host = n->host,
                            .security = n->security,
                            .keyring = n->keyring,
                            .rpc = rpc_create(&options)};
    n->observer = (struct rpc_observer){
        .data = n, .peer_restarted = on_restarted, .peer_changed = on_changed, .peer_dead = on_dead};
    rpc_add_observer(n->rpc, &n->observer);
    assert_int_equal(rpc_listen(n->rpc, sim_host_name(n->host), PORT), 0);
    for (uint32_t peer = 1; peer <= NODES; peer++)
        if (peer != id)
            rpc_set_peer(n->rpc, peer, host_names[peer], PORT, 0);
}

void node_restart(struct nodes *s, struct test_node *n)
{
    sim_host_kill(n->host);
    sim_host_restart(n->host);
    node_start(s, n, n->id, "test");
}

static void on_closed(void *data)
{
    ((struct test_node *)data)->rpc = NULL;
}

void node_close(struct nodes *s, struct test_node *n)
{
    rpc_close(n->rpc, on_closed, n);
    assert_non_null(n->rpc);
    run_ms(s, 100);
    assert_null(n->rpc);
}

void run_ms(struct nodes *s, uint64_t ms)
{
    sim_run_for(s->sim, ms * NS_PER_MS);
}

static int64_t no_wall_clock(void *data)
{
    (void)data;
    return 0;
}

int nodes_set_up(void **state)
{
    static struct nodes s;
    s = (struct nodes){.sim = sim_create(1), .log = tmpfile()};
    s.logger = logger_create(fileno(s.log), 0, LOG_WARN, no_wall_clock, NULL);
    for (uint32_t id = 0; id <= NODES; id++)
        s.node[id].host = sim_host_create(s.sim, host_names[id]);
    for (uint32_t id = 1; id <= NODES; id++)
        node_start(&s, &s.node[id], id, "test");
    run_ms(&s, 100);
    *state = &s;
    return 0;
}

int nodes_tear_down(void **state)
{
    struct nodes *s = *state;
    sim_crash_all(s->sim);
    sim_destroy(s->sim);
    logger_destroy(s->logger);
    fclose(s->log);
    return 0;
}

unsigned count_log_lines(const struct nodes *s, const char *text)
{
    char line[1024];
    unsigned count = 0;
    rewind(s->log);
    while (fgets(line, sizeof line, s->log) != NULL)
        count += strstr(line, text) != NULL;
    return count;
}

struct slice filled_slice(size_t size, int fill)
{
    struct buf *b = buf_create(size);
    memset(b->data, fill, size);
    return (struct slice){b, b->data, size};
}
