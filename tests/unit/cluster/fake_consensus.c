/* Implements the in-memory consensus, RPC, journal and data directory of fake_consensus.h. */
#include "tests/unit/cluster/fake_consensus.h"
#include "node/base/memory.h"
#include "node/rpc/join.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* ---- the clock ---- */

static uint64_t now_ns(struct env *env)
{
    return ((struct fake_env *)env)->now_ns;
}

static int64_t wall_ms(struct env *env)
{
    return (int64_t)(now_ns(env) / 1000000);
}

static uint64_t next_random(struct env *env)
{
    struct fake_env *fake = (struct fake_env *)env;
    fake->random_state = fake->random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return fake->random_state >> 11;
}

static void random_bytes(struct env *env, void *out, size_t size)
{
    unsigned char *bytes = out;
    for (size_t i = 0; i < size; i++) {
        bytes[i] = (unsigned char)next_random(env);
    }
}

static const struct env_ops env_operations = {
    .now_ns = now_ns,
    .clock_ns = now_ns,
    .uptime_ms = wall_ms,
    .wall_ms = wall_ms,
    .random = next_random,
    .random_bytes = random_bytes,
};

void fake_world_step(struct fake_world *w)
{
    if (env_has_deferred(&w->env.env)) {
        env_run_deferred(&w->env.env);
        return;
    }
    uint64_t next = timer_heap_next(&w->env.env.timers);
    assert_true(next != UINT64_MAX); /* With no task and no timer, the test would hang. */
    w->env.now_ns = next > w->env.now_ns ? next : w->env.now_ns;
    (void)timer_heap_run(&w->env.env.timers, w->env.now_ns);
}

void fake_world_run(struct fake_world *w, uint64_t ms)
{
    uint64_t end = w->env.now_ns + ms * 1000000;
    while (env_has_deferred(&w->env.env) || timer_heap_next(&w->env.env.timers) <= end) {
        fake_world_step(w);
    }
    w->env.now_ns = end;
}

/* ---- nodes and elections ---- */

void fake_world_init(struct fake_world *w, unsigned nodes)
{
    memset(w, 0, sizeof *w);
    env_init(&w->env.env, &env_operations);
    w->env.now_ns = 1000000000;
    w->env.random_state = 42;
    w->node_count = nodes;
    list_init(&w->forwards);
    w->feature_level = FEATURE_BASE;
    for (unsigned i = 0; i < nodes; i++) {
        w->nodes[i] = (struct consensus){.world = w, .node_id = i + 1, .is_up = true};
        list_init(&w->nodes[i].rpc.observers);
    }
}

static void forward_free(struct fake_forward *f)
{
    list_remove(&f->node);
    env_task_cancel(&f->world->env.env, &f->task);
    env_timer_stop(&f->world->env.env, &f->timer);
    bytes_close(&f->bytes);
    free(f);
}

void fake_world_close(struct fake_world *w)
{
    while (!list_empty(&w->forwards)) {
        struct fake_forward *f = LIST_ITEM(list_first(&w->forwards), struct fake_forward, node);
        struct rpc_request *req = f->req;
        forward_free(f);
        req->cb(req, ERR_CANCELED, &(struct rpc_received){0});
    }
    for (uint64_t i = 0; i < w->last; i++) {
        slice_unref(&w->log[i].batch);
    }
    env_close(&w->env.env);
}

struct consensus *fake_node(struct fake_world *w, uint32_t node_id)
{
    assert_in_range(node_id, 1, w->node_count);
    return &w->nodes[node_id - 1];
}

static struct fake_leader *leader_of(struct fake_world *w, uint64_t raft_group_id)
{
    for (unsigned i = 0; i < w->leader_count; i++) {
        if (w->leaders[i].raft_group_id == raft_group_id) {
            return &w->leaders[i];
        }
    }
    assert_true(w->leader_count < FAKE_GROUPS_MAX);
    struct fake_leader *leader = &w->leaders[w->leader_count];
    w->leader_count++;
    *leader = (struct fake_leader){.raft_group_id = raft_group_id};
    return leader;
}

