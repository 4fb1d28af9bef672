/* A node's part in a cut: it holds its proposals, reports its replicas, and uploads their entries. */
#include "node/archive/backup/damage.h"
#include "node/archive/backup/internal.h"
#include "node/archive/catalog/fetch.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/env/sabotage.h"
#include "node/partition/partition.h"
#include "node/partition/tiering.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { HOLD_MAX_MS = 2 * WAVE_MAX_MS, PLAN_TIMEOUT_MS = 10000 };

/*            hold             release or collect              upload              response
 *      IDLE ------> HOLDING --------------------> RELEASED --------> UPLOADING ----------> IDLE
 *
 * The end of the controller's round, a later hold, and the timer lead from any state to IDLE. An *image*
 * describes the log of a replica that this node led during the hold. */
enum {
    IDLE,      /* The node takes part in no round. */
    HOLDING,   /* It holds its proposals, unless that hold has expired. */
    RELEASED,  /* It keeps its report and its images for the controller. */
    UPLOADING, /* It checks its access to the archive, and then uploads. */
};

struct group_image {
    struct list node;
    uint64_t id;
    struct raft_group_image image;
    Flotilla__Archive__Image record;
};

/* Identifies a remote log that the last report had. */
struct reported_log {
    uint64_t term, sequence;
};

struct agent {
    struct backup *backup;
    struct state_machine machine;
    uint64_t round;      /* The id of the controller's round. */
    struct slice report; /* The packed response to the step `collect`. It is empty if the hold has expired. */
    struct list images;  /* Of struct group_image. */
    struct id_map images_by_id; /* The values are their struct raft_group_image. */
    struct env_timer timer;     /* Ends a round that the controller has abandoned. */

    uint64_t reported_round;
    struct reported_log *reported_logs;
    struct id_map reported_by_id; /* Empty during a hold, unless the catalog has all of them. */

    Flotilla__Archive__Request *request; /* The request to upload, in UPLOADING. */
    struct responder responder;
    struct history_req history;
    struct bucket_req check;
    struct upload *upload;
    uint64_t trusted_session; /* This node has seen the cuts of that controller in its own bucket. */
    uint64_t trusted_cut;     /* The last one for which it has uploaded. */
};

static const struct sm_state states[] = {
    [IDLE] = {"idle", SM_BIT(HOLDING)},
    [HOLDING] = {"holding", SM_BIT(RELEASED) | SM_BIT(IDLE)},
    [RELEASED] = {"released", SM_BIT(UPLOADING) | SM_BIT(IDLE)},
    [UPLOADING] = {"uploading", SM_BIT(IDLE)},
};

static void check_agent(const struct state_machine *m)
{
    const struct agent *a = container_of(m, struct agent, machine);

    ASSERT((a->request != NULL) == sm_is(m, UPLOADING));
    ASSERT(a->upload == NULL && !history_is_pending(&a->history) && !bucket_req_is_pending(&a->check));
    /* No image outlasts its round, and none is taken before the release. */
    ASSERT(sm_is(m, UPLOADING) || (list_empty(&a->images) && a->report.size == 0));
    /* A controller that fails must not leave the logs pinned. */
    ASSERT(env_timer_running(&a->timer) == !sm_is(m, IDLE));
}

static const struct sm_type agent_type = SM_TYPE("backup agent", states, check_agent);

static void unpin_all(struct agent *a)
{
    LIST_FOR_EACH (node, &a->images) {
        uint64_t id = LIST_ITEM(node, struct group_image, node)->id;
        struct raft_group *g = consensus_running_group(a->backup->options.consensus, id);
        if (g != NULL)
            raft_group_unpin(g);
    }
}

static void end_round(struct agent *a)
{
    consensus_release(a->backup->options.consensus);
    env_timer_stop(a->backup->options.env, &a->timer);
    if (a->upload != NULL)
        backup_upload_stop(a->upload);
    history_close(&a->history);
    bucket_req_stop(&a->check);
    responder_send(&a->responder, ERR_CANCELED, NULL);
    flotilla__archive__request__free_unpacked(a->request, NULL);
    unpin_all(a);
    while (!list_empty(&a->images)) {
        struct group_image *image = LIST_ITEM(list_first(&a->images), struct group_image, node);
        list_remove(&image->node);
        id_map_remove(&a->images_by_id, image->id);
        slice_unref(&image->image.snapshot);
        free(image->record.remote.data);
        free(image);
    }
    a->upload = NULL;
    a->request = NULL;
    slice_unref(&a->report);
    a->round = 0;
    if (!sm_is(&a->machine, IDLE))
        sm_move(&a->machine, IDLE);
}

