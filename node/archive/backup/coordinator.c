/* The controller's rounds. Each one reads the newest cut, checks that the archive belongs to this cluster,
 * holds and releases the nodes, lets them upload, and writes the next cut. */
#include "node/archive/backup/coordinator.h"
#include "node/archive/backup/adopter.h"
#include "node/archive/backup/scrubber.h"
#include "node/archive/remote/sweep.h"
#include "node/base/assert.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/remote/spare.h"
#include "proto/node_id.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    CONDUCT_TIMEOUT_MS = 2 * WAVE_MAX_MS + REPORT_TIMEOUT_MS,
    PROMPT_MS = 40, /* A controller that gets no response within this time counts as slow. */
    RETRY_MIN_MS = 250,
    FINAL_EXTENT_BYTES = 2 << 20,
    SMALL_FINAL_EXTENT_BYTES = 8 << 10,
    MERGE_COUNT = 16,
    SMALL_MERGE_COUNT = 3,
    REWRITE_MIN_BYTES = 32 << 20, /* Per cut, in addition to twice the previous cut's new bytes. */
};

static void begin_round(struct env_timer *timer);

/* ---- the state machine ---- */

#define TO(state) SM_BIT(ROUND_##state)

static const struct sm_state round_states[] = {
    [ROUND_PAUSED] = {"paused", TO(CHECKING)},
    [ROUND_DISABLED] = {"disabled", TO(CHECKING)},
    [ROUND_CHECKING] = {"checking", TO(HOLDING) | TO(WRITING_SECTIONS) | TO(ANNOUNCING) | TO(CHANGING_CLAIM) |
                                        TO(COUNTING) | TO(RECORDING) | TO(DISABLED) | TO(PAUSED)},
    [ROUND_HOLDING] = {"holding", TO(COLLECTING)},
    [ROUND_COLLECTING] = {"collecting", TO(SURVEYING) | TO(PAUSED)},
    [ROUND_SURVEYING] = {"surveying", TO(UPLOADING) | TO(RECORDING) | TO(PAUSED)},
    [ROUND_UPLOADING] = {"uploading", TO(WRITING_SECTIONS) | TO(ANNOUNCING) | TO(RECORDING) | TO(PAUSED)},
    [ROUND_WRITING_SECTIONS] = {"writing sections", TO(ANNOUNCING) | TO(PAUSED)},
    [ROUND_ANNOUNCING] = {"announcing", TO(WRITING_CUT) | TO(PAUSED)},
    [ROUND_WRITING_CUT] = {"writing cut", TO(RECORDING) | TO(PAUSED)},
    [ROUND_CHANGING_CLAIM] = {"changing claim", TO(CHANGING_CLAIM) | TO(RECORDING) | TO(PAUSED)},
    [ROUND_COUNTING] = {"counting", TO(RECORDING) | TO(PAUSED)},
    [ROUND_RECORDING] = {"recording", TO(RECORDING) | TO(PAUSED)},
};

static void check_round(const struct state_machine *m)
{
    const struct backup_coordinator *c = container_of(m, struct backup_coordinator, machine);
    const struct backup_round *r = &c->round;

    /* A state is entered before it starts its operation, and after that of the previous state has ended. */
    ASSERT(r->pending == 0 && !history_is_pending(&c->history));
    ASSERT(!bucket_req_is_pending(&c->request) && !bucket_req_is_pending(&c->writer.request));

    ASSERT(env_timer_running(&c->timer) == sm_is_any(m, TO(PAUSED) | TO(DISABLED)));
    ASSERT((r->id == 0) == sm_is(m, ROUND_PAUSED));
    ASSERT((c->change != NULL) == sm_is_any(m, TO(ANNOUNCING) | TO(RECORDING)));
    ASSERT((r->content.size > 0) == sm_is(m, ROUND_ANNOUNCING));

    if (sm_is_any(m, TO(CHECKING) | TO(HOLDING) | TO(CHANGING_CLAIM) | TO(COUNTING)))
        ASSERT(r->plan == NULL);
    if (sm_is_any(m, TO(SURVEYING) | TO(UPLOADING)))
        ASSERT(r->plan != NULL &&
               cut_plan_leader(r->plan, METADATA_GROUP_ID) == cluster_self(options(c)->cluster));

    /* No node holds or uploads for an archive that another cluster owns. */
    if (sm_is_any(m, TO(HOLDING) | TO(COLLECTING) | TO(SURVEYING) | TO(UPLOADING)))
        ASSERT(c->catalog.header != NULL && r->meta.ownership.conflict == 0);
    /* The catalog is ahead of the bucket by the round's own cut. */
    if (sm_is_any(m, TO(WRITING_SECTIONS) | TO(ANNOUNCING) | TO(WRITING_CUT)))
        ASSERT(c->catalog.header != NULL && c->catalog.header->id == r->id);
}

