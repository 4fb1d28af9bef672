/* The write path of the queue engine's leader: it checks the ids of a router's append, passes the batch to
 * the log, screens it just before its proposal, and sends the result. */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/queue/engine_internal.h"
#include "node/queue/leader/fence.h"
#include "node/queue/stream/stream_index.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* A router's append, from its arrival to the log's callback. */
struct append {
    struct produce_req req;
    struct list node;
    struct queue_engine *engine; /* NULL after the engine was destroyed. */
    struct recipient from;
    uint64_t number;
    struct screening screening;
    int64_t producer_id;       /* That of the screened batch. */
    int64_t dedup_window_ms;   /* 0 unless the ids of the batch are checked. */
    enum id_kind id_kind;      /* The set of ids with which they are compared. */
    struct topic_append topic; /* A private log uses only its batch. */
    struct stream_call confirmation;
    struct dedup_check check;
    bool is_checked;
    struct list held_node;
    char transactional_id[]; /* The user follows it. */
};

static void complete_append(struct queue_engine *e, struct append *a, int status)
{
    Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
    result.error = status;
    result.message = a->req.message;
    result.base_offset = a->req.base_offset;
    if (a->req.duplicate && env_sabotaged(e->replica.log->env, SABOTAGE_RESENT_OFFSET_WRONG))
        result.base_offset = e->replica.proposed_end;
    if (status == ERR_QUEUE_FULL && a->topic.is_rejected)
        result.message = a->topic.screen.last_id;
    Flotilla__ChainEnd end = FLOTILLA__CHAIN_END__INIT;
    if (status == ERR_CONFLICT && a->req.has_chain_end) {
        end.offset = a->req.chain_end.offset;
        end.mark = a->req.chain_end.mark;
        end.ticket = a->req.chain_end.ticket;
        result.chain_end = &end;
    }
    if (status == 0 || status == ERR_QUEUE_FULL) {
        const struct screening *s = &a->screening;
        result.verdicts = (ProtobufCBinaryData){s->verdicts.size, s->verdicts.data};
        result.originals = (int64_t *)s->originals.data;
        result.n_originals = s->originals.size / sizeof *result.originals;
        result.original_nonces = (uint64_t *)s->nonces.data;
        result.n_original_nonces = s->nonces.size / sizeof *result.original_nonces;
    }
    engine_send_result(e, &a->from, &result);

    ASSERT(a->number > e->replica.appends_completed);
    list_remove(&a->node);
    if (e->screened == a)
        e->screened = NULL;
    e->replica.appends_completed = list_empty(&e->appends)
                                       ? e->replica.appends_received
                                       : LIST_ITEM(list_first(&e->appends), struct append, node)->number - 1;
    engine_wake(e);
}

static void finish_append(struct append *a, int status)
{
    if (a->engine != NULL)
        complete_append(a->engine, a, status);
    list_remove(&a->held_node);
    dedup_check_close(&a->check);
    screening_close(&a->screening);
    append_screen_close(&a->topic.screen);
    slice_unref(&a->topic.batch);
    free(a);
}

static void on_rejection_confirmed(struct stream_call *call, int status, const struct stream_result *result)
{
    (void)result;
    finish_append(container_of(call, struct append, confirmation),
                  status == 0 ? ERR_QUEUE_FULL : ERR_NOT_LEADER);
}

/* A rejection by an indexed topic reveals its state, so it waits like a query. */
static void on_appended(struct produce_req *req, int status)
{
    struct append *a = container_of(req, struct append, req);
    struct stream_index *index = a->engine != NULL ? a->engine->replica.log->index : NULL;
    if (status == ERR_QUEUE_FULL && a->topic.is_rejected && index != NULL) {
        int error =
            stream_index_call(index, &a->confirmation, &(struct stream_request){.action = STREAM_STATE},
                              on_rejection_confirmed);
        if (error == 0)
            return;
        status = error == ERR_UNKNOWN_TOPIC ? status : ERR_NOT_LEADER;
    }
    finish_append(a, status);
}

