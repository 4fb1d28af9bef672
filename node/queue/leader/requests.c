#include "node/queue/leader/requests.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/consensus/raft_group.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/fence.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/offset_acks.h"
#include "node/queue/leader/reader.h"
#include "node/queue/leader/scan.h"
#include "node/queue/leader/sparing.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/suspects.h"
#include "node/queue/leader/timings.h"
#include "node/queue/leader/totals.h"
#include "node/queue/leader/unreadable.h"
#include "node/queue/leader/unused.h"
#include "proto/lost_records.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    /* A busy queue may always have a read pending, so a request waits only this long for exact counts. */
    COUNT_WAIT_MS = 1000,
    PURGED_MOVES_PER_PASS = 2048,
};

struct leader_request {
    struct list node;
    struct recipient from;
    Flotilla__QueueFrame__BodyCase kind;
    uint64_t after_append;
    uint64_t received_ns;
    int64_t log_end; /* When it was received. */
    struct leader_scan *scan;
    struct leader *leader;
    /* NULL unless it is pending. It cannot be canceled, so it has its own memory. */
    struct read_index_req *read_index;
    int read_index_status;
    Flotilla__QueueCheck check;
    struct queue_client client; /* Only with its user. */
    int64_t seek_offset;
    bool evicts, unsubscribes; /* Of a seek. */
    bool lists_holders;        /* Of a describe. */

    /* The remaining fields are those of a purge. */
    bool includes_detached, includes_all;
    bool spares; /* It leaves the messages that an exchange delays. */
    struct sparing sparing;
    int64_t purge_end;         /* The queue's end when only moving messages were left, or -1 before that. */
    uint64_t purged, in_doubt; /* The messages that it has removed so far, by rule. */
    unsigned findings;
};

static void destroy_request(struct served_queue *q, struct leader_request *r)
{
    list_remove(&r->node);
    q->request_count--;
    scan_destroy(r->scan);
    if (r->read_index != NULL)
        r->read_index->data = NULL;
    free(r);
}

static void on_read_index(struct read_index_req *req, int status)
{
    struct leader_request *r = req->data;
    free(req);
    if (r == NULL)
        return;
    r->read_index = NULL;
    r->read_index_status = status;
    leader_wake(r->leader);
}

/* A scan may commit nothing, so it needs another proof of leadership. A deposed leader would omit the
 * messages that its successor has confirmed. */
static void confirm_leadership(struct leader_request *r)
{
    struct queue_log *log = r->leader->log;
    if (log->ops->read_index == NULL)
        return;
    r->read_index = memory_zalloc(sizeof *r->read_index);
    r->read_index->data = r;
    int status = log->ops->read_index(log, r->read_index, on_read_index);
    if (status != 0)
        on_read_index(r->read_index, status);
}

/* Returns ERR_UNKNOWN_QUEUE if it is too late to use the queue. */
static int note_use(struct served_queue *q, const Flotilla__QueueDescribe *describe)
{
    if (describe->counts_as_use)
        inactivity_note_use(q);
    if (describe->counts_as_use && describe->is_declaration)
        inactivity_note_declaration(q);
    return (describe->counts_as_use || describe->is_declaration) && unused_is_doomed(q) ? ERR_UNKNOWN_QUEUE
                                                                                        : 0;
}

