/* The operations that accept a request now and return the worker's reply later. */
#include "node/service/requests/requests.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "proto/util/memory.h"

#define RESULT_PATH "/v1/requests/"

static json_t *describe(const struct result_address *address, const char *ticket, json_t *reply)
{
    return json_pack("{ss ss+ ss sI sO*}", "id", address->id, "url", RESULT_PATH, ticket, "state",
                     reply != NULL ? "done" : "pending", "expires_ms", (json_int_t)address->expires_ms,
                     "reply", reply);
}

static void on_submitted(struct submit_req *req, int status)
{
    if (status != 0) {
        api_fail_from(req->data, status, req->error);
        return;
    }
    json_t *result = describe(&req->address, req->ticket, NULL);
    if (req->idempotency_key != NULL)
        json_object_set_new(result, "duplicate", json_boolean(req->is_duplicate));
    api_respond(req->data, result);
}

static void submit(struct api_call *call)
{
    struct submit_req *req = api_allocate(call, sizeof(*req));
    *req = (struct submit_req){.data = call,
                               .vhost = api_vhost(call),
                               .queue = api_string(call, "queue", NULL),
                               .callback_url = api_string(call, "callback_url", NULL),
                               .idempotency_key = api_string(call, ARGUMENT_IDEMPOTENCY_KEY, NULL),
                               .result_ttl_ms = api_integer(call, "result_ttl_ms", RESULT_TTL_DEFAULT_MS),
                               .timeout_ms = API_TIMEOUT_MS};
    const char *reason = value_to_record(call, call->arguments, &req->record);
    if (reason != NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
    else if (api_check_quota(call, QUOTA_PRODUCE))
        request_submit(call->session, req, on_submitted);
}

struct fetching {
    struct result_req req;
    json_t *reply;
};

static void on_found(struct result_req *req, const struct record *reply)
{
    container_of(req, struct fetching, req)->reply = api_keep(req->data, value_of_record(reply));
}

static void on_fetched(struct result_req *req, int status)
{
    if (status == ERR_CANCELED) /* A client sees this only when the node stops. */
        api_fail(req->data, ERR_SHUTTING_DOWN, NULL);
    else if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data,
                    describe(&req->address, req->ticket, container_of(req, struct fetching, req)->reply));
}

static void fetch(struct api_call *call)
{
    if (!api_check_quota(call, QUOTA_FETCH))
        return;
    struct fetching *f = call->state = api_allocate(call, sizeof(*f));
    f->req = (struct result_req){.data = call,
                                 .ticket = api_string(call, "ticket", NULL),
                                 .wait_ms = (uint64_t)api_integer(call, "wait_ms", 0),
                                 .timeout_ms = API_TIMEOUT_MS,
                                 .found = on_found};
    result_fetch(call->session, &f->req, on_fetched);
    api_cancel_with(call, &f->req.async);
}

static const struct field submit_body[] = {
    NEW_RECORD_FIELDS,
    STRING_IN("callback_url", OPTIONAL, 1, CALLBACK_URL_MAX, "A URL to which the reply is also posted."),
    INTEGER_IN("result_ttl_ms", OPTIONAL, 1, RESULT_TTL_MAX_MS,
               "The time from now until the result expires. The default is one hour."),
    {0},
};
static const struct field fetch_parameters[] = {
    STRING_IN("ticket", REQUIRED, 1, TICKET_LENGTH, "The last part of the request's url."),
    INTEGER_IN("wait_ms", OPTIONAL, 0, API_TIMEOUT_MS, "The longest wait for the reply."),
    {0},
};
static const struct field reply_fields[] = {RECORD_FIELDS, NAMED("StoredRecord")};
static const struct field request_fields[] = {
    STRING("id", REQUIRED, "The request's default correlation-id, and the webhook-id of its callback."),
    STRING("url", REQUIRED, "The path of the result, on any node."),
    STRING("state", REQUIRED, "pending or done."),
    INTEGER("expires_ms", REQUIRED | CLUSTER_TIME,
            "The time at which the result expires, in milliseconds since 1970."),
    BOOLEAN("duplicate", OPTIONAL, "With an Idempotency-Key: true if the request was accepted before."),
    OBJECT("reply", OPTIONAL, reply_fields, "The worker's reply, if the state is done."),
    NAMED("StoredRequest"),
};

const struct api_operation request_operations[] = {
    {"submitRequest", "POST", "/v1/queues/{queue}/requests",
     "Publish a request, and get a URL for the worker's reply", "write on the queue",
     .parameters = queue_parameters, .body = submit_body, .result = request_fields, .status = 202,
     .takes_idempotency_key = true, .run = submit},
    {"getResult", "GET", RESULT_PATH "{ticket}", "Get or wait for the reply to a request",
     "the login of the user who made the request", .parameters = fetch_parameters, .result = request_fields,
     .messages = "reply", .run = fetch},
    {0},
};