static void on_abandoned(struct env_timer *timer)
{
    end_round(container_of(timer, struct agent, timer));
}

/* ---- the report ---- */

struct reporter {
    struct agent *agent;
    Flotilla__Archive__Report report;
    size_t capacity;
};

static Flotilla__Archive__Image *describe(struct group_image *kept, const struct raft_group *g)
{
    const struct raft_group_image *image = &kept->image;
    Flotilla__Archive__Image *r = &kept->record;
    unsigned voter_count;
    flotilla__archive__image__init(r);
    r->id = kept->id;
    r->term = image->term;
    r->voters = (uint32_t *)(uintptr_t)raft_group_voters(g, &voter_count);
    r->n_voters = voter_count;
    r->first_index = image->first_index;
    r->start_offset = image->start_offset;
    r->last_index = image->last_index;
    r->last_term = image->last_term;
    r->end_offset = image->end_offset;
    r->snapshot_index = image->snapshot_index;
    r->cleaned_offset = image->cleaning.cleaned_offset;
    r->horizon_offset = image->cleaning.horizon_offset;
    r->size_bytes = image->size_bytes;
    return r;
}

static void clear_reported(struct agent *a)
{
    id_map_close(&a->reported_by_id);
    free(a->reported_logs);
    a->reported_by_id = (struct id_map){0};
    a->reported_logs = NULL;
}

static void note_reported(struct agent *a, const Flotilla__Archive__Report *report)
{
    clear_reported(a);
    a->reported_round = a->round;
    a->reported_logs = memory_alloc((report->n_images + 1) * sizeof *a->reported_logs);
    for (size_t i = 0; i < report->n_images; i++) {
        const Flotilla__Archive__Image *image = report->images[i];
        a->reported_logs[i] = (struct reported_log){image->term, image->remote_sequence};
        if (image->remote_sequence != 0)
            id_map_add(&a->reported_by_id, image->id, &a->reported_logs[i]);
    }
}

/* A packed log has several KiB, and proposals are held meanwhile, so an unchanged one is left out. */
static void describe_remote(const struct agent *a, Flotilla__Archive__Image *r, const struct remote_log *log)
{
    const struct reported_log *last = id_map_find(&a->reported_by_id, r->id);
    r->remote_sequence = log->sequence;
    if (last == NULL || last->term != r->term || last->sequence != log->sequence)
        r->remote = catalog_pack_remote(log);
}

static Flotilla__Archive__Tail *describe_tail(struct raft_group *g)
{
    Flotilla__Archive__Tail *tail = memory_alloc(sizeof *tail);
    flotilla__archive__tail__init(tail);
    tail->id = raft_group_id(g);
    tail->last_index = log_last_index(raft_group_log(g));
    tail->last_term = log_last_term(raft_group_log(g));
    return tail;
}

static void report_group(void *data, struct raft_group *g)
{
    struct reporter *r = data;
    Flotilla__Archive__Report *report = &r->report;
    struct raft_group_image image;
    if (report->n_group_ids == r->capacity) {
        r->capacity = 2 * r->capacity + 64;
        report->group_ids = memory_realloc(report->group_ids, r->capacity * sizeof *report->group_ids);
        report->terms = memory_realloc(report->terms, r->capacity * sizeof *report->terms);
        report->images = memory_realloc(report->images, r->capacity * sizeof *report->images);
        report->tails = memory_realloc(report->tails, r->capacity * sizeof *report->tails);
    }
    if (raft_group_leader(g) == 0 && raft_group_log(g) != NULL)
        report->tails[report->n_tails++] = describe_tail(g);
    report->group_ids[report->n_group_ids++] = raft_group_id(g);
    report->terms[report->n_terms++] = raft_group_term(g);
    report->is_read_only &= !raft_group_has_held_proposals(g);
    /* An image that lacked its remote log would let the sweep delete the objects. */
    const struct partition *p = broker_partition(r->agent->backup->options.broker, raft_group_id(g));
    if ((p == NULL && raft_group_id(g) != METADATA_GROUP_ID) || !raft_group_take_image(g, &image))
        return;
    struct group_image *kept = memory_alloc(sizeof *kept);
    *kept = (struct group_image){.id = raft_group_id(g), .image = image};
    list_push(&r->agent->images, &kept->node);
    id_map_add(&r->agent->images_by_id, kept->id, &kept->image);
    report->images[report->n_images++] = describe(kept, g);
    if (p != NULL)
        describe_remote(r->agent, &kept->record, partition_remote(p).log);
}

