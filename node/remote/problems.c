/* The problems that remote_store_health shows. A problem ends with a success, with the deletion or
 * exemption of its records, or when no request has met it for long.
 *
 * Readers may give up, so the store repeats their failed downloads. Such a recheck can end a problem but
 * never prolongs it, because nothing may need the range any more. */
#include "node/remote/internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>

/* How long a problem is shown after its last occurrence. */
enum {
    CORRUPT_SHOWN_MS = 24 * 3600 * 1000,
    MISSING_SHOWN_MS = 15 * 60 * 1000, /* The read may only have lost a race with retention. */
    READ_FAILURE_SHOWN_MS = 5 * 60 * 1000,
    WRITE_FAILURE_SHOWN_MS = 30 * 1000, /* Writers retry sooner, and a pending write prolongs it. */
};
enum { TICK_MS = 1000, FAILURE_RECHECK_MS = 3000, DAMAGE_RECHECK_MS = 10000 };

static bool is_shown(const struct remote_store *s, const struct remote_problem *p)
{
    return env_now_ms(s->env) < p->until_ms;
}

static bool is_exempt(const struct remote_store *s, const struct remote_range *range)
{
    return s->exempts != NULL && s->exempts(s->exempts_data, range->raft_group_id, &range->part);
}

void remote_store_exempt(struct remote_store *s, remote_exempt_cb cb, void *data)
{
    s->exempts = cb;
    s->exempts_data = data;
}

/* ---- rechecks ---- */

static void on_rechecked(struct range_pin *pin)
{
    (void)pin; /* remote_store_note_read has the result, and the next tick releases the entry. */
}

static bool is_recheck(const struct remote_store *s, const struct range_entry *e)
{
    return s->recheck.entry == e && list_first(&e->pins) == list_last(&e->pins);
}

/* Returns the problem whose recheck is due first, or NULL if no read has one. */
static struct remote_problem *next_to_recheck(struct remote_store *s)
{
    struct remote_problem *next = is_shown(s, &s->read_failure) ? &s->read_failure : NULL;
    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++) {
        struct remote_problem *p = &s->damages[i].problem;
        if (is_shown(s, p) && (next == NULL || p->recheck_ms < next->recheck_ms))
            next = p;
    }
    return next;
}

static void recheck_later(struct remote_store *s, struct remote_problem *p)
{
    p->recheck_ms = env_now_ms(s->env) + (p == &s->read_failure ? FAILURE_RECHECK_MS : DAMAGE_RECHECK_MS);
}

static void on_tick(struct env_timer *timer)
{
    struct remote_store *s = container_of(timer, struct remote_store, tick);
    const struct range_entry *e = s->recheck.entry;
    if (e != NULL && (e->state == RANGE_READY || e->state == RANGE_FAILED))
        range_cache_unpin(s, &s->recheck, true);

    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++)
        if (is_shown(s, &s->damages[i].problem) && is_exempt(s, &s->damages[i].problem.range))
            s->damages[i].problem.until_ms = 0;

    struct remote_problem *p = next_to_recheck(s);
    if (p != NULL && s->recheck.entry == NULL && env_now_ms(s->env) >= p->recheck_ms) {
        recheck_later(s, p);
        s->recheck = (struct range_pin){.ticket = ++s->tickets, .settled = on_rechecked};
        /* Any download shows whether the bucket is back. */
        if (p != &s->read_failure || s->cache.downloads == 0)
            (void)range_cache_pin(s, &s->recheck, &p->range);
    }
    if (s->pending_writes > 0 && is_shown(s, &s->write_failure))
        s->write_failure.until_ms = env_now_ms(s->env) + WRITE_FAILURE_SHOWN_MS;
    if (p != NULL || s->recheck.entry != NULL || is_shown(s, &s->write_failure))
        env_timer_start(s->env, &s->tick, TICK_MS * NS_PER_MS, on_tick);
}

void remote_problems_close(struct remote_store *s)
{
    range_cache_unpin(s, &s->recheck, true);
    env_timer_stop(s->env, &s->tick);
}

/* ---- results ---- */

static void show(struct remote_store *s, struct remote_problem *p, uint64_t duration_ms,
                 const struct error *error)
{
    p->until_ms = env_now_ms(s->env) + duration_ms;
    error_copy(&p->error, error);
    recheck_later(s, p);
    if (!env_timer_running(&s->tick))
        env_timer_start(s->env, &s->tick, TICK_MS * NS_PER_MS, on_tick);
}