static const struct sm_type round_type = SM_TYPE("backup round", round_states, check_round);

/* ---- requests to the nodes ---- */

static void send_to(struct backup_coordinator *c, uint32_t node_id, Flotilla__Archive__Request *request,
                    uint64_t timeout_ms, backup_call_cb cb)
{
    request->round = c->round.id;
    request->session = rpc_session(options(c)->rpc);
    c->round.pending += cb != NULL;
    calls_send(c->backup, node_id, request, timeout_ms, cb, c);
}

static struct cut_participant *participant(struct backup_coordinator *c, uint32_t node_id)
{
    struct cut_participant *p = c->round.participants;
    while (p < c->round.participants + c->round.count && p->node_id != node_id)
        p++;

    ASSERT(p < c->round.participants + c->round.count);
    return p;
}

/* ---- ending a round ---- */

static void clear_round(struct backup_coordinator *c)
{
    cut_plan_destroy(c->round.plan);
    id_map_close(&c->round.images);
    slice_unref(&c->round.content);
    for (unsigned i = 0; i < c->round.count; i++) {
        flotilla__archive__response__free_unpacked(c->round.participants[i].report, NULL);
        flotilla__archive__response__free_unpacked(c->round.participants[i].uploaded, NULL);
    }
    c->round = (struct backup_round){0};
}

/* The status then points into the catalog and the round. */
static void describe_catalog(struct backup_coordinator *c, Flotilla__Archive__Status *status)
{
    const Flotilla__Archive__Header *h = c->catalog.header;
    status->restore_point = h->restore_point;
    status->restore_point_ms = h->restore_point != 0 ? h->restore_point_ms : 0;

    /* Cuts keep the time of a clock that was ahead, from which no lag can be derived. */
    bool is_past = h->restore_point_ms <= cluster_time_ms(options(c)->cluster);
    /* Until the upload of a takeover is complete, the restore point has the other cluster's state. */
    bool may_be_foreign = h->branch != 0 && (h->has_started_over || h->n_regressed_group_ids > 0);
    status->confirmed_ms = max_i64(c->confirmed_ms, is_past && !may_be_foreign ? h->restore_point_ms : 0);
    status->oldest_ms = h->restore_point != 0 ? max_i64(c->sweeper.oldest_ms, h->first_restore_point_ms) : 0;

    if (c->round.is_archived)
        status->stale = c->stale_groups > 0 ? &c->round.stale.message : NULL;
    status->is_final = h->is_final;
    status->timeline = h->timeline;
    status->gaps = h->gaps;
    status->n_gaps = h->n_gaps;

    status->live_bytes = status->remote_bytes = 0;
    LIST_FOR_EACH (node, &c->catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        status->live_bytes += catalog_group_bytes(g);
        status->remote_bytes += remote_log_bytes(&g->remote);
    }
}

void coordinator_publish_status(struct backup_coordinator *c)
{
    const Flotilla__Archive__Header *h = c->catalog.header;
    Flotilla__Archive__Status status = *backup_status(c->backup);
    if (backup_has_conflict(c->backup))
        flotilla__archive__status__init(&status);
    else if (h != NULL && archive_is_own_cut(&metadata_archive(metadata(c))->ownership, h->id))
        describe_catalog(c, &status);

    status.anchor_cut = c->anchor_cut;
    adopter_describe(c->backup->adopter, &status);
    status.stale_groups = c->stale_groups;
    if (status.stale != NULL && (c->anchor_cut == 0 || status.stale->time_ms < status.confirmed_ms))
        status.stale = NULL;
    status.is_claimed = c->is_claimed;
    status.rival_restarted_ms = c->round.rival_restarted_ms;
    status.has_other_owner = c->round.has_other_owner;
    status.awaits_accepted_loss = c->round.awaits_accepted_loss;
    status.verified_ms = archive_scrubber_verified_ms(c->scrubber);
    status.failure = c->round.failure.message;

    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_STATUS;
    request.status = &status;
    for (unsigned i = 0; i < cluster_peer_count(options(c)->cluster); i++) {
        uint32_t node_id = cluster_peer_at(options(c)->cluster, i).id;
        if (node_id != cluster_self(options(c)->cluster))
            send_to(c, node_id, &request, REPORT_TIMEOUT_MS, NULL);
    }
    /* This comes last, because it frees what `status` may point to. */
    send_to(c, cluster_self(options(c)->cluster), &request, REPORT_TIMEOUT_MS, NULL);
}

