/* Decides whose the archive is, and whether its objects may be deleted (docs/internals/archive.md#ownership).
 *
 * A copy of a cluster's disks has all of its state, so only what has happened since can distinguish the two.
 * The controller commits the random id of each cut to the metadata log before it writes the cut. A cluster
 * continues the archive only if it knows the id of the newest cut. */
#include "node/archive/backup/coordinator.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/env/sabotage.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

uint64_t backup_location(const struct backup *b)
{
    const char *url = b->options.config->url;
    return (uint64_t)1 << 32 | crc32c(0, url, strlen(url));
}

bool backup_has_conflict(const struct backup *b)
{
    return backup_is_expected(b) &&
           metadata_archive(cluster_metadata(b->options.cluster))->ownership.conflict == backup_location(b);
}

/* The coordinator records the loss one step after the conflict. */
bool backup_is_ahead(const struct backup *b)
{
    const struct metadata *m = cluster_metadata(b->options.cluster);
    const struct archive_ownership *o = &metadata_archive(m)->ownership;
    return known_losses_stop_writes(m) || (o->must_skip && o->conflict != 0);
}

bool backup_is_claimed(const struct backup *b)
{
    return backup_is_expected(b) && b->status->is_claimed;
}

/* ---- deleting ---- */

static const char *protection(const struct backup *b, bool is_own, bool is_claimed)
{
    if (!is_own || !backup_is_expected(b) || backup_has_conflict(b))
        return "the archive is not known to belong to this cluster";
    return is_claimed && !env_sabotaged(b->options.env, SABOTAGE_CLAIM_IGNORED) ? BACKUP_CLAIMED : NULL;
}

const char *coordinator_protection(const struct backup_coordinator *c)
{
    return protection(c->backup, c->listed_cut != 0,
                      c->is_claimed || env_now_ms(c->env) < c->protected_until_ms);
}

/* Deleting a claim permits all other deletions, so only coordinator_release_claim may do it. */
static const char *claim_protection(const struct backup *b)
{
    if (b->coordinator == NULL || !sm_is(&b->coordinator->machine, ROUND_CHANGING_CLAIM))
        return "only `flotilla backup release` deletes a claim";
    return protection(b, b->coordinator->anchor_cut != 0, false);
}

const char *backup_guard_object(void *backup, const char *name)
{
    const struct backup *b = backup;
    if (strcmp(name, ARCHIVE_CLAIM) == 0 || strcmp(name, ARCHIVE_FORMER_CLAIM) == 0)
        return claim_protection(b);
    return b->coordinator != NULL ? coordinator_protection(b->coordinator)
                                  : protection(b, b->status->anchor_cut != 0, b->status->is_claimed);
}

/* ---- the claim ---- */

static void on_claim_written(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0)
        coordinator_fail_round(c, &req->error);
    else
        coordinator_end_round(c, options(c)->config->interval_ms);
}

static struct slice claim_content(void)
{
    return slice_copy("claim", strlen("claim"));
}

void coordinator_put_claim(struct backup_coordinator *c, bucket_cb cb)
{
    bucket_put(options(c)->bucket, &c->request, ARCHIVE_CLAIM, claim_content(), cb);
}

static void claim_archive(struct backup_coordinator *c)
{
    sm_move(&c->machine, ROUND_CHANGING_CLAIM);
    coordinator_put_claim(c, on_claim_written);
}

/* The next renewal makes up for a failure. */
static void on_former_claim_renewed(struct bucket_req *req, int status)
{
    struct backup *b = container_of(req, struct backup, former_claim);
    (void)status;
    b->next_claim_ms = env_now_ms(b->options.env) + b->options.config->interval_ms;
}

static void on_former_claim_read(struct bucket_req *req, int status)
{
    struct backup *b = container_of(req, struct backup, former_claim);
    if (status == 0)
        slice_unref(&req->content);
    if (status == ERR_NOT_FOUND)
        bucket_put(b->options.bucket, req, ARCHIVE_FORMER_CLAIM, claim_content(), on_former_claim_renewed);
    else
        on_former_claim_renewed(req, status);
}

