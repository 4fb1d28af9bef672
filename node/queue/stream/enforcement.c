/* Every replica checks each message against its rollup and the limit on its subject. The leader removes what
 * is due, and a follower waits at that message until the removal arrives. A new leader thus continues exactly
 * where its predecessor's removals end. The other limits need only the totals and the first message. */
#include "node/queue/stream/index_internal.h"

#include "node/cluster/role/role.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum { POLL_MS = 100, PAUSED_POLL_MS = 1000, EXPIRY_CHECK_MAX_MS = 60000 };

static bool exceeds(uint64_t amount, int64_t limit)
{
    return limit >= 0 && amount > (uint64_t)limit;
}

static int64_t byte_limit(const struct topic_config *c)
{
    return topic_config_deletes(c) ? c->retention_bytes : -1;
}

static bool is_paused(const struct stream_index *x)
{
    return x->config->is_migrating || cluster_write_rejection(partition_cluster(x->partition)) != NULL;
}

/* The pause after a restore stops only the expiry. The other limits are part of a publish, which it permits.
 */
static bool may_expire(const struct stream_index *x)
{
    return !is_paused(x) && cluster_is_active(partition_cluster(x->partition));
}

bool enforcement_is_active(const struct stream_index *x)
{
    return !is_paused(x);
}

bool enforcement_replaces(const struct stream_index *x)
{
    return x->config->allows_rollup || x->config->retention_subject_messages >= 0;
}

bool enforcement_displaces(const struct stream_index *x)
{
    const struct topic_config *c = x->config;
    return (enforcement_replaces(x) || c->retention_messages >= 0 || byte_limit(c) >= 0) && !is_paused(x);
}

enum step enforcement_check_permission(struct stream_index *x)
{
    if (x->term == 0)
        return STEP_IDLE;
    if (is_paused(x)) {
        index_wake_within(x, PAUSED_POLL_MS);
        return STEP_IDLE;
    }
    x->enforcement.knows_limits |= cluster_metadata_current(partition_cluster(x->partition));
    if (!x->enforcement.knows_limits)
        index_wake_within(x, POLL_MS);
    return x->enforcement.knows_limits ? STEP_TAKEN : STEP_BLOCKED;
}

static enum step remove_message(struct stream_index *x, int64_t offset, uint64_t *counter)
{
    enum step step = enforcement_check_permission(x);
    if (step == STEP_TAKEN && offset != x->catalog.first_offset &&
        !partition_may_remove(x->partition, offset, offset + 1)) {
        index_wake_within(x, PAUSED_POLL_MS);
        return STEP_IDLE;
    }
    if (step == STEP_TAKEN && !index_remove(x, offset))
        return STEP_BLOCKED;
    *counter += step == STEP_TAKEN;
    return step;
}

/* ---- subjects ---- */

void enforcement_note_message(struct stream_index *x, const struct indexed_message *m, uint64_t count)
{
    struct enforcement *e = &x->enforcement;
    if (e->checked_offset >= x->end_offset && m->rollup == ROLLUP_NONE && !exceeds(count, e->checked_limit))
        e->checked_offset = m->offset + 1;
    /* The log must record this. An index that is rebuilt after rollups were allowed would obey the message.
     */
    if (m->rollup != ROLLUP_NONE && !x->config->allows_rollup && x->term != 0 && !is_paused(x) &&
        m->offset >= index_ignored_offset(x)) {
        e->ignored_offset = m->offset + 1;
        x->removals++;
        x->needs_entry = true;
    }
}

static void follow_limit(struct enforcement *e, int64_t limit)
{
    if (limit >= 0 && (e->checked_limit < 0 || limit < e->checked_limit))
        e->checked_offset = 0;
    e->checked_limit = limit;
}

static enum step roll_up_all(struct stream_index *x, int64_t offset)
{
    /* As in NATS, the replacement of a single message is no purge, so its consumers report it. */
    struct indexed_message previous;
    enum lookup lookup = stream_catalog_message_before(&x->catalog, offset, &previous);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (lookup == LOOKUP_FOUND && previous.offset == x->catalog.first_offset)
        return remove_message(x, previous.offset, &x->shared->displaced);
    enum step step = enforcement_check_permission(x);
    if (step == STEP_TAKEN)
        index_remove_below(x, offset);
    return step;
}

/* Removes one earlier message. As in roll_up_all, the replacement of several is a purge. */
static enum step roll_up_subject(struct stream_index *x, int64_t offset, int64_t previous_offset)
{
    struct indexed_message previous;
    enum lookup lookup = stream_catalog_message_from(&x->catalog, previous_offset, &previous);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    if (lookup == LOOKUP_FOUND && previous.previous >= 0)
        x->enforcement.purging_offset = offset;
    x->is_purging = x->enforcement.purging_offset == offset;
    enum step step = remove_message(x, previous_offset, &x->shared->displaced);
    x->is_purging = false;
    return step;
}

