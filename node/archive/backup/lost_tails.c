/* Finds the logs that lack entries which the archive has. The archive has only committed entries, so such a
 * log has lost them, for example because its only replica started from a snapshot of its disk. The log
 * follows the life cycle of its LOSS_ROLLBACK (known_losses.h):
 *
 *     no loss   The cuts leave out the log, and the controller reports a loss.
 *     OPEN      The log skips the lost offsets. The cuts still leave it out, so the archived copy stays.
 *     DONE      The archived copy starts over from the log.
 */
#include "node/archive/backup/coordinator.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { REPORTS_PER_ROUND = 128 };
enum {
    CLOCK_MARGIN_MS = 60000
}; /* The node that skips may have an earlier time than the one that uploaded. */

struct search {
    struct backup_coordinator *coordinator;
    unsigned reports;
};

static void withhold(struct backup_coordinator *c, const Flotilla__KnownLoss *loss)
{
    char summary[LOSS_SUMMARY_SIZE];
    if (cut_plan_withhold(c->round.plan, loss->raft_group_id))
        coordinator_note_failure(c, ERR_CONFLICT, "%s; run `flotilla cluster losses`",
                                 known_loss_summary(metadata(c), loss, summary));
}

/* ---- reporting ---- */

static int64_t last_upload_ms(const struct catalog_group *g)
{
    return g->extent_count > 0 ? g->extents[g->extent_count - 1].object_ms : g->snapshot.object_ms;
}

/* Returns true if another event accounts for the missing entries. A log can skip before its loss is in the
 * table, and the other way round. */
static bool is_explained(const struct metadata *m, const struct catalog_group *archived, int64_t end_offset)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(m, &count);
    int64_t uploaded_ms = last_upload_ms(archived);
    for (size_t i = 0; i < count; i++) {
        const Flotilla__KnownLoss *loss = losses[i];
        bool applies = loss->raft_group_id == archived->id || loss->raft_group_id == METADATA_GROUP_ID;
        if (applies && max_i64(loss->time_ms, loss->accepted_ms) >= uploaded_ms)
            return true;
    }
    return end_offset >= offset_after_loss(uploaded_ms - CLOCK_MARGIN_MS, archived->end_offset);
}

static void report(void *data, const struct catalog_group *archived, const Flotilla__Archive__Image *image)
{
    struct search *search = data;
    struct backup_coordinator *c = search->coordinator;
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(metadata(c), archived->id, &partition);
    if (topic == NULL || is_explained(metadata(c), archived, image->end_offset))
        return;

    /* The log may have grown since, so the first missing offset is unknown. */
    Flotilla__KnownLoss loss = known_loss_of_tail(metadata(c), LOSS_ROLLBACK, topic, partition);
    loss.occurrence = (uint64_t)last_upload_ms(archived);
    loss.end_offset = archived->end_offset;
    if (known_loss_find(metadata(c), &loss) != NULL)
        return;

    withhold(c, &loss);
    if (search->reports++ < REPORTS_PER_ROUND)
        known_loss_report(options(c)->cluster, &loss);
}

void coordinator_withhold_lost_tails(struct backup_coordinator *c)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(metadata(c), &count);
    for (size_t i = 0; i < count; i++)
        if (known_loss_is_rollback_of_log(losses[i]) && losses[i]->state == LOSS_OPEN)
            withhold(c, losses[i]);

    cut_plan_each_lost_tail(c->round.plan, report, &(struct search){.coordinator = c});
}

/* ---- skipping ---- */

static bool needs_skip(const struct metadata *m, const Flotilla__KnownLoss *loss)
{
    if (!known_loss_is_rollback_of_log(loss))
        return false;

    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, loss->raft_group_id, &partition);
    return topic != NULL && loss_floor_of_log(topic, partition).offset <= loss->end_offset;
}

static void on_skipped(struct backup_coordinator *c)
{
    coordinator_end_round(c, 0);
}

/* The skip follows the report, because it removes the evidence. */
bool coordinator_skip_lost_tails(struct backup_coordinator *c)
{
    size_t count, due = 0;
    int64_t end_offset = 0;
    Flotilla__KnownLoss *const *losses = known_losses(metadata(c), &count);
    uint64_t *ids = memory_alloc((count + 1) * sizeof *ids);
    for (size_t i = 0; i < count; i++) {
        if (needs_skip(metadata(c), losses[i])) {
            ids[due++] = losses[i]->raft_group_id;
            end_offset = max_i64(end_offset, losses[i]->end_offset);
        }
    }

    if (due > 0) {
        Flotilla__Loss loss = loss_describe(options(c)->cluster, 0, end_offset);
        loss.raft_group_ids = ids;
        loss.n_raft_group_ids = due;
        cluster_submit(options(c)->cluster, coordinator_begin_change(c, ROUND_RECORDING, on_skipped),
                       METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss), coordinator_on_changed);
    }
    free(ids);
    return due > 0;
}
