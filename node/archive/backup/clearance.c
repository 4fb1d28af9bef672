/* Decides whether a node that starts may accept writes (decision 23). The metadata cannot show a promotion
 * that happened while the cluster was down, so each node reads the newest cut, and asks its peers meanwhile.
 * cluster/role/role.c enforces the result. All times come from env_uptime_ms, which includes a suspension. */
#include "node/archive/backup/internal.h"
#include "node/archive/catalog/registration.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    PATIENCE_MS = 5000, /* A check ends after this long without progress. The guide states this time. */
    /* An outage of the cluster is an interruption once a standby could have been promoted during it. */
    NO_MAJORITY_MS = 1000,
    NO_CONTROLLER_MS = 3000,
    SKIP_PATIENCE_MS = 60000, /* After that, the operator can clear a cluster whose backup is stuck. */
    CHECKING_REVIEW_MS = 50,
    REVIEW_MS = 250,
    ASK_TIMEOUT_MS = 1000,
    RETRY_MS = 500,
    /* A listing starts over after a stall, so that one lost request does not use up the patience. */
    STALL_MIN_MS = 1000,
    STALL_MAX_MS = 120000,
};

/* What the node has learned since its start, or since the last interruption. */
struct evidence {
    int64_t deadline_ms;  /* 0 until the first read. */
    int64_t next_read_ms; /* A read that is still pending then has stalled. */
    unsigned reads, stalls;
    unsigned responses, most_responses; /* In the current read, and in any. */
    bool is_reading;
    bool is_downloading; /* Only the bucket sees the progress of a download, and ends it after a stall. */
    int64_t read_ms;     /* When the last complete read ended. */
    Flotilla__Archive__Header *newest; /* NULL unless the last complete read has succeeded. */
    bool has_no_cut, has_unreadable_cut;
    bool is_granted; /* By a peer or the operator. */
    bool is_settled; /* The bucket has cleared the node, and the coordinator's rounds take over. */
};

struct clearance {
    struct backup *backup;
    struct env_timer timer;
    struct role_finding finding;
    struct evidence evidence;
    int64_t reviewed_ms, majority_ms, controller_ms; /* When the node last ran, and had each of these. */
    bool is_in_outage;
    bool was_cleared; /* The node has accepted writes, so it knows its owner without a controller. */
    bool is_accepted; /* The operator has cleared the node, and the bucket has not done so since. */
    unsigned asked_peer;
    struct bucket_req request;
    struct history_req history;
    /* The newest cut is in [low, high]. The pending listing begins after `probed`. */
    uint64_t low, high, probed;
    struct error failure; /* That of the last read. */
    struct metric metric;
};

static void review(struct env_timer *timer);

static struct cluster *cluster_of(const struct clearance *c)
{
    return c->backup->options.cluster;
}

static const struct archive_meta *meta_of(const struct clearance *c)
{
    return metadata_archive(cluster_metadata(cluster_of(c)));
}

static int64_t now_ms(const struct clearance *c)
{
    return env_uptime_ms(c->backup->options.env);
}

static bool has_standby(const struct clearance *c)
{
    return c->backup->options.bucket != NULL && (meta_of(c)->has_standby || c->backup->has_seen_standby);
}

/* Returns true if an interruption ends the node's clearance. */
static bool fears_promotion(const struct clearance *c)
{
    return has_standby(c) && !c->is_accepted;
}

static bool is_cleared(const struct clearance *c)
{
    return c->finding.role == ROLE_PRIMARY && !c->finding.is_checking;
}

static bool has_controller(const struct clearance *c)
{
    return cluster_reaches_majority(cluster_of(c)) &&
           cluster_node_alive(cluster_of(c), cluster_controller(cluster_of(c)));
}

/* ---- reading the newest cut ---- */