/* Passes the appends to the log in the order of their arrival, on which their sequence numbers rely. */
static void release_appends(struct queue_engine *e)
{
    while (!list_empty(&e->held)) {
        struct append *a = LIST_ITEM(list_first(&e->held), struct append, held_node);
        if (!a->is_checked)
            return;
        list_remove(&a->held_node);
        e->replica.log->ops->append(e->replica.log, &a->req, &a->topic.batch, on_appended);
    }
}

static void on_checked(struct id_search *search)
{
    struct append *a = container_of(search, struct append, check.search);
    a->is_checked = true;
    release_appends(a->engine);
}

/* Idempotency keys have their own sets of ids, because one set has only one window. */
static void select_ids(const struct queue_engine *e, struct append *a, int64_t requested_ms)
{
    /* Either node's metadata may be the newer one. */
    a->dedup_window_ms = max_i64(requested_ms, e->leader != NULL ? leader_dedup_window_ms(e->leader) : 0);
    a->id_kind = ID_OF_MESSAGE;
    if (requested_ms == APPEND_WINDOW_OF_JOBS)
        a->id_kind = ID_OF_JOB;
    else if (requested_ms == APPEND_WINDOW_OF_KEYS && a->dedup_window_ms == 0)
        a->id_kind = ID_OF_REQUEST;
    if (a->id_kind != ID_OF_MESSAGE)
        a->dedup_window_ms = engine_key_window_ms(e, a->id_kind);
}

void appends_receive(struct queue_engine *e, const struct recipient *from,
                     const Flotilla__QueueAppend *request, const struct slice *batch)
{
    size_t id_size = strlen(request->transactional_id) + 1;
    struct append *a = memory_zalloc(sizeof(*a) + id_size + strlen(request->user) + 1);
    if (request->user[0] != '\0')
        a->req.user = strcpy(a->transactional_id + id_size, request->user);
    if (id_size > 1) {
        a->req.transactional_id = memcpy(a->transactional_id, request->transactional_id, id_size);
        a->req.adds_partition = true;
    }
    a->topic.batch = slice_ref(*batch);
    if (!e->replica.log->is_private) {
        bytes_append(&a->topic.screen.conditions, request->conditions.data, request->conditions.len);
        a->req.screen = &a->topic.screen;
        a->req.chain_owner = (struct chain_owner){request->name_check, request->ticket};
    }
    select_ids(e, a, request->dedup_window_ms);
    a->req.data = e;
    a->engine = e;
    a->from = *from;
    a->number = ++e->replica.appends_received;
    list_push(&e->appends, &a->node);
    list_push(&e->held, &a->held_node);
    a->is_checked = a->dedup_window_ms <= 0 ||
                    dedup_check_start(engine_dedup(e, a->id_kind), &a->check, batch, request->fingerprints,
                                      request->n_fingerprints, on_checked);
    release_appends(e);
}

void appends_reject_held(struct queue_engine *e)
{
    while (!list_empty(&e->held))
        finish_append(LIST_ITEM(list_first(&e->held), struct append, held_node), ERR_NOT_LEADER);
}

void appends_stop(struct queue_engine *e)
{
    while (!list_empty(&e->appends)) {
        struct append *a = LIST_ITEM(list_first(&e->appends), struct append, node);
        complete_append(e, a, ERR_OUTCOME_UNKNOWN);
        a->engine = NULL;
    }
}

/* ---- screening and proposal ---- */

static enum id_kind kind_of_key(const struct produce_req *req)
{
    return req->has_job_key ? ID_OF_JOB : ID_OF_REQUEST;
}

int appends_admit_key(void *data, struct produce_req *req, const struct batch_header *header,
                      const struct slice *batch)
{
    const enum id_kind kind = kind_of_key(req);
    return dedup_admit_key(engine_dedup(data, kind), engine_key_window_ms(data, kind),
                           engine_chosen_window_ms(data) == 0, req, header, batch);
}

