/* The first step of a round: checks that the archive is readable and belongs to this cluster, and decides
 * whether to begin it, continue it, or start over. */
#include "node/archive/backup/coordinator.h"
#include "node/archive/backup/scrubber.h"
#include <inttypes.h>

enum {
    /* A read can fail by chance. Starting over is expensive. */
    DAMAGED_ROUNDS = 3,
};

/* An unreadable cut after `readable` may be a promotion, which only the operator may override. */
static void replace_damaged_cuts(struct backup_coordinator *c, Flotilla__Archive__Header *readable)
{
    char name[BUCKET_NAME_SIZE];
    if (readable->number < c->round.damaged_cut && readable->restarted_ms == c->round.meta.restarted_ms) {
        error_clear(&c->round.failure);
        coordinator_note_failure(
            c, ERR_CORRUPT,
            "the object %s is corrupt, and may be the promotion of a standby; if none was promoted, run "
            "`flotilla backup restart`",
            archive_cut_name(c->round.damaged_cut, name));
        coordinator_fail_round(c, NULL);
        return;
    }
    LOG(options(c)->logger, LOG_ERROR, "the archive's newest cut cannot be loaded, so the backup starts over",
        "cut=%" PRIu64, c->round.damaged_cut);
    readable->number = c->round.damaged_cut;
    coordinator_start_over(c, readable);
}

/* A standby may have been upgraded first. Its promotion must fence this cluster nevertheless. */
static void fail_read(struct backup_coordinator *c, const struct history_req *req)
{
    if (req->unsupported != NULL && archive_has_superseded(req->unsupported, c->round.meta.owner))
        (void)coordinator_check_owner(c, req->unsupported);
    else
        coordinator_fail_round(c, &req->error);
}

/* Receives the newest cut that can be read, which identifies the archive's owner. */
static void on_readable_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status == ERR_CORRUPT && req->bad_cut > 1) {
        history_load(req, options(c)->bucket,
                     (struct history_query){.target = HISTORY_NEWEST_CUT, .number = req->bad_cut}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        fail_read(c, req);
    } else if (coordinator_check_owner(c, req->found)) {
        replace_damaged_cuts(c, req->found);
    }
}

static void start_archive(struct backup_coordinator *c)
{
    c->confirmed_ms = 0;
    c->anchor_cut = c->listed_cut = 0;
    c->is_claimed = false;
    catalog_clear(&c->catalog);
    backup_set_status(c->backup, &(Flotilla__Archive__Status)FLOTILLA__ARCHIVE__STATUS__INIT);
    if (backup_has_conflict(c->backup)) {
        coordinator_note_failure(c, ERR_NOT_FOUND,
                                 "the archive belonged to another cluster, and has disappeared; if it is "
                                 "gone for good, run `flotilla backup take-over`");
        coordinator_fail_round(c, NULL);
        return;
    }
    /* A new archive would hide the loss of all restore points, or fill the local disk below a missing mount.
     */
    if (coordinator_would_lose_records(c)) {
        c->round.awaits_accepted_loss = true;
        error_clear(&c->round.failure);
        coordinator_note_failure(c, ERR_NOT_FOUND, BACKUP_LOST_RECORDS);
        coordinator_fail_round(c, NULL);
        return;
    }
    if (c->round.meta.location == backup_location(c->backup)) {
        coordinator_note_failure(
            c, ERR_NOT_FOUND,
            "the archive has disappeared; check its mount or the bucket's lifecycle rules, or run "
            "`flotilla backup restart` to begin a new one");
        coordinator_fail_round(c, NULL);
        return;
    }
    coordinator_start_over(c, &(Flotilla__Archive__Header)FLOTILLA__ARCHIVE__HEADER__INIT);
}

static void continue_archive(struct backup_coordinator *c, const Flotilla__Archive__Header *newest)
{
    c->anchor_cut = newest->number;
    if (newest->restarted_ms != c->round.meta.restarted_ms) {
        coordinator_start_over(c, newest);
    } else if (coordinator_extend_history(c, newest) ||
               c->round.meta.location != backup_location(c->backup) ||
               c->round.meta.ownership.conflict != 0) {
        c->round.meta.ownership.conflict = 0;
        c->round.meta.ownership.is_taking_over = false;
        c->round.meta.location = backup_location(c->backup);
        coordinator_store_meta(c);
    } else if (c->round.meta.ownership.is_releasing) {
        coordinator_release_claim(c);
    } else if (c->round.meta.role == ROLE_RESUMING && newest->id == c->revoking_cut_id) {
        coordinator_change_role(c, ROLE_PRIMARY);
    } else if (c->round.meta.role == ROLE_RESUMING) {
        coordinator_repeat_cut(c, false);
    } else if (archive_scrubber_plan_repairs(c->scrubber)) {
        coordinator_repeat_cut(c, true);
    } else if (!coordinator_extend_location(c)) {
        coordinator_hold_nodes(c);
    }
}

static void on_newest_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    c->damaged_rounds = status == ERR_CORRUPT ? c->damaged_rounds + 1 : 0;
    c->listed_cut = 0;
    if (status == ERR_NOT_FOUND) {
        start_archive(c);
    } else if (c->damaged_rounds > DAMAGED_ROUNDS) {
        catalog_clear(&c->catalog);
        coordinator_note_failure(c, status, "%s", req->error.message);
        c->round.damaged_cut = req->newest_cut;
        history_load(req, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        fail_read(c, req);
    } else if (coordinator_check_owner(c, req->found)) {
        continue_archive(c, req->found);
    }
}

static void on_cut_of_unwritable_bucket(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0)
        fail_read(c, req);
    else if (coordinator_check_owner(c, req->found))
        coordinator_fail_round(c, NULL);
}

/* A cluster that is idle, or cannot write, lists the cuts too. It would not notice a promotion otherwise. */
void coordinator_on_probed(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0) {
        coordinator_note_failure(c, status, "%s", req->error.message);
        coordinator_publish_status(c); /* The listing may take as long to fail. */
    }
    history_load(&c->history, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT},
                 &c->catalog, status == 0 ? on_newest_cut : on_cut_of_unwritable_bucket);
}
