/* Decides when and how pins are released, so that the syncs follow the bytes and not the number of logs
 * (decision 1). The clock paces the checkpoints of old records, and the written bytes pace the sweep that
 * frees old files. Relogging follows the rewrite of TiKV's raft-engine. */
#include "node/env/core_count.h"
#include "node/env/sabotage.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum {
    STEP_MAX_BYTES = 1024 * 1024, /* One checkpoint for this many bytes costs little. */
    WINDOW_MIN_FILES = 2,
    RELOG_PART = 4, /* At most one byte in this many is relogged. */
};

static const uint64_t timer_slack_ns = 2 * NS_PER_MS;

static struct wal_client *client_of(struct list *pin_node)
{
    return LIST_ITEM(pin_node, struct wal_client, pin_node);
}

/* ---- by age ---- */

static void on_age_timer(struct env_timer *timer)
{
    wal_wake(container_of(timer, struct wal, release.timer));
}

/* Spaces the checkpoints evenly. Idle time earns no credit, which would allow a burst. */
static void checkpoint_by_age(struct wal *w)
{
    struct wal_release *r = &w->release;
    struct env *env = w->options.env;
    uint64_t now_ns = env_now_ns(env), age_ns = w->options.checkpoint_ms * NS_PER_MS;

    while (!list_empty(&r->by_age) && !env_timer_running(&r->timer)) {
        struct wal_client *client = LIST_ITEM(list_first(&r->by_age), struct wal_client, age_node);
        uint64_t due_ns = max_u64(client->pinned_ns + age_ns, r->next_ns);
        if (due_ns > now_ns) {
            env_timer_start(env, &r->timer, due_ns - now_ns, on_age_timer);
            return;
        }
        unsigned syncs = wal_request_checkpoint(w, client);
        if (env_sabotaged(env, SABOTAGE_WAL_CHECKPOINTS_BY_AGE))
            continue;
        r->next_ns = (now_ns - due_ns > timer_slack_ns ? now_ns : due_ns) +
                     syncs * age_ns * env_core_count(env) / WAL_AGE_SYNCS;
    }
}

/* ---- by space ---- */

/* A pin is due after one window, and the sweep needs at most another one to reach it. The last quarter of the
 * files absorbs the appends during slow checkpoints. */
static uint64_t window_max_files(const struct wal *w)
{
    return w->files.count_max * 3 / 8;
}

/* Few logs get a smaller window, because each further file must be filled with zeros, and replayed. */
static uint64_t due_frame(const struct wal *w)
{
    uint64_t files = WINDOW_MIN_FILES + w->release.pin_count * STEP_MAX_BYTES / w->files.bytes;

    return wal_files_first_of_newest(w, min_u64(files, window_max_files(w)));
}

static bool has_pin_below(const struct wal *w, uint64_t frame)
{
    return !list_empty(&w->pins) && client_of(list_first(&w->pins))->pinned_frame < frame;
}

/* Returns the bytes that the WAL writes for each pin that the sweep releases. One file of the window
 * makes up for the unused ends of the others. */
static uint64_t step_bytes(const struct wal *w)
{
    return min_u64((window_max_files(w) - 1) * w->files.bytes / w->release.peak_pin_count,
                   min_u64(STEP_MAX_BYTES, w->files.bytes / 2));
}

static void relog(struct wal *w, struct wal_client *client)
{
    client->is_relogging = true;
    client->callbacks->relog(client);
    if (env_sabotaged(w->options.env, SABOTAGE_WAL_RELOG_NOT_AWAITED))
        wal_note_relogged(w, client, w->writer.frame.number);
}

void wal_release_sweep(struct wal *w)
{
    struct wal_release *r = &w->release;
    uint64_t due = due_frame(w);

    if (!has_pin_below(w, due)) {
        r->next_bytes = max_u64(r->next_bytes, w->stats.bytes);
        r->peak_pin_count = 0;
        return;
    }
    r->peak_pin_count = max_u64(r->peak_pin_count, r->pin_count);
    uint64_t step = step_bytes(w), size_max = min_u64(step / RELOG_PART, wal_record_max(w) / 2);
    uint64_t room = max_u64(size_max, w->writer.frame.record_bytes / 2);

    for (struct list *node = list_first(&w->pins), *next; node != &w->pins; node = next) {
        struct wal_client *client = client_of(node);
        next = node->next;
        if (client->pinned_frame >= due || r->next_bytes > w->stats.bytes)
            return;
        size_t size = client->callbacks->relog_size(client);
        if (size == 0 || size > size_max) {
            (void)wal_request_checkpoint(w, client);
        } else if (wal_client_is_busy(client)) {
            continue;
        } else if (size > room || !wal_writer_has_room(w)) {
            return;
        } else {
            relog(w, client);
            room -= size;
            w->stats.relogged_bytes += size;
        }
        r->next_bytes += step;
    }
}

/* The sweep stands still while no frames are written, so it cannot be left to empty a full WAL. */
static void checkpoint_overdue(struct wal *w)
{
    uint64_t overdue =
        wal_disk_is_low(w) ? UINT64_MAX : wal_files_first_of_newest(w, 2 * window_max_files(w));

    while (has_pin_below(w, overdue))
        (void)wal_request_checkpoint(w, client_of(list_first(&w->pins)));
}

void wal_release_advance(struct wal *w)
{
    checkpoint_overdue(w);
    checkpoint_by_age(w);
}
