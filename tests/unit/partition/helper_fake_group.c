/* Implements the fake Raft group and the fake cluster, data directory and journal functions. */
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/clock/wall_steps.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/replicas/leadership.h"
#include "node/consensus/full_follower.h"
#include "node/consensus/image.h"
#include "tests/unit/partition/helper_partition.h"

#include "node/cluster/role/role.h"
#include "proto/util/memory.h"
#include "tests/unit/new_metadata.h"
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

/* The faked functions reach the test's state by casting their opaque arguments. A consensus, cluster or
 * journal pointer is really the fixture, and a raft_group or log pointer is really a fake_group. */
static struct fake_group *of_group(const struct raft_group *g)
{
    return (struct fake_group *)g;
}

/* ---- the Raft group ---- */

static void on_open(struct env_task *task)
{
    struct fake_group *g = container_of(task, struct fake_group, open_task);
    if (g->open_status == 0) {
        g->callbacks->restore(g->data, NULL, 0, 0);
        g->open = true;
    }
    const struct error error = {.code = g->open_status, .message = "injected by the test"};
    g->opened(g->data, (struct raft_group *)g, error.code != 0 ? &error : NULL);
}

int raft_group_open(struct consensus *c, const struct raft_group_options *options, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, const struct error *error))
{
    struct fixture *f = (struct fixture *)c;
    if (f->cluster.open_status != 0)
        return f->cluster.open_status;
    struct fake_group *g = memory_zalloc(sizeof *g);
    g->env = &f->env;
    g->callbacks = options->callbacks;
    g->data = options->data;
    g->raft_group_id = options->raft_group_id;
    g->replicas = options->replica_count;
    g->in_sync = options->replica_count;
    g->opened = cb;
    g->open_status = f->cluster.opened_status;
    f->group = g;
    *group = (struct raft_group *)g;
    env_defer(&g->env->env, &g->open_task, on_open);
    return 0;
}

static void end_proposals(struct fake_group *g)
{
    for (unsigned i = g->committed; i < g->count; i++) {
        struct proposal *proposal = g->batches[i].proposal;
        g->batches[i].proposal = NULL;
        if (proposal != NULL)
            proposal->cb(proposal, ERR_OUTCOME_UNKNOWN);
    }
}

static void on_close(struct env_task *task)
{
    struct fake_group *g = container_of(task, struct fake_group, close_task);
    end_proposals(g);
    if (g->read_index != NULL)
        g->read_index->cb(g->read_index, ERR_CANCELED);
    assert(g->read_count == 0 && g->find_count == 0 && g->range == NULL);
    env_task_stop(&g->env->env, &g->read_task);
    env_task_stop(&g->env->env, &g->find_task);
    for (unsigned i = 0; i < g->count; i++)
        slice_unref(&g->batches[i].bytes);
    void (*closed)(void *data) = g->closed;
    void *data = g->closed_data;
    free(g);
    closed(data);
}

void raft_group_close(struct raft_group *group, bool clean, void (*closed)(void *data), void *data)
{
    struct fake_group *g = of_group(group);
    g->closed = closed;
    g->closed_data = data;
    g->closed_clean = clean;
    g->open = false;
    g->read_status = ERR_CANCELED;
    g->range_status = ERR_CANCELED;
    env_defer(&g->env->env, &g->close_task, on_close);
}

struct raft_group *consensus_running_group(const struct consensus *c, uint64_t id)
{
    const struct partition *p = broker_partition(((const struct fixture *)c)->broker, id);
    return p != NULL ? partition_group(p) : NULL;
}

void consensus_each_running_group(struct consensus *c, void (*each)(void *data, struct raft_group *g),
                                  void *data)
{
    struct raft_group *g = consensus_running_group(c, ((struct fixture *)c)->meta.raft_group_id);
    if (g != NULL)
        each(data, g);
}

uint64_t raft_group_id(const struct raft_group *g)
{
    return of_group(g)->raft_group_id;
}
struct log *raft_group_log(const struct raft_group *g)
{
    return (struct log *)g;
}
bool raft_group_is_ready_leader(const struct raft_group *g)
{
    return of_group(g)->ready;
}
uint64_t raft_group_term(const struct raft_group *g)
{
    return of_group(g)->term;
}
uint64_t raft_group_snapshot_index(const struct raft_group *g)
{
    (void)g;
    return 0; /* These tests never compact the log. */
}
unsigned raft_group_in_sync_count(const struct raft_group *g)
{
    return of_group(g)->in_sync;
}
bool raft_group_under_replicated(const struct raft_group *g)
{
    return raft_group_is_ready_leader(g) && of_group(g)->in_sync < of_group(g)->replicas;
}
const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count)
{
    *count = of_group(g)->replicas;
    return NULL;
}