/* A corrupt object may have intact ranges, so reading another one proves nothing. */
static bool concerns(const struct remote_damage *d, const struct range_key *key)
{
    struct range_key own = d->key;
    own.position = d->is_missing ? key->position : own.position;
    return memcmp(&own, key, sizeof own) == 0;
}

static void clear_damage(struct remote_store *s, const struct range_key *key)
{
    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++)
        if (concerns(&s->damages[i], key))
            s->damages[i].problem.until_ms = 0;
}

static void add_damage(struct remote_store *s, const struct range_entry *e, bool is_missing,
                       const struct error *error)
{
    char name[BUCKET_NAME_SIZE], quoted[ERROR_MESSAGE_SIZE];
    struct remote_damage *d = s->damages;
    clear_damage(s, &e->key);
    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++)
        if (s->damages[i].problem.until_ms < d->problem.until_ms)
            d = &s->damages[i];
    d->key = e->key;
    d->problem.range = e->range;
    d->is_missing = is_missing;
    show(s, &d->problem, is_missing ? MISSING_SHOWN_MS : CORRUPT_SHOWN_MS, error);
    remote_object_name(e->range.raft_group_id, e->range.part.object, name);
    LOG_LIMITED(&s->log_limit, env_now_ms(s->env), name, s->logger, LOG_ERROR,
                "remote object is corrupt or missing", "object=%s reason=%s", name,
                logger_quote(quoted, sizeof quoted, error->message));
    if (s->watcher != NULL)
        s->watcher(s->watcher_data, name, &e->range.part, error);
}

void remote_store_watch(struct remote_store *s, remote_damage_cb cb, void *data)
{
    s->watcher = cb;
    s->watcher_data = data;
}

static void add_failure(struct remote_store *s, struct remote_problem *p, const struct error *error)
{
    char quoted[ERROR_MESSAGE_SIZE];
    show(s, p, p == &s->read_failure ? READ_FAILURE_SHOWN_MS : WRITE_FAILURE_SHOWN_MS, error);
    LOG_LIMITED(&s->log_limit, env_now_ms(s->env), p == &s->read_failure ? "read" : "write", s->logger,
                LOG_WARN, "remote storage is failing", "reason=%s",
                logger_quote(quoted, sizeof quoted, error->message));
}

void remote_store_note_read(struct remote_store *s, const struct range_entry *e, const struct error *error)
{
    const int status = error != NULL ? error->code : 0;
    const bool is_damage = status == ERR_CORRUPT || status == ERR_NOT_FOUND;
    s->counts.read_failures += status != 0;
    if (status == 0) {
        s->counts.read_bytes += e->range.part.size;
        s->read_failure.until_ms = 0;
        clear_damage(s, &e->key);
    } else if (is_recheck(s, e)) {
        if (is_damage) /* The bucket has responded. */
            s->read_failure.until_ms = 0;
    } else if (is_damage) {
        if (!is_exempt(s, &e->range))
            add_damage(s, e, status == ERR_NOT_FOUND, error);
    } else {
        s->read_failure.range = e->range;
        add_failure(s, &s->read_failure, error);
    }
}

void remote_store_note_write(struct remote_store *s, const struct error *error)
{
    s->counts.write_failures += error != NULL;
    if (error == NULL)
        s->write_failure.until_ms = 0;
    else
        add_failure(s, &s->write_failure, error);
}

void remote_store_forget(struct remote_store *s, uint64_t raft_group_id, int64_t offset)
{
    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++) {
        struct remote_problem *p = &s->damages[i].problem;
        if (p->range.raft_group_id == raft_group_id && p->range.part.end_offset <= offset)
            p->until_ms = 0;
    }
}

struct remote_store_health remote_store_health(const struct remote_store *s)
{
    const struct remote_problem *damage = &s->damages[0].problem;
    const struct remote_problem *failure =
        is_shown(s, &s->write_failure) ? &s->write_failure : &s->read_failure;
    for (size_t i = 0; i < REMOTE_DAMAGES_MAX; i++)
        if (s->damages[i].problem.until_ms > damage->until_ms)
            damage = &s->damages[i].problem;
    return (struct remote_store_health){is_shown(s, damage) ? damage->error.message : NULL,
                                        is_shown(s, failure) ? failure->error.message : NULL};
}
