/* The rules for a deliver subject that depend on more than the consumer's configuration. */
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/subjects/push_interests.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { LEADER_TIMEOUT_MS = 10000, SCAN_MESSAGES = 1024 };

bool js_consumer_is_push(const struct queue_meta *q)
{
    return q->settings.deliver_subject != NULL;
}

static bool changes_subject(const json_t *config, const struct queue_meta *q)
{
    const char *subject = js_string(config, "deliver_subject");
    return q != NULL && *subject != '\0' && js_consumer_is_push(q) &&
           strcmp(q->settings.deliver_subject, subject) != 0;
}

bool js_push_check(struct js_request *r, const json_t *config, const struct queue_meta *q,
                   struct js_error *error)
{
    const char *subject = js_string(config, "deliver_subject");
    if (*subject == '\0')
        return true;
    const struct capture *capture = captures_find(r->js->captures, subject);
    if (capture != NULL && strcmp(capture->topic, r->stream) == 0)
        return js_error_set(error, JS_CONSUMER_DELIVER_CYCLE, "consumer deliver subject forms a cycle");
    /* A stream whose wildcards happen to cover the inboxes must not break the watchers of all others. */
    if (capture != NULL && !authorize_is_inbox(subject))
        return js_error_set(error, JS_CONSUMER_INVALID_DELIVER_SUBJECT,
                            "another stream captures the deliver subject, and copying between streams is not "
                            "supported; choose another subject");
    if (jetstream_owns_subject(subject))
        return js_error_set(error, JS_CONSUMER_INVALID_DELIVER_SUBJECT,
                            "invalid push consumer deliver subject: $JS is reserved");
    if (changes_subject(config, q) && subject_has_subscribers(r->js->service, q->settings.deliver_subject))
        return js_error_set(error, JS_CONSUMER_NAME_IN_USE, "consumer name already in use");
    return true;
}

/* ---- ending the leases. If that fails, they end after `ack_wait`. ---- */

struct recall {
    struct js_request *request;
    void (*next)(struct js_request *r);
    uint64_t queue_id;
    int64_t max_attempts;
    struct inspect_req inspection;
    struct scan scan;
};

static void finish(struct recall *recall)
{
    if (!js_request_failed(recall->request, 0, NULL))
        recall->next(recall->request);
    free(recall);
}

/* A last attempt keeps its lease, because its former subscriber may still acknowledge it. */
static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    const struct recall *recall = req->data;
    if (m->state == MESSAGE_LEASED &&
        (recall->max_attempts == QUEUE_NO_LIMIT || m->failures + 1 < recall->max_attempts))
        lease_settle(&recall->request->session,
                     &(struct lease_settlement){{recall->queue_id, m->ref}, OUTCOME_RETRY, .delay_ms = 0},
                     NULL, NULL);
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct recall *recall = req->data;
    recall->scan.cursor = req->cursor;
    if (status != 0 || req->is_complete || req->cursor.end_offset == 0 || recall->request->client == NULL)
        finish(recall);
    else
        queue_scan(&recall->request->session, req, recall->queue_id, &recall->scan, on_scanned);
}

static void on_described(struct inspect_req *req, int status)
{
    struct recall *recall = req->data;
    if (status != 0 || req->stats.in_flight == 0) {
        finish(recall);
        return;
    }
    const struct queue_position *position = &req->partitions[0].position;
    recall->scan = (struct scan){SCAN_LIST,
                                 {0, position->ack_floor, position->next_offset},
                                 .max_messages = SCAN_MESSAGES,
                                 .each = on_message};
    queue_scan(&recall->request->session, req, recall->queue_id, &recall->scan, on_scanned);
}

void js_push_prepare_update(struct js_request *r, const json_t *config, const struct queue_meta *q,
                            void (*next)(struct js_request *r))
{
    if (!changes_subject(config, q)) {
        next(r);
        return;
    }
    struct recall *recall = memory_alloc(sizeof *recall);
    *recall = (struct recall){r, next, q->id, q->settings.max_attempts,
                              .inspection = {.data = recall, .timeout_ms = LEADER_TIMEOUT_MS}};
    queue_describe(&r->session, &recall->inspection, q->id, false, on_described);
}
