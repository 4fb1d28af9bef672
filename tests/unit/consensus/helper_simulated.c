/* Starts, stops and corrupts the nodes of a test cluster on simulated hosts. */
#include "helper_simulated.h"
#include "node/base/assert.h"
#include "node/consensus/raft_group_internal.h"
#include <stdio.h>
#include <string.h>

void simulated_init(struct simulated *s, unsigned n, unsigned n_groups)
{
    memset(s, 0, sizeof *s);
    s->sim = sim_create(42);
    cluster_init_bare(&s->cluster, n, n_groups);
    s->cluster.segment_bytes = 256 * 1024;
    for (unsigned i = 0; i < n; i++) {
        struct test_node *node = &s->cluster.nodes[i];
        snprintf(node->host, sizeof node->host, "n%u", i + 1);
        node->port = 9292;
        s->hosts[i] = sim_host_create(s->sim, node->host);
    }
}

void simulated_close(struct simulated *s)
{
    for (unsigned i = 0; i < s->cluster.n; i++)
        if (s->cluster.nodes[i].up)
            sim_host_kill(s->hosts[i]);
    sim_destroy(s->sim);
    for (unsigned i = 0; i < s->cluster.n; i++)
        s->cluster.nodes[i].logger = NULL; /* The logger was freed with its simulated process. */
    if (s->cluster.violation[0])
        fprintf(stderr, "%s\n", s->cluster.violation);
    ASSERT(!s->cluster.violation[0]);
    cluster_close(&s->cluster);
}

int simulated_tear_down(void **state)
{
    simulated_close(*state);
    return 0;
}

void simulated_start(struct simulated *s, unsigned i)
{
    struct test_node *node = &s->cluster.nodes[i];
    struct env *env = sim_host_env(s->hosts[i]);
    node->env = env ? env : sim_host_restart(s->hosts[i]);
    node_start(node);
}

void simulated_start_all(struct simulated *s)
{
    for (unsigned i = 0; i < s->cluster.n; i++)
        simulated_start(s, i);
}

void simulated_start_all_but(struct simulated *s, unsigned node)
{
    for (unsigned i = 0; i < s->cluster.n; i++)
        if (i != node)
            simulated_start(s, i);
}

static void abandon_node(struct simulated *s, unsigned i)
{
    node_abandon(&s->cluster.nodes[i]);
    s->cluster.nodes[i].logger = NULL;
}

void simulated_kill(struct simulated *s, unsigned i)
{
    sim_host_kill(s->hosts[i]);
    abandon_node(s, i);
}

void simulated_crash(struct simulated *s, unsigned i)
{
    sim_host_crash(s->hosts[i]);
    abandon_node(s, i);
}

void simulated_kill_all(struct simulated *s)
{
    for (unsigned i = 0; i < s->cluster.n; i++)
        simulated_kill(s, i);
}

struct segments {
    char first[64];
    char last[64];
};

static void note_segment(void *data, const char *name)
{
    struct segments *s = data;
    size_t length = strlen(name);
    if (length < 5 || strcmp(name + length - 4, ".log") != 0)
        return;
    if (!s->first[0])
        snprintf(s->first, sizeof s->first, "%s", name);
    snprintf(s->last, sizeof s->last, "%s", name);
}

/* Listing a directory requires a process, so a host that is down is started briefly. */
void simulated_corrupt(struct simulated *s, unsigned i, uint64_t position)
{
    struct segments segments = {"", ""};
    char directory[300], path[400];
    snprintf(directory, sizeof directory, "%s/g0", s->cluster.nodes[i].dir);
    bool runs = s->cluster.nodes[i].up;
    struct env *env = runs ? s->cluster.nodes[i].env : sim_host_restart(s->hosts[i]);
    int rv = env_dir_list(env, directory, note_segment, &segments);
    ASSERT(rv == 0 && segments.first[0]);
    if (!runs)
        sim_host_kill(s->hosts[i]);
    snprintf(path, sizeof path, "%s/%s", directory,
             s->cluster.entry_memory_bytes ? segments.last : segments.first);
    rv = sim_disk_flip(s->hosts[i], path, position);
    ASSERT(rv == 0);
}

void simulated_wipe(struct simulated *s, unsigned i)
{
    struct test_node *node = &s->cluster.nodes[i];
    strncat(node->dir, "-replaced", sizeof node->dir - strlen(node->dir) - 1);
}

