/* Keeps the latest rejected reads and deletions of a partition; see overtaking.h. */
#include "node/partition/overtaking.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum {
    READS_KEPT = 32,
    DELETIONS_KEPT = 4,
    CATCH_UP_MS = 5000, /* For the log and the cluster metadata, after a change of role. */
    READ_KEPT_MS =
        3600000, /* A slow consumer commits its jump only after the records that it has prefetched. */
};

struct noted_overtaking {
    int64_t offset, start, end;
    uint64_t time_ms; /* An env_now_ms. */
    uint64_t reader;  /* Of a read; 0 once it has looked up its new position. */
    uint64_t term;    /* The term in which this replica has led since a deletion, or 0. */
    uint64_t delay_ms;
};

/* The partition's two arrays have the newest entry first, and unused ones are zeroed. */
static void push(struct noted_overtaking *items, size_t count, struct noted_overtaking item)
{
    memmove(items + 1, items, (count - 1) * sizeof(*items));
    items[0] = item;
}

void overtakings_note_start(struct partition *p, int64_t start)
{
    if (p->machine != NULL || p->is_private || start <= (p->deletions != NULL ? p->deletions[0].start : 0))
        return;
    if (p->deletions == NULL)
        p->deletions = memory_zalloc(DELETIONS_KEPT * sizeof(struct noted_overtaking));

    /* A replica that is catching up may apply what an earlier leader has enforced, even as the ready leader.
     */
    const uint64_t now_ms = env_now_ms(p->broker->env);
    const bool is_inherited = now_ms - p->role_ms < CATCH_UP_MS && start <= p->role_end_offset;
    const bool is_own = !is_inherited && raft_group_is_ready_leader(p->group);
    push(p->deletions, DELETIONS_KEPT,
         (struct noted_overtaking){
             OVERTAKEN_ANYWHERE, start, start, now_ms, .term = is_own ? raft_group_term(p->group) : 0,
             .delay_ms = is_inherited ? INHERITED_DELETION_DELAY_MS : DELETION_DELAY_MS});
}

void overtakings_note_role(struct partition *p)
{
    p->role_ms = env_now_ms(p->broker->env);
    p->role_end_offset = partition_end_offset(p);
}

void partition_note_overtaken(struct partition *p, uint64_t reader, int64_t offset)
{
    if (offset < 0 || !partition_has_overtaken(p, offset) ||
        env_sabotaged(p->broker->env, SABOTAGE_OVERTAKING_UNNOTED))
        return;
    if (p->rejected_reads == NULL)
        p->rejected_reads = memory_zalloc(READS_KEPT * sizeof(struct noted_overtaking));
    struct noted_overtaking *newest = p->rejected_reads;
    const int64_t start = partition_start_offset(p);
    if (newest->reader != reader || newest->offset != offset || newest->start != start)
        push(newest, READS_KEPT,
             (struct noted_overtaking){offset, start, start, env_now_ms(p->broker->env), .reader = reader});
}

void partition_note_lookup(struct partition *p, uint64_t reader, int64_t offset)
{
    for (struct noted_overtaking *n = p->rejected_reads; n != NULL && n < p->rejected_reads + READS_KEPT;
         n++) {
        if (n->reader != reader)
            continue;
        n->end = max_i64(n->end, offset);
        n->reader = 0;
        return;
    }
}

static bool is_recent(const struct noted_overtaking *read, uint64_t now_ms)
{
    return read->start > 0 && now_ms - read->time_ms < READ_KEPT_MS;
}

static void encode(const struct noted_overtaking *n, uint64_t now_ms, struct bytes *out)
{
    bytes_put_u64(out, (uint64_t)n->offset);
    bytes_put_u64(out, (uint64_t)n->start);
    bytes_put_u64(out, (uint64_t)n->end);
    bytes_put_u64(out, now_ms - n->time_ms);
    bytes_put_u64(out, n->delay_ms);
}

void overtakings_encode(const struct partition *p, struct bytes *out)
{
    const uint64_t now_ms = env_now_ms(p->broker->env);
    size_t reads = 0;
    while (p->rejected_reads != NULL && reads < READS_KEPT && is_recent(&p->rejected_reads[reads], now_ms))
        encode(&p->rejected_reads[reads++], now_ms, out);

    /* The reads are complete only for a deletion in this leader's term, and until one is displaced. */
    for (const struct noted_overtaking *n = p->deletions; n != NULL && n < p->deletions + DELETIONS_KEPT; n++)
        if (n->start > 0 && (n->term != raft_group_term(p->group) || reads == READS_KEPT))
            encode(n, now_ms, out);
}

bool overtakings_next(struct reader *r, struct overtaking *o)
{
    if (reader_left(r) < 5 * sizeof(uint64_t))
        return false;
    o->offset = (int64_t)reader_u64(r);
    o->start = (int64_t)reader_u64(r);
    o->end = (int64_t)reader_u64(r);
    o->age_ms = (int64_t)reader_u64(r);
    o->delay_ms = (int64_t)reader_u64(r);
    return o->offset >= OVERTAKEN_ANYWHERE && o->offset < o->start && o->start <= o->end && o->age_ms >= 0 &&
           o->age_ms <= INT64_MAX / 4 && o->delay_ms >= 0 && o->delay_ms <= INT64_MAX / 4;
}
