#include "node/archive/backup/remote_losses.h"
#include "node/archive/backup/coordinator.h"
#include "node/archive/backup/damage.h"
#include "node/archive/backup/scrubber.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/partition/removal/offset_set.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    POLL_MS = 1000,
    REPAIR_GRACE_MS = 5000, /* The replicas try several times to write a chunk again within this time. */
};

static Flotilla__KnownLoss *const *losses_of(const struct backup *b, size_t *count)
{
    return known_losses(cluster_metadata(b->options.cluster), count);
}

/* ---- offsets ---- */

static void remove_accepted(const struct backup *b, uint64_t raft_group_id, struct offset_set *offsets)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = losses_of(b, &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->kind == LOSS_REMOTE && losses[i]->raft_group_id == raft_group_id &&
            losses[i]->state != LOSS_OPEN)
            offset_set_remove(offsets, losses[i]->first_offset, losses[i]->end_offset);
}

bool remote_losses_are_accepted(const struct backup *b, uint64_t raft_group_id, int64_t first, int64_t end)
{
    struct offset_set rest = {0};
    offset_set_add(&rest, first, end);
    remove_accepted(b, raft_group_id, &rest);

    bool are_accepted = first < end && rest.runs == 0;
    offset_set_clear(&rest);
    return are_accepted;
}

static bool is_needed(const archive_damage *d)
{
    return d->part != NULL && d->found_ms != 0 && d->replaced_cut == 0;
}

/* Returns the run of unreadable offsets around `offset` or after it, without the accepted ones. Only the
 * damage that was confirmed by `found_by_ms` counts. */
static struct offset_run find_run(const struct backup *b, uint64_t raft_group_id, int64_t offset,
                                  int64_t found_by_ms)
{
    const archive_integrity *list = damage_list(b);
    struct offset_set offsets = {0};
    for (size_t i = 0; i < list->n_damage; i++) {
        const archive_damage *d = list->damage[i];
        if (is_needed(d) && d->found_ms <= found_by_ms && damage_group(d) == raft_group_id)
            offset_set_add(&offsets, d->part->first_offset, d->part->end_offset);
    }
    remove_accepted(b, raft_group_id, &offsets);

    const struct offset_run run = offset_set_from(&offsets, offset);
    offset_set_clear(&offsets);
    return run;
}

/* ---- damaged objects ---- */

static bool is_first_of_group(const archive_integrity *list, size_t index)
{
    for (size_t i = 0; i < index; i++)
        if (damage_group(list->damage[i]) == damage_group(list->damage[index]))
            return false;
    return true;
}

/* Adjacent objects form one loss. */
static void report_group(struct backup *b, uint64_t raft_group_id)
{
    const int64_t found_by_ms = cluster_time_ms(b->options.cluster) - REPAIR_GRACE_MS;
    for (struct offset_run run = find_run(b, raft_group_id, 0, found_by_ms); run.first < run.end;
         run = find_run(b, raft_group_id, run.end, found_by_ms)) {
        Flotilla__KnownLoss loss = FLOTILLA__KNOWN_LOSS__INIT;
        loss.kind = LOSS_REMOTE;
        loss.raft_group_id = raft_group_id;
        loss.occurrence = (uint64_t)run.first;
        loss.first_offset = run.first;
        loss.end_offset = run.end;
        known_loss_report(b->options.cluster, &loss);
    }
}

static bool is_part_of_other(const struct backup *b, const Flotilla__KnownLoss *loss)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = losses_of(b, &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->kind == LOSS_REMOTE && losses[i]->raft_group_id == loss->raft_group_id &&
            losses[i]->first_offset < loss->first_offset && losses[i]->end_offset >= loss->end_offset)
            return true;
    return false;
}

/* A loss of which only a part has returned ends too, and the next report names the rest. */
static bool has_ended(const struct backup *b, const Flotilla__KnownLoss *loss)
{
    const struct offset_run run = find_run(b, loss->raft_group_id, loss->first_offset, INT64_MAX);
    return run.first > loss->first_offset || run.end < loss->end_offset || is_part_of_other(b, loss);
}

/* The acceptance of `archive`, which may be NULL, includes the objects that have disappeared with it. */
static void follow_objects(struct backup *b, const Flotilla__KnownLoss *archive)
{
    const archive_integrity *list = damage_list(b);
    for (size_t i = 0; i < list->n_damage; i++)
        if (list->damage[i]->part != NULL && is_first_of_group(list, i))
            report_group(b, damage_group(list->damage[i]));

    size_t count;
    Flotilla__KnownLoss *const *losses = losses_of(b, &count);
    for (size_t i = 0; i < count; i++) {
        if (losses[i]->kind != LOSS_REMOTE || losses[i]->state == LOSS_DONE)
            continue;
        if (has_ended(b, losses[i]))
            known_loss_end(b->options.cluster, losses[i]->id);
        else if (archive != NULL && archive->state == LOSS_ACCEPTED)
            known_loss_accept_with(b->options.cluster, losses[i], archive);
    }
}

/* ---- an archive that has disappeared ---- */

/* Returns the newest such loss, or NULL. */
static const Flotilla__KnownLoss *find_archive_loss(const struct backup *b)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = losses_of(b, &count);
    while (count > 0 && losses[count - 1]->kind != LOSS_ARCHIVE)
        count--;
    return count > 0 ? losses[count - 1] : NULL;
}

static void on_restarted(struct cluster_op *op)
{
    free(op); /* After a failure, the next poll tries again. */
}

/* Returns true once a pass has checked the new archive, and each missing object is repaired or given up. */
static bool is_accounted_for(const struct backup *b, const Flotilla__KnownLoss *loss)
{
    const struct damage_summary damage = damage_summarize(b);
    return archive_scrubber_has_verified_since(b->coordinator->scrubber, loss->accepted_ms) &&
           damage.remote == NULL && !damage.has_suspects;
}

static void follow_archive(struct backup *b, const Flotilla__KnownLoss *loss)
{
    const struct backup_coordinator *c = b->coordinator;
    const bool is_gone = b->status->awaits_accepted_loss && coordinator_would_lose_records(c);
    const bool is_readable = c->listed_cut != 0;

    if (loss == NULL || loss->state == LOSS_DONE) {
        const Flotilla__KnownLoss report = known_loss_of_cluster(LOSS_ARCHIVE, loss != NULL ? loss->id : 0);
        if (is_gone)
            known_loss_report(b->options.cluster, &report);
    } else if (!location_is_wanted(metadata(c)) ||
               (is_readable && (loss->state == LOSS_OPEN || is_accounted_for(b, loss)))) {
        known_loss_end(b->options.cluster, loss->id);
    } else if (loss->state == LOSS_ACCEPTED && is_gone) {
        backup_submit(b, memory_zalloc(sizeof(struct cluster_op)), BACKUP_RESTART_WITH_LOSS, on_restarted);
    }
}

void remote_losses_poll(struct backup *b)
{
    struct backup_coordinator *c = b->coordinator;
    if (c == NULL || env_now_ms(c->env) < c->next_loss_check_ms)
        return;
    c->next_loss_check_ms = env_now_ms(c->env) + POLL_MS;

    const Flotilla__KnownLoss *archive = find_archive_loss(b);
    follow_objects(b, archive);
    follow_archive(b, archive);
}