void requests_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame)
{
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE && frame->describe->worker != 0) {
        suspects_describe_worker(q, from, frame->describe->worker);
        return;
    }
    struct leader *l = q->leader;
    struct leader_scan *scan = NULL;
    struct error error;
    error_clear(&error);
    int status = 0;
    if (!limit_admits(l->log->env, LIMIT_QUEUE_REQUESTS, q->request_count + 1)) {
        status = error_set_code(&error, ERR_OVERLOADED);
        limit_format(l->log->env, LIMIT_QUEUE_REQUESTS, error.message, sizeof error.message);
    } else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_SCAN) {
        status = scan_create(q, frame->scan, &scan, &error);
    } else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE) {
        status = note_use(q, frame->describe);
    }
    if (status != 0) {
        outputs_push_result(&l->outputs, from, status, error.message);
        return;
    }

    struct leader_request *r = memory_alloc(sizeof(*r));
    *r = (struct leader_request){.from = *from,
                                 .kind = frame->body_case,
                                 .after_append = l->replica->appends_received,
                                 .received_ns = env_now_ns(l->log->env),
                                 .log_end = leader_log_end(l),
                                 .scan = scan,
                                 .leader = l};
    queue_client_set(&r->client, frame->requester, "", "");
    if (scan != NULL)
        confirm_leadership(r);
    if (r->kind == FLOTILLA__QUEUE_FRAME__BODY_SEEK) {
        r->seek_offset = frame->seek->offset;
        r->evicts = frame->seek->evicts;
        r->unsubscribes = frame->seek->unsubscribes;
    }
    if (r->kind == FLOTILLA__QUEUE_FRAME__BODY_PURGE) {
        r->includes_detached = frame->purge->includes_detached;
        r->includes_all = frame->purge->includes_all;
        r->purge_end = -1;
        r->spares = l->log->is_private && !frame->purge->includes_delayed && !r->includes_all &&
                    !env_sabotaged(l->log->env, SABOTAGE_PURGE_TAKES_DELAYED);
        sparing_init(&r->sparing);
    }
    if (r->kind == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE)
        r->lists_holders = frame->describe->lists_holders;
    if (r->kind == FLOTILLA__QUEUE_FRAME__BODY_CHECK)
        r->check = *frame->check;
    list_push(&q->requests, &r->node);
    q->request_count++;
}

static void list_holders(const struct range_set *open, enum range_order order, struct output *o)
{
    const struct range *r = range_set_first(open, order);
    while (r != NULL && output_add_holder(o, r, true))
        r = range_set_next(open, order, r);
}

/* Returns true if the request may wait longer, and then schedules the end of its wait. */
static bool waits_for_counts(struct served_queue *q, const struct leader_request *r)
{
    uint64_t waited_ns = env_now_ns(q->leader->log->env) - r->received_ns;
    if (waited_ns >= COUNT_WAIT_MS * NS_PER_MS)
        return false;
    leader_wake_in(q->leader, COUNT_WAIT_MS * NS_PER_MS - waited_ns);
    return true;
}

/* Returns the findings for the result. */
static unsigned restart_backlog(struct served_queue *q, enum operation_type type, int64_t offset,
                                struct message_count removed)
{
    if (removed.is_estimate || totals_is_behind_compaction(q))
        totals_note_estimate(q);
    PLAN(q, type, .restart = {offset, (int64_t)removed.messages});
    totals_begin_backlog(q);
    return removed.is_estimate ? FLOTILLA__CHECK_FINDING__FINDING_ESTIMATE : 0;
}

/* The functions that execute a request return its result, or NULL if it must wait. */

static struct output *describe(struct served_queue *q, const struct leader_request *r, bool is_unsettled)
{
    struct queue_stats stats;
    stats_collect(q, &stats);
    /* Confirmed messages can be behind a queue transaction, which normally ends within milliseconds. */
    bool is_held_back = q->leader->log->is_private && served_queue_end(q) < r->log_end;
    if (is_unsettled || q->is_waiting || is_held_back) {
        if (waits_for_counts(q, r))
            return NULL;
        uint64_t held_back = is_held_back ? served_queue_undecided(q) : 0;
        stats.ready += held_back;
        stats.published += held_back;
        stats.is_estimate = true;
    }
    stats_count_attempts(q, &stats);
    if (q->last_failure != NULL)
        stats.last_failure = *q->last_failure;
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->stats = memory_dup(&stats, sizeof(stats));
    o->timings = timings_copy_recent(q);
    if (r->lists_holders) {
        list_holders(&q->state->open, RANGES_BY_HOLDER, o);
        list_holders(&q->state->open, RANGES_MOVING, o);
    }
    return o;
}

