/* The controller's rounds. Each one reads the newest cut, checks that the archive belongs to this cluster,
 * holds and releases the nodes, lets them upload, and writes the next cut. */
#include "node/archive/backup/adopter.h"
#include "node/archive/backup/internal.h"
#include "node/archive/backup/plan.h"
#include "node/archive/remote/census.h"
#include "node/archive/remote/sweep.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/archive/copy_job.h"
#include "node/env/limits.h"
#include "node/env/sabotage.h"
#include "node/remote/spare.h"
#include "proto/crc32c.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* The hold's limit doubles while nodes respond too late. It costs time only if one does. */
    HOLD_MIN_MS = 20,
    HOLD_MAX_MS = 640,
    PAUSE_PER_HOLD = 20, /* A retry waits this many times the limit, so holds take little of the time. */
    REPORT_TIMEOUT_MS = 3000,
    RETRY_MIN_MS = 250,
    /* After this many rounds in which some groups had no leader, the others are archived without them. */
    LEADERLESS_ROUNDS = 3,
    /* A read can fail by chance. Starting over is expensive. */
    DAMAGED_ROUNDS = 3,
    CHAIN_CUTS = 128,
    SMALL_CHAIN_CUTS = 5,
    PERIODS_PER_WINDOW = 8, /* A full cut is written, and the bucket is swept, once per period. */
    PERIOD_MAX_MS = 3600 * 1000,
    FINAL_EXTENT_BYTES = 2 << 20,
    SMALL_FINAL_EXTENT_BYTES = 8 << 10,
    MERGE_COUNT = 16,
    SMALL_MERGE_COUNT = 3,
    REWRITE_MIN_BYTES = 32 << 20, /* Per cut, in addition to twice the previous cut's new bytes. */
    PAUSE_PER_CENSUS = 20,        /* The next census waits this many times as long as the last one took. */
    GAPS_MAX = 32,
    UNTRUSTED_ADVANCE_MAX_MS = 3600 * 1000,
};

struct participant {
    uint32_t node_id;
    bool is_holding;
    Flotilla__Archive__Response *report, *uploaded;
};

/* A change of the metadata, which cannot be canceled. */
struct state_change {
    struct cluster_op op;
    struct coordinator *coordinator; /* NULL after coordinator_destroy. */
};

struct round {
    uint64_t id; /* Also that of its cut. */
    uint64_t began_ms;
    int64_t time_ms;          /* The cluster's time at the hold. */
    struct archive_meta meta; /* As of the round's start, without the job and the Location. */
    struct participant participants[CLUSTER_NODES_MAX];
    unsigned count, released, pending;
    bool has_late_node, is_read_only;
    struct cut_plan *plan;
    uint64_t copy_id; /* The running copy when the plan was made, or 0. */
    uint64_t settled_group_id;
    char failure[2 * BUCKET_MESSAGE_SIZE];
    bool has_conflict, has_other_owner, awaits_accepted_loss;
    uint64_t damaged_cut; /* The newest cut, if it cannot be loaded. */
};

struct coordinator {
    struct backup *backup;
    struct env *env;
    uint64_t term;
    struct env_timer timer;
    struct catalog catalog;
    struct history_req history;
    struct bucket_req request;
    struct state_change *change;
    struct round round;

    uint64_t hold_ms;
    unsigned failed_rounds; /* Since the last moment. */
    unsigned leaderless_rounds, damaged_rounds;
    uint32_t stale_groups;
    int64_t confirmed_ms;
    uint64_t anchor_cut;                        /* See Status. */
    uint64_t confirmed_round, confirmed_cut_id; /* The last round that gave a moment, and that moment. */
    uint64_t written_ms; /* The env_now_ms of this controller's last cut, or of its start. */
    uint64_t appended_bytes;
    struct rewrite_policy policy;
    struct sweeper sweeper;
    uint64_t next_period_ms;
    struct remote_sweep *remote_sweep; /* NULL unless one is running. */
    struct spare_keeper *spares;       /* NULL until it is needed. */
    uint64_t remote_boundary, next_remote_sweep_ms;
    struct census *census;              /* NULL unless one is running. */
    uint64_t census_ms, next_census_ms; /* The env_now_ms at which the last one began, and the next is due. */
    char remote_loss[BUCKET_MESSAGE_SIZE]; /* See Status. */
};

static void begin_round(struct env_timer *timer);

static const struct backup_options *options(const struct coordinator *c)
{
    return &c->backup->options;
}

static const struct metadata *metadata(const struct coordinator *c)
{
    return cluster_metadata(options(c)->cluster);
}

static uint64_t period_ms(const struct coordinator *c)
{
    const struct archive_config *config = options(c)->config;
    return max_u64(min_u64(config->window_ms / PERIODS_PER_WINDOW, PERIOD_MAX_MS), config->interval_ms);
}

/* Returns the value of archive_meta.location for this node's URL. */
static uint64_t location(const struct coordinator *c)
{
    const char *url = options(c)->config->url;
    return (uint64_t)1 << 32 | crc32c(0, url, strlen(url));
}

static void send_to(struct coordinator *c, uint32_t node_id, Flotilla__Archive__Request *request,
                    uint64_t timeout_ms, backup_call_cb cb)
{
    request->round = c->round.id;
    request->session = rpc_session(options(c)->rpc);
    c->round.pending += cb != NULL;
    calls_send(c->backup, node_id, request, timeout_ms, cb, c);
}