uint32_t fake_world_leader(const struct fake_world *w, uint64_t raft_group_id)
{
    return leader_of((struct fake_world *)w, raft_group_id)->node_id;
}

static void lose_uncommitted(struct fake_world *w)
{
    while (w->last > w->committed) {
        struct fake_entry *entry = &w->log[w->last - 1];
        struct proposal *proposal = entry->proposal;
        slice_unref(&entry->batch);
        *entry = (struct fake_entry){0};
        w->last--;
        if (proposal != NULL) {
            proposal->cb(proposal, ERR_OUTCOME_UNKNOWN);
        }
    }
}

static void notify_metadata_roles(struct fake_world *w)
{
    struct fake_leader *leader = leader_of(w, METADATA_GROUP_ID);
    for (unsigned i = 0; i < w->node_count; i++) {
        struct raft_group *g = w->nodes[i].metadata_log;
        if (g != NULL && g->opened == NULL && w->nodes[i].is_up) {
            bool leads = leader->node_id == g->node_id;
            g->callbacks->role_changed(g->data, leads ? RAFT_GROUP_LEADER : RAFT_GROUP_FOLLOWER, leader->term,
                                       leads);
        }
    }
}

void fake_world_elect(struct fake_world *w, uint64_t raft_group_id, uint32_t node_id)
{
    struct fake_leader *leader = leader_of(w, raft_group_id);
    leader->node_id = node_id;
    leader->term++;
    if (raft_group_id == METADATA_GROUP_ID) {
        lose_uncommitted(w);
        fake_world_commit(w);
        notify_metadata_roles(w);
    }
    for (unsigned i = 0; i < w->node_count; i++) {
        if (w->nodes[i].cluster != NULL && w->nodes[i].is_up) {
            cluster_leader_changed(w->nodes[i].cluster, raft_group_id, node_id, leader->term);
        }
    }
}

static void fail_forwards(struct fake_world *w, uint32_t node_id)
{
    struct list all;
    list_move(&w->forwards, &all);
    while (!list_empty(&all)) {
        struct fake_forward *f = LIST_ITEM(list_first(&all), struct fake_forward, node);
        list_remove(&f->node);
        list_push(&w->forwards, &f->node);
        if (f->to == node_id || f->from == node_id) {
            struct rpc_request *req = f->req;
            forward_free(f);
            req->cb(req, ERR_CONNECTION_LOST, &(struct rpc_received){0});
        }
    }
}

static void notify_peer_changed(const struct rpc *rpc, uint32_t node_id, bool up)
{
    LIST_FOR_EACH (node, &rpc->observers) {
        const struct rpc_observer *observer = LIST_ITEM(node, struct rpc_observer, node);
        observer->peer_changed(observer->data, node_id, up);
    }
}

void fake_world_set_up(struct fake_world *w, uint32_t node_id, bool up)
{
    fake_node(w, node_id)->is_up = up;
    if (!up) {
        fail_forwards(w, node_id);
        for (unsigned i = 0; i < w->leader_count; i++) {
            if (w->leaders[i].node_id == node_id) {
                fake_world_elect(w, w->leaders[i].raft_group_id, 0);
            }
        }
    }
    for (unsigned i = 0; i < w->node_count; i++) {
        struct consensus *node = &w->nodes[i];
        if (node->cluster == NULL) {
            continue;
        }
        for (unsigned k = 0; k < w->node_count; k++) {
            if (k != i && (k + 1 == node_id || i + 1 == node_id)) {
                notify_peer_changed(&node->rpc, k + 1, node->is_up && w->nodes[k].is_up);
            }
        }
    }
    fake_world_commit(w);
}

/* ---- the metadata log ---- */