static struct output *check(struct served_queue *q, const struct leader_request *r, bool is_unsettled)
{
    bool waits = waits_for_counts(q, r);
    return waits && is_unsettled ? NULL : fence_check_queue(q, &r->from, &r->check, waits);
}

/* Detached leases come first in the order of the holders. */
static void purge_leases(struct served_queue *q, bool takes_held)
{
    const struct range *r = range_set_first(&q->state->open, RANGES_BY_HOLDER);
    while (r != NULL && (r->holder.node_id == 0 || takes_held)) {
        const struct range lease = *r;
        if (lease.prepared_by == 0)
            totals_remove(q, lease.first, lease.end, QUEUE_RULE_PURGE);
        plan_checkpoint(&q->leader->plan);
        r = range_set_next(&q->state->open, RANGES_BY_HOLDER, &lease);
    }
}

/* Removes the messages that are not moving. Returns false if it needs another pass. */
static bool purge_resting(struct served_queue *q, struct leader_request *r)
{
    const struct state_machine *sparing = &r->sparing.machine;
    if (r->spares)
        sparing_step(q, &r->sparing);
    if (!r->spares || sm_is(sparing, SPARING_NEEDLESS)) {
        const bool counts = !totals_has_only_messages(q);
        if (counts && !limits_count_backlog(q) && waits_for_counts(q, r))
            return false;
        r->findings = restart_backlog(q, OPERATION_PURGE, served_queue_end(q), totals_backlog(q, counts));
        limits_recount(q);
    } else if (sm_is_any(sparing, SM_BIT(SPARING_STARTING) | SM_BIT(SPARING_SEARCHING))) {
        return false;
    }

    const bool takes_held = r->includes_all || env_sabotaged(q->leader->log->env, SABOTAGE_PURGE_TAKES_HELD);
    if (takes_held ||
        (r->includes_detached && !env_sabotaged(q->leader->log->env, SABOTAGE_PURGE_KEEPS_LEASES)))
        purge_leases(q, takes_held);
    return !sm_is(sparing, SPARING_REMOVING);
}

/* Removes the moving messages below `end`. Returns false if it needs another pass. */
static bool purge_moving(struct served_queue *q, int64_t end)
{
    for (unsigned i = 0; i < PURGED_MOVES_PER_PASS; i++) {
        const struct range *r = range_set_first(&q->state->open, RANGES_MOVING);
        if (r != NULL && r->first >= end) /* The waiting messages follow all others. */
            r = range_set_seek(&q->state->open, RANGES_MOVING, &(struct range){.is_waiting = true});
        if (r == NULL || r->first >= end)
            return true;

        mover_purge(q->leader->replica->mover, q->id, r->first);
        plan_checkpoint(&q->leader->plan);
    }
    leader_wake_in(q->leader, 0);
    return false;
}

/* Returns false if the purge needs another pass. */
static bool purge_step(struct served_queue *q, struct leader_request *r)
{
    if (r->purge_end < 0) {
        if (!purge_resting(q, r))
            return false;
        r->purge_end = served_queue_end(q);
    }
    return !r->includes_all || purge_moving(q, r->purge_end);
}

static struct output *purge(struct served_queue *q, struct leader_request *r)
{
    const uint64_t *removed = &q->state->totals[TOTAL_REMOVED];
    const uint64_t purged = removed[QUEUE_RULE_PURGE], in_doubt = removed[QUEUE_RULE_PURGE_IN_DOUBT];
    const bool is_done = purge_step(q, r);
    r->purged += removed[QUEUE_RULE_PURGE] - purged;
    r->in_doubt += removed[QUEUE_RULE_PURGE_IN_DOUBT] - in_doubt;
    if (!is_done)
        return NULL;

    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.count = r->purged + r->in_doubt;
    o->result.in_doubt = r->in_doubt;
    o->result.spared = r->sparing.spared;
    o->result.in_flight = q->state->open.messages_in[MESSAGE_LEASED];
    o->result.moving = q->state->open.messages_in[MESSAGE_MOVING];
    o->result.findings = r->findings;
    if (sm_is(&r->sparing.machine, SPARING_STATE_FULL)) {
        o->result.error = ERR_QUEUE_STATE_FULL;
        o->message =
            memory_strdup("the purge is incomplete, because too many other delayed messages lie among "
                          "those of a delayed exchange; try again later, or purge both with --delayed");
    }