/* The claim follows the change of the role, because the fence must not depend on a write to the bucket. */
void backup_renew_former_claim(struct backup *b)
{
    const struct archive_meta *meta = metadata_archive(cluster_metadata(b->options.cluster));
    if (meta->role != ROLE_SUPERSEDED || meta->ownership.conflict != backup_location(b) ||
        env_now_ms(b->options.env) < b->next_claim_ms)
        return;
    b->next_claim_ms = UINT64_MAX;
    bucket_get(b->options.bucket, &b->former_claim, ARCHIVE_FORMER_CLAIM, 0, BUCKET_WHOLE,
               on_former_claim_read);
}

static void on_claim_deleted(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    c->protected_until_ms = env_now_ms(c->env) + backup_lag_limit_ms(c->backup);
    c->round.meta.ownership.is_releasing = false;
    if (status != 0)
        coordinator_fail_round(c, &req->error);
    else if (c->history.is_claimed)
        coordinator_release_claim(c);
    else
        coordinator_store_meta(c);
}

void coordinator_release_claim(struct backup_coordinator *c)
{
    const char *name = c->history.has_former_claim ? ARCHIVE_FORMER_CLAIM : ARCHIVE_CLAIM;
    c->history.is_claimed &= c->history.has_former_claim; /* It is then deleted next. */
    c->history.has_former_claim = false;

    sm_move(&c->machine, ROUND_CHANGING_CLAIM);
    bucket_delete(options(c)->bucket, &c->request, name, on_claim_deleted);
}

/* ---- lost records ---- */

static void on_skipped(struct backup_coordinator *c)
{
    c->round.meta.ownership.must_skip = false;
    coordinator_store_meta(c);
}

static int64_t highest_offset(const struct backup_coordinator *c)
{
    int64_t end_offset = 0;
    LIST_FOR_EACH (node, &c->catalog.groups)
        end_offset = max_i64(end_offset, LIST_ITEM(node, struct catalog_group, node)->end_offset);
    return end_offset;
}

/* Returns true if this cluster takes the archive over, and has skipped since the other one's newest cut. */
static bool has_skipped_already(const struct backup_coordinator *c)
{
    const struct archive_ownership *o = &c->round.meta.ownership;
    const Flotilla__Archive__Header *h = c->catalog.header;
    return o->is_taking_over && h != NULL && !archive_is_own_cut(o, h->id) &&
           loss_covers(cluster_metadata(options(c)->cluster), h->time_ms, highest_offset(c));
}

/* Clients may have read the records that only the other cluster has, so no new record may get their offsets.
 */
static void skip_offsets(struct backup_coordinator *c)
{
    int64_t known_ms = c->catalog.header != NULL ? c->catalog.header->time_ms : 0;
    Flotilla__Loss loss = loss_describe(options(c)->cluster, known_ms, highest_offset(c));
    cluster_submit(options(c)->cluster, coordinator_begin_change(c, ROUND_RECORDING, on_skipped),
                   METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss), coordinator_on_changed);
}

/* Starting nodes wait for `must_skip` to end, so the loss has stopped the writes by then. A retry has the
 * same occurrence, and a later conflict follows a takeover or another cut. */
static void report_rollback(struct backup_coordinator *c)
{
    const struct archive_meta *meta = &c->round.meta;
    Flotilla__KnownLoss loss =
        known_loss_of_cluster(LOSS_ROLLBACK, meta->ownership.own_cuts[0] + (uint64_t)meta->restarted_ms);
    if (clearance_was_given(c->backup->clearance))
        loss.effects |= LOSS_HAS_FORKED;
    loss.node_id = cluster_self(options(c)->cluster);
    loss.time_ms = cluster_time_ms(options(c)->cluster);
    cluster_submit(options(c)->cluster, coordinator_begin_change(c, ROUND_RECORDING, skip_offsets),
                   METADATA_COMMAND(REPORT_LOSS, .report_loss = &loss), coordinator_on_changed);
}

static const char *explain_conflict(const struct backup *b)
{
    return backup_is_ahead(b) ? BACKUP_AHEAD : BACKUP_OF_COPY;
}