static void apply_next(struct fake_world *w, struct raft_group *g)
{
    struct fake_entry *entry = &w->log[g->applied];
    struct batch_header header;
    g->applied++;
    assert_int_equal(batch_header_decode(entry->batch.data, entry->batch.size, entry->batch.size, &header),
                     0);
    g->callbacks->apply(g->data, g->applied, &header, &entry->batch);
    uint32_t leader = fake_world_leader(w, METADATA_GROUP_ID);
    if (entry->proposal != NULL && g->node_id == leader) {
        struct proposal *proposal = entry->proposal;
        entry->proposal = NULL;
        proposal->cb(proposal, 0);
    }
}

static void on_commit(struct env_task *task)
{
    struct fake_world *w = container_of(task, struct fake_world, commit_task);
    if (!w->hold_commits) {
        w->committed = w->last;
    }
    for (unsigned i = 0; i < w->node_count; i++) {
        while (w->nodes[i].is_up && w->held_node != i + 1 && w->nodes[i].metadata_log != NULL &&
               w->nodes[i].metadata_log->opened == NULL && w->nodes[i].metadata_log->applied < w->committed) {
            apply_next(w, w->nodes[i].metadata_log);
        }
    }
}

void fake_world_commit(struct fake_world *w)
{
    env_defer(&w->env.env, &w->commit_task, on_commit);
}

void fake_world_reload(struct fake_world *w, uint32_t node_id)
{
    struct raft_group *g = fake_node(w, node_id)->metadata_log;
    g->applied = 0;
    assert_int_equal(g->callbacks->restore(g->data, NULL, 0, 0), 0);
    fake_world_commit(w);
}

void fake_world_join(struct fake_world *w)
{
    struct raft_group *g = fake_node(w, w->wiped_node)->metadata_log;
    w->wiped_node = 0;
    g->callbacks->joined(g->data);
}

void fake_world_fail(struct fake_world *w, uint32_t node_id, int status)
{
    struct raft_group *g = fake_node(w, node_id)->metadata_log;
    g->callbacks->failed(g->data, status, "injected by the test");
}

/* ---- Raft groups ---- */

struct raft_group *fake_group_create(struct fake_world *w, uint32_t node_id,
                                     const struct partition_meta *partition)
{
    struct raft_group *g = memory_zalloc(sizeof *g);
    g->world = w;
    g->node_id = node_id;
    g->id = partition->raft_group_id;
    memcpy(g->replicas, partition->replicas, sizeof g->replicas);
    g->replica_count = partition->replica_count;
    return g;
}

static void end_transfer(struct raft_group *g, int status)
{
    if (g->transferred != NULL) {
        void (*cb)(void *data, int status) = g->transferred;
        g->transferred = NULL;
        g->world->transfers_in_flight--;
        env_task_cancel(&g->world->env.env, &g->transfer_task);
        cb(g->transfer_data, status);
    }
}

void fake_group_destroy(struct raft_group *g)
{
    end_transfer(g, ERR_CANCELED);
    env_task_cancel(&g->world->env.env, &g->task);
    free(g);
}

static void on_opened(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, task);
    void (*opened)(void *data, struct raft_group *group, int status, const char *message) = g->opened;
    g->opened = NULL;
    if (g->world->fail_opens > 0) {
        g->world->fail_opens--;
        opened(g->data, g, ERR_NO_SPACE, "injected by the test");
        return;
    }
    assert_int_equal(g->callbacks->restore(g->data, NULL, 0, 0), 0);
    opened(g->data, g, 0, "");
    fake_world_commit(g->world);
    notify_metadata_roles(g->world);
}

int raft_group_open(struct consensus *c, const struct raft_group_options *options, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, int status, const char *message))
{
    struct partition_meta partition = {.raft_group_id = options->raft_group_id,
                                       .replica_count = options->replica_count};
    memcpy(partition.replicas, options->replicas, options->replica_count * sizeof *options->replicas);
    struct raft_group *g = fake_group_create(c->world, c->node_id, &partition);
    g->callbacks = options->callbacks;
    g->data = options->data;
    g->opened = cb;
    c->metadata_log = g;
    *group = g;
    env_defer(&c->world->env.env, &g->task, on_opened);
    return 0;
}