/* A read that gets further than the earlier ones extends the deadline, because the bucket is only slow. */
static void note_progress(struct clearance *c)
{
    struct evidence *e = &c->evidence;
    e->next_read_ms = now_ms(c) + (int64_t)backoff_delay(STALL_MIN_MS, STALL_MAX_MS, 2 * e->stalls);
    if (++e->responses > e->most_responses) {
        e->most_responses = e->responses;
        e->deadline_ms = now_ms(c) + PATIENCE_MS;
    }
}

/* `failure` has the result. The reads back off, unless the clearance depends on them. */
static void end_read(struct clearance *c)
{
    struct evidence *e = &c->evidence;
    const int status = c->failure.code;
    if (status != 0 || e->is_downloading) {
        /* A cut of a higher feature level still shows whether a standby has been promoted. */
        const Flotilla__Archive__Header *h = status == 0 ? c->history.found : c->history.unsupported;
        archive_header_free(e->newest);
        e->newest = h != NULL ? archive_header_copy(h) : NULL;
    }
    e->has_no_cut = status == ERR_NOT_FOUND;
    e->has_unreadable_cut =
        status == ERR_CORRUPT || status == ERR_WRONG_KEY || status == ERR_UNSUPPORTED_VERSION;
    e->is_reading = e->is_downloading = false;
    e->read_ms = now_ms(c);
    if (status == 0 && c->is_in_outage)
        e->reads = 0;
    e->next_read_ms = now_ms(c) + (int64_t)backoff_delay(RETRY_MS, PATIENCE_MS, e->reads++);

    review(&c->timer);
}

static void on_cut(struct history_req *req, int status)
{
    struct clearance *c = req->data;
    (void)status;
    error_copy(&c->failure, &req->error);
    end_read(c);
}

/* No failure of a listing may be taken for a missing or an unreadable cut. */
static void fail_listing(struct clearance *c, const struct error *cause)
{
    error_copy(&c->failure, cause);
    c->failure.code = ERR_UNREACHABLE;
    end_read(c);
}

/* The default window has 60 pages of cuts, so the search doubles and bisects their numbers. */
static void on_cuts_listed(struct bucket_req *req, int status)
{
    struct clearance *c = req->data;
    struct bucket *bucket = c->backup->options.bucket;
    char name[BUCKET_NAME_SIZE];
    uint64_t number, id;
    if (status != 0) {
        fail_listing(c, &req->error);
        return;
    }
    note_progress(c);
    for (size_t i = 0; i < req->name_count; i++)
        if (archive_parse_name(req->names[i], &number, &id))
            c->low = max_u64(c->low, number);
    if (c->low <= c->probed || !req->has_more)
        c->high = max_u64(c->low, c->probed);
    if (c->low < c->high) {
        c->probed = c->low + min_u64(c->low, (c->high - c->low) / 2);
        bucket_list(bucket, req, ARCHIVE_CUTS, archive_cut_name(c->probed, name), on_cuts_listed);
    } else if (c->low == 0) {
        error_set(&c->failure, ERR_NOT_FOUND, "the archive has disappeared; check its mount");
        end_read(c);
    } else if (c->is_in_outage && c->evidence.newest != NULL && c->evidence.newest->number == c->low) {
        error_clear(&c->failure);
        end_read(c);
    } else {
        c->evidence.is_downloading = true;
        history_load(&c->history, bucket, (struct history_query){.target = HISTORY_CUT, .number = c->low},
                     NULL, on_cut);
    }
}

static void on_registration_listed(struct bucket_req *req, int status)
{
    struct clearance *c = req->data;
    if (status != 0) {
        fail_listing(c, &req->error);
        return;
    }
    note_progress(c);
    c->backup->has_seen_standby |= registration_is_listed(req, REGISTRATION_REQUEST);
    c->low = c->probed = 0;
    c->high = UINT64_MAX;
    bucket_list(c->backup->options.bucket, req, ARCHIVE_CUTS, "", on_cuts_listed);
}

static void stop_read(struct clearance *c)
{
    bucket_req_stop(&c->request);
    history_close(&c->history);
    c->evidence.is_downloading = false;
}