bool coordinator_skip_if_due(struct backup_coordinator *c)
{
    if (!c->round.meta.ownership.must_skip)
        return coordinator_skip_lost_tails(c);
    if (backup_has_conflict(c->backup))
        coordinator_note_failure(c, ERR_CONFLICT, "%s", explain_conflict(c->backup));
    c->round.rival_restarted_ms = backup_status(c->backup)->rival_restarted_ms;
    if (c->round.meta.ownership.conflict != 0 && !env_sabotaged(c->env, SABOTAGE_ROLLBACK_FORGOTTEN))
        report_rollback(c);
    else if (has_skipped_already(c))
        on_skipped(c);
    else
        skip_offsets(c);
    return true;
}

/* ---- the newest cut ---- */

static bool is_own(const struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    const struct catalog_group *g = catalog_group(&c->catalog, METADATA_GROUP_ID);
    if (env_sabotaged(c->env, SABOTAGE_OWNED_BY_TERM) && g != NULL && g->leader_term < c->term)
        return true;
    return c->round.meta.ownership.conflict != backup_location(c->backup) &&
           archive_is_own_cut(&c->round.meta.ownership, h->id);
}

/* The cut of the takeover has this cluster's `restarted_ms`, so a copy cannot use the same command again. */
static bool may_take_over(const struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    return c->round.meta.ownership.is_taking_over && h->restarted_ms < c->round.meta.restarted_ms;
}

/* A cluster with another owner has nothing in this archive, unless it has remote records there. */
void coordinator_yield(struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    struct archive_ownership *o = &c->round.meta.ownership;
    bool has_owned_since_start = c->anchor_cut != 0; /* Its disks have then not been rolled back. */
    c->anchor_cut = 0;
    c->round.has_other_owner = h->owner != c->round.meta.owner;
    c->round.rival_restarted_ms = h->restarted_ms;
    error_clear(&c->round.failure);
    if (c->round.has_other_owner)
        coordinator_note_failure(
            c, ERR_CONFLICT,
            "the archive belongs to another cluster (%.100s); give each cluster its own prefix",
            h->cluster_id);
    else if (o->conflict != backup_location(c->backup) && !has_owned_since_start)
        coordinator_note_failure(c, ERR_CONFLICT, "%s", BACKUP_AHEAD);
    else
        coordinator_note_failure(c, ERR_CONFLICT, "%s", explain_conflict(c->backup));
    if (c->round.meta.role == ROLE_RESUMING && c->round.has_other_owner) {
        coordinator_change_role(c, ROLE_PRIMARY); /* No standby can have followed this cluster. */
    } else if (o->conflict != backup_location(c->backup)) {
        o->conflict = backup_location(c->backup);
        o->is_taking_over = o->is_releasing = false;
        o->is_with_copy = !c->round.has_other_owner;
        o->must_skip = o->is_with_copy && !has_owned_since_start;
        coordinator_store_meta(c);
    } else if (!c->history.is_claimed && (!c->round.has_other_owner || coordinator_has_own_location(c))) {
        claim_archive(c);
    } else if (!coordinator_count_rollback(c)) {
        coordinator_fail_round(c, NULL);
    }
}

bool coordinator_check_owner(struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    bool has_same_owner = h->owner == c->round.meta.owner;
    c->listed_cut = 0;
    c->is_claimed = false;
    if (archive_has_superseded(h, c->round.meta.owner) && !env_sabotaged(c->env, SABOTAGE_FENCE_IGNORED)) {
        LOG(options(c)->logger, LOG_ERROR,
            "a standby has been promoted, so this cluster stops accepting writes", "cut=%" PRIu64, h->number);
        /* After a switchover, the new primary has every record. */
        bool claims = coordinator_has_own_location(c) &&
                      (c->round.meta.role == ROLE_PRIMARY || backup_has_conflict(c->backup));
        c->round.meta.ownership.conflict = claims ? backup_location(c->backup) : 0;
        coordinator_change_role(c, ROLE_SUPERSEDED);
    } else if (has_same_owner && may_take_over(c, h) && !c->history.is_claimed) {
        /* The claim protects the displaced cluster, which may be stopped. */
        claim_archive(c);
    } else if (has_same_owner && is_own(c, h)) {
        c->listed_cut = c->round.damaged_cut == 0 ? h->number : 0;
        c->is_claimed = c->history.is_claimed || c->history.has_former_claim;
        return true;
    } else if (!has_same_owner || !may_take_over(c, h)) {
        coordinator_yield(c, h);
    } else {
        c->is_claimed = true;
        return true;
    }
    return false;
}