const uint32_t *raft_group_voters(const struct raft_group *g, unsigned *count)
{
    static const uint32_t ids[] = {1, 2, 3, 4, 5, 6, 7};
    *count = of_group(g)->replicas;
    return ids;
}

bool raft_group_disk_is_full(const struct raft_group *g)
{
    return of_group(g)->disk_is_full;
}

bool raft_group_has_full_replica(const struct raft_group *g)
{
    return raft_group_disk_is_full(g);
}

struct slice raft_group_blocked_state(const struct raft_group *g)
{
    (void)g;
    return slice_none();
}

bool raft_group_lacks_space(const struct raft_group *g, enum disk_space level)
{
    return of_group(g)->disk_space >= level;
}

uint64_t raft_group_applied_index(const struct raft_group *g)
{
    return of_group(g)->committed;
}

size_t raft_group_inflight_bytes(const struct raft_group *group)
{
    const struct fake_group *g = of_group(group);
    size_t size = 0;
    for (unsigned i = g->committed; i < g->count; i++)
        size += g->batches[i].bytes.size;
    return size;
}

static int64_t end_offset(const struct fake_group *g)
{
    return g->count > 0 ? batch_next_offset(&g->batches[g->count - 1].header) : 0;
}

int64_t log_end_offset(const struct log *log)
{
    return end_offset((const struct fake_group *)log);
}

uint64_t log_last_term(const struct log *log)
{
    return ((const struct fake_group *)log)->term;
}

void raft_group_check_next_offset(struct raft_group *g)
{
    (void)g;
}

static int propose_status(const struct fake_group *g)
{
    return g->propose_error != 0 || g->ready ? g->propose_error : ERR_NOT_LEADER;
}

/* Appends the batch to the log and takes ownership of its reference. */
static void add_batch(struct fake_group *g, struct proposal *p, struct slice batch)
{
    assert(g->count < FAKE_BATCHES_MAX);
    struct fake_batch *b = &g->batches[g->count];
    p->base_offset = end_offset(g);
    batch_stamp(batch.data, p->base_offset, (int32_t)g->term);
    int status = batch_header_decode(batch.data, batch.size, batch.size, &b->header);
    assert(status == 0);
    assert(batch_crc_ok(batch.data, &b->header));
    b->bytes = batch;
    b->proposal = p;
    b->stored = false;
    g->count++;
}

int64_t raft_group_next_offset(const struct raft_group *group)
{
    return end_offset((const struct fake_group *)group);
}

int raft_group_propose(struct raft_group *group, struct proposal *p, const struct slice *batch,
                       void (*cb)(struct proposal *p, int status))
{
    struct fake_group *g = of_group(group);
    int status = propose_status(g);
    p->cb = cb;
    if (status == 0)
        add_batch(g, p, slice_ref(*batch));
    return status;
}

int raft_group_propose_command(struct raft_group *group, struct proposal *p, enum batch_control_type type,
                               int64_t offset, void (*cb)(struct proposal *p, int status))
{
    struct fake_group *g = of_group(group);
    int status = propose_status(g);
    struct bytes encoded;
    bytes_init(&encoded);
    batch_command_encode(&encoded, type, g->count + 1, g->term, end_offset(g), offset);
    p->stored = NULL;
    p->cb = cb;
    if (status == 0)
        add_batch(g, p, slice_copy(encoded.data, encoded.size));
    bytes_close(&encoded);
    return status;
}

bool raft_group_is_readable_follower(const struct raft_group *group)
{
    (void)group;
    return false;
}

int raft_group_check_proposal(const struct raft_group *group, size_t size)
{
    (void)size;
    return propose_status(of_group(group));
}

