/* Accepts a request in these steps: find its queue, declare the internal queues, read the end of
 * the results queue, and publish. Each step is the callback of the function below it. */
#include "node/cluster/cluster.h"
#include "node/cluster/queue_changes.h"
#include "node/config/config.h"
#include "node/config/webhook_hosts.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/forwarding.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/publish/callback_queues.h"
#include "node/service/queues/publish/publisher.h"
#include "node/service/requests/requests.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <string.h>

static void finish(struct submit_req *req, int status, const char *message)
{
    async_explain_text(&req->async, message);
    if (req->publisher != NULL)
        publisher_destroy(req->publisher);
    async_complete(&req->async, status);
}

/* Ends the call and returns true if a step before the publication has failed, or the node is stopping. */
static bool has_ended(struct submit_req *req, int status, const char *message)
{
    if (req->session->service->draining)
        finish(req, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
    else if (status != 0) /* The request is certainly not stored, which ERR_TIMED_OUT would leave open. */
        finish(req, status == ERR_TIMED_OUT ? ERR_LEADER_NOT_AVAILABLE : status, message);
    else if (!cluster_clock_trusted(req->session->service->cluster))
        finish(req, ERR_NOT_READY, "the node does not know the cluster time yet; try again");
    else
        return false;
    return true;
}

static void on_published(void *data, const struct publish_result *result)
{
    struct submit_req *req = data;
    req->is_duplicate = result->status == 0 && result->is_duplicate;
    if (!req->is_duplicate) {
        finish(req, result->status == ERR_SHUTTING_DOWN ? ERR_OUTCOME_UNKNOWN : result->status,
               result->message);
    } else if (req->idempotency_key == NULL) { /* The original has another id. */
        finish(req, ERR_EXISTS, "the queue has already accepted a message with this " HEADER_MESSAGE_ID);
    } else {
        req->contents.offset = 0; /* The original may have its reply already. */
        ticket_encode(&req->contents, req->session->user, req->ticket, &req->address);
        finish(req, 0, "");
    }
}

static void on_writable(void *data)
{
    (void)data;
}

static void add_header(struct bytes *headers, const char *name, const char *value)
{
    struct record_header header = {name, strlen(name), (const unsigned char *)value, strlen(value)};
    bytes_append(headers, &header, sizeof(header));
}

static enum key_scope scope_of(const struct submit_req *req)
{
    return key_scope_of(req->idempotency_key != NULL ? req->idempotency_key : "");
}

static void publish(struct submit_req *req)
{
    char reply_to[QUEUE_NAME_MAX + 1];
    struct bytes headers = {0};
    if (!result_address_format(&req->address, reply_to)) {
        finish(req, ERR_INVALID_ARGUMENT, "the callback's URL is too long; shorten it to 160 bytes");
        return;
    }
    bytes_append(&headers, req->record.headers, req->record.header_count * sizeof(struct record_header));
    add_header(&headers, HEADER_REPLY_TO, reply_to);
    if (message_header(&req->record, HEADER_CORRELATION_ID) == NULL)
        add_header(&headers, HEADER_CORRELATION_ID, req->address.id);
    if (req->idempotency_key != NULL)
        add_header(&headers, HEADER_MESSAGE_ID, req->address.id);

    struct publication publication = {"",
                                      req->queue,
                                      .record = req->record,
                                      .is_mandatory = true,
                                      .has_idempotency_key = req->idempotency_key != NULL,
                                      .key_scope = scope_of(req)};
    publication.record.headers = (const struct record_header *)headers.data;
    publication.record.header_count = headers.size / sizeof(struct record_header);
    const struct publisher_options options = {req->vhost, req->timeout_ms, .data = req,
                                              .completed = on_published, .writable = on_writable};
    req->publisher = publisher_create(req->session, &options);
    publisher_send(req->publisher, &publication);
    bytes_close(&headers);
}

static void on_end_read(struct inspect_req *scan, int status)
{
    struct submit_req *req = container_of(scan, struct submit_req, scan);
    struct service *s = req->session->service;
    if (has_ended(req, status, scan->error->message))
        return;
    struct ticket *ticket = &req->contents;
    /* A later attempt of a job sends a duplicate, and then needs the reply to the original. */
    ticket->expires_ms = cluster_time_ms(s->cluster) +
                         max_i64(req->result_ttl_ms, scope_of(req) == KEY_OF_JOB ? JOB_KEY_WINDOW_MS : 0);
    ticket->offset = scan->end_offset + env_sabotaged(s->env, SABOTAGE_RESULT_SKIPPED);
    if (req->idempotency_key != NULL)
        ticket_set_key(ticket, req->idempotency_key);
    else
        env_random_bytes(s->env, ticket->nonce, sizeof(ticket->nonce));
    ticket_encode(ticket, req->session->user, req->ticket, &req->address);
    const struct queue_meta *target = view_queue(
        &req->internal, req->callback_url != NULL ? req->callback_queue_id : req->definition.queue_id);
    if (has_ended(req, target == NULL ? ERR_NO_ROUTE : 0, "the queue for the reply has been deleted; retry"))
        return;
    if (req->callback_url != NULL)
        snprintf(req->address.callback_url, sizeof(req->address.callback_url), "%s", req->callback_url);
    if (limit_has_shares(s->env))
        result_address_sign(&req->address, target);
    publish(req);
}

static void on_results_declared(struct definition_req *definition, int status)
{
    static const struct scan nothing = {.action = SCAN_COUNT, .cursor.offset = INT64_MAX / 2};
    struct submit_req *req = container_of(definition, struct submit_req, definition);
    req->scan.timeout_ms = req->timeout_ms;
    if (!has_ended(req, status, definition->error->message))
        queue_scan(&req->internal, &req->scan, definition->queue_id, &nothing, on_end_read);
}

/* The declarations compare no settings, so the operator may change them. */
static void declare_results(struct submit_req *req)
{
    static const struct queue_setting settings[] = {
        {"dead-letter", "drop"}, {"ttl", "1d"}, {"dedup-window", "1d"}};
    results_queue_name(req->session, req->results_queue);
    const struct queue_declaration results = {VHOST_DEFAULT, req->results_queue, settings,
                                              .setting_count = 3};
    queue_declare(&req->internal, &req->definition, &results, on_results_declared);
}

static void on_author_set(struct cluster_op *change)
{
    struct submit_req *req = container_of(change, struct submit_req, change);
    if (!has_ended(req, change->status, change->error->message))
        declare_results(req);
}

/* The callbacks of a user depend on the rights of their queue's author. */
static void set_author(struct submit_req *req)
{
    struct service *s = req->session->service;
    const struct queue_meta *callbacks = view_queue(&req->internal, req->callback_queue_id),
                            *q = view_queue(&req->internal, req->contents.queue_id);
    req->change =
        (struct cluster_op){.author = author_of(req->session, &req->author), .authored = AUTHORED_WEBHOOK};
    if (req->change.author != NULL && creators_apply(req->session) && callbacks != NULL && q != NULL &&
        (callbacks->webhook_author == NULL || author_lost_queue(s, callbacks->webhook_author, ACL_WRITE, q)))
        cluster_alter_queue(s->cluster, &req->change, callbacks->id, NULL, 0, on_author_set);
    else
        declare_results(req);
}

static void on_callbacks_declared(struct definition_req *definition, int status)
{
    struct submit_req *req = container_of(definition, struct submit_req, definition);
    req->callback_queue_id = definition->queue_id;
    if (!has_ended(req, status, definition->error->message))
        set_author(req);
}

static void prepare_callback(struct submit_req *req)
{
    static const struct queue_setting settings[] = {{"webhook-concurrency", "32"}, {"dedup-window", "1d"}};
    callback_queue_name(req->session, req->callback_queue);
    const struct queue_declaration callbacks = {VHOST_DEFAULT, req->callback_queue, settings,
                                                .setting_count = 2};
    const struct queue_meta *q = view_queue(&req->internal, req->contents.queue_id);
    struct url_verdict verdict;
    struct error url_error;
    char secret[SECRET_TEXT_SIZE];
    if (q == NULL || q->settings.callback_secret == NULL)
        finish(req, ERR_INVALID_ARGUMENT, "a callback needs a queue with the setting callback-secret");
    else if (view_queue_setting(req->session, q, "callback-secret", secret) == NULL)
        finish(req, ERR_INVALID_CONFIG,
               "the node cannot decrypt the queue's callback-secret; restore secrets-key-file, or set the "
               "secret again");
    else if (strlen(req->callback_url) > CALLBACK_URL_MAX)
        finish(req, ERR_INVALID_ARGUMENT, "the callback's URL is too long");
    else if (!webhook_hosts_allow(req->session->service->config->webhook_hosts, req->callback_url, &verdict,
                                  &url_error))
        finish(req, ERR_INVALID_ARGUMENT, error_describe(&url_error));
    else
        queue_declare(&req->internal, &req->definition, &callbacks, on_callbacks_declared);
}

static void on_queue_found(struct definition_req *definition, int status)
{
    struct submit_req *req = container_of(definition, struct submit_req, definition);
    req->contents.queue_id = definition->queue_id;
    if (has_ended(req, status, definition->error->message))
        return;
    if (message_header(&req->record, HEADER_REPLY_TO) != NULL)
        finish(req, ERR_INVALID_ARGUMENT, "the node sets the header " HEADER_REPLY_TO "; remove it");
    else if (req->idempotency_key != NULL && message_header(&req->record, HEADER_MESSAGE_ID) != NULL)
        finish(req, ERR_INVALID_ARGUMENT,
               "the idempotency key sets the header " HEADER_MESSAGE_ID "; remove it");
    else if (req->callback_url != NULL)
        prepare_callback(req);
    else
        declare_results(req);
}

ASYNC_DEFINE_DELIVER(deliver, struct submit_req)

static const struct async_type submit_type = {.deliver = deliver, .has_timeout = true};

void request_submit(const struct session *session, struct submit_req *req,
                    void (*cb)(struct submit_req *req, int status))
{
    req->session = session;
    req->cb = cb;
    async_begin(&req->async, &submit_type, session->service->env);
    session_init_charged(&req->internal, session);
    queue_find(session, &req->definition, req->vhost, req->queue, ACL_WRITE, on_queue_found);
    async_submitted(&req->async);
}
