/* Tracks the messages that a client has not acknowledged, so that it gets a last attempt alone
 * (proto/queue/attempts.h). The service can ensure that only within one receive, and a client fills its batch
 * with several. Any connection at any node can acknowledge a message, so the queue's leader is asked before a
 * client has to wait.
 */
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/service/queues/consume/lease_set.h"
#include "node/service/queues/inspect/inspect.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { KEPT_MAX_MS = 5 * 60 * 1000, RANGES_MAX = 1024, CHECK_TIMEOUT_MS = 1000 };

struct unacked {
    struct list node;
    uint64_t queue_id;
    struct lease_set offsets;
    uint64_t until_ns;
    bool is_blocking;
    struct check *check; /* NULL unless one is pending. */
    uint64_t checked_ns; /* The start of the last check that has not released the client. */
};

/* Asks for the first unsettled message of one range. */
struct check {
    struct inspect_req req;
    struct scan scan;
    struct jetstream_client *client;
    struct unacked *entry; /* NULL if it has been removed. */
    struct lease_range range;
    uint64_t start_ns;
    int64_t released_end; /* The client does not hold the range's messages below it. -1 without a message. */
    bool is_held;
};

static uint64_t now_ns(const struct jetstream_client *client)
{
    return env_now_ns(client->session->service->env);
}

static void remove_entry(struct jetstream_client *client, struct unacked *u)
{
    if (u->check != NULL) {
        u->check->entry = NULL;
        async_cancel(&u->check->req.async);
    }
    id_map_remove(&client->unacked_by_queue, u->queue_id);
    list_remove(&u->node);
    lease_set_clear(&u->offsets);
    free(u);
}

static struct unacked *oldest_entry(const struct jetstream_client *client)
{
    return list_empty(&client->unacked) ? NULL
                                        : LIST_ITEM(list_first(&client->unacked), struct unacked, node);
}

static struct unacked *find_entry(struct jetstream_client *client, uint64_t queue_id)
{
    struct unacked *u = id_map_find(&client->unacked_by_queue, queue_id);
    if (u == NULL || u->until_ns > now_ns(client))
        return u;
    remove_entry(client, u);
    return NULL;
}

static struct unacked *add_entry(struct jetstream_client *client, uint64_t queue_id)
{
    struct unacked *u;
    while ((u = oldest_entry(client)) != NULL && u->until_ns <= now_ns(client))
        remove_entry(client, u);
    u = memory_zalloc(sizeof *u);
    u->queue_id = queue_id;
    list_init(&u->node);
    id_map_add(&client->unacked_by_queue, queue_id, u);
    return u;
}

bool js_unacked_admit(struct jetstream_client *client, uint64_t queue_id, const struct delivery *d)
{
    if (d->ref.delivery > 1)
        js_unacked_remove(client, queue_id, d->ref.offset);
    struct unacked *u = find_entry(client, queue_id);
    if (u != NULL)
        u->is_blocking |= d->is_alone;
    return u == NULL || !u->is_blocking;
}

void js_unacked_add(struct jetstream_client *client, uint64_t queue_id, const struct delivery *d,
                    int64_t lease_ms)
{
    struct unacked *u = find_entry(client, queue_id);
    if (u == NULL)
        u = add_entry(client, queue_id);
    if (u->offsets.range_count >= RANGES_MAX)
        lease_set_remove(&u->offsets, u->offsets.ranges[0]);
    lease_set_add(&u->offsets, (struct lease_range){d->ref.offset, 1, d->ref.delivery});
    u->is_blocking = d->is_alone;
    u->until_ns = now_ns(client) +
                  (uint64_t)(lease_ms > 0 && lease_ms < KEPT_MAX_MS ? lease_ms : KEPT_MAX_MS) * NS_PER_MS;
    list_remove(&u->node);
    list_push(&client->unacked, &u->node);
}

bool js_unacked_blocks(struct jetstream_client *client, uint64_t queue_id)
{
    const struct unacked *u = find_entry(client, queue_id);
    return u != NULL && u->is_blocking;
}

static void remove_range(struct jetstream_client *client, uint64_t queue_id, int64_t first, int64_t end)
{
    struct unacked *u = find_entry(client, queue_id);
    if (u == NULL)
        return;
    for (struct lease_range range; lease_set_find(&u->offsets, first, end, &range);)
        lease_set_remove(&u->offsets, range);
    if (u->offsets.size > 0)
        return;
    bool was_blocking = u->is_blocking;
    remove_entry(client, u);
    if (was_blocking)
        js_pulls_unblock(client, queue_id);
}

void js_unacked_remove(struct jetstream_client *client, uint64_t queue_id, int64_t offset)
{
    if (offset < INT64_MAX)
        remove_range(client, queue_id, offset, offset + 1);
}

void js_unacked_remove_below(struct jetstream_client *client, uint64_t queue_id, int64_t end)
{
    remove_range(client, queue_id, 0, end);
}

/* ---- asking the leader ---- */

static void on_listed(struct inspect_req *req, const struct scanned_message *m)
{
    struct check *c = req->data;
    c->is_held = m->state == MESSAGE_LEASED && m->ref.delivery == c->range.delivery;
    c->released_end = m->ref.offset + !c->is_held;
}

static void remove_released(struct unacked *u, const struct check *c)
{
    struct lease_range range = c->range;
    int64_t end = c->released_end >= 0            ? c->released_end
                  : c->req.cursor.end_offset != 0 ? c->req.cursor.offset
                                                  : INT64_MAX;
    range.count = (uint32_t)min_i64(max_i64(end - range.first, 0), range.count);
    if (range.count > 0)
        while (lease_set_take(&u->offsets, range, NULL))
            continue;
}

static void on_checked(struct inspect_req *req, int status)
{
    struct check *c = req->data;
    struct unacked *u = c->entry;
    if (u != NULL) {
        u->check = NULL;
        if (status == 0)
            remove_released(u, c);
        if (status != 0 || c->is_held)
            u->checked_ns = c->start_ns;
        if (u->offsets.size == 0)
            remove_entry(c->client, u);
        js_pulls_wake(c->client);
    }
    free(c);
}

bool js_unacked_confirm(struct jetstream_client *client, uint64_t queue_id, uint64_t since_ns)
{
    struct unacked *u = find_entry(client, queue_id);
    if (u == NULL || u->checked_ns >= since_ns)
        return true;
    if (u->check != NULL)
        return false;
    struct lease_range range = u->offsets.ranges[0];
    struct check *c = u->check = memory_alloc(sizeof *c);
    *c = (struct check){.req = {.data = c, .timeout_ms = CHECK_TIMEOUT_MS},
                        .scan = {.action = SCAN_LIST,
                                 .cursor = {.offset = range.first, .end_offset = range.first + range.count},
                                 .max_messages = 1,
                                 .each = on_listed},
                        .client = client,
                        .entry = u,
                        .range = range,
                        .start_ns = now_ns(client),
                        .released_end = -1};
    queue_scan(&client->js->session, &c->req, queue_id, &c->scan, on_checked);
    return false;
}

void js_unacked_clear(struct jetstream_client *client)
{
    for (struct unacked *u; (u = oldest_entry(client)) != NULL;)
        remove_entry(client, u);
    id_map_close(&client->unacked_by_queue);
}