static void on_closed(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, task);
    void (*closed)(void *data) = g->closed;
    void *data = g->closed_data;
    fake_group_destroy(g);
    closed(data);
}

void raft_group_close(struct raft_group *g, bool clean, void (*closed)(void *data), void *data)
{
    (void)clean;
    struct fake_world *w = g->world;
    fake_node(w, g->node_id)->metadata_log = NULL;
    fake_node(w, g->node_id)->cluster = NULL;
    if (fake_world_leader(w, METADATA_GROUP_ID) == g->node_id) {
        lose_uncommitted(w);
    }
    g->closed = closed;
    g->closed_data = data;
    env_defer(&w->env.env, &g->task, on_closed);
}

uint64_t raft_group_id(const struct raft_group *g)
{
    return g->id;
}

enum raft_group_role raft_group_role(const struct raft_group *g)
{
    return fake_world_leader(g->world, g->id) == g->node_id ? RAFT_GROUP_LEADER : RAFT_GROUP_FOLLOWER;
}

bool raft_group_is_ready_leader(const struct raft_group *g)
{
    return raft_group_role(g) == RAFT_GROUP_LEADER;
}

uint64_t raft_group_term(const struct raft_group *g)
{
    return leader_of(g->world, g->id)->term;
}

const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count)
{
    *count = g->replica_count;
    return g->replicas;
}

const uint32_t *raft_group_voters(const struct raft_group *g, unsigned *count)
{
    *count = g->replica_count - g->learner_count;
    return g->replicas;
}

/* Returns the node's position among the members, or their number if it is none. */
static unsigned member_position(const struct raft_group *g, uint32_t node_id)
{
    unsigned i = 0;
    while (i < g->replica_count && g->replicas[i] != node_id) {
        i++;
    }
    return i;
}

bool raft_group_has_replica(const struct raft_group *g, uint32_t node_id)
{
    return member_position(g, node_id) < g->replica_count;
}

bool raft_group_has_voter(const struct raft_group *g, uint32_t node_id)
{
    return member_position(g, node_id) < g->replica_count - g->learner_count;
}

bool raft_group_replica_is_ready(const struct raft_group *g, uint32_t node_id)
{
    return raft_group_replica_in_sync(g, node_id);
}

uint64_t raft_group_settled_members_index(const struct raft_group *g)
{
    return raft_group_is_ready_leader(g) ? 1 + g->member_changes : 0;
}

static void change_member(struct raft_group *g, enum member_change change, uint32_t node_id)
{
    unsigned at = member_position(g, node_id);
    unsigned voters = g->replica_count - g->learner_count;
    if (change == MEMBER_ADD_LEARNER) {
        g->replicas[g->replica_count++] = node_id;
        g->learner_count++;
    } else if (change == MEMBER_PROMOTE) {
        g->replicas[at] = g->replicas[voters];
        g->replicas[voters] = node_id;
        g->learner_count--;
    } else {
        g->learner_count -= at >= voters;
        g->replica_count--;
        memmove(&g->replicas[at], &g->replicas[at + 1], (g->replica_count - at) * sizeof *g->replicas);
    }
    g->member_changes++;
    g->callbacks->members_changed(g->data);
}

/* Only the metadata log changes its members. A change is committed on all nodes immediately. */
int raft_group_change_member(struct raft_group *g, enum member_change change, uint32_t node_id)
{
    if (g->id != METADATA_GROUP_ID) {
        return ERR_CONFLICT;
    }
    assert_true(raft_group_is_ready_leader(g) && node_id != g->node_id);
    assert_true(raft_group_has_replica(g, node_id) == (change != MEMBER_ADD_LEARNER));
    for (unsigned i = 0; i < g->world->node_count; i++) {
        struct raft_group *other = g->world->nodes[i].metadata_log;
        if (other != NULL) {
            change_member(other, change, node_id);
        }
    }
    return 0;
}

