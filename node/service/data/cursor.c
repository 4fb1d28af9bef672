/* Implements cursors with a partition watcher and one read at a time; see cursor.h. */
#include "node/service/data/cursor.h"
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/env/turn_queue.h"
#include "node/partition/overtaking.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "node/rpc/access_order.h"
#include "node/service/partition_router.h"
#include "node/service/service.h"
#include "node/session/access.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct cursor {
    struct partition_call call;
    const struct cursor_callbacks *callbacks;
    void *data;
    struct cursor_position position;
    /* Set only while the replica is watched. The watcher is notified before the replica stops, so the pointer
     * never dangles. */
    struct partition *partition;
    struct partition_watcher watcher;
    struct access_observer observer; /* Added while the replica is watched. */
    struct fetch_req fetch;
    struct bucket_wait bucket_wait; /* The cursor is not readable meanwhile, so it holds no memory. */
    bool opening;
    bool reading;
    bool closed; /* If true, the callback of the pending open or read frees the cursor. */
};

static void stop_watching(struct cursor *c)
{
    if (c->partition == NULL)
        return;
    partition_unwatch(&c->watcher);
    bucket_wait_stop(&c->bucket_wait);
    access_remove_observer(&c->observer);
    c->partition = NULL;
}

static void fail(struct cursor *c, int status)
{
    if (status == ERR_OFFSET_OUT_OF_RANGE && c->partition != NULL)
        partition_note_overtaken(c->partition, c->call.session->id, c->position.next_offset);
    stop_watching(c);
    c->position.route = partition_router_route(c->call.service, c->call.raft_group_id);
    c->callbacks->failed(c->data, status);
}

static int64_t readable_end(const struct cursor *c, const struct partition *partition)
{
    return partition_readable_end(partition, c->fetch.isolation);
}

static void on_watch(struct partition_watcher *w, int status)
{
    struct cursor *c = container_of(w, struct cursor, watcher);
    if (status != 0)
        fail(c, status);
    else if (c->position.next_offset < readable_end(c, c->partition))
        c->callbacks->readable(c->data);
}

static int check_access(struct cursor *c)
{
    if (env_sabotaged(c->call.service->env, SABOTAGE_REVOCATION_IGNORED))
        return 0;
    return partition_router_authorize(c->call.session, &c->call.id, &c->call.access);
}

static void on_access_changed(struct access_observer *observer)
{
    struct cursor *c = container_of(observer, struct cursor, observer);
    int denial = check_access(c);
    if (denial != 0)
        fail(c, denial);
    else if (cursor_is_readable(c))
        c->callbacks->readable(c->data);
}

/* ---- opening and closing ---- */

static int start_watching(struct cursor *c)
{
    struct partition *partition = partition_router_replica(&c->call);
    if (partition == NULL)
        return ERR_NOT_LEADER;
    int status = check_access(c); /* The observer would miss a change since the call was routed. */
    if (status != 0)
        return status;
    c->position.readable_end = readable_end(c, partition);
    c->position.log_start_offset = partition_start_offset(partition);
    c->position.skips = partition_skips(partition);
    if (partition_has_overtaken(partition, c->position.next_offset)) {
        partition_note_overtaken(partition, c->call.session->id, c->position.next_offset);
        return ERR_OFFSET_OUT_OF_RANGE;
    }
    status = partition_watch(partition, &c->watcher, on_watch);
    if (status != 0) {
        c->call.route = partition_router_route(c->call.service, c->call.raft_group_id);
        return status;
    }
    c->partition = partition;
    c->observer.changed = on_access_changed;
    access_add_observer(&c->call.service->sessions, &c->observer);
    return 0;
}

static void on_routed(struct partition_call *call, int status)
{
    struct cursor *c = container_of(call, struct cursor, call);
    c->opening = false;
    if (c->closed) {
        free(c);
        return;
    }
    if (status == 0)
        status = start_watching(c);
    c->position.route = call->route;
    c->callbacks->opened(c->data, status);
}

