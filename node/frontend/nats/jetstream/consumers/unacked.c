/* Tracks the messages that a client has not acknowledged, so that it gets a last attempt alone
 * (proto/queue/attempts.h). The service can ensure that only within one receive, and a client fills its batch
 * with several. Any connection can acknowledge a message, so an entry also ends with its leases.
 */
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/service/queues/router/lease_set.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { KEPT_MAX_MS = 5 * 60 * 1000, RANGES_MAX = 1024 };

struct unacked {
    struct list node;
    uint64_t queue_id;
    struct lease_set offsets;
    uint64_t until_ns;
    bool is_blocking;
};

/* A new delivery of a message replaces the earlier one. */
static struct lease_range range_of(int64_t offset)
{
    return (struct lease_range){offset < INT64_MAX ? offset : 0, 1, 0};
}

static uint64_t now_ns(const struct jetstream_client *client)
{
    return env_now_ns(client->session->service->env);
}

static void remove_entry(struct jetstream_client *client, struct unacked *u)
{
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
    lease_set_add(&u->offsets, range_of(d->ref.offset));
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

void js_unacked_remove(struct jetstream_client *client, uint64_t queue_id, int64_t offset)
{
    struct unacked *u = find_entry(client, queue_id);
    if (u != NULL && lease_set_take(&u->offsets, range_of(offset), NULL) && u->offsets.size == 0)
        remove_entry(client, u);
}

void js_unacked_remove_below(struct jetstream_client *client, uint64_t queue_id, int64_t end)
{
    struct unacked *u = find_entry(client, queue_id);
    if (u == NULL)
        return;
    while (u->offsets.size > 0 && u->offsets.ranges[0].first < end) {
        struct lease_range range = u->offsets.ranges[0];
        if (range.count > end - range.first)
            range.count = (uint32_t)(end - range.first);
        lease_set_remove(&u->offsets, range);
    }
    if (u->offsets.size == 0)
        remove_entry(client, u);
}

void js_unacked_clear(struct jetstream_client *client)
{
    for (struct unacked *u; (u = oldest_entry(client)) != NULL;)
        remove_entry(client, u);
    id_map_close(&client->unacked_by_queue);
}