bool raft_group_replica_in_sync(const struct raft_group *g, uint32_t node_id)
{
    return fake_node(g->world, node_id)->is_up && g->world->lagging_node != node_id &&
           g->world->full_node != node_id;
}

void raft_group_expect_replicas(struct raft_group *g, const uint32_t *node_ids, unsigned count)
{
    (void)g, (void)node_ids, (void)count;
}

bool raft_group_replica_can_take_over(const struct raft_group *g, uint32_t node_id)
{
    return raft_group_replica_in_sync(g, node_id);
}

bool raft_group_disk_is_full(const struct raft_group *g)
{
    return g->world->full_node == g->node_id;
}

uint64_t raft_group_applied_index(const struct raft_group *g)
{
    return g->applied;
}

bool raft_group_joined(const struct raft_group *g)
{
    return g->world->wiped_node != g->node_id;
}

bool raft_group_awaits_bootstrap(struct raft_group *g, char *reason, size_t reason_size)
{
    (void)g, (void)reason, (void)reason_size;
    return false;
}

bool raft_group_caught_up(const struct raft_group *g)
{
    if (g->world->electing_node == g->node_id) {
        return false;
    }
    return g->id != METADATA_GROUP_ID || g->applied == g->world->committed;
}

void raft_group_add_backlog(const struct raft_group *g, struct raft_group_backlog *sum)
{
    (void)g;
    (void)sum;
}

int raft_group_failure(const struct raft_group *g, const char **message)
{
    if (message != NULL) {
        *message = "";
    }
    return raft_group_role(g) == RAFT_GROUP_FAILED ? ERR_IO : 0;
}

const char *data_dir_journal_path(const struct data_dir *dir)
{
    (void)dir;
    return "/";
}

bool raft_group_catching_up(const struct raft_group *g)
{
    return g->id != METADATA_GROUP_ID && g->world->catching_up_node == g->node_id;
}

int raft_group_propose(struct raft_group *g, struct proposal *p, const struct slice *batch,
                       void (*cb)(struct proposal *p, int status))
{
    struct fake_world *w = g->world;
    if (!raft_group_is_ready_leader(g)) {
        return ERR_NOT_LEADER;
    }
    assert_true(w->last < FAKE_LOG_MAX);
    batch_stamp(batch->data, (int64_t)w->last, (int32_t)raft_group_term(g));
    w->log[w->last] =
        (struct fake_entry){.batch = slice_ref(*batch), .term = raft_group_term(g), .proposal = p};
    w->last++;
    p->index = w->last;
    p->cb = cb;
    fake_world_commit(w);
    return 0;
}

static void on_transfer(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, transfer_task);
    fake_world_elect(g->world, g->id, g->transfer_target);
    end_transfer(g, 0);
}

static void on_read_confirmed(struct env_timer *timer)
{
    struct read_index_req *req = container_of(timer, struct read_index_req, timer);
    req->cb(req, 0);
}

int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status))
{
    req->cb = cb;
    env_timer_start(&g->world->env.env, &req->timer, 0, on_read_confirmed);
    return 0;
}

int raft_group_transfer(struct raft_group *g, uint32_t node_id, void (*cb)(void *data, int status),
                        void *data)
{
    if (!raft_group_is_ready_leader(g) || g->transferred != NULL) {
        return ERR_NOT_LEADER;
    }
    struct fake_world *w = g->world;
    w->transfers++;
    w->transfers_in_flight++;
    w->transfers_peak =
        w->transfers_in_flight > w->transfers_peak ? w->transfers_in_flight : w->transfers_peak;
    g->transfer_target = node_id;
    g->transferred = cb;
    g->transfer_data = data;
    env_defer(&w->env.env, &g->transfer_task, on_transfer);
    return 0;
}

/* ---- peers ---- */