/* A repair must not wait for a restore point, which the crash that has caused the damage can prevent. After a
 * restart of the backup, a spare can outlive the Location. */
static void check_spares(struct backup_coordinator *c)
{
    const struct archive_meta *meta = metadata_archive(metadata(c));
    if ((meta->remote.len == 0 && meta->restarted_ms == 0) || meta->role != ROLE_PRIMARY ||
        c->anchor_cut == 0)
        return;
    if (c->spares == NULL)
        c->spares = spare_keeper_create(c->env, options(c)->logger, options(c)->bucket);
    spare_keeper_poll(c->spares, adopter_is_copying(c->backup->adopter));
}

void coordinator_end_round(struct backup_coordinator *c, uint64_t pause_ms)
{
    coordinator_publish_status(c);
    check_spares(c);

    clear_round(c);
    env_timer_start(c->env, &c->timer, pause_ms * NS_PER_MS, begin_round);
    sm_move(&c->machine, ROUND_PAUSED);
}

void coordinator_note_failure(struct backup_coordinator *c, int code, const char *format, ...)
{
    va_list arguments;
    if (c->round.failure.code != 0)
        return;
    va_start(arguments, format);
    error_vset(&c->round.failure, code, format, arguments);
    va_end(arguments);
}

void coordinator_stop_remote_sweep(void *data)
{
    struct backup_coordinator *c = data;
    remote_sweep_destroy(c->remote_sweep);
    c->remote_sweep = NULL;
}

void coordinator_count_failure(struct backup_coordinator *c)
{
    char quoted[ERROR_MESSAGE_SIZE];
    c->backup->failures++;
    c->failed_rounds++;
    /* A partition may have lost its majority. A recovery can take it back to a term that the sweep's restore
     * points have passed, and its new objects would then look like garbage. A stale cut names such
     * partitions. */
    if (c->failed_rounds > LEADERLESS_ROUNDS && !c->round.is_archived)
        coordinator_stop_remote_sweep(c);
    if (c->failed_rounds > LEADERLESS_ROUNDS && (c->failed_rounds & (c->failed_rounds - 1)) == 0)
        LOG(options(c)->logger, LOG_WARN, "the backup cannot take a restore point", "attempts=%u reason=%s",
            c->failed_rounds, logger_quote(quoted, sizeof quoted, c->round.failure.message));
}

void coordinator_fail_round(struct backup_coordinator *c, const struct error *cause)
{
    if (cause != NULL && c->round.failure.code == 0)
        error_copy(&c->round.failure, cause);
    ASSERT(c->round.failure.code != 0); /* The status must explain every failure. */

    coordinator_count_failure(c);
    coordinator_end_round(c,
                          backoff_delay(RETRY_MIN_MS, options(c)->config->interval_ms, c->failed_rounds - 1));
}

struct cluster_op *coordinator_begin_change(struct backup_coordinator *c, enum round_state state,
                                            void (*then)(struct backup_coordinator *c))
{
    c->change = memory_alloc(sizeof *c->change);
    *c->change = (struct state_change){.coordinator = c, .then = then};
    sm_move(&c->machine, state);
    return &c->change->op;
}

void coordinator_on_changed(struct cluster_op *op)
{
    struct state_change *change = container_of(op, struct state_change, op);
    struct backup_coordinator *c = change->coordinator;
    if (c != NULL) {
        c->change = NULL;
        if (op->status != 0 && sm_is(&c->machine, ROUND_ANNOUNCING))
            catalog_clear(&c->catalog); /* It has a cut that will not be written. */
        if (op->status != 0) {
            coordinator_note_failure(c, op->status, "%s", error_describe(op->error));
            coordinator_fail_round(c, NULL);
        } else {
            change->then(c);
        }
    }
    free(change);
}

static void on_meta_stored(struct backup_coordinator *c)
{
    coordinator_end_round(c, 0);
}