/* The other rules apply when the router has removed the duplicates. The original of a duplicate could
 * otherwise be rejected in the same result, and the records to dead-letter could not be stored. */
static int screen_append(struct queue_engine *e, struct append *a, const struct batch_header *header,
                         const struct slice *batch)
{
    const struct queue_log *log = e->replica.log;
    bool has_conditions = a->topic.screen.conditions.size > 0 || a->topic.screen.is_done;
    if (a->dedup_window_ms > 0) {
        int status = dedup_admit(e->dedup[a->id_kind], a->dedup_window_ms, header, &a->check, &a->screening);
        if (status == ERR_QUEUE_FULL && has_conditions)
            screening_defer_repeated_ids(&a->screening);
        if (status == ERR_QUEUE_FULL)
            dedup_note_verdicts(e->dedup[a->id_kind], &a->check, &a->screening);
        if (status != 0)
            return status;
    }
    if (!has_conditions)
        return e->leader != NULL ? leader_admit(e->leader, header, batch, &a->screening) : 0;
    a->topic.offset = max_i64(e->replica.proposed_end, log->ops->high_watermark(log));
    a->topic.skips = queue_log_skips(log);
    return screening_check_conditions(&a->screening, &a->topic);
}

int appends_admit(void *data, struct produce_req *req, const struct batch_header *header,
                  const struct slice *batch)
{
    struct queue_engine *e = data;
    e->screened = NULL;
    e->admitted_key =
        header->producer_id >= PRODUCER_ID_FIRST_KEY && !req->is_copy ? e->dedup[kind_of_key(req)] : NULL;
    if (e->leader != NULL && fence_stops_appends(e->leader)) {
        /* The service waits after this error, and keeps the order of the batches. */
        return produce_fail(req, ERR_OVERLOADED,
                            "a conditional deletion is checking the partition; try again");
    }
    if (req->data != e) /* Only a router's append is screened. */
        return 0;
    struct append *a = container_of(req, struct append, req);
    screening_clear(&a->screening);
    a->producer_id = header->producer_id;
    int status = screen_append(e, a, header, batch);
    if (status == 0)
        e->screened = a;
    return status;
}

const struct bytes *appends_tied_entry(void *data)
{
    const struct queue_engine *e = data;
    if (e->admitted_key != NULL)
        return dedup_entry(e->admitted_key);
    return e->screened != NULL && e->screened->dedup_window_ms > 0
               ? dedup_entry(e->dedup[e->screened->id_kind])
               : NULL;
}

void appends_batch_proposed(void *data, const struct batch_header *header, const struct slice *batch)
{
    struct queue_engine *e = data;
    struct queue_replica *r = &e->replica;
    ASSERT(!e->leads || header->base_offset >= r->proposed_end);

    if (batch_is_transactional(header) || batch_is_thinned(header)) /* Only a read reveals its holes. */
        r->undecided_end = batch_next_offset(header);
    else if (header->base_offset > r->proposed_end) /* The term began with an open transaction. */
        r->undecided_end = header->base_offset;
    r->proposed_end = batch_next_offset(header);
    /* If the screened append was rejected afterwards, this can be a tied batch or a marker. */
    const struct append *a = e->screened;
    bool is_screened = a != NULL && header->producer_id == a->producer_id && !batch_is_marker(header);
    if (e->admitted_key != NULL && header->producer_id >= PRODUCER_ID_FIRST_KEY && !batch_is_marker(header))
        dedup_proposed(e->admitted_key, header->base_offset);
    else if (is_screened && a->dedup_window_ms > 0)
        dedup_proposed(e->dedup[a->id_kind], header->base_offset);
    bool has_verdicts = is_screened && a->screening.verdicts.size == (size_t)header->record_count;
    if (e->leader != NULL)
        leader_batch_proposed(e->leader, header, batch, has_verdicts ? &a->screening.verdicts : NULL);
    e->screened = NULL;
}