static const struct consensus *node_of(const struct rpc *rpc)
{
    return container_of(rpc, struct consensus, rpc);
}

uint64_t rpc_session(const struct rpc *rpc)
{
    return rpc->restarts << 8 | node_of(rpc)->node_id;
}

void rpc_add_observer(struct rpc *rpc, struct rpc_observer *observer)
{
    list_push(&rpc->observers, &observer->node);
}

void rpc_remove_observer(struct rpc_observer *observer)
{
    list_remove(&observer->node);
}

void rpc_set_peer(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port, uint64_t version)
{
    (void)rpc, (void)node_id, (void)host, (void)port, (void)version;
}

void rpc_set_fallback_address(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port)
{
    (void)rpc, (void)node_id, (void)host, (void)port;
}

void rpc_remove_peer(struct rpc *rpc, uint32_t node_id)
{
    assert_int_not_equal(node_id, node_of(rpc)->node_id);
}

void rpc_retire_peer(struct rpc *rpc, uint32_t node_id)
{
    assert_int_not_equal(node_id, node_of(rpc)->node_id);
}

void data_dir_save_addresses(struct data_dir *dir, struct data_dir_addresses_req *req,
                             void (*cb)(struct data_dir_addresses_req *req, int status))
{
    (void)dir;
    cb(req, 0);
}

bool rpc_peer_is_up(const struct rpc *rpc, uint32_t node_id)
{
    const struct consensus *c = node_of(rpc);
    return c->is_up && fake_node(c->world, node_id)->is_up && fake_node(c->world, node_id)->cluster != NULL;
}

struct rpc_node_status rpc_peer_status(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc;
    (void)node_id;
    return (struct rpc_node_status){0};
}

/* The fixture disables the balancer, which is the only caller. */
struct log *raft_group_log(const struct raft_group *g)
{
    (void)g;
    abort();
}

uint64_t log_size_bytes(const struct log *log)
{
    (void)log;
    abort();
}

bool consensus_in_sync(const struct consensus *c, uint64_t group, uint32_t node_id)
{
    uint32_t leader = consensus_leader_of(c, group, NULL);
    return leader != 0 && (node_id == leader || rpc_peer_is_up(&c->rpc, node_id));
}

uint32_t consensus_leader_of(const struct consensus *c, uint64_t group, uint64_t *term)
{
    struct fake_leader *leader = leader_of(c->world, group);
    if (term != NULL) {
        *term = leader->term;
    }
    return c->is_up ? leader->node_id : 0;
}

bool consensus_disk_is_full(const struct consensus *c)
{
    return c->world->full_node == c->node_id;
}

void consensus_enable_quiescence(struct consensus *c)
{
    (void)c;
}

void consensus_evict_deleted_groups(struct consensus *c,
                                    bool (*is_deleted)(const void *data, uint64_t raft_group_id),
                                    const void *data)
{
    struct fake_world *w = c->world;
    for (unsigned i = 0; i < w->leader_count; i++) {
        if (is_deleted(data, w->leaders[i].raft_group_id)) {
            c->evicted = w->leaders[i].raft_group_id;
        }
    }
}

/* ---- forwarding ---- */

/* An incoming call. It refers to its request by ticket, because the request may time out before the
 * response. */
struct rpc_call {
    struct fake_world *world;
    uint64_t ticket;
};

static void on_forward_responded(struct env_task *task)
{
    struct fake_forward *f = container_of(task, struct fake_forward, task);
    struct fake_world *w = f->world;
    struct rpc_request *req = f->req;
    struct bytes reply = f->bytes;
    int status = f->status;
    bytes_init(&f->bytes);
    forward_free(f);
    if (w->lose_responses > 0) {
        w->lose_responses--;
        req->cb(req, ERR_CONNECTION_LOST, &(struct rpc_received){0});
    } else {
        req->cb(req, status, &(struct rpc_received){.header = reply.data, .header_size = reply.size});
    }
    bytes_close(&reply);
}