void coordinator_store_meta_with(struct backup_coordinator *c, ProtobufCBinaryData remote)
{
    struct archive_meta wanted = *metadata_archive(metadata(c));
    if (wanted.revision != c->round.meta.revision) {
        coordinator_end_round(c, 0);
        return;
    }
    wanted.history = c->round.meta.history;
    wanted.owner = c->round.meta.owner;
    wanted.ownership = c->round.meta.ownership;
    wanted.role = c->round.meta.role;
    wanted.location = c->round.meta.location;
    wanted.remote = remote;
    cluster_set_archive(options(c)->cluster, coordinator_begin_change(c, ROUND_RECORDING, on_meta_stored),
                        &wanted, coordinator_on_changed);
}

void coordinator_store_meta(struct backup_coordinator *c)
{
    coordinator_store_meta_with(c, metadata_archive(metadata(c))->remote);
}

void coordinator_change_role(struct backup_coordinator *c, enum cluster_role role)
{
    c->round.meta.role = role;
    coordinator_store_meta(c);
}

/* ---- uploading ---- */

static void on_uploaded(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct backup_coordinator *c = data;
    const Flotilla__Archive__Uploaded *uploaded = response != NULL ? response->uploaded : NULL;
    participant(c, node_id)->uploaded = response;
    if (uploaded != NULL)
        cut_plan_add_uploaded(c->round.plan, node_id, uploaded);
    if (uploaded == NULL || uploaded->failure[0] != '\0')
        coordinator_note_failure(c, status != 0 ? status : ERR_IO, "node %" PRIu32 ": %s",
                                 host_of_node(node_id),
                                 uploaded != NULL ? uploaded->failure : error_text(status));
    if (--c->round.pending == 0)
        coordinator_finish_cut(c);
}

void coordinator_start_uploads(struct backup_coordinator *c)
{
    sm_move(&c->machine, ROUND_UPLOADING);

    coordinator_withhold_lost_tails(c);
    cut_plan_omit_announcements(c->round.plan, c->announcements_after, c->announcements_end);
    c->policy.round++;
    cut_plan_choose_ranges(c->round.plan, &c->policy, REWRITE_MIN_BYTES + 2 * c->appended_bytes);

    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_UPLOAD;
    for (unsigned i = 0; i < c->round.count; i++) {
        uint32_t node_id = c->round.participants[i].node_id;
        if ((request.upload = cut_plan_upload(c->round.plan, node_id)) == NULL)
            continue;
        request.upload->cut = c->catalog.header->number + 1;
        request.upload->previous_id = c->catalog.header->id;
        send_to(c, node_id, &request, UPLOAD_TIMEOUT_MS, on_uploaded);
    }
    if (c->round.pending == 0)
        coordinator_finish_cut(c);
}

/* ---- holding and releasing ---- */

/* An election or a late node is soon over, and an attempt costs the other nodes little. */
static void repeat_round(struct backup_coordinator *c)
{
    uint64_t limit_ms = min_u64(options(c)->config->interval_ms, WAVE_MAX_MS);
    if (c->round.first_peer == 0 || c->leaderless_rounds >= LEADERLESS_ROUNDS)
        c->conductor_id = cluster_self(options(c)->cluster);
    coordinator_count_failure(c);
    coordinator_end_round(c, backoff_delay(RETRY_MIN_MS, limit_ms, c->leaderless_rounds++));
}

/* All nodes hold for a round trip to the conductor. If several hosts seem slow and none fast, the cause is
 * probably this node, so another one conducts. */
static void choose_conductor(struct backup_coordinator *c)
{
    uint32_t self = cluster_self(options(c)->cluster);
    if (c->round.has_prompt_peer || !c->round.has_second_host)
        c->conductor_id = self;
    else if (c->conductor_id == self)
        c->conductor_id = c->round.first_peer;
}

static void evaluate_reports(struct backup_coordinator *c)
{
    if (c->round.plan != NULL)
        c->stale_groups = (uint32_t)cut_plan_accept_images(c->round.plan);
    c->conduct.had_stale_groups = c->round.plan == NULL || c->stale_groups > 0;
    c->conduct.had_late_node = c->round.has_late_node;
    /* The list of groups is that of this node's metadata, so this node must still lead the metadata log. */
    if (c->round.plan == NULL ||
        cut_plan_leader(c->round.plan, METADATA_GROUP_ID) != cluster_self(options(c)->cluster)) {
        coordinator_note_failure(c, ERR_TIMED_OUT, "the controller did not reach a majority in time");
        repeat_round(c);
    } else if (c->stale_groups > c->leaderless_groups && c->leaderless_rounds < LEADERLESS_ROUNDS &&
               !env_sabotaged(c->env, SABOTAGE_STALE_UNNAMED)) {
        coordinator_note_stale_groups(c, "had no leader that responded in time");
        repeat_round(c);
    } else {
        c->leaderless_groups = c->stale_groups;
        c->leaderless_rounds = 0;
        choose_conductor(c);
        coordinator_survey(c);
    }
}

