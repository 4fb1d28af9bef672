/* Replaces node/consensus, and implements the clock and the controls of fake_consensus.h. */
#include "tests/unit/cluster/fake_consensus.h"
#include "node/consensus/image.h"
#include "node/consensus/replica_progress.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* ---- the clock ---- */

static uint64_t now_ns(struct env *env)
{
    return ((struct fake_env *)env)->now_ns;
}

static int64_t wall_us(struct env *env)
{
    return (int64_t)(now_ns(env) / 1000);
}

static int64_t uptime_ms(struct env *env)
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
    .uptime_ms = uptime_ms,
    .wall_us = wall_us,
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
    (void)env_run_timers(&w->env.env.timers, w->env.now_ns);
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
    for (unsigned i = 0; i < nodes; i++) {
        w->nodes[i] = (struct consensus){.world = w, .node_id = i + 1, .is_up = true};
        list_init(&w->nodes[i].rpc.observers);
    }
}

void fake_world_close(struct fake_world *w)
{
    fake_rpc_cancel_all(w);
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

void fake_world_set_up(struct fake_world *w, uint32_t node_id, bool up)
{
    fake_node(w, node_id)->is_up = up;
    if (!up) {
        fake_rpc_disconnect(w, node_id);
        for (unsigned i = 0; i < w->leader_count; i++) {
            if (w->leaders[i].node_id == node_id) {
                fake_world_elect(w, w->leaders[i].raft_group_id, 0);
            }
        }
    }
    fake_rpc_notify_observers(w, node_id);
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
    g->callbacks->failed(g->data, &(struct error){.code = status, .message = "injected by the test"});
}

/* ---- Raft groups ---- */

struct raft_group *fake_group_create(struct fake_world *w, uint32_t node_id,
                                     const struct partition_meta *partition)
{
    struct raft_group *g = memory_zalloc(sizeof *g);
    list_init(&g->reads);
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
        env_task_stop(&g->world->env.env, &g->transfer_task);
        cb(g->transfer_data, status);
    }
}

void fake_group_destroy(struct raft_group *g)
{
    end_transfer(g, ERR_CANCELED);
    env_task_stop(&g->world->env.env, &g->task);
    free(g);
}

static void on_opened(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, task);
    void (*opened)(void *data, struct raft_group *group, const struct error *error) = g->opened;
    g->opened = NULL;
    if (g->world->fail_opens > 0) {
        g->world->fail_opens--;
        opened(g->data, g, &(struct error){.code = ERR_NO_SPACE, .message = "injected by the test"});
        return;
    }
    assert_int_equal(g->callbacks->restore(g->data, NULL, 0, 0), 0);
    opened(g->data, g, NULL);
    fake_world_commit(g->world);
    notify_metadata_roles(g->world);
}

int raft_group_open(struct consensus *c, const struct raft_group_options *options, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, const struct error *error))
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
    while (!list_empty(&g->reads)) {
        struct read_index_req *req = LIST_ITEM(list_first(&g->reads), struct read_index_req, node);
        list_remove(&req->node);
        env_timer_stop(&g->world->env.env, &req->timer);
        req->cb(req, ERR_NOT_LEADER);
    }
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
    (void)node_ids, (void)count;
    g->world->placements += g->id != METADATA_GROUP_ID;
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

uint64_t raft_group_commit_index(const struct raft_group *g)
{
    return g->applied;
}

uint32_t raft_group_leader(const struct raft_group *g)
{
    return leader_of(g->world, g->id)->node_id;
}

struct replica_progress raft_group_replica_progress(const struct raft_group *g, uint32_t node_id)
{
    (void)node_id;
    return (struct replica_progress){.last_index = g->applied};
}

bool raft_group_joined(const struct raft_group *g)
{
    return g->world->wiped_node != g->node_id;
}

uint32_t raft_group_awaited_voter(const struct raft_group *g)
{
    (void)g;
    return 0;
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
    end_transfer(g, 0); /* A real leader, too, steps down before it learns of its successor. */
    fake_world_elect(g->world, g->id, g->transfer_target);
}

static void on_read_confirmed(struct env_timer *timer)
{
    struct read_index_req *req = container_of(timer, struct read_index_req, timer);
    list_remove(&req->node);
    req->cb(req, 0);
}

int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status))
{
    req->cb = cb;
    list_push(&g->reads, &req->node);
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

/* The fixture disables the balancer, which is the only caller. */
struct log *raft_group_log(const struct raft_group *g)
{
    (void)g;
    abort();
}

int64_t log_end_offset(const struct log *log)
{
    (void)log;
    abort();
}

uint64_t log_size_bytes(const struct log *log)
{
    (void)log;
    abort();
}

uint64_t consensus_usual_silence_ms(const struct consensus *c, uint32_t node_id)
{
    (void)c, (void)node_id;
    return 0;
}

bool consensus_has_forked_since_start(const struct consensus *c)
{
    (void)c;
    return false;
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

bool consensus_disk_is_full(struct consensus *c)
{
    return c->world->full_node == c->node_id;
}

void consensus_set_disk_latency(struct consensus *c, uint64_t latency_us, bool is_slow)
{
    (void)c, (void)latency_us, (void)is_slow;
}

void consensus_set_gate(struct consensus *c, int (*gate)(void *data, uint64_t raft_group_id), void *data)
{
    (void)c, (void)gate, (void)data;
}

struct raft_group *consensus_running_group(const struct consensus *c, uint64_t raft_group_id)
{
    return raft_group_id == METADATA_GROUP_ID ? c->metadata_log : NULL;
}

bool consensus_disk_is_slow(const struct consensus *c, uint32_t node_id)
{
    (void)c, (void)node_id;
    return false;
}

bool raft_group_can_avoid_slow_disk(const struct raft_group *g)
{
    (void)g;
    return false;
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

/* Only nodes with a key for secrets call these two. */
int raft_group_propose_compact(struct raft_group *g, struct proposal *p, const struct batch_compact *command,
                               void (*cb)(struct proposal *p, int status))
{
    (void)g, (void)p, (void)command, (void)cb;
    abort();
}

int64_t raft_group_trim(struct raft_group *g, int64_t offset)
{
    (void)g, (void)offset;
    abort();
}

bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes)
{
    (void)retained_bytes;
    (void)g;
    return false;
}

void raft_group_fail(struct raft_group *g, int status, const char *format, ...)
{
    (void)g;
    fail_msg("%s: %s", error_name(status), format);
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

bool consensus_peer_is_loading(const struct consensus *c, uint32_t node_id, uint64_t raft_group_id)
{
    (void)c;
    (void)raft_group_id;
    (void)node_id;
    return false;
}

uint64_t consensus_reported_silence_ms(const struct consensus *c, uint32_t node_id)
{
    (void)c, (void)node_id;
    return 0;
}