static void start_read(struct clearance *c)
{
    stop_read(c);
    c->evidence.stalls += c->evidence.is_reading;
    c->evidence.is_reading = true;
    c->evidence.responses = 0;
    note_progress(c);
    bucket_list(c->backup->options.bucket, &c->request, REGISTRATION_FOLDER, "", on_registration_listed);
}

/* ---- peers and the operator ---- */

static void grant(struct clearance *c)
{
    c->evidence.is_granted = true;
    if (env_timer_running(&c->timer))
        review(&c->timer);
}

static void on_peer_response(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    (void)node_id;
    flotilla__archive__response__free_unpacked(response, NULL);
    if (status == 0)
        grant(data);
}

static void ask_next_peer(struct clearance *c)
{
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    const struct cluster *cluster = cluster_of(c);
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_ASK_CLEARANCE;
    request.ask_clearance = meta_of(c)->revision;
    for (unsigned i = 0; i < cluster_peer_count(cluster); i++) {
        uint32_t id = cluster_peer_at(cluster, c->asked_peer++ % cluster_peer_count(cluster)).id;
        if (id != cluster_self(cluster) && cluster_node_alive(cluster, id)) {
            calls_send(c->backup, id, &request, ASK_TIMEOUT_MS, on_peer_response, c);
            return;
        }
    }
}

bool clearance_serve(struct clearance *c, const Flotilla__Archive__Request *request,
                     struct responder *responder)
{
    if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_GRANT_CLEARANCE) {
        c->is_accepted = !c->evidence.is_settled;
        grant(c);
        responder_send(responder, 0, NULL);
        return true;
    }
    if (request->step_case != FLOTILLA__ARCHIVE__REQUEST__STEP_ASK_CLEARANCE)
        return false;
    /* A peer with another revision may not have applied a skip yet. */
    bool accepts_writes = c->backup->options.bucket != NULL && cluster_metadata_loaded(cluster_of(c)) &&
                          request->ask_clearance == meta_of(c)->revision && !c->is_in_outage &&
                          has_controller(c) && cluster_role(cluster_of(c)) == ROLE_PRIMARY &&
                          !cluster_is_checking_role(cluster_of(c));
    responder_send(responder, accepts_writes ? 0 : ERR_NOT_READY, NULL);
    return true;
}

void backup_accept_writes(struct backup *b)
{
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_GRANT_CLEARANCE;
    for (unsigned i = 0; i < cluster_peer_count(b->options.cluster); i++)
        calls_send(b, cluster_peer_at(b->options.cluster, i).id, &request, ASK_TIMEOUT_MS, NULL, NULL);
}

/* ---- deciding ---- */

static bool is_new(const struct clearance *c)
{
    return !meta_of(c)->is_assigned && meta_of(c)->location == 0 &&
           !metadata_has_contents(cluster_metadata(cluster_of(c)));
}

bool clearance_is_reserved(const struct clearance *c)
{
    return c->backup->options.config->start_as != START_AS_PRIMARY && !c->evidence.is_settled && is_new(c);
}

bool clearance_was_given(const struct clearance *c)
{
    return c->was_cleared;
}

static void conclude(struct clearance *c, enum cluster_role role)
{
    c->finding = (struct role_finding){.role = role};
    c->was_cleared |= role == ROLE_PRIMARY;
}

static void settle(struct clearance *c, enum cluster_role role)
{
    stop_read(c);
    c->evidence.is_settled = true;
    c->is_accepted = false;
    conclude(c, role);
}

static bool shows_promotion(const struct clearance *c)
{
    return c->evidence.newest != NULL && archive_has_superseded(c->evidence.newest, meta_of(c)->owner) &&
           !env_sabotaged(c->backup->options.env, SABOTAGE_FENCE_IGNORED);
}

/* Returns true if the disks may have been rolled back, and the controller has yet to skip the lost offsets.
 * A node that only lags behind the announcement of the cut soon applies it. */