static void release(struct agent *a)
{
    const struct backup_options *o = &a->backup->options;
    sm_move(&a->machine, RELEASED);
    if (!consensus_is_holding(o->consensus) && !env_sabotaged(o->env, SABOTAGE_CUT_STAGGERED))
        return;
    if (a->backup->coordinator != NULL)
        coordinator_list_groups(a->backup->coordinator, a->round);
    struct reporter r = {.agent = a, .report = FLOTILLA__ARCHIVE__REPORT__INIT};
    Flotilla__Archive__Response response = FLOTILLA__ARCHIVE__RESPONSE__INIT;
    r.report.is_read_only = metadata_archive(cluster_metadata(o->cluster))->role == ROLE_DEMOTED;
    r.report.place = backup_place(a->backup);
    r.report.key_id = a->backup->access.keys.items[0];
    consensus_each_intact_group(o->consensus, report_group, &r);
    consensus_release(o->consensus);
    env_timer_start(o->env, &a->timer, PLAN_TIMEOUT_MS * NS_PER_MS, on_abandoned);
    note_reported(a, &r.report);
    response.report = &r.report;
    a->report = archive_pack(&response.base);
    for (size_t i = 0; i < r.report.n_tails; i++)
        free(r.report.tails[i]);
    free(r.report.tails);
    free(r.report.group_ids);
    free(r.report.terms);
    free(r.report.images);
}

/* ---- the upload ---- */

static void on_uploaded(void *data, Flotilla__Archive__Uploaded *result)
{
    struct agent *a = data;
    Flotilla__Archive__Response response = FLOTILLA__ARCHIVE__RESPONSE__INIT;
    response.uploaded = result;
    responder_send(&a->responder, 0, &response);
    a->upload = NULL;
    end_round(a);
}

static void reject_upload(struct agent *a, const char *reason)
{
    Flotilla__Archive__Uploaded result = FLOTILLA__ARCHIVE__UPLOADED__INIT;
    result.failure = (char *)(uintptr_t)reason;
    on_uploaded(a, &result);
}

/* `cause` is NULL if this node has found the controller's last cut. */
static void start_upload(struct agent *a, const struct error *cause)
{
    if (cause != NULL) {
        struct error error;
        error_set(&error, cause->code,
                  "it cannot read the newest backup that the controller has written (%s); all nodes "
                  "need the same archive and key",
                  cause->message);
        a->trusted_session = 0;
        reject_upload(a, error.message);
        return;
    }

    a->trusted_session = a->request->session;
    a->trusted_cut = a->request->upload->cut;
    a->upload = backup_upload_start(a->backup, a->request->upload, &a->images_by_id, on_uploaded, a);
}

/* The controller has the catalog in memory, so only its next pass would find that its last cut is damaged. */
static void suspect_previous_cut(struct agent *a, struct error *error)
{
    archive_damage d = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    char name[BUCKET_NAME_SIZE];
    archive_cut_name(a->request->upload->cut - 1, d.name = name);
    d.message = error->message;
    if (fetch_status_is_damage(error->code))
        damage_suspect(a->backup, &d);
}

static void on_previous_cut(struct history_req *req, int status)
{
    struct agent *a = req->data;
    suspect_previous_cut(a, &req->error);

    if (status == 0 && req->found->id != a->request->upload->previous_id)
        status = error_set(&req->error, ERR_CLUSTER_MISMATCH, "it has another one");
    start_upload(a, status != 0 ? &req->error : NULL);
}

static void on_first_byte(struct bucket_req *req, int status)
{
    slice_unref(&req->content);
    suspect_previous_cut(req->data, &req->error);
    start_upload(req->data, status != 0 ? &req->error : NULL);
}

/* With another URL or key, or a directory that is not shared or no longer mounted, this node's objects would
 * be useless without any error. A cut can be large, so one byte suffices while the same history continues. */
static void check_archive(struct agent *a)
{
    struct bucket *bucket = a->backup->options.bucket;
    uint64_t cut = a->request->upload->cut;
    char name[BUCKET_NAME_SIZE];
    if (a->request->session == a->trusted_session && cut > a->trusted_cut)
        bucket_get(bucket, &a->check, archive_cut_name(cut - 1, name), 0, 1, on_first_byte);
    else
        history_load(&a->history, bucket, (struct history_query){.target = HISTORY_CUT, .number = cut - 1},
                     NULL, on_previous_cut);
}