    leader_wake_in(q->leader, 0); /* The cursors pass the skipped records, and a relocation may resume. */
    return o;
}

bool requests_are_purging(const struct served_queue *q)
{
    LIST_FOR_EACH (node, &q->requests) {
        const struct leader_request *r = LIST_ITEM(node, struct leader_request, node);
        if (r->spares && !sm_is(&r->sparing.machine, SPARING_STARTING))
            return true;
    }
    return false;
}

/* Delivery numbers start again after a seek, so a holder could not tell an old lease from a new one. */
static bool is_in_use(const struct served_queue *q)
{
    const struct sorted_set *holders = &q->holders->all;
    for (size_t i = 0; i < holders->count; i++)
        if (leases_of(q, &((const struct holder *)holders->items[i])->id, 0) != NULL)
            return true;
    return q->holders->consumers > 0;
}

static int check_seek(const struct served_queue *q)
{
    if (q->leader->log->is_private)
        return ERR_INVALID_ARGUMENT;
    if (q->state->fence.number != 0) /* The request has arrived before the fence. */
        return ERR_QUEUE_LOADING;
    if (is_in_use(q))
        return ERR_IN_USE;
    /* The router retries. A request that waited here could take effect long after its caller has timed out.
     */
    return q->state->open.messages_in[MESSAGE_MOVING] > 0 ? ERR_QUEUE_LOADING : 0;
}

static struct output *seek(struct served_queue *q, const struct leader_request *r)
{
    if (r->evicts)
        holders_evict(q);
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    if (r->unsubscribes && !r->evicts && served_queue_is_subscribed(q))
        return o;
    if ((o->result.error = check_seek(q)) != 0)
        return o;
    int64_t offset = o->result.next_offset = leader_limit_offset(q->leader, &q->settings, r->seek_offset);
    if (env_sabotaged(q->leader->log->env, SABOTAGE_SEEK_ONLY_FORWARD))
        offset = queue_state_next_unsettled(q->state, offset);
    const uint64_t *removed = &q->state->totals[TOTAL_REMOVED];
    const uint64_t before = removed[QUEUE_RULE_SEEK] + removed[QUEUE_RULE_PURGE];
    struct message_count skipped = totals_backlog_below(q, offset);
    if (totals_is_behind_compaction(q))
        totals_note_estimate(q);
    if (r->unsubscribes) /* Under this flag, the skipped messages count as purged. */
        served_queue_set_flag(q, QUEUE_UNSUBSCRIBED, true);
    queue_reader_set(q, (struct holder_id){0}); /* Its position must not undo the seek. */
    PLAN(q, OPERATION_COUNT, .count = {TOTAL_SEEKS, 1});
    o->result.findings = restart_backlog(q, OPERATION_SEEK, offset, skipped);
    o->result.count = removed[QUEUE_RULE_SEEK] + removed[QUEUE_RULE_PURGE] - before;
    served_queue_set_flag(q, QUEUE_UNSUBSCRIBED, r->unsubscribes && r->evicts);
    served_queue_reset_position(q);
    offset_acks_end(q, 0);
    if (served_queue_index(q) == NULL || r->unsubscribes)
        served_queue_choose_index(q);
    leader_wake_in(q->leader, 0);
    return o;
}