static void note_response_time(struct backup_coordinator *c, uint32_t node_id)
{
    struct backup_round *r = &c->round;
    if (host_of_node(node_id) == host_of_node(cluster_self(options(c)->cluster)))
        return;
    if (r->first_peer == 0)
        r->first_peer = node_id;
    r->has_second_host |= host_of_node(node_id) != host_of_node(r->first_peer);
    r->has_prompt_peer |=
        env_now_ms(c->env) - r->collected_ms < env_threshold(c->env, THRESHOLD_ARCHIVE, PROMPT_MS, 1);
}

static void on_reported(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct backup_coordinator *c = data;
    participant(c, node_id)->report = response;
    c->round.has_late_node |= status == ERR_TIMED_OUT;
    note_response_time(c, node_id);
    if (response != NULL && response->report != NULL && c->round.plan != NULL) {
        c->round.is_read_only &= response->report->is_read_only;
        cut_plan_add_report(c->round.plan, node_id, response->report);
    }
    if (--c->round.pending == 0)
        evaluate_reports(c);
}

static void add_partitions(void *plan, const struct topic_meta *topic)
{
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        cut_plan_add_group(plan, p->raft_group_id);
        if (p->move == NULL)
            cut_plan_set_voters(plan, p);
    }
}

/* A topic that this node has yet to apply can have no record from before the instant. */
void coordinator_list_groups(struct backup_coordinator *c, uint64_t round)
{
    if (!sm_is_any(&c->machine, TO(HOLDING) | TO(COLLECTING)) || round != c->round.id ||
        c->round.plan != NULL)
        return;
    c->round.plan = cut_plan_create(&c->catalog);
    cut_plan_add_group(c->round.plan, METADATA_GROUP_ID);
    metadata_each_stored_topic(metadata(c), add_partitions, c->round.plan);
    const Flotilla__CloneJob *copy = metadata_running_clone_job(metadata(c));
    c->round.copy_id = copy != NULL ? copy->id : 0;
    c->round.settled_group_id = metadata_next_group_id(metadata(c));
    for (size_t i = 0; copy != NULL && i < copy->n_source_groups; i++)
        c->round.settled_group_id =
            min_u64(c->round.settled_group_id, clone_job_partition(copy, i)->raft_group_id);
}

static void collect_reports(struct backup_coordinator *c, const Flotilla__Archive__Conducted *conducted)
{
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_COLLECT;
    c->round.has_late_node = conducted->has_late_node;
    c->round.time_ms =
        max_i64(c->round.time_ms, min_i64(conducted->time_ms, cluster_time_ms(options(c)->cluster)));
    c->round.collected_ms = env_now_ms(c->env);
    for (unsigned i = 0; i < c->round.count; i++)
        for (size_t k = 0; k < conducted->n_node_ids; k++)
            if (conducted->node_ids[k] == c->round.participants[i].node_id) {
                send_to(c, conducted->node_ids[k], &request, REPORT_TIMEOUT_MS, on_reported);
                break;
            }
}

static void on_conducted(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct backup_coordinator *c = data;
    (void)node_id;
    c->round.pending--;
    sm_move(&c->machine, ROUND_COLLECTING);

    if (status == 0 && response->conducted != NULL)
        collect_reports(c, response->conducted);
    flotilla__archive__response__free_unpacked(response, NULL);

    if (c->round.pending == 0)
        evaluate_reports(c);
}

void coordinator_hold_nodes(struct backup_coordinator *c)
{
    struct cluster *cluster = options(c)->cluster;
    sm_move(&c->machine, ROUND_HOLDING);

    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_CONDUCT;
    request.conduct = &c->conduct;
    request.confirmed_round = c->catalog.header->id == c->confirmed_cut_id ? c->confirmed_round : 0;
    c->round.time_ms = cluster_time_ms(options(c)->cluster);
    c->round.is_read_only = c->round.meta.role == ROLE_DEMOTED;
    for (unsigned i = 0; i < cluster_peer_count(cluster) && i < CLUSTER_NODES_MAX; i++)
        c->round.participants[c->round.count++].node_id = cluster_peer_at(cluster, i).id;
    if (rpc_peer_is_silent(options(c)->rpc, c->conductor_id))
        c->conductor_id = cluster_self(cluster);
    send_to(c, c->conductor_id, &request, CONDUCT_TIMEOUT_MS, on_conducted);
}