static bool awaits_skip(const struct clearance *c)
{
    const struct archive_ownership *o = &meta_of(c)->ownership;
    const Flotilla__Archive__Header *h = c->evidence.newest;
    if (c->was_cleared || c->is_accepted || !backup_is_expected(c->backup))
        return false;
    return o->must_skip || (h != NULL && h->owner == meta_of(c)->owner && !archive_is_own_cut(o, h->id) &&
                            !o->is_taking_over && !backup_has_conflict(c->backup));
}

static void evaluate_cut(struct clearance *c, const Flotilla__Archive__Header *h)
{
    uint64_t owner = meta_of(c)->owner;
    if (shows_promotion(c)) {
        settle(c, ROLE_SUPERSEDED);
    } else if (h->owner != owner && is_new(c)) {
        conclude(c, ROLE_UNASSIGNED);
    } else {
        c->backup->has_seen_standby &= h->owner == owner;
        settle(c, ROLE_PRIMARY);
    }
}

/* The metadata must be current. Before it has an owner, the cut may be the controller's first one. */
static void decide(struct clearance *c)
{
    const struct backup_options *o = &c->backup->options;
    const struct evidence *e = &c->evidence;
    bool is_overdue = e->deadline_ms != 0 && now_ms(c) >= e->deadline_ms && !e->is_downloading;
    if (awaits_skip(c)) {
        if (e->deadline_ms != 0 && now_ms(c) >= e->deadline_ms + SKIP_PATIENCE_MS)
            conclude(c, ROLE_WAITING);
    } else if (clearance_is_reserved(c) || (e->has_unreadable_cut && is_overdue && is_new(c))) {
        conclude(c, ROLE_UNASSIGNED);
    } else if (o->bucket == NULL || (e->has_no_cut && !has_standby(c))) {
        settle(c, ROLE_PRIMARY);
    } else if (e->newest != NULL && (meta_of(c)->owner != 0 || is_overdue)) {
        evaluate_cut(c, e->newest);
    } else if ((e->is_granted || c->is_accepted) && (c->finding.role != ROLE_UNASSIGNED || !is_new(c))) {
        conclude(c, ROLE_PRIMARY);
    } else if (c->finding.is_checking && is_overdue) {
        LOG(o->logger, LOG_WARN, "cannot read the archive to rule out a promotion", "accepts_writes=%s",
            has_standby(c) ? "false" : "true");
        conclude(c, has_standby(c) ? ROLE_WAITING : ROLE_PRIMARY);
    }
}

static void discard_evidence(struct clearance *c)
{
    stop_read(c);
    archive_header_free(c->evidence.newest);
    c->evidence = (struct evidence){0};
}

/* Returns true when an outage of the cluster begins or ends, and after this process was frozen. */
static bool is_interrupted(struct clearance *c)
{
    int64_t now = now_ms(c);
    bool was_frozen = now - c->reviewed_ms >= NO_CONTROLLER_MS, was_in_outage = c->is_in_outage;
    c->reviewed_ms = now;
    if (cluster_reaches_majority(cluster_of(c)))
        c->majority_ms = now;
    if (has_controller(c))
        c->controller_ms = now;
    c->is_in_outage = now - c->majority_ms >= NO_MAJORITY_MS || now - c->controller_ms >= NO_CONTROLLER_MS;
    return was_frozen || c->is_in_outage != was_in_outage;
}

static void poll_bucket(struct clearance *c)
{
    if (now_ms(c) >= c->evidence.next_read_ms && !c->evidence.is_downloading)
        start_read(c);
}

/* No coordinator watches for a promotion during an outage, so each of the node's own reads clears it briefly.
 */
static void bridge_outage(struct clearance *c)
{
    const struct evidence *e = &c->evidence;
    if (shows_promotion(c)) {
        settle(c, ROLE_SUPERSEDED);
        return;
    }
    if (e->newest != NULL && now_ms(c) - e->read_ms < NO_CONTROLLER_MS)
        conclude(c, ROLE_PRIMARY);
    else
        c->finding.is_checking = c->finding.role == ROLE_PRIMARY;
    poll_bucket(c);
}

