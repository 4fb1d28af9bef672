/* The rules that count missed records; see missed.h. */
#include "node/coordinator/offsets/missed.h"
#include "node/partition/overtaking.h"
#include "node/partition/skips.h"
#include "proto/util/minmax.h"

enum { ROUNDING_MS = 2 }; /* Of the clocks that date an overtaking. */

/* Returns true if an overtaking has preceded a commit. In doubt it has, because a loss must not go
 * unreported. The exception is a deletion up to exactly the committed offset: an application that trims what
 * it has committed, as Kafka Streams does, would otherwise raise an alert with each change of the leader. */
static bool precedes(const struct overtaking *o, struct trail_point commit,
                     const struct deletion_report *report)
{
    const int64_t earliest_ms = report->time_ms - ROUNDING_MS - o->age_ms - o->delay_ms;
    const int64_t latest_ms = report->received_ms + ROUNDING_MS - o->age_ms;
    const bool is_trim_of_commit = o->offset == OVERTAKEN_ANYWHERE && o->start == commit.offset;
    return (is_trim_of_commit ? latest_ms : earliest_ms) <= commit.time_ms;
}

/* Returns the first run of offsets that a commit from `from` to `to` has jumped over. It is empty, at
 * `to.offset`, if there is none. A fetch does not name its group, but another reader's overtaking matches
 * only if this group was behind the log start offset as well. */
static struct offset_run find_jump(int64_t from, struct trail_point to, const struct deletion_report *report)
{
    struct offset_run jump = {to.offset, to.offset};
    struct overtaking o;
    struct reader r;
    reader_init(&r, report->overtakings->data, report->overtakings->size);
    while (overtakings_next(&r, &o)) { /* The newest of several reads at one offset comes first. */
        const int64_t first = o.offset == OVERTAKEN_ANYWHERE ? from : o.offset;
        if (from <= first && first < jump.first && first < o.start && o.start <= to.offset &&
            precedes(&o, to, report))
            jump = (struct offset_run){first, min_i64(o.end, to.offset)};
    }
    return jump;
}

static void add(struct missed_count *m, struct offset_run run, const struct deletion_report *report)
{
    const int64_t records = skips_distance(report->skips, max_i64(run.first, m->end), run.end);
    if (records <= 0)
        return;
    m->records += records;
    m->end = run.end;
    m->time_ms = report->time_ms;
}

/* Takes back the counted records that a consumer had prefetched, and has read up to `read_end`. */
static void take_back(struct missed_count *m, int64_t read_end, const struct deletion_report *report)
{
    if (m->first < min_i64(read_end, m->end))
        m->records -= min_i64(m->records, skips_distance(report->skips, m->first, min_i64(read_end, m->end)));
}

static void count_commit(struct missed_count *m, int64_t from, struct trail_point to,
                         const struct deletion_report *report)
{
    for (from = max_i64(from, m->first); from < to.offset;) {
        const struct offset_run jump = find_jump(from, to, report);
        /* No reset leads to a deleted offset, so a consumer has read its way there. */
        if (m->may_be_prefetched || to.offset < m->end)
            take_back(m, jump.first, report);
        add(m, jump, report);
        m->first = min_i64(jump.end, m->end);
        m->may_be_prefetched &= m->first < m->end;
        from = jump.end;
    }
}

void missed_count_commits(struct missed_count *m, const struct commit_trail *trail, int64_t since_ms,
                          int64_t until_ms, const struct deletion_report *report)
{
    const struct trail_point *p = trail->points;
    const int64_t committed = p[trail->count - 1].offset; /* A rewind has undone the commits beyond it. */
    for (unsigned i = 1; i < trail->count && p[i].time_ms <= until_ms; i++)
        if (p[i - 1].offset >= 0 && p[i].time_ms >= since_ms)
            count_commit(m, p[i - 1].offset,
                         (struct trail_point){min_i64(p[i].offset, committed), p[i].time_ms}, report);
}

void missed_count_standing(struct missed_count *m, int64_t committed, bool has_member,
                           const struct deletion_report *report)
{
    const int64_t counted_end = m->end;
    add(m, (struct offset_run){committed, report->start}, report);
    if (m->end > counted_end && committed >= counted_end) {
        m->first = committed;
        m->may_be_prefetched = true;
    }
    m->may_be_prefetched &= has_member;
}

void missed_count_pass(struct missed_count *m, int64_t committed, int64_t end)
{
    if (committed >= m->end && end > committed)
        m->first = m->end = end;
}
