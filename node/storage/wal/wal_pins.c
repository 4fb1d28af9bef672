/* Tracks the oldest frame that each log needs, and requests checkpoints. */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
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

/* Returns true if the client has a pin for which no checkpoint has been requested. */
static bool awaits_release(const struct wal_client *client)
{
    return !list_empty(&client->age_node);
}

static void remove_pin(struct wal *w, struct wal_client *client)
{
    w->release.pin_count -= awaits_release(client);
    list_remove(&client->age_node);
    list_remove(&client->pin_node);
}

void wal_move_pin(struct wal *w, struct wal_client *client, uint64_t frame)
{
    remove_pin(w, client);
    client->pinned_frame = frame != 0 ? max_u64(frame, client->pinned_frame) : 0;
    client->pinned_ns = env_now_ns(w->options.env);
    if (frame != 0) {
        insert_pin(&w->pins, client);
        list_push(&w->release.by_age, &client->age_node);
        w->release.pin_count++;
    }
    wal_wake(w);
}

/* If a checkpoint was requested or has finished during the frame, it decides about the pin instead. */
void wal_note_relogged(struct wal *w, struct wal_client *client, uint64_t frame)
{
    if (!awaits_release(client))
        return;
    list_remove(&client->pin_node);
    client->pinned_frame = frame;
    insert_pin(&w->pins, client);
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

unsigned wal_request_checkpoint(struct wal *w, struct wal_client *client)
{
    remove_pin(w, client);
    insert_pin(&w->due_pins, client);
    w->stats.checkpoints++;
    return client->callbacks->checkpoint(client);
}

void wal_pins_advance(struct wal *w)
{
    if (w->writer.frame.file == 0)
        return;
    wal_release_advance(w);

    const uint64_t released_below = w->state.first_frame;
    w->state.first_frame = oldest_frame(&w->pins, w->state.synced_frame + 1);
    if (env_sabotaged(w->options.env, SABOTAGE_WAL_FREED_EARLY))
        return;
    w->state.first_frame = oldest_frame(&w->due_pins, w->state.first_frame);
    /* No log pins a frame whose file may have been reused. */
    ASSERT(w->state.first_frame >= released_below);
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