static void advance(struct clearance *c)
{
    bool is_host = meta_of(c)->role == ROLE_RESTORING || meta_of(c)->role == ROLE_STANDBY;
    bool is_final = c->finding.role == ROLE_SUPERSEDED && c->evidence.is_settled;
    bool is_in_doubt = !is_final && (fears_promotion(c) || !is_cleared(c));
    if ((is_interrupted(c) && is_in_doubt) || is_host) {
        discard_evidence(c);
        c->finding.is_checking = c->finding.role == ROLE_PRIMARY;
        return;
    }
    if (c->is_in_outage && is_in_doubt) {
        if (c->was_cleared && has_standby(c) && meta_of(c)->role == ROLE_PRIMARY)
            bridge_outage(c);
        return;
    }
    if (!c->evidence.is_settled && cluster_metadata_current(cluster_of(c)))
        decide(c);
    if (c->evidence.is_settled || c->backup->options.bucket == NULL || clearance_is_reserved(c))
        return;
    poll_bucket(c);
    if (!is_cleared(c) && !c->evidence.is_granted)
        ask_next_peer(c);
}

static void review(struct env_timer *timer)
{
    struct clearance *c = container_of(timer, struct clearance, timer);
    if (cluster_metadata_loaded(cluster_of(c))) {
        advance(c);
        /* A process that thaws may serve a request before this timer. */
        c->finding.expires_ms = fears_promotion(c) ? c->reviewed_ms + NO_CONTROLLER_MS : 0;
    } else {
        c->reviewed_ms = now_ms(c);
    }
    cluster_set_role_finding(cluster_of(c), c->finding);
    env_timer_start(c->backup->options.env, timer,
                    (c->finding.is_checking ? CHECKING_REVIEW_MS : REVIEW_MS) * NS_PER_MS, review);
}

/* ---- status and life cycle ---- */

bool backup_explain_role(const struct backup *b, char *text, size_t size)
{
    const struct clearance *c = b->clearance;
    enum cluster_role role = cluster_role(b->options.cluster);
    if (role == ROLE_WAITING && awaits_skip(c))
        snprintf(text, size,
                 "the archive seems to have records that the disks lack, and the controller has not recorded "
                 "that loss; to keep them, restore the backup into a new cluster");
    else if (role == ROLE_WAITING)
        snprintf(text, size, "a standby may have been promoted, and the archive cannot be read: %s",
                 c->failure.code != 0 ? c->failure.message : "the bucket does not respond");
    else if (role == ROLE_UNASSIGNED)
        snprintf(text, size, "this cluster is empty, and %s",
                 clearance_is_reserved(c) ? "the setting start-as reserves it"
                                          : "its archive belongs to another cluster");
    return role == ROLE_WAITING || role == ROLE_UNASSIGNED;
}

static double read_awaited(void *data)
{
    const struct clearance *c = data;
    return c->finding.role == ROLE_WAITING && cluster_role(cluster_of(c)) == ROLE_WAITING;
}

struct clearance *clearance_create(struct backup *b)
{
    const struct backup_options *o = &b->options;
    struct clearance *c = memory_zalloc(sizeof *c);
    c->backup = b;
    c->request.data = c->history.data = c;
    c->finding.is_checking = !env_sabotaged(o->env, SABOTAGE_START_UNCHECKED);
    metrics_add_gauge(o->metrics, &c->metric, "flotilla_backup_awaited",
                      "1 if the node accepts no writes until it can read the archive.", "", read_awaited, c);
    if (o->bucket != NULL || o->config->start_as != START_AS_PRIMARY)
        review(&c->timer);
    return c;
}

void clearance_destroy(struct clearance *c)
{
    env_timer_stop(c->backup->options.env, &c->timer);
    metrics_remove(&c->metric);
    discard_evidence(c);
    free(c);
}
