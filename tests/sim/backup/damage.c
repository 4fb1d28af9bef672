#include "tests/sim/backup/damage.h"
#include "node/archive/backup/damage.h"
#include "node/archive/backup/internal.h"
#include "node/cluster/recovery/known_losses.h"
#include "tests/sim/backup/audit.h"
#include "tests/sim/backup/phases.h"
#include "tests/sim/remote/remote_workload.h"

enum { REPAIR_MS = 60000, CHECKED_PASSES = 3, CORRUPTED_BYTE = 100 };

struct victim {
    char name[BUCKET_NAME_SIZE];
    char cut[BUCKET_NAME_SIZE], full_cut[BUCKET_NAME_SIZE]; /* The ends of a chain that needs it. */
    char page[BUCKET_NAME_SIZE];                            /* A page that is lost as well, or empty. */
    int64_t restore_point_ms; /* The time of `cut` if it is a restore point, and otherwise 0. */
    /* The run ends when this cut is swept. */
    char last_cut[BUCKET_NAME_SIZE];
    bool was_reported;
    int64_t verified_ms;
    unsigned passes;      /* That have ended since the damage, and one more. */
    uint64_t deadline_ms; /* Each checked pass extends it, because its duration follows the archive's size. */
};

static struct archive_audit *audit_window(struct run *r)
{
    return archive_audit(r->cluster.options.bucket, archive_workload_window_start_ms(r->archive),
                         &r->history);
}

/* The newest cut is spared, because a new controller would have to take it for a promotion. */
static void damage_object(struct run *r, const struct catalog *c, struct victim *v)
{
    const Flotilla__Archive__Header *h = c->header;
    bool is_cut = h->full_cut < h->number && sim_random(r->sim, 3) == 0;
    uint64_t candidates = 0;
    v->restore_point_ms = h->restore_point == h->number ? h->restore_point_ms : 0;
    archive_cut_name(h->number, v->cut);
    archive_cut_name(h->full_cut, v->full_cut);
    LIST_FOR_EACH (node, &c->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        for (size_t i = 0; i < g->extent_count + (g->snapshot.size > 0); i++)
            if (sim_random(r->sim, ++candidates) == 0)
                archive_object_name(i < g->extent_count ? &g->extents[i] : &g->snapshot, v->name);
    }
    if (is_cut)
        archive_cut_name(h->full_cut + sim_random(r->sim, h->number - h->full_cut), v->name);
    if (is_cut || sim_random(r->sim, 2) == 0)
        sim_bucket_corrupt(r->cluster.options.bucket, v->name, CORRUPTED_BYTE);
    else
        sim_bucket_lose(r->cluster.options.bucket, v->name);
}

/* A page cannot be rebuilt once the sweep has deleted a trimmed child. */
static void lose_page(struct run *r, const struct catalog *c, struct victim *v)
{
    uint64_t candidates = 0;
    LIST_FOR_EACH (node, &c->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        for (size_t i = 0; i < g->remote.count; i++) {
            const struct remote_part *part = &g->remote.parts[i];
            if (part->level > REMOTE_CHUNK && part->first_offset >= g->remote.first_offset &&
                sim_random(r->sim, ++candidates) == 0)
                remote_object_name(g->id, part->object, v->page);
        }
    }
    if (candidates > 0 && sim_bucket_lose(r->cluster.options.bucket, v->page))
        remote_workload_note_loss(r->remote, v->page);
}

/* An idle cluster writes no later cut, and so never sweeps the last one. A whole pass over it must do. */
static bool has_verified_last_cut(const struct backup *b, const struct victim *v)
{
    char newest[BUCKET_NAME_SIZE];
    return !v->was_reported && v->passes > CHECKED_PASSES + 1 &&
           strcmp(archive_cut_name(backup_status(b)->anchor_cut, newest), v->last_cut) == 0;
}

static bool reports_remote_loss(const struct backup *b)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(b->options.cluster), &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->kind == LOSS_REMOTE || losses[i]->kind == LOSS_ARCHIVE)
            return true;
    return false;
}

/* Returns true once the cluster claims that its archive is intact. The faults may have garbled two reads of a
 * remote object in a row, so such an entry need only end. */
static bool check_report(struct run *r, const struct backup *b, struct victim *v)
{
    const struct sim_bucket *bucket = r->cluster.options.bucket;
    const archive_integrity *list = damage_list(b);
    bool is_reported = false;
    for (size_t i = 0; i < list->n_damage; i++) {
        const archive_damage *d = list->damage[i];
        if (d->found_ms != 0 && strcmp(d->name, v->name) == 0)
            is_reported = true;
        else if (d->found_ms != 0 && d->part == NULL)
            history_fail(&r->history, "the backup reports damage that does not exist: %s", d->message);
    }
    if (v->was_reported && !is_reported && sim_bucket_find(bucket, v->full_cut) != NULL)
        history_fail(&r->history, "%s needs %s, whose damage is no longer reported", v->cut, v->name);
    if (is_reported && damage_intact_since_ms(b) != 0 && damage_intact_since_ms(b) < v->restore_point_ms &&
        backup_status(b)->restore_point_ms >= v->restore_point_ms)
        history_fail(&r->history, "the window includes %s, which needs the damaged %s", v->cut, v->name);
    v->was_reported |= is_reported;
    if (v->verified_ms != backup_status(b)->verified_ms && ++v->passes <= CHECKED_PASSES) {
        run_note(r, "await the next verification of the archive");
        v->deadline_ms = run_now_ms(r) + REPAIR_MS;
    }
    v->verified_ms = backup_status(b)->verified_ms;
    /* A pass takes about as long as the window lasts, so it may never reach an object that only older cuts
     * need. */
    if (v->was_reported)
        strcpy(v->last_cut, v->cut);
    else if (v->passes <= CHECKED_PASSES)
        archive_cut_name(backup_status(b)->anchor_cut, v->last_cut);
    return v->passes > CHECKED_PASSES && list->n_damage == 0 && !damage_summarize(b).has_suspects &&
           !reports_remote_loss(b) &&
           (sim_bucket_find(bucket, v->last_cut) == NULL || has_verified_last_cut(b, v));
}

/* A late write could bring the object or a swept cut back. */
void backup_check_repair(struct run *r)
{
    struct victim v = {0};
    struct catalog catalog;
    if (r->archive == NULL || r->archive->had_late_writes)
        return;
    struct archive_audit *audit = audit_window(r);
    if (audit->count == 0)
        return;
    run_note(r, "damage the archive");
    archive_audit_catalog(audit, audit->count - 1, &catalog);
    damage_object(r, &catalog, &v);
    lose_page(r, &catalog, &v);
    catalog_clear(&catalog);
    for (v.deadline_ms = run_now_ms(r) + REPAIR_MS; run_step(r);) {
        const struct sim_node *n = cluster_controller_node(&r->cluster);
        if (n != NULL && n->node->service.backup->coordinator != NULL &&
            check_report(r, n->node->service.backup, &v)) {
            counters_add(r->counters, "archive_damage_repaired", v.was_reported);
            counters_add(r->counters, "archive_page_repaired",
                         sim_bucket_find(r->cluster.options.bucket, v.page) != NULL);
            archive_audit_entries(audit_window(r), &r->checks);
            return;
        }
        if (run_now_ms(r) >= v.deadline_ms)
            history_fail(&r->history, "no progress: the damage of %s %s is not %s after %d s", v.name, v.page,
                         v.was_reported ? "repaired" : "found", REPAIR_MS / 1000);
    }
}
