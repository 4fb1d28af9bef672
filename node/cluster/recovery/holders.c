/* Tracks which data directory holds an only replica; see holders.h. */
#include "node/cluster/recovery/holders.h"
#include "node/cluster/common/view.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/minmax.h"

/* Returns the id of the newest accepted loss that let a directory take over the replica, or 0. */
static uint64_t last_takeover(const struct cluster *c, uint64_t raft_group_id)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(c), &count);

    while (count-- > 0) {
        const Flotilla__KnownLoss *loss = losses[count];
        if (loss->raft_group_id == raft_group_id && loss->kind == LOSS_EMPTY_REPLICA && !loss->is_final &&
            loss->state != LOSS_OPEN)
            return loss->id;
    }
    return 0;
}

bool holder_check(struct cluster *c, uint64_t raft_group_id)
{
    struct journal *journal = cluster_options(c)->journal;
    struct journal_group state;
    journal_get(journal, raft_group_id, &state);
    const uint64_t takeover = last_takeover(c, raft_group_id);
    const struct journal_holding holding = journal_get_holding(journal, raft_group_id);

    const bool is_empty = state.term == 0 && !state.corrupt;
    /* The ids are not ordered, because a forced recovery of the metadata can lower them. */
    if (!is_empty && (takeover == 0 || takeover == holding.loss_id))
        return holding.is_displaced;

    journal_put_must_skip(journal, raft_group_id, true);
    journal_put_holding(journal, raft_group_id, (struct journal_holding){takeover, true});
    return true;
}

bool holder_awaits_acceptance(const struct cluster *c, const struct partition_meta *partition)
{
    const struct node_set voters = partition_voters(partition);
    if (voters.count > 1 || !node_set_has(&voters, cluster_self(c)) ||
        env_sabotaged(cluster_env(c), SABOTAGE_LOSS_FORGOTTEN) ||
        env_sabotaged(cluster_env(c), SABOTAGE_ONLY_REPLICA_TAKEN))
        return false;

    const struct journal_holding holding =
        journal_get_holding(cluster_options(c)->journal, partition->raft_group_id);
    if (!holding.is_displaced)
        return false;

    /* Only a replica that has run ends a loss, so a loss that is done has served another directory. */
    const Flotilla__KnownLoss *loss =
        known_loss_by_id(cluster_metadata(c), last_takeover(c, partition->raft_group_id));
    return loss == NULL || loss->id == holding.loss_id || loss->state != LOSS_ACCEPTED;
}

void holder_note_start(struct cluster *c, uint64_t raft_group_id)
{
    const struct journal_holding holding = journal_get_holding(cluster_options(c)->journal, raft_group_id);
    const uint64_t takeover = last_takeover(c, raft_group_id);
    /* Unlike a displaced replica, one with other voters can start on outdated metadata. */
    const uint64_t loss_id = holding.is_displaced ? takeover : max_u64(holding.loss_id, takeover);

    if (holding.is_displaced || loss_id != holding.loss_id)
        journal_put_holding(cluster_options(c)->journal, raft_group_id,
                            (struct journal_holding){loss_id, false});
}