struct cursor *cursor_open(const struct session *session, struct partition_id id, int64_t offset,
                           bool read_committed, const struct cursor_callbacks *callbacks, void *data)
{
    static const struct partition_call_ops ops = {.operation = ACL_READ, .done = on_routed};
    struct cursor *c = memory_zalloc(sizeof(*c));
    c->callbacks = callbacks;
    c->data = data;
    c->position.next_offset = offset;
    c->fetch.isolation = (struct isolation){.read_committed = read_committed, .is_filtered = true};
    c->fetch.source.skips_bucket = true;
    c->opening = true;
    partition_call_init(&c->call, id);
    partition_router_start(&c->call, session, &ops);
    return c;
}

void cursor_close(struct cursor *c)
{
    c->closed = true;
    stop_watching(c);
    if (c->opening)
        partition_router_cancel(&c->call);
    else if (c->reading)
        partition_fetch_cancel(&c->fetch);
    else
        free(c);
}

/* ---- reading ---- */

const struct cursor_position *cursor_position(const struct cursor *c)
{
    return &c->position;
}

/* A cursor between the readable end and the log end offset is not readable yet. A cursor beyond the log end
 * counts as readable, so that the read reports the error. */
bool cursor_is_readable(const struct cursor *c)
{
    int64_t offset = c->position.next_offset;
    return c->partition != NULL && !c->reading && !c->bucket_wait.is_pending &&
           !rpc_access_is_behind(c->call.service->rpc) &&
           (offset < readable_end(c, c->partition) || offset > partition_end_offset(c->partition));
}

static void drop_records(struct fetch_req *fetch)
{
    for (unsigned i = 0; i < fetch->read.n; i++)
        slice_unref(&fetch->read.slices[i]);
}

static void on_bucket(struct bucket_wait *w)
{
    struct cursor *c = container_of(w, struct cursor, bucket_wait);
    c->callbacks->readable(c->data);
}

static void on_read(struct fetch_req *fetch, int status)
{
    struct cursor *c = container_of(fetch, struct cursor, fetch);
    c->reading = false;
    if (c->closed) {
        free(c); /* A canceled read has no slices to release. */
        return;
    }
    /* The observer may be notified later than the ACLs change, so check before every delivery. */
    int denial = status == 0 ? check_access(c) : 0;
    if (denial != 0) {
        drop_records(fetch);
        fail(c, denial);
        return;
    }
    c->position.readable_end = fetch->readable_end;
    c->position.log_start_offset = fetch->start_offset;
    if (status == 0 && fetch->source.needs_bucket && c->partition != NULL)
        status = partition_await_bucket(c->partition, &c->bucket_wait, c->position.next_offset, on_bucket);
    if (status < 0) {
        fail(c, status);
        return;
    }
    if (fetch->read.size > 0 &&
        (session_is_overdrawn(c->call.session) || rpc_access_is_behind(c->call.service->rpc))) {
        drop_records(fetch);
        c->callbacks->read(
            c->data, &(struct cursor_records){.throttle_ms = session_turn_ms(c->call.session, QUOTA_FETCH)});
        return;
    }
    c->position.next_offset = fetch->read.next_offset;
    const struct cursor_records records = {
        .chunks = fetch->read.slices,
        .chunk_count = fetch->read.n,
        .size_bytes = fetch->read.size,
        .throttle_ms = session_charge(c->call.session, QUOTA_FETCH, fetch->read.size)};
    c->callbacks->read(c->data, &records);
}

static size_t limit_read(struct fetch_req *fetch, size_t wanted_bytes)
{
    const struct cursor *c = container_of(fetch, struct cursor, fetch);
    return c->closed ? wanted_bytes : c->callbacks->limit_read(c->data, wanted_bytes);
}

void cursor_read(struct cursor *c, size_t max_bytes)
{
    ASSERT(c->partition != NULL && !c->reading);
    c->reading = true;
    c->fetch.read.owner = turn_owner_of(c->call.session->account);
    partition_fetch(c->partition, &c->fetch, c->position.next_offset, max_bytes, limit_read, on_read);
}
