#include "tests/sim/checkers/ranks.h"
#include "node/partition/skips.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"
#include <inttypes.h>
#include <string.h>

enum { RANK_MAX = 1 << 22 }; /* No run writes as many records to one partition. */

struct known_skip {
    uint64_t raft_group_id;
    char *topic;
    unsigned partition;
    struct offset_run run;
};

static void read_skips(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct ranks *r = data;
    int64_t known_end = 0;
    (void)n;
    if (p == NULL)
        return;
    const uint64_t id = raft_group_id(g);
    for (size_t i = 0; i < r->count; i++)
        if (r->skips[i].raft_group_id == id)
            known_end = r->skips[i].run.end;
    OFFSET_SET_FOR_EACH (run, partition_skips(p), known_end, INT64_MAX) {
        r->skips = memory_realloc(r->skips, (r->count + 1) * sizeof(*r->skips));
        r->skips[r->count++] =
            (struct known_skip){id, memory_strdup(partition_topic(p)), partition_index(p), run};
    }
}

void ranks_update(struct ranks *r)
{
    CLUSTER_FOR_EACH_NODE (n, r->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, read_skips, r);
}

static bool precedes(const struct known_skip *s, const char *topic, unsigned partition, int64_t offset)
{
    return s->partition == partition && s->run.first <= offset && strcmp(s->topic, topic) == 0;
}

static int64_t known_rank(const struct ranks *r, const char *topic, unsigned partition, int64_t offset)
{
    int64_t rank = offset;
    for (size_t i = 0; i < r->count; i++)
        if (precedes(&r->skips[i], topic, partition, offset))
            rank -= min_i64(offset, r->skips[i].run.end) - r->skips[i].run.first;
    return rank;
}

int64_t rank_of(struct history *h, const char *topic, unsigned partition, int64_t offset)
{
    int64_t rank = known_rank(&h->ranks, topic, partition, offset);
    if (rank >= RANK_MAX && h->ranks.cluster != NULL) {
        ranks_update(&h->ranks);
        rank = known_rank(&h->ranks, topic, partition, offset);
    }
    if (offset < 0 || (rank >= 0 && rank < RANK_MAX))
        return rank;
    history_fail(h, "%s/%u has not skipped to offset %" PRId64, topic, partition, offset);
    return 0;
}

int64_t rank_to_offset(const struct history *h, const char *topic, unsigned partition, int64_t rank)
{
    const struct ranks *r = &h->ranks;
    int64_t offset = rank;
    for (size_t i = 0; i < r->count; i++)
        if (precedes(&r->skips[i], topic, partition, offset))
            offset += r->skips[i].run.end - r->skips[i].run.first;
    return offset;
}

/* Every restored partition skips from its end. One without a skip was created after the restore point. */
int64_t rank_count_kept(const struct history *h, const char *topic, unsigned partition, int64_t count)
{
    for (size_t i = 0; i < h->ranks.count; i++)
        if (precedes(&h->ranks.skips[i], topic, partition, INT64_MAX))
            return min_i64(count, h->ranks.skips[i].run.first);
    return 0;
}

bool rank_predates_loss(const struct history *h, int64_t offset)
{
    return h->is_rolled_back && offset < RANK_MAX;
}