static void on_forward_timeout(struct env_timer *timer)
{
    struct fake_forward *f = container_of(timer, struct fake_forward, timer);
    struct rpc_request *req = f->req;
    forward_free(f);
    req->cb(req, ERR_TIMED_OUT, &(struct rpc_received){0});
}

static void on_forward_arrived(struct env_task *task)
{
    struct fake_forward *f = container_of(task, struct fake_forward, task);
    struct consensus *to = fake_node(f->world, f->to);
    struct bytes request = f->bytes;
    bytes_init(&f->bytes);
    if (f->world->lose_requests > 0 || to->rpc.handlers[f->type] == NULL) {
        f->world->lose_requests -= f->world->lose_requests > 0 ? 1 : 0;
        f->status = ERR_CONNECTION_LOST;
        env_defer(&f->world->env.env, &f->task, on_forward_responded);
    } else {
        struct rpc_call *call = memory_alloc(sizeof *call);
        *call = (struct rpc_call){f->world, f->ticket};
        to->rpc.handlers[f->type](
            to->rpc.handler_data, call,
            &(struct rpc_received){.header = request.data, .header_size = request.size});
    }
    bytes_close(&request);
}

void rpc_set_join_handler(struct rpc *rpc, rpc_join_handler handler, void *data)
{
    (void)rpc; /* The tests call the handler directly. */
    (void)handler;
    (void)data;
}

/* A test passes the address of a struct bytes as the call, and finds the packed response in it. */
void rpc_join_respond(struct rpc_join_call *call, const ProtobufCMessage *response)
{
    struct bytes *out = (struct bytes *)call;
    protobuf_c_message_pack(response, bytes_extend(out, protobuf_c_message_get_packed_size(response)));
}

void rpc_set_request_handler(struct rpc *rpc, enum rpc_request_type type, rpc_request_handler handler,
                             void *data)
{
    rpc->handlers[type] = handler;
    rpc->handler_data = data;
}

static void append_header(struct bytes *out, const struct rpc_body *body)
{
    if (body->header != NULL) {
        protobuf_c_message_pack(body->header,
                                bytes_extend(out, protobuf_c_message_get_packed_size(body->header)));
    } else {
        bytes_append(out, body->packed_header, body->packed_header_size);
    }
}

int rpc_request_send(struct rpc *rpc, struct rpc_request *req, uint32_t node_id, enum rpc_request_type type,
                     const struct rpc_body *body, uint64_t timeout_ms, rpc_response_cb cb)
{
    const struct consensus *c = node_of(rpc);
    if (!rpc_peer_is_up(&c->rpc, node_id)) {
        return ERR_UNREACHABLE;
    }
    struct fake_forward *f = memory_zalloc(sizeof *f);
    f->world = c->world;
    f->req = req;
    f->type = type;
    f->from = c->node_id;
    f->to = node_id;
    c->world->next_ticket++;
    f->ticket = c->world->next_ticket;
    bytes_init(&f->bytes);
    append_header(&f->bytes, body);
    req->cb = cb;
    list_push(&c->world->forwards, &f->node);
    env_defer(&c->world->env.env, &f->task, on_forward_arrived);
    env_timer_start(&c->world->env.env, &f->timer, timeout_ms * 1000000, on_forward_timeout);
    return 0;
}

void rpc_respond(struct rpc_call *call, int status, const struct rpc_body *body)
{
    struct fake_world *w = call->world;
    uint64_t ticket = call->ticket;
    free(call);
    LIST_FOR_EACH (node, &w->forwards) {
        struct fake_forward *f = LIST_ITEM(node, struct fake_forward, node);
        if (f->ticket == ticket) {
            assert_false(f->has_response);
            f->has_response = true;
            f->status = status;
            append_header(&f->bytes, body != NULL ? body : &(struct rpc_body){0});
            env_defer(&w->env.env, &f->task, on_forward_responded);
            return;
        }
    }
}

