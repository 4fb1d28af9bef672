/* The queue's record has the deduplication id as its only header, so that the message's own headers cannot
 * delay or expire it. Its value is a batch of two records: the recipients, and the message. */
#include "node/cluster/queue_changes.h"
#include "node/env/sabotage.h"
#include "node/service/queue_router/appender.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/fifo_claim.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

/* One of `creation`, `append`, `appended` and `scan` is pending at any time. */
struct fifo_claim {
    struct service *service;
    fifo_claim_cb cb; /* NULL once the claim is canceled. */
    void *data;
    uint64_t queue_id;
    struct bytes value; /* That of this message, and later that of the original. */

    struct cluster_op creation;
    char requester[USER_NAME_MAX + 1];
    struct append_req append;
    struct env_task appended;
    bool has_outcome;
    struct append_outcome outcome;
    char error[256];
    struct session reader;
    struct inspect_req scan;
};

static void finish(struct fifo_claim *c, const struct fifo_outcome *outcome)
{
    if (c->cb != NULL)
        c->cb(c->data, outcome);
    bytes_close(&c->value);
    free(c);
}

static void fail(struct fifo_claim *c, int status, const char *error)
{
    finish(c, &(struct fifo_outcome){.status = status, .error = error});
}

static void succeed(struct fifo_claim *c)
{
    struct fifo_outcome outcome = {.error = "", .is_duplicate = c->outcome.is_duplicate};
    struct batch_reader reader;
    struct record recipients;
    if (batch_reader_init(&reader, c->value.data, c->value.size, c->value.size) != 0 ||
        batch_reader_next(&reader, &recipients) != 1 ||
        batch_reader_next(&reader, &outcome.original.record) != 1)
        outcome = (struct fifo_outcome){.status = ERR_CORRUPT,
                                        .error = "the topic's queue has a foreign message with this id"};
    else
        outcome.original.recipients =
            (struct bytes){.data = (unsigned char *)recipients.value, .size = recipients.value_size};
    finish(c, &outcome);
    batch_reader_close(&reader);
}

/* ---- reading the original ---- */

static void on_original(struct inspect_req *scan, const struct scanned_message *message)
{
    struct fifo_claim *c = container_of(scan, struct fifo_claim, scan);
    bytes_clear(&c->value);
    bytes_append(&c->value, message->record.value, message->record.value_size);
}

static void read_original(struct fifo_claim *c);

static void on_scanned(struct inspect_req *scan, int status)
{
    struct fifo_claim *c = container_of(scan, struct fifo_claim, scan);
    if (status != 0 || c->cb == NULL)
        fail(c, status == ERR_UNKNOWN_QUEUE ? ERR_NOT_READY : status, scan->message);
    else if (scan->count > 0)
        succeed(c);
    else if (!scan->is_complete)
        read_original(c);
    else
        fail(c, ERR_TIMED_OUT, "the original of this duplicate could not be read; send the message again");
}

static void read_original(struct fifo_claim *c)
{
    const struct scan scan = {SCAN_LIST,
                              {.offset = c->outcome.offset, .end_offset = c->outcome.offset + 1},
                              .max_messages = 1,
                              .each = on_original,
                              .includes_settled = true};
    queue_scan(&c->reader, &c->scan, c->queue_id, &scan, on_scanned);
}

/* ---- appending ---- */

static void handle_outcome(struct env_task *task)
{
    struct fifo_claim *c = container_of(task, struct fifo_claim, appended);
    const struct append_outcome *o = &c->outcome;
    c->has_outcome = false;
    if (o->status != 0)
        fail(c, o->status, c->error);
    else if (o->is_log_deleted || (o->is_duplicate && o->offset < 0))
        fail(c, ERR_NOT_READY, "");
    else if (o->is_duplicate && !env_sabotaged(c->service->env, SABOTAGE_FIFO_DUPLICATE_ROUTED))
        read_original(c);
    else
        succeed(c);
}

/* The fan-out needs the appenders, which their own callbacks must not call. */
static void on_appended(struct append_req *req, const struct append_outcome *outcome)
{
    struct fifo_claim *c = container_of(req, struct fifo_claim, append);
    if (c->cb == NULL) {
        fail(c, ERR_CANCELED, "");
        return;
    }
    c->outcome = *outcome;
    c->has_outcome = true;
    snprintf(c->error, sizeof c->error, "%s", outcome->text);
    env_defer(c->service->env, &c->appended, handle_outcome);
}

static void append(struct fifo_claim *c, const struct queue_meta *q, const struct fifo_message *message)
{
    const struct record *r = &message->record;
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, r->timestamp_ms, NULL, 0, message->recipients.data, message->recipients.size,
                      NULL, 0);
    batch_builder_add(&builder, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
                      r->header_count);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = -1}, &c->value);
    batch_builder_close(&builder);

    const struct record record = {.timestamp_ms = r->timestamp_ms,
                                  .value = c->value.data,
                                  .value_size = c->value.size,
                                  .headers = message_header(r, HEADER_DEDUP_ID),
                                  .header_count = 1};
    const struct append_target target = {.log_id =
                                             queue_input_log_id(cluster_metadata(c->service->cluster), q, 0),
                                         .max_batch_bytes = BATCH_MAX_SIZE,
                                         .is_screened = true};
    c->queue_id = q->id;
    appender_add(c->service->queue_router, &target, &record,
                 batch_record_size_bound(0, record.value_size, record.headers, 1), &c->append);
}

/* ---- creating the queue ---- */

static void on_created(struct cluster_op *op)
{
    fail(container_of(op, struct fifo_claim, creation),
         log_creation_is_rejected(op->status) ? op->status : ERR_NOT_READY, op->message);
}

/* The queue counts towards the shares of the first publisher, because it needs a Raft group. */
static void create_queue(struct fifo_claim *c, const struct session *session, const char *vhost,
                         const char *name)
{
    static const struct queue_setting settings[] = {
        {"dead-letter", "drop"}, {"dedup-window", "5m"}, {"ttl", "6m"}};
    if (creators_requester(session) != NULL)
        c->creation.requester = strcpy(c->requester, session->account);
    const struct queue_spec spec = {vhost, name, settings, sizeof settings / sizeof settings[0],
                                    .user = c->creation.requester != NULL ? session->user : NULL};
    cluster_create_queue(c->service->cluster, &c->creation, &spec, on_created);
}

/* ---- the interface ---- */

struct fifo_claim *fifo_claim_start(const struct session *session, const char *vhost, const char *topic,
                                    const struct fifo_message *message, fifo_claim_cb cb, void *data)
{
    char name[QUEUE_NAME_MAX + 1];
    struct fifo_claim *c = memory_alloc(sizeof *c);
    *c = (struct fifo_claim){session->service, cb, data, .append = {.done = on_appended}};
    session_init_internal(&c->reader, &c->service->sessions);
    fifo_topic_name_queue(topic, name);
    const struct queue_meta *q = metadata_queue(cluster_metadata(c->service->cluster), vhost, name);
    if (q != NULL)
        append(c, q, message);
    else
        create_queue(c, session, vhost, name);
    return c;
}

void fifo_claim_stop(struct fifo_claim *c)
{
    c->cb = NULL;
    c->append.is_abandoned = true;
    async_cancel(&c->scan.async);
    if (c->has_outcome) {
        env_task_stop(c->service->env, &c->appended);
        fail(c, ERR_CANCELED, "");
    }
}
