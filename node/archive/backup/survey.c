/* Looks for signs that this cluster is a copy, whose original has written no cut since (decision 23).
 *
 * One sign is that all hosts run at another place than in the newest cut. The other is a remote object that
 * this cluster cannot have uploaded. A move or a forced recovery explains one sign, so the cluster then only
 * leaves a claim on behalf of the original. Both signs together are a conflict. */
#include "node/archive/backup/coordinator.h"
#include "proto/crc32c.h"
#include "proto/node_id.h"

enum { ELECTION_ROUNDS = 6 }; /* How long a cluster that has moved waits for leaders before it writes. */

static const Flotilla__Archive__Report *report_of(const struct cut_participant *p)
{
    return p->report != NULL ? p->report->report : NULL;
}

/* ---- places ---- */

uint64_t backup_place(const struct backup *b)
{
    const struct cluster *cluster = b->options.cluster;
    uint32_t crc = crc32c(0, b->options.data_dir, strlen(b->options.data_dir));
    for (unsigned i = 0; i < cluster_peer_count(cluster); i++) {
        struct cluster_peer peer = cluster_peer_at(cluster, i);
        if (peer.id == cluster_self(cluster))
            crc = crc32c(crc ^ peer.port, peer.host, strlen(peer.host));
    }
    return (uint64_t)cluster_self(cluster) << 32 | crc;
}

/* Returns 0 if the cut has none. */
static uint64_t archived_place(const Flotilla__Archive__Header *h, uint32_t node_id)
{
    for (size_t i = 0; i < h->n_places; i++)
        if (h->places[i] >> 32 == node_id)
            return h->places[i];
    return 0;
}

static void compare_places(struct backup_round *r, const Flotilla__Archive__Header *newest)
{
    unsigned known = 0, unchanged = 0;
    for (const struct cut_participant *p = r->participants; p < r->participants + r->count; p++) {
        if (core_of_node(p->node_id) != 0)
            continue;
        uint64_t place = archived_place(newest, p->node_id);
        if (report_of(p) != NULL) {
            known += place != 0;
            unchanged += place == report_of(p)->place;
            place = report_of(p)->place;
        }
        r->places[r->place_count++] = place;
    }
    r->has_moved = known > 0 && unchanged == 0;
}

/* ---- the result ---- */

static void proceed(struct backup_coordinator *c)
{
    c->has_surveyed = !c->round.has_leaderless_upload;
    coordinator_start_uploads(c);
}

static void on_claimed(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0) {
        coordinator_fail_round(c, &req->error);
        return;
    }
    LOG(options(c)->logger, LOG_WARN, "this cluster may be a copy, so it deletes nothing from its archive",
        "sign=%s", c->round.has_moved ? "moved" : "foreign_upload");
    c->is_claimed = true;
    proceed(c);
}

/* The claim precedes the round's cut, which erases both signs. */
static void conclude(struct backup_coordinator *c, bool has_foreign_upload)
{
    if (has_foreign_upload && c->round.has_moved) {
        c->anchor_cut = c->listed_cut = 0;
        coordinator_yield(c, c->catalog.header);
    } else if (c->round.has_leaderless_upload && c->round.has_moved && c->failed_rounds < ELECTION_ROUNDS) {
        coordinator_note_failure(c, ERR_LEADER_NOT_AVAILABLE,
                                 "a partition with remote storage has no leader");
        coordinator_fail_round(c, NULL);
    } else if ((has_foreign_upload || c->round.has_moved) && !c->history.is_claimed) {
        coordinator_put_claim(c, on_claimed);
    } else {
        proceed(c);
    }
}

/* ---- uploads ---- */

/* A leader has applied the changes of all earlier terms. Any stop can leave one further upload, and
 * an only replica can lose the end of its log. */
static bool is_foreign(struct backup_coordinator *c, const struct catalog_group *g,
                       struct remote_object object)
{
    const Flotilla__Archive__Image *image = id_map_find(&c->round.images, g->id);
    c->round.has_leaderless_upload |= image == NULL;
    if (image == NULL || object.term < g->leader_term || object.term >= image->term)
        return false;
    return object.sequence > image->remote_sequence + 1 && (image->n_voters > 1 || c->round.has_moved);
}

/* The listing skips the archived changes, so it costs about one request for each large remote log. */
static void on_listed(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    char after[BUCKET_NAME_SIZE] = "";
    bool has_foreign_upload = false;
    if (status != 0) {
        coordinator_fail_round(c, &req->error);
        return;
    }
    for (size_t i = 0; i < req->name_count; i++) {
        uint64_t id;
        struct remote_object object;
        memcpy(after, req->names[i], sizeof after);
        const struct catalog_group *g =
            remote_parse_name(after, &id, &object) ? catalog_group(&c->catalog, id) : NULL;
        if (g != NULL && object.sequence <= g->remote.sequence)
            remote_object_name(id, (struct remote_object){.sequence = g->remote.sequence + 1}, after);
        else if (g != NULL)
            has_foreign_upload |= is_foreign(c, g, object);
    }
    if (req->has_more && !has_foreign_upload)
        bucket_list(options(c)->bucket, req, REMOTE_FOLDER, after, on_listed);
    else
        conclude(c, has_foreign_upload);
}

static void index_images(struct backup_round *r)
{
    for (const struct cut_participant *p = r->participants; p < r->participants + r->count; p++)
        for (size_t i = 0; report_of(p) != NULL && i < report_of(p)->n_images; i++) {
            Flotilla__Archive__Image *image = report_of(p)->images[i];
            if (cut_plan_leader(r->plan, image->id) == p->node_id)
                id_map_add(&r->images, image->id, image);
        }
}

/* Returns true if the cut still has the state that a promotion took over, which has no places. The former
 * primary may have uploaded beyond that state, and leaves a claim of its own. */
static bool is_inherited(const Flotilla__Archive__Header *h)
{
    return h->n_former_owners > 0 && h->n_places == 0;
}

/* Without remote storage, the original has all its records on its disks. */
void coordinator_survey(struct backup_coordinator *c)
{
    sm_move(&c->machine, ROUND_SURVEYING);

    bool has_location = coordinator_has_own_location(c);
    if (has_location)
        compare_places(&c->round, c->catalog.header);
    if (has_location && !is_inherited(c->catalog.header) && (!c->has_surveyed || c->round.has_moved)) {
        index_images(&c->round);
        bucket_list(options(c)->bucket, &c->request, REMOTE_FOLDER, "", on_listed);
    } else {
        conclude(c, false);
    }
}
