/* Counts the records that a rolled-back cluster gives up with its loss. The archive's newest cut is compared
 * with the last one that the cluster knows as its own. The disks may have some later records, so the result
 * is an upper limit.
 *
 * The cluster knows only the ids of its last cuts, and not their numbers. The search therefore steps back
 * until it meets one of them, and then bisects. */
#include "node/archive/backup/coordinator.h"
#include "node/archive/catalog/fetch.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/recovery/known_losses.h"
#include "proto/util/minmax.h"

enum {
    STEP_CUTS = ARCHIVE_OWN_CUTS / 2, /* Some of the announced cuts may never have been written. */
    SEARCHED_CUTS_MAX = 1024 * STEP_CUTS,
};

static const Flotilla__KnownLoss *find_uncounted(const struct backup_coordinator *c)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(metadata(c), &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->kind == LOSS_ROLLBACK && losses[i]->raft_group_id == METADATA_GROUP_ID &&
            losses[i]->state == LOSS_OPEN && losses[i]->end_index == 0)
            return losses[i];
    return NULL;
}

static void finish(struct backup_coordinator *c)
{
    catalog_clear(&c->rollback.common);
    coordinator_fail_round(c, NULL); /* The conflict remains. */
}

/* Returns -1 if the offsets do not show the number. */
static int64_t count_records(const struct backup_coordinator *c)
{
    int64_t total = 0;
    LIST_FOR_EACH (node, &c->catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        const struct catalog_group *before = catalog_group(&c->rollback.common, g->id);
        const struct partition_meta *partition;
        const struct topic_meta *topic = metadata_topic_by_group(metadata(c), g->id, &partition);
        if (g->id == METADATA_GROUP_ID || (topic != NULL && topic->internal && topic->queue_id == 0))
            continue;

        const int64_t records = g->end_offset - (before != NULL ? before->end_offset : 0);
        if (records >= PLAUSIBLE_RECORDS)
            return -1;
        total += max_i64(records, 0);
    }
    return total;
}

/* The report keeps the first reporter's id, because only that node's report may narrow a loss. */
static void on_common_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    const Flotilla__KnownLoss *loss = find_uncounted(c);
    const int64_t records = status == 0 ? count_records(c) : -1;
    catalog_clear(&c->rollback.common);
    if (loss == NULL || records < 0) {
        finish(c);
        return;
    }

    Flotilla__KnownLoss report = *loss;
    report.end_index = (uint64_t)records + 1;
    cluster_submit(options(c)->cluster, coordinator_begin_change(c, ROUND_RECORDING, finish),
                   METADATA_COMMAND(REPORT_LOSS, .report_loss = &report), coordinator_on_changed);
}

static void on_probed_cut(struct history_req *req, int status);

static void load_next(struct backup_coordinator *c)
{
    struct rollback_count *r = &c->rollback;
    if (r->low_cut == 0 && r->foreign_cut > 2 * STEP_CUTS)
        r->probed_cut = r->foreign_cut - STEP_CUTS;
    else
        r->probed_cut = r->low_cut + (r->foreign_cut - r->low_cut) / 2;

    const struct history_query query = {.target = HISTORY_CUT, .number = r->probed_cut};
    if (r->probed_cut == 0 || catalog_number(&c->catalog) - r->probed_cut > SEARCHED_CUTS_MAX ||
        find_uncounted(c) == NULL)
        finish(c);
    else if (r->probed_cut == r->low_cut)
        history_load(&c->history, options(c)->bucket, query, &r->common, on_common_cut);
    else
        history_load(&c->history, options(c)->bucket, query, NULL, on_probed_cut);
}

/* The sweep deletes the oldest cuts first, so a common cut can still follow a missing one. */
static void on_probed_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    struct rollback_count *r = &c->rollback;
    if (status != 0 && !fetch_status_is_damage(status)) {
        r->loss_id = 0; /* The next round tries again. */
        finish(c);
        return;
    }

    if (status != 0 || archive_is_own_cut(&c->round.meta.ownership, req->found->id))
        r->low_cut = r->probed_cut;
    else
        r->foreign_cut = r->probed_cut;
    load_next(c);
}

bool coordinator_count_rollback(struct backup_coordinator *c)
{
    const Flotilla__KnownLoss *loss = find_uncounted(c);
    if (loss == NULL || loss->id == c->rollback.loss_id || c->round.has_other_owner ||
        c->catalog.header == NULL)
        return false;

    c->rollback.loss_id = loss->id;
    c->rollback.low_cut = 0;
    c->rollback.foreign_cut = catalog_number(&c->catalog);
    sm_move(&c->machine, ROUND_COUNTING);
    load_next(c);
    return true;
}