static enum step check_next_message(struct stream_index *x)
{
    struct enforcement *e = &x->enforcement;
    struct indexed_message m;
    struct indexed_subject s = {0};
    enum lookup lookup = stream_catalog_message_from(&x->catalog, e->checked_offset, &m);
    if (lookup == LOOKUP_FOUND && e->checked_limit >= 0)
        lookup = stream_catalog_subject(&x->catalog, m.subject, &s);
    if (lookup == LOOKUP_PENDING)
        return STEP_BLOCKED;
    bool may_roll_up =
        lookup == LOOKUP_FOUND && x->config->allows_rollup && m.offset >= index_ignored_offset(x);
    enum stream_rollup rollup = may_roll_up ? m.rollup : ROLLUP_NONE;
    if (rollup == ROLLUP_ALL && x->catalog.first_offset < m.offset)
        return roll_up_all(x, m.offset);
    if (rollup == ROLLUP_SUBJECT && m.previous >= 0)
        return roll_up_subject(x, m.offset, m.previous);
    if (exceeds(s.count, e->checked_limit))
        return remove_message(x, s.first, &x->shared->displaced);
    e->checked_offset = lookup == LOOKUP_FOUND ? m.offset + 1 : x->end_offset;
    return STEP_TAKEN;
}

static enum step check_subjects(struct stream_index *x)
{
    struct enforcement *e = &x->enforcement;
    follow_limit(e, x->config->retention_subject_messages);
    if (e->checked_limit < 0 && !x->config->allows_rollup)
        e->checked_offset = x->end_offset;
    if (e->checked_offset >= x->end_offset || e->awaits_removal)
        return STEP_IDLE;
    enum step step = check_next_message(x);
    e->awaits_removal = step == STEP_IDLE && x->term == 0;
    return step;
}

/* ---- the partition ---- */

/* Returns the cluster time at which the catalog's first message was stamped. */
static int64_t first_time_ms(const struct stream_index *x)
{
    return partition_time_of(x->partition, max_i64(x->catalog.first_time_us / 1000, 0));
}

static enum step expire(struct stream_index *x)
{
    const struct topic_config *c = x->config;
    if (c->retention_ms < 0 || !topic_config_deletes(c) || x->admission.screen != NULL)
        return STEP_IDLE;
    int64_t age_ms = partition_time_ms(x->partition) - first_time_ms(x);
    if (age_ms < c->retention_ms)
        index_wake_within(
            x, (uint64_t)min_i64(c->retention_ms - max_i64(age_ms, 0), EXPIRY_CHECK_MAX_MS - 1) + 1);
    else if (!partition_clock_trusted(x->partition))
        index_wake_within(x, POLL_MS);
    else if (!may_expire(x))
        index_wake_within(x, PAUSED_POLL_MS);
    else
        return remove_message(x, x->catalog.first_offset, &x->shared->expired);
    return STEP_IDLE;
}

/* Returns true if a message of this age may have expired at `time_ms` without the catalog having dropped it.
 */
static bool is_due(const struct stream_index *x, int64_t offset, int64_t age_ms, int64_t time_ms)
{
    const struct topic_config *c = x->config;
    if (c->retention_ms < 0 || age_ms < c->retention_ms || !topic_config_deletes(c) || !may_expire(x) ||
        !partition_clock_trusted(x->partition))
        return false;
    if (!x->is_loaded || offset >= x->end_offset || x->prefix_end > 0)
        return true;
    if (!x->catalog.knows_first || x->catalog.messages == 0)
        return x->catalog.messages > 0;
    /* An earlier message with a later time keeps this one. */
    return time_ms - first_time_ms(x) >= c->retention_ms;
}

bool stream_index_may_expire(const struct stream_index *x, int64_t offset, int64_t age_ms)
{
    return x->is_open && age_ms >= 0 && is_due(x, offset, age_ms, partition_time_ms(x->partition));
}

bool enforcement_is_expiring(struct partition_gate *gate, int64_t timestamp_ms, int64_t end_offset,
                             int64_t time_ms)
{
    const struct stream_index *x = container_of(gate, struct stream_index, gate);
    if (!x->is_open)
        return false;
    /* The catalog's first message decides. Without one, the catalog must have passed all records of the
     * fetch. */
    int64_t offset = x->is_loaded && x->catalog.messages > 0 ? 0 : index_reachable(x, end_offset) - 1;
    return is_due(x, offset, time_ms - max_i64(timestamp_ms, 0), time_ms);
}

static enum step check_totals(struct stream_index *x)
{
    const struct stream_catalog *c = &x->catalog;
    /* A topic that discards new messages keeps the old ones even if a limit is lowered. */
    if (x->config->discard == TOPIC_DISCARD_OLD &&
        (exceeds(c->messages, x->config->retention_messages) || exceeds(c->bytes, byte_limit(x->config))))
        return remove_message(x, c->first_offset, &x->shared->displaced);
    return expire(x);
}

enum step enforcement_step(struct stream_index *x)
{
    /* Until then, the catalog counts messages that are removed already. */
    if (!index_has_reached(x, 0))
        return STEP_IDLE;
    enum step step = check_subjects(x);
    if (step == STEP_IDLE && x->term != 0 && x->catalog.messages > 0)
        step = check_totals(x);
    if (step == STEP_IDLE && x->term != 0 && x->enforcement.checked_offset >= x->end_offset)
        x->enforcement.enforced_offset = x->end_offset;
    return step;
}
