/* The first step of a round: checks that the archive is readable and belongs to this cluster, and decides
 * whether to begin it, continue it, or start over. */
#include "node/archive/backup/coordinator.h"
#include "node/env/sabotage.h"
#include "proto/crc32c.h"
#include <inttypes.h>

enum {
    /* A read can fail by chance. Starting over is expensive. */
    DAMAGED_ROUNDS = 3,
};

/* Returns the value of archive_meta.location for this node's URL. */
static uint64_t location(const struct backup_coordinator *c)
{
    const char *url = options(c)->config->url;
    return (uint64_t)1 << 32 | crc32c(0, url, strlen(url));
}

/* A copy of this cluster's disks has the same owner. No earlier controller had this term or a later one. */
static bool is_foreign(const struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    if (h->owner != c->round.meta.owner || h->restarted_ms > c->round.meta.restarted_ms)
        return true;
    return h->restarted_ms == c->round.meta.restarted_ms && h->writer_term >= c->term &&
           h->writer_session != rpc_session(options(c)->rpc);
}

/* Returns true if this cluster may write the cut that follows `h`. Otherwise it ends the round. */
static bool check_owner(struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    if (archive_has_superseded(h, c->round.meta.owner) && !env_sabotaged(c->env, SABOTAGE_FENCE_IGNORED)) {
        LOG(options(c)->logger, LOG_ERROR,
            "a standby has been promoted, so this cluster stops accepting writes", "cut=%" PRIu64, h->number);
        coordinator_change_role(c, ROLE_SUPERSEDED);
        return false;
    }
    if (!is_foreign(c, h))
        return true;
    c->anchor_cut = 0;
    if (c->round.meta.role == ROLE_RESUMING && h->owner != c->round.meta.owner) {
        coordinator_change_role(c, ROLE_PRIMARY); /* No standby can have followed this cluster. */
        return false;
    }
    c->round.has_conflict = true;
    c->round.has_other_owner = h->owner != c->round.meta.owner;
    coordinator_note_failure(
        c, "the archive belongs to another cluster (%.100s); give each cluster its own prefix",
        h->cluster_id);
    coordinator_fail_round(c, "");
    return false;
}

/* An unreadable cut after `readable` may be a promotion, which only the operator may override. */
static void replace_damaged_cuts(struct backup_coordinator *c, Flotilla__Archive__Header *readable)
{
    char name[BUCKET_NAME_SIZE];
    if (readable->number < c->round.damaged_cut && readable->restarted_ms == c->round.meta.restarted_ms) {
        c->round.failure[0] = '\0';
        coordinator_note_failure(
            c,
            "the object %s is corrupt, and may be the promotion of a standby; if none was promoted, run "
            "`flotilla backup restart`",
            archive_cut_name(c->round.damaged_cut, name));
        coordinator_fail_round(c, "");
        return;
    }
    LOG(options(c)->logger, LOG_ERROR, "the archive's newest cut cannot be loaded, so the backup starts over",
        "cut=%" PRIu64, c->round.damaged_cut);
    readable->number = c->round.damaged_cut;
    coordinator_start_over(c, readable);
}

/* Receives the newest cut that can be read, which tells whose archive the damaged ones belong to. */
static void on_readable_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status == ERR_CORRUPT && req->bad_cut > 1) {
        history_load(req, options(c)->bucket,
                     (struct history_query){.target = HISTORY_NEWEST_CUT, .number = req->bad_cut}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        coordinator_fail_round(c, req->message);
    } else if (check_owner(c, req->found)) {
        replace_damaged_cuts(c, req->found);
    }
}

static void start_archive(struct backup_coordinator *c)
{
    c->confirmed_ms = 0;
    c->anchor_cut = 0;
    catalog_clear(&c->catalog);
    backup_set_status(c->backup, &(Flotilla__Archive__Status)FLOTILLA__ARCHIVE__STATUS__INIT);
    /* A new archive would hide the loss of all restore points, or fill the local disk below a missing mount.
     */
    if (coordinator_would_lose_records(c)) {
        c->round.awaits_accepted_loss = true;
        c->round.failure[0] = '\0';
        coordinator_fail_round(c, BACKUP_LOST_RECORDS);
        return;
    }
    if (c->round.meta.location == location(c)) {
        coordinator_fail_round(
            c, "the archive has disappeared; check its mount or the bucket's lifecycle rules, or run "
               "`flotilla backup restart` to begin a new one");
        return;
    }
    coordinator_start_over(c, &(Flotilla__Archive__Header)FLOTILLA__ARCHIVE__HEADER__INIT);
}

static void continue_archive(struct backup_coordinator *c, const Flotilla__Archive__Header *newest)
{
    c->anchor_cut = newest->number;
    if (newest->restarted_ms != c->round.meta.restarted_ms) {
        coordinator_start_over(c, newest);
    } else if (c->round.meta.location != location(c)) {
        c->round.meta.location = location(c);
        coordinator_store_meta(c);
    } else if (c->round.meta.role == ROLE_RESUMING) {
        coordinator_revoke_final_cut(c);
    } else if (!coordinator_extend_location(c)) {
        coordinator_hold_nodes(c);
    }
}

static void on_newest_cut(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    c->damaged_rounds = status == ERR_CORRUPT ? c->damaged_rounds + 1 : 0;
    if (status == ERR_NOT_FOUND) {
        start_archive(c);
    } else if (c->damaged_rounds > DAMAGED_ROUNDS) {
        catalog_clear(&c->catalog);
        coordinator_note_failure(c, "%s", req->message);
        c->round.damaged_cut = req->newest_cut;
        history_load(req, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        coordinator_fail_round(c, req->message);
    } else if (check_owner(c, req->found)) {
        continue_archive(c, req->found);
    }
}

static void on_cut_of_unwritable_bucket(struct history_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0 || check_owner(c, req->found))
        coordinator_fail_round(c, "");
}

/* A cluster that is idle, or cannot write, lists the cuts too. It would not notice a promotion otherwise. */
void coordinator_on_probed(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0) {
        coordinator_note_failure(c, "%s", req->message);
        coordinator_publish_status(c); /* The listing may take as long to fail. */
    }
    history_load(&c->history, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT},
                 &c->catalog, status == 0 ? on_newest_cut : on_cut_of_unwritable_bucket);
}