int raft_group_propose_state(struct raft_group *group, struct proposal *p, const void *entry, size_t size,
                             void (*cb)(struct proposal *p, int status))
{
    struct fake_group *g = of_group(group);
    int status = propose_status(g);
    if (status != 0 && status != ERR_OVERLOADED)
        return status;
    struct bytes encoded;
    bytes_init(&encoded);
    batch_control_encode(&encoded, &(struct batch_control){.type = BATCH_CONTROL_STATE,
                                                           .index = g->count + 1,
                                                           .term = g->term,
                                                           .next_offset = end_offset(g),
                                                           .payload = entry,
                                                           .payload_size = size});
    p->cb = cb;
    add_batch(g, p, slice_copy(encoded.data, encoded.size));
    bytes_close(&encoded);
    return 0;
}

uint64_t raft_group_durable_snapshot_index(struct raft_group *g)
{
    return raft_group_snapshot_index(g);
}

bool raft_group_secure_snapshot(struct raft_group *g, uint64_t index)
{
    (void)g, (void)index;
    return false;
}

int raft_group_failure(const struct raft_group *g, const char **message)
{
    (void)message;
    return of_group(g)->failed_status;
}

void raft_group_fail(struct raft_group *group, int status, const char *format, ...)
{
    (void)format;
    of_group(group)->failed_status = status;
    of_group(group)->ready = false;
}

void raft_group_reject_entry(struct raft_group *group, uint64_t index, int status)
{
    (void)index;
    raft_group_fail(group, status, "a rejected entry");
}

int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status))
{
    assert(of_group(g)->read_index == NULL);
    req->cb = cb;
    of_group(g)->read_index = req;
    return 0;
}

void consensus_count_loading(struct consensus *c, uint64_t raft_group_id, int change)
{
    (void)c, (void)raft_group_id, (void)change;
}

int64_t raft_group_trim(struct raft_group *group, int64_t offset)
{
    struct fake_group *g = of_group(group);
    g->start_offset = offset;
    return offset;
}

bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes)
{
    (void)g, (void)retained_bytes;
    return false;
}

/* ---- steps that a test triggers ---- */

void fake_group_store(struct fake_group *g, unsigned n)
{
    for (unsigned i = 0; i < g->count && n > 0; i++) {
        struct fake_batch *b = &g->batches[i];
        if (b->stored)
            continue;
        b->stored = true;
        n--;
        if (b->proposal != NULL && b->proposal->stored != NULL)
            b->proposal->stored(b->proposal);
    }
}

static void apply(struct fake_group *g, uint64_t index, const struct fake_batch *b)
{
    struct batch_control control;
    if (!batch_is_control(&b->header)) {
        g->callbacks->apply(g->data, index, &b->header, &b->bytes);
        return;
    }
    int status = batch_control_decode(b->bytes.data, b->bytes.size, &control);
    assert(status == 0 && batch_control_is_command(control.type));
    if (control.type == BATCH_CONTROL_STATE)
        g->callbacks->state(g->data, index, control.payload, control.payload_size);
    else
        g->callbacks->command(g->data, control.type, control.offset);
}

void fake_group_commit(struct fake_group *g, unsigned n)
{
    for (; n > 0 && g->committed < g->count; n--) {
        unsigned at = g->committed++;
        struct fake_batch *b = &g->batches[at];
        if (!b->stored && b->proposal != NULL && b->proposal->stored != NULL)
            b->proposal->stored(b->proposal);
        b->stored = true;
        apply(g, at + 1, b);
        struct proposal *proposal = b->proposal;
        b->proposal = NULL;
        if (proposal != NULL)
            proposal->cb(proposal, 0);
    }
}

void fake_group_lose(struct fake_group *g, uint32_t leader, unsigned keep)
{
    g->ready = false;
    g->leader = leader;
    g->term++;
    end_proposals(g);
    while (g->count > g->committed + keep)
        slice_unref(&g->batches[--g->count].bytes);
    g->callbacks->role_changed(g->data, RAFT_GROUP_FOLLOWER, g->term, false);
}

void fake_group_lead(struct fake_group *g)
{
    g->term++;
    g->leader = FAKE_SELF;
    g->callbacks->role_changed(g->data, RAFT_GROUP_LEADER, g->term, false);
    fake_group_commit(g, FAKE_BATCHES_MAX);
    g->ready = true;
    g->callbacks->role_changed(g->data, RAFT_GROUP_LEADER, g->term, true);
}

/* ---- cluster, data directory, journal ---- */

struct journal_scrub journal_get_scrub(const struct journal *j)
{
    return ((const struct fixture *)j)->cluster.scrub;
}