static struct output *scan_if_leader(struct served_queue *q, const struct leader_request *r)
{
    if (r->read_index != NULL)
        return NULL;
    if (r->read_index_status == 0)
        return scan_step(q, r->scan, &r->from);
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.error = r->read_index_status;
    return o;
}

static bool only_reads(const struct leader_request *r)
{
    return r->kind == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE || (r->scan != NULL && scan_only_reads(r->scan));
}

static struct output *reject_change(const struct served_queue *q, const struct leader_request *r)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.error = ERR_NOT_PRIMARY;
    o->message = memory_strdup(role_rejection(runtime->role(runtime->data)));
    return o;
}

static struct output *execute(struct served_queue *q, struct leader_request *r, bool is_unsettled)
{
    if (!q->leader->is_primary && !only_reads(r))
        return reject_change(q, r);
    switch (r->kind) {
    case FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE:
        return describe(q, r, is_unsettled);
    case FLOTILLA__QUEUE_FRAME__BODY_CHECK:
        return check(q, r, is_unsettled);
    case FLOTILLA__QUEUE_FRAME__BODY_PURGE:
        return purge(q, r);
    case FLOTILLA__QUEUE_FRAME__BODY_SEEK:
        return seek(q, r);
    default:
        return scan_if_leader(q, r);
    }
}

/* Works like execute, but fails a request that keeps waiting for records that no replica can read. */
static struct output *execute_or_fail(struct served_queue *q, struct leader_request *r, bool is_unsettled)
{
    (void)unreadable_end_wait(q);
    q->recorder.requester = r->client.user;
    struct output *o = execute(q, r, is_unsettled);
    q->recorder.requester = NULL;
    if (o != NULL || !unreadable_end_wait(q) || waits_for_counts(q, r))
        return o;

    o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.error = ERR_CORRUPT;
    o->message = memory_strdup(LOST_RECORDS_MESSAGE);
    return o;
}

void requests_plan(struct served_queue *q, bool is_unsettled, unsigned records)
{
    uint64_t visited_ranges = 0; /* Every request but a scan may visit all open ranges. */
    served_queue_begin_step(q, records);
    for (struct list *node = list_first(&q->requests), *next; node != &q->requests; node = next) {
        next = node->next;
        struct leader_request *r = LIST_ITEM(node, struct leader_request, node);
        if (r->after_append > q->leader->replica->appends_completed)
            return;
        if (visited_ranges >= records) {
            leader_wake_in(q->leader, 0);
            return;
        }
        if (r->kind != FLOTILLA__QUEUE_FRAME__BODY_SCAN)
            visited_ranges += q->state->open.count;
        q->is_waiting = false;
        struct output *result = execute_or_fail(q, r, is_unsettled);
        if (result != NULL) {
            (q->leader->is_primary ? outputs_push : outputs_send_now)(&q->leader->outputs, result);
            plan_checkpoint(&q->leader->plan);
            destroy_request(q, r);
        }
    }
}

int64_t requests_next_offset(const struct served_queue *q)
{
    int64_t offset = INT64_MAX;
    LIST_FOR_EACH (node, &q->requests) {
        const struct leader_scan *scan = LIST_ITEM(node, struct leader_request, node)->scan;
        if (scan != NULL)
            offset = min_i64(offset, scan_settled_offset(scan));
    }
    return offset;
}

void requests_link_reset(struct served_queue *q, uint32_t node_id)
{
    for (struct list *node = list_first(&q->requests), *next; node != &q->requests; node = next) {
        next = node->next;
        struct leader_request *r = LIST_ITEM(node, struct leader_request, node);
        if (r->from.peer.node_id == node_id)
            destroy_request(q, r);
    }
}

void requests_fail(struct served_queue *q, int error)
{
    while (!list_empty(&q->requests)) {
        struct leader_request *r = LIST_ITEM(list_first(&q->requests), struct leader_request, node);
        outputs_push_result(&q->leader->outputs, &r->from, error, NULL);
        destroy_request(q, r);
    }
}
