/* Derives further losses from a fork; see forks.h. */
#include "node/cluster/metadata/recovery/forks.h"
#include "node/cluster/metadata/recovery/loss_of_log.h"
#include "node/cluster/metadata/recovery/recovery_tables.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* One rollback forks many logs within seconds, and must not make the others jump each time. */
enum { SAME_ROLLBACK_MS = 60000 };

static struct node_set suspects_of(const Flotilla__KnownLoss *fork)
{
    struct node_set suspects = {0};
    (void)node_set_parse(&suspects, fork->suspects, fork->n_suspects); /* The table has checked them. */
    return suspects;
}

/* Returns true if every host in `hosts` may have gone back. The reporter and the leader have different
 * histories, so that cannot hold for all voters of the fork. */
static bool doubts(const Flotilla__KnownLoss *fork, const struct node_set *hosts)
{
    const struct node_set suspects = suspects_of(fork);
    if (hosts->count == suspects.count && node_set_has(&suspects, host_of_node(fork->node_id)))
        return false;
    return hosts->count > 0 && node_set_minus(hosts, &suspects).count == 0;
}

/* Returns true if the log has an open loss of this kind, or if a recent fork has already covered it. */
static bool is_covered(const struct metadata *m, const Flotilla__KnownLoss *fork, uint64_t raft_group_id,
                       const struct node_set *hosts)
{
    for (size_t i = 0; i < m->losses.count; i++) {
        const Flotilla__KnownLoss *loss = m->losses.items[i];
        if (loss->kind == LOSS_OLDER_COPY && loss->raft_group_id == raft_group_id && loss->state == LOSS_OPEN)
            return true;
        if (loss->kind == LOSS_FORK && loss->id != fork->id &&
            loss->time_ms > fork->time_ms - SAME_ROLLBACK_MS && doubts(loss, hosts))
            return true;
    }
    return false;
}

struct search {
    const struct metadata *metadata;
    const Flotilla__KnownLoss *fork;
    uint64_t *raft_group_ids; /* The logs that may have gone back. It has space for one more than all. */
    size_t count;
};

static void search_topic(void *data, const struct topic_meta *topic)
{
    struct search *s = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        const struct node_set voters = partition_voters(p), hosts = node_set_hosts(&voters);
        if (doubts(s->fork, &hosts) && !is_covered(s->metadata, s->fork, p->raft_group_id, &hosts))
            s->raft_group_ids[s->count++] = p->raft_group_id;
    }
}

static void add_older_copy(struct metadata *m, uint64_t raft_group_id, uint64_t fork_id, int64_t time_ms)
{
    const struct partition_meta *p;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &p);
    Flotilla__KnownLoss loss = known_loss_of_tail(m, LOSS_OLDER_COPY, topic, p);
    loss.occurrence = fork_id;
    loss.node_id = partition_voters(p).ids[0];
    loss.time_ms = time_ms;
    losses_add(m, &loss);
}

/* The logs jump even if the table has no space for their losses. It is then full, which is an error too. */
static void follow_fork(struct metadata *m, const Flotilla__KnownLoss *fork)
{
    struct search s = {m, fork, memory_alloc((metadata_partition_count(m) + 1) * sizeof(uint64_t)), 0};
    metadata_each_stored_topic(m, search_topic, &s);

    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    loss.time_ms = fork->time_ms;
    loss.offset_jump = fork->offset_jump;
    loss.raft_group_ids = s.raft_group_ids;
    loss.n_raft_group_ids = s.count;
    /* Clients have seen the offsets of both histories of the forked log. */
    if (fork->raft_group_id != METADATA_GROUP_ID)
        s.raft_group_ids[loss.n_raft_group_ids++] = fork->raft_group_id;
    if (loss.n_raft_group_ids > 0)
        (void)recovery_record_loss(m, &loss, NULL); /* It fails only for a forged time or jump. */

    const uint64_t fork_id = fork->id;
    for (size_t i = 0; i < s.count && !known_losses_usage(m).is_full; i++)
        add_older_copy(m, s.raft_group_ids[i], fork_id, loss.time_ms);
    free(s.raft_group_ids);
}

int command_report_loss(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const uint64_t last_id = m->losses.last_id;
    losses_add(m, command->report_loss);

    const bool is_new = m->losses.last_id != last_id;
    if (is_new && command->report_loss->kind == LOSS_FORK && command->report_loss->time_ms >= 0)
        follow_fork(m, known_loss_by_id(m, m->losses.last_id));
    return 0;
}