void journal_put_scrub_lazy(struct journal *j, struct journal_scrub scrub)
{
    ((struct fixture *)j)->cluster.scrub = scrub;
}

uint64_t journal_put_wiped(struct journal *j, uint64_t raft_group_id)
{
    ((struct fixture *)j)->cluster.wiped_group_id = raft_group_id;
    return 1;
}

bool journal_waits_for_space(const struct journal *j)
{
    return ((const struct fixture *)j)->cluster.is_journal_full;
}

void journal_wait(struct journal *j, struct journal_wait *wait, uint64_t sequence,
                  void (*cb)(struct journal_wait *wait, int status))
{
    (void)sequence;
    if (!journal_waits_for_space(j))
        cb(wait, 0);
}

void journal_wait_stop(struct journal_wait *wait)
{
    (void)wait;
}

void cluster_replica_started(struct cluster *c, uint64_t raft_group_id, int status)
{
    struct fixture *f = (struct fixture *)c;
    assert_int_equal(raft_group_id, f->meta.raft_group_id);
    f->cluster.started++;
    f->cluster.started_status = status;
}

int64_t loss_offset_jump(const struct cluster *c)
{
    (void)c;
    return 0;
}

void cluster_replica_stopped(struct cluster *c, uint64_t raft_group_id)
{
    struct fixture *f = (struct fixture *)c;
    assert_int_equal(raft_group_id, f->meta.raft_group_id);
    f->cluster.stopped++;
    f->group = NULL;
}

void cluster_replica_erased(struct cluster *c, uint64_t raft_group_id)
{
    ((struct fixture *)c)->cluster.erased_group_id = raft_group_id;
}

void cluster_replica_members_changed(struct cluster *c, uint64_t raft_group_id)
{
    (void)c, (void)raft_group_id;
}

void cluster_replica_failed(struct cluster *c, uint64_t raft_group_id)
{
    struct fixture *f = (struct fixture *)c;
    assert_int_equal(raft_group_id, f->meta.raft_group_id);
    f->cluster.failed++;
}

unsigned cluster_peer_count(const struct cluster *c)
{
    (void)c;
    return 2;
}

uint32_t cluster_self(const struct cluster *c)
{
    (void)c;
    return FAKE_SELF;
}

const struct metadata *cluster_metadata(const struct cluster *c)
{
    static struct metadata *empty;
    (void)c;
    if (empty == NULL)
        empty = new_metadata();
    return empty;
}

int64_t cluster_time_ms(const struct cluster *c)
{
    return ((const struct fixture *)c)->env.wall_ms;
}

const char *cluster_write_rejection(const struct cluster *c)
{
    (void)c;
    return NULL;
}

void cluster_yield_leadership(struct cluster *c, uint64_t raft_group_id)
{
    (void)c, (void)raft_group_id;
}

bool cluster_is_active(const struct cluster *c)
{
    (void)c;
    return true;
}

int64_t cluster_paused_ms(const struct cluster *c)
{
    (void)c;
    return INT64_MAX;
}

int64_t cluster_restored_producer_id(const struct cluster *c)
{
    (void)c;
    return 0;
}

int64_t cluster_time_lead_ms(const struct cluster *c)
{
    (void)c;
    return 0;
}

int64_t cluster_wall_ms(const struct cluster *c)
{
    return cluster_time_ms(c);
}

const struct wall_steps *cluster_wall_steps(const struct cluster *c)
{
    static const struct wall_steps none;
    (void)c;
    return &none;
}

bool cluster_clock_trusted(const struct cluster *c)
{
    return !((const struct fixture *)c)->cluster.clock_untrusted;
}

bool cluster_time_is_agreed(const struct cluster *c)
{
    return cluster_clock_trusted(c);
}

bool cluster_metadata_current(const struct cluster *c)
{
    return !((const struct fixture *)c)->cluster.is_behind;
}

uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch)
{
    const struct fixture *f = (const struct fixture *)c;
    (void)raft_group_id;
    *leader_epoch = f->group != NULL ? (int32_t)f->group->term : -1;
    return f->group != NULL ? f->group->leader : 0;
}

void data_dir_group_path(const struct data_dir *dir, uint64_t raft_group_id, char *out, size_t out_size)
{
    (void)dir;
    snprintf(out, out_size, "data/groups/%llu", (unsigned long long)raft_group_id);
}
