/* The periodic expiry pass. It deletes groups that have been empty for the retention period, with their
 * offsets; old offsets of topics that a stable group no longer subscribes to (KIP-496); and the offsets of
 * deleted topics. */
#include "node/coordinator/coordinator_internal.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>

/* An offset older than this whose topic is unknown belongs to a deleted topic. The delay rules out that this
 * node's metadata is merely behind. */
enum { ORPHAN_AGE_MS = 10 * 60 * 1000 };

struct expiry {
    struct group_coordinator *coordinator;
    struct group_records records;
    const char *group;
    int64_t now_ms;
    int64_t unused_before_ms; /* Unused offsets that were committed before this time expire. */
    /* Cutoff for offsets of unknown topics; INT64_MIN while the topic list is unavailable. */
    int64_t orphan_before_ms;
    bool in_use;   /* True if the group had members within the retention period. */
    size_t unused; /* Number of the group's offsets that exceeded the retention. */
    /* Number of offsets that remain, including expired ones that did not fit into the batch. */
    size_t kept;
    /* Subscriptions are decoded lazily, only for a group in use that has an old offset. */
    bool has_subscriptions;
    struct group_subscriptions subscriptions;
};

static bool is_orphan(const struct expiry *x, const struct offsets_entry *entry)
{
    const struct groups_options *o = &x->coordinator->service->options;
    return entry->commit_time_ms < x->orphan_before_ms && !o->topic_exists(o->data, entry->topic_id);
}

static bool is_unsubscribed(struct expiry *x, const struct offsets_entry *entry)
{
    if (!x->has_subscriptions)
        coordinator_subscriptions(x->coordinator, x->group, &x->subscriptions);
    x->has_subscriptions = true;
    return x->subscriptions.stable &&
           !coordinator_is_subscribed(x->coordinator, &x->subscriptions.topics, entry->topic_id);
}

static bool is_old(const struct expiry *x, const struct offsets_entry *entry)
{
    return entry->commit_time_ms < x->unused_before_ms &&
           (uint64_t)(x->now_ms - entry->commit_time_ms) >= entry->retention_ms;
}

static void expire_entry(void *data, const struct offsets_entry *entry)
{
    struct expiry *x = data;
    bool unused = is_old(x, entry) && (!x->in_use || is_unsubscribed(x, entry));
    /* The tombstone would also delete the offset that an open transaction has committed. */
    bool expired =
        (unused || is_orphan(x, entry)) &&
        !offsets_is_pending(x->coordinator->state->partition, x->group, entry->topic_id, entry->partition);
    x->unused += unused && expired;
    if (!expired || !offsets_delete_one(x->group, entry, &x->records))
        x->kept++;
}

static void on_expired(struct outbox_req *req, int status, const char *message)
{
    (void)status; /* The next pass retries a failed deletion. */
    (void)message;
    free(req);
}

/* Returns true if the group has members or pending changes, or had members at or after `since_ms`. For a
 * group that never had members, only the commit times count. */
static bool is_in_use(const struct group_coordinator *c, const char *name, int64_t since_ms)
{
    const struct consumer_group *g = group_table_find(&c->state->groups, name);
    return !engine_is_idle(c->engine, name) || classic_coordinator_keeps(c->classic, name, since_ms) ||
           (g != NULL && (g->members != NULL || g->empty_since_ms >= since_ms));
}

static void log_expiry(const struct expiry *x, bool entire_group)
{
    char name[GROUP_NAME_MAX * 4 + 3];
    LOG(x->coordinator->service->options.logger, LOG_INFO,
        entire_group ? "deleting an expired consumer group" : "deleting expired committed offsets",
        "consumer_group=%s offsets=%zu reason=%s unused_before_ms=%" PRId64,
        logger_quote(name, sizeof(name), x->group), x->records.count,
        x->unused > 0 || entire_group ? "offsets-retention" : "topic-deleted", x->unused_before_ms);
}

static void submit(struct expiry *x, bool entire_group)
{
    struct group_coordinator *c = x->coordinator;
    log_expiry(x, entire_group);
    c->service->stats.expired_offsets += x->records.count;
    if (entire_group)
        coordinator_delete_group_state(c, x->group, &x->records);
    outbox_add(&c->state->outbox, &x->records, memory_zalloc(sizeof(struct outbox_req)), on_expired);
}

static void expire_group(void *data, const char *name)
{
    struct expiry x = *(const struct expiry *)data;
    x.group = name;
    x.in_use = is_in_use(x.coordinator, name, x.unused_before_ms);
    group_records_init(&x.records);
    offsets_table_each(x.coordinator->state->offsets, name, expire_entry, &x);
    subscriptions_close(&x.subscriptions.topics);
    bool entire_group = !x.in_use && x.kept == 0;
    /* A commit in flight is not in the table yet, so leave its group to the next pass. */
    if ((entire_group || x.records.count > 0) && !offsets_commit_in_flight(x.coordinator->state, name))
        submit(&x, entire_group);
    group_records_close(&x.records);
}

void coordinator_expire(struct group_coordinator *c)
{
    const struct groups_options *o = &c->service->options;
    int64_t now_ms = coordinator_time(c).wall_ms, retention_ms = (int64_t)o->offsets_retention_ms;
    if (!partition_clock_trusted(c->state->partition) || groups_role_of(c->state).suspends_expiry)
        return;
    int64_t orphan_age_ms = retention_ms < ORPHAN_AGE_MS ? retention_ms : ORPHAN_AGE_MS;
    int64_t unused_age_ms =
        o->age_for_served != NULL ? o->age_for_served(o->data, o->offsets_retention_ms) : retention_ms;
    uint64_t version;
    const struct expiry pass = {
        .coordinator = c,
        .now_ms = now_ms,
        .unused_before_ms = now_ms - unused_age_ms,
        .orphan_before_ms = o->topics(o->data, &version) != NULL ? now_ms - orphan_age_ms : INT64_MIN,
    };
    offsets_table_each_group(c->state->offsets, expire_group, (void *)(uintptr_t)&pass);
    for (const struct consumer_group *g = c->state->groups.groups; g != NULL; g = g->hh.next)
        if (g->members == NULL && !offsets_table_has_group(c->state->offsets, g->name))
            expire_group((void *)(uintptr_t)&pass, g->name);
    for (const struct classic_entry *e = c->state->classic.entries; e != NULL; e = e->hh.next)
        if (!offsets_table_has_group(c->state->offsets, e->group) &&
            group_table_find(&c->state->groups, e->group) == NULL)
            expire_group((void *)(uintptr_t)&pass, e->group);
}
