/* Compares the position of a group with what retention has deleted and deletes next; see retention_watch.h.
 */
#include "node/monitor/retention_watch.h"
#include "node/coordinator/missed_records.h"
#include "node/env/sabotage.h"
#include "node/partition/skips.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/lag.h"
#include "node/service/metadata_view.h"
#include "proto/util/minmax.h"

enum {
    /* A member below the log start offset may be processing prefetched records. Its records count as missed
     * once it has committed nothing for twice the commit interval of Kafka's clients. */
    MEMBER_PATIENCE_MS = 10000,
    RECENT_MS = 50000,    /* As for the lost messages of a queue. */
    MARKERS_LAG_MAX = 64, /* A lag up to this may consist of transaction markers. */
};

static void on_probed(struct probe **handle, const probe_result *result)
{
    container_of(handle, struct retention_watch, probe)->empty_end =
        result != NULL ? result->record_offset : 0;
}

/* Deleted offsets no longer show whether they had records, so a resting position is probed before, once. */
static void probe_if_needed(struct retention_watch *w, struct service *s, const struct group_position *p,
                            int64_t next, const struct retention_view *view, unsigned *probes)
{
    const bool is_needed = next >= view->report.start && next < view->end &&
                           (next < view->endangered_end || view->end - next <= MARKERS_LAG_MAX);
    if (w->is_probed || !is_needed || *probes == 0)
        return;
    --*probes;
    w->is_probed = true;
    probe_start(s, view->leader_id, partition_id_of(p->topic->id, p->partition), next, &w->probe, on_probed);
}

/* In these topics the start advances over records that later ones have replaced, as by compaction. */
static bool replaces_records(const struct topic_meta *topic)
{
    return topic->config.retention_subject_messages >= 0 || strcmp(topic->name, OFFSETS_TOPIC) == 0;
}

static void count(struct retention_watch *w, struct service *s, const struct group_position *p,
                  const struct commit_trail *trail, const struct retention_view *view, struct missed_count *m)
{
    /* A remote leader has reported before the latest commits, which the next refresh accounts for. */
    const bool is_local = view->leader_id == cluster_self(s->cluster);
    if (!is_local && !w->is_observed)
        return;
    const struct missed_count stored = *m;
    const int64_t last_ms = trail->points[trail->count - 1].time_ms,
                  until_ms = is_local ? last_ms : w->commit_ms;
    missed_count_commits(m, trail, w->checked_ms, until_ms, &view->report);
    /* A later leader knows less about these commits. */
    if (m->records == stored.records && m->first == stored.first)
        w->checked_ms = min_i64(until_ms + 1, view->report.time_ms);
    if (last_ms != until_ms)
        return;

    missed_count_pass(m, p->committed, w->empty_end);
    const bool may_be_reading = p->is_subscribed && env_now_ms(s->env) - w->moved_ms < MEMBER_PATIENCE_MS;
    if (!may_be_reading && !env_sabotaged(s->env, SABOTAGE_MISSED_UNCOUNTED))
        missed_count_standing(m, p->committed, p->is_subscribed, &view->report);
}

static void assess(struct retention_watch *w, struct service *s, const struct group_position *p,
                   const struct missed_count *m, const struct retention_view *view)
{
    const bool is_behind = m->first < m->end && p->committed < m->end;
    w->missed = m->records;
    w->is_overtaken = m->records > 0 && ((is_behind && !p->is_subscribed) ||
                                         cluster_time_ms(s->cluster) - m->time_ms < RECENT_MS);
    if (view == NULL) /* An unknown partition neither begins nor ends the warning. */
        return;
    const int64_t next = max_i64(max_i64(p->committed, m->end), max_i64(w->empty_end, view->report.start));
    w->endangered = w->probe == NULL && next < view->endangered_end
                        ? skips_distance(view->report.skips, next, view->endangered_end)
                        : 0;
}

void retention_watch_update(struct retention_watch *w, struct service *s, const char *group,
                            const struct group_position *p, const struct retention_view *view,
                            unsigned *probes)
{
    struct partition *replica = broker_partition(s->broker, group_partition(s, group)->raft_group_id);
    struct missed_state stored;
    if (p->committed < 0 || replaces_records(p->topic) ||
        !missed_records_find(replica, group, p->topic->id, p->partition, &stored)) {
        retention_watch_close(w);
        return;
    }
    const bool has_moved = w->is_observed && w->committed != p->committed;
    if (has_moved || !w->is_observed) {
        probe_stop(&w->probe);
        w->is_probed = false;
        w->empty_end = 0;
        w->moved_ms = env_now_ms(s->env);
    }

    struct missed_count m = stored.count;
    const bool is_stored = groups_count_missed(s);
    if (view != NULL && view->is_current && !stored.is_changing) {
        count(w, s, p, &stored.trail, view, &m);
        if (is_stored)
            missed_records_store(replica, group, p->topic->id, p->partition, &m);
        if (!has_moved)
            probe_if_needed(w, s, p, max_i64(p->committed, m.end), view, probes);
    }
    if (is_stored || (view != NULL && view->is_current))
        assess(w, s, p, &m, view);

    w->is_observed = true;
    w->committed = p->committed;
    w->commit_ms = stored.trail.points[stored.trail.count - 1].time_ms;
}

void retention_watch_close(struct retention_watch *w)
{
    probe_stop(&w->probe);
    *w = (struct retention_watch){0};
}