/* ---- life cycle ---- */

static void begin_round(struct env_timer *timer)
{
    struct backup_coordinator *c = container_of(timer, struct backup_coordinator, timer);
    env_random_bytes(c->env, &c->round.id, sizeof c->round.id);
    c->round.id |= 1;
    c->round.began_ms = env_now_ms(c->env);
    c->round.meta = *metadata_archive(metadata(c));
    c->round.meta.job = c->round.meta.integrity = c->round.meta.remote = (ProtobufCBinaryData){0};
    sm_move(&c->machine, ROUND_CHECKING);

    /* No cut can prove that the remote logs are gone if the bucket is lost for good. `backup restart` then
     * stands for the proof. */
    if (c->round.meta.location == 0 && c->failed_rounds > LEADERLESS_ROUNDS &&
        !location_is_wanted(metadata(c)) && coordinator_has_own_location(c)) {
        catalog_clear(&c->catalog);
        if (coordinator_remove_location(c))
            return;
    }
    if (!backup_is_expected(c->backup)) {
        env_timer_start(c->env, timer, RETRY_MIN_MS * NS_PER_MS, begin_round);
        sm_move(&c->machine, ROUND_DISABLED);
    } else if (c->round.meta.owner == 0) {
        env_random_bytes(c->env, &c->round.meta.owner, sizeof c->round.meta.owner);
        coordinator_store_meta(c);
    } else if (!coordinator_can_read_location(c)) {
        coordinator_fail_round(c, NULL);
    } else if (!coordinator_skip_if_due(c)) {
        bucket_probe(options(c)->bucket, &c->request, coordinator_on_probed);
    }
}

struct backup_coordinator *coordinator_create(struct backup *b, uint64_t term)
{
    struct backup_coordinator *c = memory_zalloc(sizeof *c);
    c->backup = b;
    c->env = b->options.env;
    c->term = term;
    c->history.data = c->request.data = c;
    c->conductor_id = cluster_self(b->options.cluster);
    flotilla__archive__conduct__init(&c->conduct);
    c->confirmed_ms = backup_status(b)->confirmed_ms;
    c->anchor_cut = backup_status(b)->anchor_cut;
    c->has_surveyed = c->anchor_cut != 0;
    c->is_claimed = backup_status(b)->is_claimed;
    c->scrubber = archive_scrubber_create(c);
    c->policy.final_bytes =
        env_threshold(c->env, THRESHOLD_ARCHIVE, FINAL_EXTENT_BYTES, SMALL_FINAL_EXTENT_BYTES);
    c->policy.merge_count =
        (unsigned)env_threshold(c->env, THRESHOLD_ARCHIVE, MERGE_COUNT, SMALL_MERGE_COUNT);
    catalog_init(&c->catalog);
    catalog_init(&c->rollback.common);
    sweeper_init(&c->sweeper, b);

    sm_init(&c->machine, &round_type);
    env_timer_start(c->env, &c->timer, 0, begin_round);
    return c;
}

uint64_t coordinator_term(const struct backup_coordinator *c)
{
    return c->term;
}

void coordinator_hurry(struct backup_coordinator *c)
{
    if (sm_is(&c->machine, ROUND_PAUSED) && c->failed_rounds == 0)
        env_timer_start(c->env, &c->timer, 0, begin_round);
}

void coordinator_destroy(struct backup_coordinator *c)
{
    env_timer_stop(c->env, &c->timer);
    calls_stop_pending(c->backup, c);
    if (c->change != NULL)
        c->change->coordinator = NULL;
    history_close(&c->history);
    bucket_req_stop(&c->request);
    bucket_req_stop(&c->writer.request);
    archive_scrubber_destroy(c->scrubber);
    coordinator_stop_remote_sweep(c);
    sweeper_stop(&c->sweeper);
    adopter_stop(c->backup->adopter);
    spare_keeper_destroy(c->spares);
    clear_round(c);
    catalog_clear(&c->catalog);
    catalog_clear(&c->rollback.common);
    id_map_close(&c->policy.emptied);
    free(c);
}