static struct participant *participant(struct coordinator *c, uint32_t node_id)
{
    struct participant *p = c->round.participants;
    while (p->node_id != node_id)
        p++;
    return p;
}

/* ---- ending a round ---- */

static void clear_round(struct coordinator *c)
{
    cut_plan_destroy(c->round.plan);
    for (unsigned i = 0; i < c->round.count; i++) {
        flotilla__archive__response__free_unpacked(c->round.participants[i].report, NULL);
        flotilla__archive__response__free_unpacked(c->round.participants[i].uploaded, NULL);
    }
    c->round = (struct round){0};
}

/* While the bucket cannot be read, the figures stay those of the previous status. */
static void publish_status(struct coordinator *c)
{
    const Flotilla__Archive__Header *h = c->catalog.header;
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    Flotilla__Archive__Status status = *backup_status(c->backup);
    if (h != NULL && h->owner == c->round.meta.owner && !c->round.has_conflict) {
        status.moment = h->moment;
        status.moment_ms = h->moment_ms;
        /* Cuts keep the time of a clock that was ahead, which says nothing about the lag. */
        bool is_past = h->moment_ms <= cluster_time_ms(options(c)->cluster);
        status.confirmed_ms = max_i64(c->confirmed_ms, is_past ? h->moment_ms : 0);
        status.oldest_ms = c->sweeper.oldest_ms != 0 ? c->sweeper.oldest_ms : h->first_moment_ms;
        status.is_final = h->is_final;
        status.gaps = h->gaps;
        status.n_gaps = h->n_gaps;
        status.live_bytes = status.remote_bytes = 0;
        LIST_FOR_EACH (node, &c->catalog.groups) {
            const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
            status.live_bytes += catalog_group_bytes(g);
            status.remote_bytes += remote_log_bytes(&g->remote);
        }
    }
    status.anchor_cut = c->anchor_cut;
    adopter_describe(c->backup->adopter, &status);
    status.stale_groups = c->stale_groups;
    status.has_conflict = c->round.has_conflict;
    status.has_other_owner = c->round.has_other_owner;
    status.awaits_accepted_loss = c->round.awaits_accepted_loss;
    status.remote_loss = c->remote_loss;
    status.failure = c->round.failure;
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

/* A repair must not wait for a moment, which the crash that has caused the damage can prevent. After a
 * restart of the backup, a spare can outlive the Location. */
static void check_spares(struct coordinator *c)
{
    const struct archive_meta *meta = metadata_archive(metadata(c));
    if ((meta->remote.len == 0 && meta->restarted_ms == 0) || meta->role != ROLE_PRIMARY ||
        c->anchor_cut == 0)
        return;
    if (c->spares == NULL)
        c->spares = spare_keeper_create(c->env, options(c)->logger, options(c)->bucket);
    spare_keeper_poll(c->spares, adopter_is_copying(c->backup->adopter));
}

static void end_round(struct coordinator *c, uint64_t pause_ms)
{
    publish_status(c);
    check_spares(c);
    clear_round(c);
    env_timer_start(c->env, &c->timer, pause_ms * NS_PER_MS, begin_round);
}

__attribute__((format(printf, 2, 3))) static void note_failure(struct coordinator *c, const char *format, ...)
{
    va_list arguments;
    if (c->round.failure[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(c->round.failure, sizeof c->round.failure, format, arguments);
    va_end(arguments);
}

static void stop_remote_sweep(void *data)
{
    struct coordinator *c = data;
    remote_sweep_destroy(c->remote_sweep);
    c->remote_sweep = NULL;
}

/* Ends a round that gave no moment. An election is an everyday cause, so the first failures log nothing. */
static void fail_round(struct coordinator *c, const char *reason)
{
    char quoted[3 * BUCKET_MESSAGE_SIZE];
    note_failure(c, "%s", reason);
    c->backup->failures++;
    c->failed_rounds++;
    /* A partition may have lost its majority. A recovery can take it back to a term that the sweep's moments
     * have passed, and its new objects would then look like garbage. */
    if (c->failed_rounds > LEADERLESS_ROUNDS)
        stop_remote_sweep(c);
    if (c->failed_rounds > LEADERLESS_ROUNDS && (c->failed_rounds & (c->failed_rounds - 1)) == 0)
        LOG(options(c)->logger, LOG_WARN, "the backup cannot take a restorable moment",
            "attempts=%u reason=%s", c->failed_rounds, logger_quote(quoted, sizeof quoted, c->round.failure));
    uint64_t pause_ms = (uint64_t)RETRY_MIN_MS << min_u64(c->failed_rounds - 1, 16);
    pause_ms = min_u64(pause_ms, options(c)->config->interval_ms);
    end_round(c, c->round.has_late_node ? max_u64(pause_ms, PAUSE_PER_HOLD * c->hold_ms) : pause_ms);
}

static void on_state_changed(struct cluster_op *op)
{
    struct state_change *change = container_of(op, struct state_change, op);
    struct coordinator *c = change->coordinator;
    if (c != NULL) {
        c->change = NULL;
        if (op->status != 0)
            fail_round(c, op->message);
        else
            end_round(c, 0);
    }
    free(change);
}

/* Ends the round by storing the owner, the role and the location of `round.meta`, and a packed Location. */
static void store_meta_with(struct coordinator *c, ProtobufCBinaryData remote)
{
    struct archive_meta wanted = *metadata_archive(metadata(c));
    if (wanted.revision != c->round.meta.revision) {
        end_round(c, 0);
        return;
    }
    wanted.owner = c->round.meta.owner;
    wanted.role = c->round.meta.role;
    wanted.location = c->round.meta.location;
    wanted.remote = remote;
    c->change = memory_zalloc(sizeof *c->change);
    c->change->coordinator = c;
    cluster_set_archive(options(c)->cluster, &c->change->op, &wanted, 0, on_state_changed);
}

static void store_meta(struct coordinator *c)
{
    store_meta_with(c, metadata_archive(metadata(c))->remote);
}

static void change_role(struct coordinator *c, enum cluster_role role)
{
    c->round.meta.role = role;
    store_meta(c);
}

/* ---- the Location of the remote objects ---- */

static bool needs_location(const struct coordinator *c)
{
    LIST_FOR_EACH (node, &c->catalog.groups)
        if (!remote_log_is_empty(&LIST_ITEM(node, struct catalog_group, node)->remote))
            return true;
    return location_is_wanted(metadata(c));
}

/* Returns true, and ends the round, if the Location has to include this node's URL or key first. */
static bool extend_location(struct coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    const struct location_access *access = &c->backup->access;
    bool extends = !location_is_writable(l, access) && location_is_readable(l, access, NULL, 0) &&
                   (l->url[0] != '\0' || needs_location(c));
    if (extends) {
        struct slice packed = location_extend(l, access, c->round.meta.restarted_ms);
        store_meta_with(c, (ProtobufCBinaryData){packed.size, (uint8_t *)(uintptr_t)packed.data});
        slice_unref(&packed);
    }
    location_free(l);
    return extends;
}

/* Returns true, and ends the round, if the Location is removed. The catalog must be a current moment, unless
 * the operator has given up the archive. A running copy may be writing remote objects. */
static bool remove_location(struct coordinator *c)
{
    if (metadata_archive(metadata(c))->remote.len == 0 || metadata_running_copy_job(metadata(c)) != NULL ||
        needs_location(c))
        return false;
    store_meta_with(c, (ProtobufCBinaryData){0});
    return true;
}

/* A running copy of a topic may have written objects with an earlier key, which no catalog has yet. */
static enum key_agreement compare_keys(const struct coordinator *c)
{
    enum key_agreement keys = c->round.copy_id == 0 ? KEYS_AGREE : KEYS_UNKNOWN;
    for (unsigned i = 0; i < c->round.count; i++) {
        const Flotilla__Archive__Response *response = c->round.participants[i].report;
        if (response == NULL || response->report == NULL)
            keys = KEYS_UNKNOWN;
        else if (response->report->key_id != c->backup->access.keys.items[0])
            return KEYS_DIFFER;
    }
    return keys;
}

/* Returns true, and ends the round, if the Location loses its inherited archives or its old keys. The catalog
 * must be a current moment. */
static bool reduce_location(struct coordinator *c)
{
    struct bytes packed = {0};
    bool reduces = metadata_archive(metadata(c))->revision == c->round.meta.revision &&
                   adopter_review(c->backup->adopter, &c->catalog, compare_keys(c), &packed);
    if (reduces)
        store_meta_with(c, (ProtobufCBinaryData){packed.size, packed.data});
    bytes_close(&packed);
    return reduces;
}

/* A restored cluster has none before its first cut. */
static bool has_own_location(const struct coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool has_url = l->url[0] != '\0';
    location_free(l);
    return has_url;
}

/* A controller with the wrong settings would begin a second archive, which lacks the remote objects. */
static bool can_read_location(struct coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool is_readable = location_is_readable(l, &c->backup->access, c->round.failure, sizeof c->round.failure);
    location_free(l);
    return is_readable;
}

/* ---- the loss of the remote objects ---- */

/* Returns true if a new archive would lack remote records that the operator has not given up. An acceptance
 * ends with the next restart, and once the new archive has a cut. */
static bool would_lose_records(const struct coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool is_accepted =
        l->abandoned_ms != 0 && l->abandoned_ms == c->round.meta.restarted_ms && c->round.meta.location == 0;
    location_free(l);
    return !is_accepted && has_own_location(c) && location_is_wanted(metadata(c));
}

static void stop_census(struct coordinator *c, uint64_t next_ms)
{
    census_destroy(c->census);
    c->census = NULL;
    c->next_census_ms = next_ms;
}

static void on_census(void *data, int status, uint64_t raft_group_id, const char *name)
{
    struct coordinator *c = data;
    const struct partition_meta *partition = NULL;
    const struct topic_meta *topic = metadata_topic_by_group(metadata(c), raft_group_id, &partition);
    uint64_t now_ms = env_now_ms(c->env);
    if (status == 0)
        c->remote_loss[0] = '\0';
    else if (status == ERR_NOT_FOUND && topic != NULL)
        snprintf(
            c->remote_loss, sizeof c->remote_loss,
            "remote records were lost with the earlier archive, such as the object %.80s of %.80s/%" PRIu32,
            name, topic->name, partition->index);
    stop_census(c, status == 0 ? UINT64_MAX : now_ms + PAUSE_PER_CENSUS * (now_ms - c->census_ms));
}

/* A loss is reported until the objects are back, or no remote log needs them. While archives are inherited,
 * the adopter reports what is missing. */
static void look_for_lost_records(struct coordinator *c)
{
    if (c->census != NULL || env_now_ms(c->env) < c->next_census_ms)
        return;
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    if (l->abandoned_ms == 0) {
        c->remote_loss[0] = '\0';
    } else if (l->n_inherited_urls == 0) {
        c->census_ms = env_now_ms(c->env);
        c->census = census_start(c->env, options(c)->bucket, &c->catalog, on_census, c);
    }
    location_free(l);
}

/* ---- completing a round ---- */

/* The sweep is repeated while the boundary stays, because an abandoned upload can arrive late. */
static void sweep_remote_objects(struct coordinator *c)
{
    uint64_t boundary = c->sweeper.swept_boundary, now_ms = env_now_ms(c->env);
    if (c->remote_sweep != NULL || boundary == 0 || c->sweeper.is_running ||
        (boundary == c->remote_boundary && now_ms < c->next_remote_sweep_ms))
        return;
    c->remote_boundary = boundary;
    c->next_remote_sweep_ms =
        now_ms + max_u64(period_ms(c), min_u64(options(c)->config->window_ms, PERIOD_MAX_MS));
    c->remote_sweep = remote_sweep_start(&(struct remote_sweep_options){
        c->env, options(c)->logger, options(c)->bucket, boundary, &c->catalog, stop_remote_sweep, c});
}

static void maintain_bucket(struct coordinator *c)
{
    int64_t now_ms = cluster_time_ms(options(c)->cluster);
    int64_t window_start_ms = now_ms - (int64_t)options(c)->config->window_ms;
    if (env_now_ms(c->env) < c->next_period_ms || !cluster_clock_trusted(options(c)->cluster))
        return;
    c->next_period_ms = env_now_ms(c->env) + period_ms(c);
    if (c->catalog.header->time_ms > now_ms + FUTURE_MAX_MS)
        LOG(options(c)->logger, LOG_ERROR,
            "the archive has a time in the future, which all new moments get; use a new prefix, or wait",
            "ahead_ms=%" PRId64, c->catalog.header->time_ms - now_ms);
    rewrite_select_objects(&c->policy, &c->catalog, now_ms - (int64_t)period_ms(c), window_start_ms);
    if (!c->sweeper.is_running && c->sweeper.kept_from < c->catalog.header->full_cut)
        sweeper_start(&c->sweeper, window_start_ms);
}

static void fail_for_stale_groups(struct coordinator *c, const char *cause)
{
    const struct partition_meta *partition = NULL;
    const struct topic_meta *topic =
        metadata_topic_by_group(metadata(c), cut_plan_any_stale_group(c->round.plan), &partition);
    note_failure(c, "%" PRIu32 " partition(s), such as %s/%" PRIu32 ", %s", c->stale_groups,
                 topic != NULL ? topic->name : "the metadata", topic != NULL ? partition->index : 0, cause);
    fail_round(c, "");
}

/* The archive has everything that this round could add. */
static void complete_round(struct coordinator *c)
{
    uint64_t elapsed_ms = env_now_ms(c->env) - c->round.began_ms;
    uint64_t interval_ms = options(c)->config->interval_ms;
    if (c->stale_groups == 0)
        sweep_remote_objects(c);
    maintain_bucket(c);
    if (c->stale_groups > 0 && elapsed_ms >= UPLOAD_TIME_MS && c->round.failure[0] == '\0') {
        note_failure(c, "%" PRIu32 " partition(s) are still being uploaded", c->stale_groups);
        end_round(c, 0);
        return;
    }
    if (c->stale_groups > 0) {
        fail_for_stale_groups(c, "could not be archived");
        return;
    }
    if (c->failed_rounds > LEADERLESS_ROUNDS)
        LOG(options(c)->logger, LOG_INFO, "the backup has caught up", "cut=%" PRIu64,
            catalog_number(&c->catalog));
    if (c->backup->probe.confirmed != NULL)
        c->backup->probe.confirmed(c->backup->probe.data, c->round.id, c->catalog.header->id);
    c->confirmed_ms = c->round.time_ms;
    c->confirmed_round = c->round.id;
    c->confirmed_cut_id = c->catalog.header->id;
    c->failed_rounds = c->leaderless_rounds = 0;
    c->round.failure[0] = '\0';
    if (c->round.meta.role == ROLE_DEMOTED && !c->catalog.header->is_final)
        note_failure(c, "the final moment waits until every node has stopped accepting writes");
    look_for_lost_records(c);
    if (!remove_location(c) && !reduce_location(c))
        end_round(c, interval_ms - min_u64(elapsed_ms, interval_ms));
}

/* ---- writing a cut ---- */

static void on_cut_written(struct bucket_req *req, int status)
{
    struct coordinator *c = req->data;
    if (status != 0) {
        catalog_clear(&c->catalog); /* It has a cut that the bucket may lack. */
        c->round.failure[0] = '\0';
        fail_round(c, req->message);
        return;
    }
    c->backup->cuts++;
    c->anchor_cut = catalog_number(&c->catalog);
    if (c->round.plan != NULL)
        complete_round(c);
    else if (c->round.meta.role == ROLE_RESUMING)
        change_role(c, ROLE_PRIMARY);
    else
        end_round(c, 0);
}

static void write_cut(struct coordinator *c, Flotilla__Archive__Cut *cut, bool is_full)
{
    char name[BUCKET_NAME_SIZE];
    struct slice content = is_full ? slice_none() : archive_pack(&cut->base);
    if (catalog_apply(&c->catalog, cut) != 0) {
        slice_unref(&content);
        fail_round(c, "the uploaded entries do not fit the archive");
        return;
    }
    Flotilla__Archive__Header *h = c->catalog.header;
    c->written_ms = c->round.began_ms;
    if (is_full) {
        h->full_cut = h->number;
        h->full_cut_ms = h->time_ms;
        content = catalog_pack(&c->catalog, h);
    }
    bucket_create(options(c)->bucket, &c->request, archive_cut_name(h->number, name), content,
                  on_cut_written);
}

/* Nodes whose clocks disagree use the latest one. The times of cuts never decrease, so a single one from a
 * clock that is far ahead would give all moments the same time until then. */
static int64_t cut_time_ms(const struct coordinator *c, const Flotilla__Archive__Header *previous)
{
    int64_t time_ms = cluster_time_ms(options(c)->cluster), own_ms = env_wall_ms(c->env);
    int64_t earliest_ms = previous->time_ms + (int64_t)(env_now_ms(c->env) - c->written_ms);
    if (cluster_clock_trusted(options(c)->cluster))
        return time_ms;
    if (previous->number == 0)
        return own_ms < time_ms ? own_ms : time_ms;
    return time_ms - earliest_ms > UNTRUSTED_ADVANCE_MAX_MS ? earliest_ms : time_ms;
}

/* The result points into `previous`. */
static Flotilla__Archive__Header next_header(struct coordinator *c, const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Header h = *previous;
    h.format = ARCHIVE_FORMAT;
    h.number++;
    h.previous_id = h.id;
    h.id = c->round.id;
    h.time_ms = c->round.time_ms > h.time_ms ? c->round.time_ms : h.time_ms;
    h.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
    h.stale_groups = 0;
    h.is_final = false;
    h.settled_group_id = 0;
    h.cluster_id = (char *)(uintptr_t)cluster_id(options(c)->cluster);
    h.owner = c->round.meta.owner;
    h.restarted_ms = c->round.meta.restarted_ms;
    h.writer_term = c->term;
    h.writer_session = rpc_session(options(c)->rpc);
    return h;
}

/* Writes a cut without any group. The first one claims the prefix before any data is uploaded. */
static void start_over(struct coordinator *c, const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    c->round.time_ms = cut_time_ms(c, previous);
    Flotilla__Archive__Header h = next_header(c, previous);
    h.full_cut = h.number;
    cut.header = &h;
    stop_census(c, 0);
    stop_remote_sweep(c);
    sweeper_stop(&c->sweeper);
    sweeper_init(&c->sweeper, c->backup);
    write_cut(c, &cut, true);
}

/* Ends a demotion with a cut that is not final. It changes nothing, so it needs no partition's leader. */
static void revoke_final_cut(struct coordinator *c)
{
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    Flotilla__Archive__Header h = next_header(c, c->catalog.header);
    cut.header = &h;
    write_cut(c, &cut, false);
}

/* A node that has missed the demotion could become a leader and accept writes, so each must have reported
 * once. */
static bool is_final(const struct coordinator *c)
{
    bool all_reported = true;
    for (unsigned i = 0; i < c->round.count; i++)
        all_reported &= c->round.participants[i].report != NULL;
    return c->round.is_read_only && (all_reported || c->catalog.header->is_final);
}

/* `gaps` and `gap` receive what the header points to. */
static void make_moment(const struct coordinator *c, Flotilla__Archive__Header *h,
                        Flotilla__Archive__Gap *gaps[GAPS_MAX], Flotilla__Archive__Gap *gap)
{
    int64_t window_start_ms = h->time_ms - (int64_t)options(c)->config->window_ms;
    size_t count = 0;
    for (size_t i = h->n_gaps >= GAPS_MAX ? h->n_gaps - GAPS_MAX + 1 : 0; i < h->n_gaps; i++)
        if (h->gaps[i]->to_ms > window_start_ms)
            gaps[count++] = h->gaps[i];
    flotilla__archive__gap__init(gap);
    gap->from_ms = c->confirmed_ms > h->moment_ms ? c->confirmed_ms : h->moment_ms;
    gap->to_ms = h->time_ms;
    if (h->moment != 0 && gap->to_ms - gap->from_ms > (int64_t)backup_lag_limit_ms(c->backup))
        gaps[count++] = gap;
    h->gaps = gaps;
    h->n_gaps = count;
    h->moment = h->number;
    h->moment_ms = h->time_ms;
    h->first_moment_ms = h->first_moment_ms != 0 ? h->first_moment_ms : h->time_ms;
    h->is_final = is_final(c);
    h->settled_group_id = c->round.settled_group_id;
}

/* A copy is the only topic that has records when it is created. If the cut has its creation, but not its
 * partitions, a restore would take it for empty. */
static bool may_lack_copy(const struct coordinator *c)
{
    const Flotilla__CopyJob *job = metadata_copy_job(metadata(c));
    return c->round.copy_id != 0 && (job->id != c->round.copy_id || job->state == COPY_DONE);
}

static void finish_cut(struct coordinator *c)
{
    if (may_lack_copy(c)) {
        end_round(c, 0);
        return;
    }
    const Flotilla__Archive__Header *previous = c->catalog.header;
    struct cut_plan_result result = cut_plan_finish(c->round.plan);
    Flotilla__Archive__Header h = next_header(c, previous);
    Flotilla__Archive__Gap *gaps[GAPS_MAX], gap;
    bool is_moment = result.consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    h.consistency = result.consistency;
    h.stale_groups = c->stale_groups = result.stale_groups;
    c->appended_bytes = result.appended_bytes;
    if (result.consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE)
        h.stale_moment = h.number;
    if (is_moment)
        make_moment(c, &h, gaps, &gap);
    /* Only a later full cut lets the earlier ones leave the bucket, so an idle cluster writes one too. */
    bool is_full =
        h.number - h.full_cut >= env_limit(c->env, SCALED_LIMIT_ARCHIVE, CHAIN_CUTS, SMALL_CHAIN_CUTS) ||
        (previous->number != h.full_cut && h.time_ms - h.full_cut_ms >= (int64_t)period_ms(c));
    bool has_news =
        is_moment && (is_full || previous->consistency != h.consistency || previous->is_final != h.is_final ||
                      previous->settled_group_id != h.settled_group_id);
    result.cut.header = &h;
    if (result.cut.n_groups > 0 || result.cut.n_deleted_groups > 0 || has_news)
        write_cut(c, &result.cut, is_full);
    else
        complete_round(c);
}

/* ---- uploading ---- */

static void on_uploaded(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct coordinator *c = data;
    const Flotilla__Archive__Uploaded *uploaded = response != NULL ? response->uploaded : NULL;
    participant(c, node_id)->uploaded = response;
    if (uploaded != NULL)
        cut_plan_add_uploaded(c->round.plan, node_id, uploaded);
    if (uploaded == NULL || uploaded->failure[0] != '\0')
        note_failure(c, "node %" PRIu32 ": %s", host_of_node(node_id),
                     uploaded != NULL ? uploaded->failure : error_text(status));
    if (--c->round.pending == 0)
        finish_cut(c);
}

static void start_uploads(struct coordinator *c)
{
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    cut_plan_choose_ranges(c->round.plan, &c->policy, REWRITE_MIN_BYTES + 2 * c->appended_bytes);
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
        finish_cut(c);
}

/* ---- holding and releasing ---- */

static void judge_reports(struct coordinator *c)
{
    c->stale_groups = (uint32_t)cut_plan_accept_images(c->round.plan);
    bool needs_more_time = c->stale_groups > 0 && c->round.has_late_node;
    c->hold_ms =
        needs_more_time ? min_u64(2 * c->hold_ms, HOLD_MAX_MS) : max_u64(c->hold_ms * 7 / 8, HOLD_MIN_MS);
    /* The list of groups is that of this node's metadata, so this node must still lead the metadata log. */
    if (cut_plan_leader(c->round.plan, METADATA_GROUP_ID) != cluster_self(options(c)->cluster))
        fail_round(c, "the controller did not reach a majority in time");
    else if (c->stale_groups > 0 && c->leaderless_rounds++ < LEADERLESS_ROUNDS)
        fail_for_stale_groups(c, "had no leader that responded in time");
    else
        start_uploads(c);
}

static void on_reported(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct coordinator *c = data;
    participant(c, node_id)->report = response;
    c->round.has_late_node |= status == ERR_TIMED_OUT;
    if (response != NULL && response->report != NULL) {
        c->round.is_read_only &= response->report->is_read_only;
        cut_plan_add_report(c->round.plan, node_id, response->report);
    }
    if (--c->round.pending == 0 && c->round.released == c->round.count)
        judge_reports(c);
}

/* A node that has not confirmed its hold may have begun it too late, so its report does not count. */
static void release_nodes(struct env_timer *timer)
{
    struct coordinator *c = container_of(timer, struct coordinator, timer);
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_RELEASE;
    while (c->round.released < c->round.count) {
        const struct participant *p = &c->round.participants[c->round.released++];
        send_to(c, p->node_id, &request, REPORT_TIMEOUT_MS, p->is_holding ? on_reported : NULL);
        if (env_sabotaged(c->env, SABOTAGE_CUT_STAGGERED) && c->round.released < c->round.count) {
            env_timer_start(c->env, timer, 100 * NS_PER_MS, release_nodes);
            return;
        }
    }
    if (c->round.pending == 0)
        judge_reports(c);
}

static void add_partitions(void *plan, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++)
        cut_plan_add_group(plan, topic->partitions[i].raft_group_id);
}

/* The instant of the cut is the last confirmation: all nodes that have confirmed are holding then. A topic
 * that this node has yet to apply can have no record from before that instant. */
static void on_holding(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct coordinator *c = data;
    flotilla__archive__response__free_unpacked(response, NULL);
    participant(c, node_id)->is_holding = status == 0;
    c->round.has_late_node |= status == ERR_TIMED_OUT;
    if (--c->round.pending > 0)
        return;
    if (c->backup->probe.instant != NULL)
        c->backup->probe.instant(c->backup->probe.data, c->backup, c->round.id);
    c->round.plan = cut_plan_create(&c->catalog);
    cut_plan_add_group(c->round.plan, METADATA_GROUP_ID);
    metadata_each_stored_topic(metadata(c), add_partitions, c->round.plan);
    const Flotilla__CopyJob *copy = metadata_running_copy_job(metadata(c));
    c->round.copy_id = copy != NULL ? copy->id : 0;
    c->round.settled_group_id = metadata_next_group_id(metadata(c));
    for (size_t i = 0; copy != NULL && i < copy->n_source_groups; i++)
        c->round.settled_group_id =
            min_u64(c->round.settled_group_id, copy_job_partition(copy, i)->raft_group_id);
    release_nodes(&c->timer);
}

static void hold_nodes(struct coordinator *c)
{
    struct cluster *cluster = options(c)->cluster;
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_HOLD_MS;
    request.hold_ms = (uint32_t)c->hold_ms;
    request.confirmed_round = c->catalog.header->id == c->confirmed_cut_id ? c->confirmed_round : 0;
    c->round.time_ms = cut_time_ms(c, c->catalog.header);
    c->round.is_read_only = c->round.meta.role == ROLE_DEMOTED;
    for (unsigned i = 0; i < cluster_peer_count(cluster) && i < CLUSTER_NODES_MAX; i++) {
        uint32_t node_id = cluster_peer_at(cluster, i).id;
        c->round.participants[c->round.count++].node_id = node_id;
        send_to(c, node_id, &request, c->hold_ms / 2, on_holding);
    }
}

/* ---- checking the archive ---- */

/* A copy of this cluster's disks has the same owner. No earlier controller had this term or a later one. */
static bool is_foreign(const struct coordinator *c, const Flotilla__Archive__Header *h)
{
    if (h->owner != c->round.meta.owner || h->restarted_ms > c->round.meta.restarted_ms)
        return true;
    return h->restarted_ms == c->round.meta.restarted_ms && h->writer_term >= c->term &&
           h->writer_session != rpc_session(options(c)->rpc);
}

/* Returns true if this cluster may write the cut that follows `h`. Otherwise it ends the round. */
static bool check_owner(struct coordinator *c, const Flotilla__Archive__Header *h)
{
    if (archive_has_superseded(h, c->round.meta.owner) && !env_sabotaged(c->env, SABOTAGE_FENCE_IGNORED)) {
        LOG(options(c)->logger, LOG_ERROR,
            "a standby has been promoted, so this cluster stops accepting writes", "cut=%" PRIu64, h->number);
        change_role(c, ROLE_SUPERSEDED);
        return false;
    }
    if (!is_foreign(c, h))
        return true;
    c->anchor_cut = 0;
    if (c->round.meta.role == ROLE_RESUMING && h->owner != c->round.meta.owner) {
        change_role(c, ROLE_PRIMARY); /* No standby can have followed this cluster. */
        return false;
    }
    c->round.has_conflict = true;
    c->round.has_other_owner = h->owner != c->round.meta.owner;
    note_failure(c, "the archive belongs to another cluster (%.100s); give each cluster its own prefix",
                 h->cluster_id);
    fail_round(c, "");
    return false;
}

/* An unreadable cut after `readable` may be a promotion, which only the operator may override. */
static void replace_damaged_cuts(struct coordinator *c, Flotilla__Archive__Header *readable)
{
    char name[BUCKET_NAME_SIZE];
    if (readable->number < c->round.damaged_cut && readable->restarted_ms == c->round.meta.restarted_ms) {
        c->round.failure[0] = '\0';
        note_failure(
            c,
            "the object %s is corrupt, and may be the promotion of a standby; if none was promoted, run "
            "`flotilla backup restart`",
            archive_cut_name(c->round.damaged_cut, name));
        fail_round(c, "");
        return;
    }
    LOG(options(c)->logger, LOG_ERROR, "the archive's newest cut cannot be loaded, so the backup starts over",
        "cut=%" PRIu64, c->round.damaged_cut);
    readable->number = c->round.damaged_cut;
    start_over(c, readable);
}

/* Receives the newest cut that can be read, which tells whose archive the damaged ones belong to. */
static void on_readable_cut(struct history_req *req, int status)
{
    struct coordinator *c = req->data;
    if (status == ERR_CORRUPT && req->bad_cut > 1) {
        history_load(req, options(c)->bucket,
                     (struct history_query){.target = HISTORY_NEWEST_CUT, .number = req->bad_cut}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        fail_round(c, req->message);
    } else if (check_owner(c, req->found)) {
        replace_damaged_cuts(c, req->found);
    }
}

static void start_archive(struct coordinator *c)
{
    c->confirmed_ms = 0;
    c->anchor_cut = 0;
    catalog_clear(&c->catalog);
    backup_set_status(c->backup, &(Flotilla__Archive__Status)FLOTILLA__ARCHIVE__STATUS__INIT);
    /* A new archive would hide the loss of all moments, or fill the local disk below a missing mount. */
    if (would_lose_records(c)) {
        c->round.awaits_accepted_loss = true;
        c->round.failure[0] = '\0';
        fail_round(c, BACKUP_LOST_RECORDS);
        return;
    }
    if (c->round.meta.location == location(c)) {
        fail_round(c, "the archive has disappeared; check its mount or the bucket's lifecycle rules, or run "
                      "`flotilla backup restart` to begin a new one");
        return;
    }
    /* No earlier cut could reveal a wrong time, and the times of later ones cannot go back. A lasting
     * dispute must not prevent the backup, however. */
    if (!cluster_time_is_agreed(options(c)->cluster) &&
        env_now_ms(c->env) - c->written_ms < backup_lag_limit_ms(c->backup)) {
        fail_round(c, "the first moment waits until a majority of the nodes agrees on the time");
        return;
    }
    start_over(c, &(Flotilla__Archive__Header)FLOTILLA__ARCHIVE__HEADER__INIT);
}

static void continue_archive(struct coordinator *c, const Flotilla__Archive__Header *newest)
{
    c->anchor_cut = newest->number;
    if (newest->restarted_ms != c->round.meta.restarted_ms) {
        start_over(c, newest);
    } else if (c->round.meta.location != location(c)) {
        c->round.meta.location = location(c);
        store_meta(c);
    } else if (c->round.meta.role == ROLE_RESUMING) {
        revoke_final_cut(c);
    } else if (!extend_location(c)) {
        hold_nodes(c);
    }
}

static void on_newest_cut(struct history_req *req, int status)
{
    struct coordinator *c = req->data;
    c->damaged_rounds = status == ERR_CORRUPT ? c->damaged_rounds + 1 : 0;
    if (status == ERR_NOT_FOUND) {
        start_archive(c);
    } else if (c->damaged_rounds > DAMAGED_ROUNDS) {
        catalog_clear(&c->catalog);
        note_failure(c, "%s", req->message);
        c->round.damaged_cut = req->newest_cut;
        history_load(req, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT}, NULL,
                     on_readable_cut);
    } else if (status != 0) {
        fail_round(c, req->message);
    } else if (check_owner(c, req->found)) {
        continue_archive(c, req->found);
    }
}

static void on_cut_of_unwritable_bucket(struct history_req *req, int status)
{
    struct coordinator *c = req->data;
    if (status != 0 || check_owner(c, req->found))
        fail_round(c, "");
}

/* A cluster that is idle, or cannot write, lists the cuts too. It would not notice a promotion otherwise. */
static void on_probed(struct bucket_req *req, int status)
{
    struct coordinator *c = req->data;
    if (status != 0) {
        note_failure(c, "%s", req->message);
        publish_status(c); /* The listing may take as long to fail. */
    }
    history_load(&c->history, options(c)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT},
                 &c->catalog, status == 0 ? on_newest_cut : on_cut_of_unwritable_bucket);
}

static void begin_round(struct env_timer *timer)
{
    struct coordinator *c = container_of(timer, struct coordinator, timer);
    env_random_bytes(c->env, &c->round.id, sizeof c->round.id);
    c->round.id |= 1;
    c->round.began_ms = env_now_ms(c->env);
    c->round.meta = *metadata_archive(metadata(c));
    c->round.meta.job = c->round.meta.remote = (ProtobufCBinaryData){0};
    /* No cut can prove that the remote logs are gone if the bucket is lost for good. `backup restart` then
     * stands for the proof. */
    if (c->round.meta.location == 0 && c->failed_rounds > LEADERLESS_ROUNDS &&
        !location_is_wanted(metadata(c)) && has_own_location(c)) {
        catalog_clear(&c->catalog);
        if (remove_location(c))
            return;
    }
    if (!backup_is_expected(c->backup)) {
        env_timer_start(c->env, timer, RETRY_MIN_MS * NS_PER_MS, begin_round);
    } else if (c->round.meta.owner == 0) {
        env_random_bytes(c->env, &c->round.meta.owner, sizeof c->round.meta.owner);
        store_meta(c);
    } else if (!can_read_location(c)) {
        fail_round(c, "");
    } else {
        bucket_probe(options(c)->bucket, &c->request, on_probed);
    }
}

/* ---- life cycle ---- */

struct coordinator *coordinator_create(struct backup *b, uint64_t term)
{
    struct coordinator *c = memory_zalloc(sizeof *c);
    c->backup = b;
    c->env = b->options.env;
    c->term = term;
    c->history.data = c->request.data = c;
    c->hold_ms = HOLD_MIN_MS;
    c->written_ms = env_now_ms(c->env);
    c->confirmed_ms = backup_status(b)->confirmed_ms;
    c->anchor_cut = backup_status(b)->anchor_cut;
    snprintf(c->remote_loss, sizeof c->remote_loss, "%s", backup_status(b)->remote_loss);
    c->policy.final_bytes =
        env_limit(c->env, SCALED_LIMIT_ARCHIVE, FINAL_EXTENT_BYTES, SMALL_FINAL_EXTENT_BYTES);
    c->policy.merge_count = (unsigned)env_limit(c->env, SCALED_LIMIT_ARCHIVE, MERGE_COUNT, SMALL_MERGE_COUNT);
    catalog_init(&c->catalog);
    sweeper_init(&c->sweeper, b);
    env_timer_start(c->env, &c->timer, 0, begin_round);
    return c;
}

uint64_t coordinator_term(const struct coordinator *c)
{
    return c->term;
}

void coordinator_hurry(struct coordinator *c)
{
    if (c->round.id == 0 && c->failed_rounds == 0)
        env_timer_start(c->env, &c->timer, 0, begin_round);
}

void coordinator_destroy(struct coordinator *c)
{
    env_timer_stop(c->env, &c->timer);
    calls_abandon(c->backup);
    if (c->change != NULL)
        c->change->coordinator = NULL;
    history_close(&c->history);
    bucket_cancel(&c->request);
    stop_census(c, 0);
    stop_remote_sweep(c);
    sweeper_stop(&c->sweeper);
    adopter_stop(c->backup->adopter);
    spare_keeper_destroy(c->spares);
    clear_round(c);
    catalog_clear(&c->catalog);
    id_map_close(&c->policy.emptied);
    free(c);
}