/* ---- Journal and data directory. Both pointers are really the node's struct consensus. ---- */

void journal_get(const struct journal *j, uint64_t group, struct journal_group *state)
{
    const struct consensus *node = (const struct consensus *)j;
    *state = (struct journal_group){0};
    for (unsigned i = 0; i < node->wiped_count; i++) {
        state->corrupt = state->wiped |= node->wiped[i] == group;
    }
}

uint64_t journal_put_wiped(struct journal *j, uint64_t group)
{
    struct consensus *node = (struct consensus *)j;
    assert_true(node->wiped_count < FAKE_DISK_MAX);
    node->wiped[node->wiped_count++] = group;
    return node->wiped_count;
}

uint64_t journal_delete_group(struct journal *j, uint64_t group)
{
    (void)j, (void)group;
    return 0;
}

uint64_t journal_put_hard_state(struct journal *j, uint64_t group, uint64_t term, uint64_t vote)
{
    (void)j, (void)group, (void)term, (void)vote;
    return 0;
}

uint64_t journal_put_members(struct journal *j, uint64_t group, struct journal_members members)
{
    (void)j, (void)group, (void)members;
    return 0;
}

void journal_wait(struct journal *j, struct journal_wait *wait, uint64_t sequence,
                  void (*cb)(struct journal_wait *wait, int status))
{
    (void)j, (void)sequence;
    cb(wait, 0);
}

void journal_wait_cancel(struct journal_wait *wait)
{
    (void)wait;
}

void journal_each(const struct journal *j, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    (void)j;
    (void)each;
    (void)data;
}

void data_dir_group_path(const struct data_dir *dir, uint64_t group, char *out, size_t out_size)
{
    (void)dir;
    (void)snprintf(out, out_size, "%016llx", (unsigned long long)group);
}

int data_dir_each_group(struct data_dir *dir, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    const struct consensus *node = (const struct consensus *)dir;
    for (unsigned i = 0; i < node->disk_count; i++) {
        each(data, node->disk[i]);
    }
    return 0;
}

/* ---- feature levels: all nodes stay at level 1. tests/unit/app/test_upgrade.c covers the others. ---- */

void rpc_set_feature_levels(struct rpc *rpc, struct feature_range levels)
{
    assert_int_equal(levels.min, node_of(rpc)->world->feature_level);
}

uint32_t rpc_peer_max_feature_level(const struct rpc *rpc, uint32_t node_id)
{
    return rpc_peer_is_up(rpc, node_id) ? node_of(rpc)->world->feature_level : 0;
}

uint32_t data_dir_feature_level(const struct data_dir *dir)
{
    return ((const struct consensus *)dir)->world->feature_level;
}

void data_dir_raise_feature_level(struct data_dir *dir, struct data_dir_level_req *req,
                                  void (*cb)(struct data_dir_level_req *req, int status))
{
    (void)dir, (void)req, (void)cb;
    fail();
}

bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes)
{
    (void)retained_bytes;
    assert_true(g->world->feature_level >= FEATURE_METADATA_TRIMMING);
    return false;
}

void raft_group_fail(struct raft_group *g, int status, const char *message)
{
    (void)g;
    fail_msg("%s: %s", error_name(status), message);
}

/* ---- recovery from a lost majority, which tests/unit/app/test_recover.c tests with real nodes ---- */

bool raft_group_position(const struct raft_group *g, struct raft_group_position *position)
{
    (void)g, (void)position;
    return false;
}

void raft_group_freeze(struct raft_group *g, uint64_t duration_ms)
{
    (void)g, (void)duration_ms;
}

int raft_group_take_over(struct raft_group *g, const struct raft_group_takeover *takeover)
{
    (void)g, (void)takeover;
    return ERR_CONFLICT;
}

void raft_group_each_unapplied(const struct raft_group *g,
                               void (*each)(void *data, const struct slice *batch), void *data)
{
    (void)g, (void)each, (void)data;
}