unsigned simulated_leader(struct simulated *s)
{
    return cluster_leader(&s->cluster, 0)->id - 1;
}

unsigned simulated_follower(struct simulated *s)
{
    unsigned last = s->cluster.n - 1;
    return simulated_leader(s) == last ? 0 : last;
}

bool simulated_run_until(struct simulated *s, uint64_t ms, bool (*condition)(void *data), void *data)
{
    return sim_run_until(s->sim, ms * MS, condition, data);
}

bool simulated_is_settled(void *simulated)
{
    struct simulated *s = simulated;
    return all_open(&s->cluster, NULL) && has_leader(&s->cluster, NULL) && all_applied(&s->cluster, NULL) &&
           nothing_in_flight(&s->cluster, NULL);
}

bool simulated_has_leader(void *simulated)
{
    struct simulated *s = simulated;
    return cluster_leader(&s->cluster, 0) != NULL;
}

void simulated_settle(struct simulated *s)
{
    bool settled = simulated_run_until(s, 5000, simulated_is_settled, s);
    ASSERT(settled);
}

void simulated_bring_up(struct simulated *s)
{
    simulated_start_all(s);
    simulated_settle(s);
}

void simulated_propose(struct simulated *s, uint64_t count, size_t payload)
{
    uint64_t target = s->cluster.acked + count;
    for (int i = 0; i < 20000 && s->cluster.acked < target; i++) {
        struct test_node *leader = cluster_leader(&s->cluster, 0);
        if (leader)
            cluster_propose(&s->cluster, leader, 0, payload);
        sim_run_for(s->sim, MS);
    }
    ASSERT(s->cluster.acked >= target);
}

void simulated_fill(struct simulated *s)
{
    simulated_propose(s, 500, 1000);
    simulated_settle(s);
    sim_run_for(s->sim, 3000ull * MS); /* The durable index is written to the journal lazily. */
}

bool simulated_is_corrupt(const struct simulated *s, unsigned i)
{
    struct journal_group state;
    const struct test_group *t = &s->cluster.nodes[i].groups[0];
    journal_get(s->cluster.nodes[i].journal, 1, &state);
    return state.corrupt || (t->open && raft_group_awaits_patch(t->group));
}

struct awaited {
    struct simulated *simulated;
    unsigned node;
};

static bool is_open(void *data)
{
    const struct awaited *a = data;
    return node_is_open(&a->simulated->cluster.nodes[a->node]);
}

void simulated_await_open(struct simulated *s, unsigned node)
{
    bool open = simulated_run_until(s, 5000, is_open, &(struct awaited){s, node});
    ASSERT(open);
}

static void on_scrubbed(struct log_range_req *req, int status)
{
    slice_unref(&req->bytes);
    *(int *)req->data = status;
}

static bool has_result(void *status)
{
    return *(int *)status <= 0;
}

unsigned simulated_scrub(struct simulated *s, unsigned node)
{
    unsigned holes = 0;
    for (uint64_t index = 1;;) {
        simulated_await_open(s, node);
        struct log *log = raft_group_log(s->cluster.nodes[node].groups[0].group);
        int status = 1;
        struct log_range_req read = {.data = &status};
        struct log_hole hole;
        index = index > log_first_index(log) ? index : log_first_index(log);
        if (log_read_range(log, &read, index, log_last_index(log), 1 << 20, on_scrubbed) != 0)
            return holes;
        bool is_read = simulated_run_until(s, 20000, has_result, &status);
        ASSERT(is_read && (status == 0 || status == ERR_CORRUPT || status == ERR_CANCELED));
        if (status == 0) {
            index = read.last_index + 1;
        } else if (status == ERR_CORRUPT && log_next_hole(log, index, &hole)) {
            index = hole.end_index;
            holes++;
        }
    }
}

static bool is_repaired(void *data)
{
    const struct awaited *a = data;
    return simulated_is_settled(a->simulated) && !simulated_is_corrupt(a->simulated, a->node);
}

void simulated_await_repair(struct simulated *s, unsigned node)
{
    bool repaired = simulated_run_until(s, 20000, is_repaired, &(struct awaited){s, node});
    ASSERT(repaired);
}
