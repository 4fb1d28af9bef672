/* Tracks the oldest frame that each log needs, and requests checkpoints. */
#include "node/env/sabotage.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

static struct wal_client *client_of(struct list *pin_node)
{
    return LIST_ITEM(pin_node, struct wal_client, pin_node);
}

/* Searches from the end, because a new pin is nearly always the newest. */
static void insert_pin(struct list *pins, struct wal_client *client)
{
    struct list *before = list_last(pins);

    while (before != pins && client_of(before)->pinned_frame > client->pinned_frame)
        before = before->prev;
    list_push_front(before, &client->pin_node);
}

void wal_move_pin(struct wal *w, struct wal_client *client, uint64_t frame)
{
    list_remove(&client->pin_node);
    client->pinned_frame = frame;
    client->pinned_ns = env_now_ns(w->options.env);
    if (frame != 0)
        insert_pin(&w->pins, client);
    wal_wake(w);
}

bool wal_has_pins(const struct wal *w)
{
    return !list_empty(&w->pins) || !list_empty(&w->due_pins);
}

static uint64_t oldest_frame(const struct list *pins, uint64_t otherwise)
{
    uint64_t frame = list_empty(pins) ? otherwise : client_of(list_first(pins))->pinned_frame;

    return frame < otherwise ? frame : otherwise;
}

static void request_oldest_checkpoint(struct wal *w)
{
    struct wal_client *client = client_of(list_first(&w->pins));

    list_remove(&client->pin_node);
    insert_pin(&w->due_pins, client);
    w->stats.checkpoints++;
    client->callbacks->checkpoint(client);
}

static void request_checkpoints(struct wal *w)
{
    uint64_t due_frame = wal_disk_is_low(w) ? UINT64_MAX : wal_files_due_frame(w);
    uint64_t now_ns = env_now_ns(w->options.env);

    while (!list_empty(&w->pins)) {
        struct wal_client *client = client_of(list_first(&w->pins));
        if (client->pinned_frame >= due_frame &&
            now_ns - client->pinned_ns < w->options.checkpoint_ms * NS_PER_MS)
            return;
        request_oldest_checkpoint(w);
    }
}

/* Returns how far the pin is from its checkpoint, by age or by the bytes after it: 1 for a new pin, and 0 for
 * a due one. */
static double time_left(const struct wal *w, const struct wal_client *client)
{
    double by_age = (double)(env_now_ns(w->options.env) - client->pinned_ns) /
                    (double)(w->options.checkpoint_ms * NS_PER_MS);
    double by_bytes = wal_files_fill_since(w, client->pinned_frame);
    double used = by_age > by_bytes ? by_age : by_bytes;

    return used < 1 ? 1 - used : 0;
}

/* Keyed traffic pins all logs at about the same time, and thousands of checkpoints in a row would take the
 * CPU and the disk from the appends. This function requests just enough of them early that the others meet
 * their deadlines at a steady rate. The rate is a third above the average, so logs that are already spread
 * over the interval are left alone. */
void wal_pins_spread_checkpoints(struct wal *w)
{
    enum { BURST = 8 }; /* So many checkpoints in a row are harmless. */
    size_t count = 0, position = 0, early = 0;

    LIST_FOR_EACH (node, &w->pins)
        count++;
    LIST_FOR_EACH (node, &w->pins) {
        size_t in_time = BURST + (size_t)(time_left(w, client_of(node)) * (double)count * 4 / 3);
        if (++position > in_time + early)
            early = position - in_time;
    }
    for (; early > 0 && !list_empty(&w->pins); early--)
        request_oldest_checkpoint(w);
}

void wal_pins_advance(struct wal *w)
{
    if (w->writer.frame.file == 0)
        return;
    request_checkpoints(w);
    w->state.first_frame = oldest_frame(&w->pins, w->state.synced_frame + 1);
    if (!env_sabotaged(w->options.env, SABOTAGE_WAL_FREED_EARLY))
        w->state.first_frame = oldest_frame(&w->due_pins, w->state.first_frame);
}

/* ---- fences and orphans ---- */

void wal_fence(struct wal *w, uint64_t raft_group_id)
{
    w->fence_sequence = journal_put_incarnation(w->options.journal, raft_group_id, 0);
}

uint64_t wal_fence_sequence(const struct wal *w)
{
    return w->fence_sequence;
}

static uint64_t incarnation_of(const struct wal *w, uint64_t raft_group_id)
{
    struct journal_group state;

    journal_get(w->options.journal, raft_group_id, &state);
    return state.wal_incarnation;
}

void wal_add_orphan(struct wal *w, uint64_t raft_group_id, uint64_t frame)
{
    struct wal_orphan *orphan = memory_zalloc(sizeof(*orphan));

    orphan->raft_group_id = raft_group_id;
    orphan->incarnation = incarnation_of(w, raft_group_id);
    wal_client_init(&orphan->client, NULL);
    orphan->client.pinned_frame = frame;
    insert_pin(&w->due_pins, &orphan->client);
    list_push(&w->orphans, &orphan->node);
}

void wal_adopt_pin(struct wal *w, struct wal_client *client, uint64_t raft_group_id)
{
    wal_add_orphan(w, raft_group_id, client->pinned_frame);
    wal_move_pin(w, client, 0);
}

void wal_drop_orphan(struct wal *w, struct wal_orphan *orphan)
{
    wal_move_pin(w, &orphan->client, 0);
    list_remove(&orphan->node);
    free(orphan);
}

static bool is_deleted(const struct wal *w, const struct wal_orphan *orphan)
{
    return incarnation_of(w, orphan->raft_group_id) != orphan->incarnation;
}

struct wal_orphan *wal_find_orphan(const struct wal *w, uint64_t raft_group_id)
{
    LIST_FOR_EACH (node, &w->orphans) {
        struct wal_orphan *orphan = LIST_ITEM(node, struct wal_orphan, node);
        if (orphan->raft_group_id == raft_group_id && !is_deleted(w, orphan))
            return orphan;
    }
    return NULL;
}

void wal_drop_deleted_orphans(struct wal *w)
{
    for (struct list *node = list_first(&w->orphans), *next; node != &w->orphans; node = next) {
        next = node->next;
        if (is_deleted(w, LIST_ITEM(node, struct wal_orphan, node)))
            wal_drop_orphan(w, LIST_ITEM(node, struct wal_orphan, node));
    }
}