static void pin_ranges(struct agent *a, const Flotilla__Archive__Upload *upload)
{
    struct id_map pinned = {0}; /* The lowest range of each group. */
    unpin_all(a);
    for (size_t i = 0; i < upload->n_ranges; i++) {
        Flotilla__Archive__Range *range = upload->ranges[i], *lowest = id_map_find(&pinned, range->group_id);
        const struct raft_group_image *image = id_map_find(&a->images_by_id, range->group_id);
        struct raft_group *g = consensus_running_group(a->backup->options.consensus, range->group_id);
        if (g == NULL || image == NULL || range->first_index == 0 ||
            (lowest != NULL && lowest->first_index < range->first_index))
            continue;
        if (lowest != NULL)
            id_map_remove(&pinned, range->group_id);
        id_map_add(&pinned, range->group_id, range);
        raft_group_pin(g, image, range->first_index);
    }
    id_map_close(&pinned);
}

static void upload(struct agent *a, Flotilla__Archive__Request *request, struct responder responder)
{
    const struct backup_options *o = &a->backup->options;
    a->request = request;
    a->responder = responder;
    pin_ranges(a, request->upload);
    env_timer_start(o->env, &a->timer, UPLOAD_TIMEOUT_MS * NS_PER_MS, on_abandoned);
    sm_move(&a->machine, UPLOADING);

    if (o->bucket == NULL)
        reject_upload(a, "it lacks the setting `archive`");
    else
        check_archive(a);
}

/* ---- requests ---- */

static void hold(struct agent *a, const Flotilla__Archive__Request *request)
{
    const struct backup_options *o = &a->backup->options;
    end_round(a);
    a->round = request->round;

    if (request->confirmed_round != a->reported_round)
        clear_reported(a);
    consensus_hold(o->consensus, min_u64(request->hold_ms, HOLD_MAX_MS));
    env_timer_start(o->env, &a->timer, PLAN_TIMEOUT_MS * NS_PER_MS, on_abandoned);
    sm_move(&a->machine, HOLDING);
}

/* The conductor's release and the controller's collection can arrive in either order. */
static void end_hold(struct agent *a, bool sends_report, struct responder *responder)
{
    if (sm_is(&a->machine, HOLDING))
        release(a);
    if (a->report.size == 0)
        responder_send(responder, ERR_TIMED_OUT, NULL);
    else
        responder_send_packed(responder, 0, sends_report ? slice_ref(a->report) : slice_none());
}

void agent_serve(struct agent *a, Flotilla__Archive__Request *request, struct responder responder)
{
    bool is_current =
        request->round == a->round && sm_is_any(&a->machine, SM_BIT(HOLDING) | SM_BIT(RELEASED));
    if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_UPLOAD && is_current &&
        sm_is(&a->machine, RELEASED)) {
        upload(a, request, responder);
        return;
    }
    if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_HOLD_MS) {
        Flotilla__Archive__Response response = FLOTILLA__ARCHIVE__RESPONSE__INIT;
        response.held_round = request->round;
        hold(a, request);
        responder_send(&responder, 0, &response);
    } else if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_CONDUCT) {
        conductor_serve(a->backup->conductor, request, responder);
    } else if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_RELEASE && is_current) {
        end_hold(a, false, &responder);
    } else if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_COLLECT && is_current) {
        end_hold(a, true, &responder);
    } else if (request->step_case == FLOTILLA__ARCHIVE__REQUEST__STEP_STATUS) {
        if (request->round == a->round)
            end_round(a);
        backup_set_status(a->backup, request->status);
        responder_send(&responder, 0, NULL);
    } else {
        responder_send(&responder, ERR_CANCELED, NULL);
    }
    flotilla__archive__request__free_unpacked(request, NULL);
}

struct agent *agent_create(struct backup *b)
{
    struct agent *a = memory_zalloc(sizeof *a);
    a->backup = b;
    a->history.data = a->check.data = a;
    list_init(&a->images);
    sm_init(&a->machine, &agent_type);
    return a;
}

void agent_destroy(struct agent *a)
{
    end_round(a);
    clear_reported(a);
    id_map_close(&a->images_by_id);
    free(a);
}
