/* Checks the start offsets and commits of a consumer group's members. */
#include "tests/sim/checkers/group_history.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

void group_history_init(struct group_history *g, const char *name, struct history *history)
{
    memset(g, 0, sizeof(*g));
    snprintf(g->name, sizeof(g->name), "%s", name);
    g->history = history;
}

void group_history_close(struct group_history *g)
{
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
            free(g->partitions[t][p].processed);
            free(g->partitions[t][p].advances);
        }
}

unsigned group_history_begin_tenure(struct group_history *g)
{
    return ++g->tenures;
}

/* Returns the partition's committed offset after the group's first `commits` commits. */
static int64_t committed_after(const struct group_history_partition *p, unsigned commits)
{
    for (size_t i = p->advance_count; i-- > 0;)
        if (p->advances[i].at <= commits)
            return p->advances[i].offset;
    return 0;
}

void group_history_first(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                         int64_t offset, unsigned known_commits)
{
    const struct group_history_partition *p = &g->partitions[topic][partition];
    counters_add(g->history->counters, "member_resumed", offset > 0);
    if (history_rank(g->history, topic, partition, offset) > p->prefix)
        history_fail(g->history,
                     "member %s of group %s starts at offset %" PRId64 " of topic%u/%u, but the group has "
                     "not processed offset %" PRId64,
                     member, g->name, offset, topic, partition, group_history_prefix(g, topic, partition));
    int64_t known = committed_after(p, known_commits);
    counters_add(g->history->counters, "member_starts_before_newer_commit",
                 offset >= known && offset < p->committed);
    if (offset < known)
        history_fail(g->history,
                     "member %s of group %s starts at offset %" PRId64 " of topic%u/%u, but the group had "
                     "committed %" PRId64,
                     member, g->name, offset, topic, partition, known);
}

void group_history_processed(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                             int64_t offset)
{
    struct group_history_partition *p = &g->partitions[topic][partition];
    int64_t rank = history_rank(g->history, topic, partition, offset);
    if (history_is_lost(g->history, topic, partition, offset))
        return;
    if (rank >= p->capacity) {
        int64_t capacity = p->capacity == 0 ? 1024 : p->capacity;
        while (rank >= capacity)
            capacity *= 2;
        p->processed = memory_realloc(p->processed, (size_t)capacity);
        memset(p->processed + p->capacity, 0, (size_t)(capacity - p->capacity));
        p->capacity = capacity;
    }
    counters_add(g->history->counters, "member_records", 1);
    counters_add(g->history->counters, "member_records_again", p->processed[rank]);
    if (g->on_processed != NULL)
        g->on_processed(g, member, topic, partition, offset);
    p->processed[rank] = 1;
    while (p->prefix < p->capacity && p->processed[p->prefix])
        p->prefix++;
}

bool group_history_is_superseded(const struct group_history *g, unsigned topic, unsigned partition,
                                 unsigned tenure)
{
    return g->partitions[topic][partition].committed_by > tenure;
}

void group_history_committed(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                             unsigned tenure, int64_t offset, bool was_superseded)
{
    struct group_history_partition *p = &g->partitions[topic][partition];
    counters_add(g->history->counters, "member_commits", 1);
    g->commits++;
    if (was_superseded)
        history_fail(g->history,
                     "group %s: a commit of topic%u/%u by member %s was accepted when a later owner had "
                     "committed already",
                     g->name, topic, partition, member);
    if (history_rank(g->history, topic, partition, offset) > p->prefix)
        history_fail(g->history,
                     "group %s: member %s committed offset %" PRId64
                     " of topic%u/%u, but no member has processed offset %" PRId64,
                     g->name, member, offset, topic, partition, group_history_prefix(g, topic, partition));
    if (tenure >= p->committed_by && offset < p->committed)
        history_fail(g->history,
                     "group %s: the commit of topic%u/%u decreased from %" PRId64 " to %" PRId64
                     " with member %s",
                     g->name, topic, partition, p->committed, offset, member);
    if (tenure > p->committed_by)
        p->committed_by = tenure;
    if (offset <= p->committed)
        return;
    p->committed = offset;
    p->advances = memory_realloc(p->advances, (p->advance_count + 1) * sizeof(*p->advances));
    p->advances[p->advance_count++] = (struct group_history_advance){g->commits, offset};
}

int64_t group_history_prefix(const struct group_history *g, unsigned topic, unsigned partition)
{
    char name[16];
    history_topic_name(topic, name);
    return rank_to_offset(g->history, name, partition, g->partitions[topic][partition].prefix);
}

void group_history_roll_back(struct group_history *g)
{
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        for (unsigned i = 0; i < HISTORY_PARTITIONS; i++) {
            struct group_history_partition *p = &g->partitions[t][i];
            counters_add(g->history->counters, "client_ahead member",
                         history_is_lost(g->history, t, i, p->prefix - 1));
            for (int64_t offset = p->capacity - 1; history_is_lost(g->history, t, i, offset); offset--)
                p->processed[offset] = 0;
            p->prefix = history_rank(g->history, t, i, p->prefix);
            p->committed = 0;
            p->committed_by = 0;
            p->advance_count = 0;
        }
    }
}
