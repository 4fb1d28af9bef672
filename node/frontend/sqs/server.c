/* Takes an HTTP request through its checks to an action, and writes the response; see server.h. */
#include "node/frontend/sqs/server.h"
#include "node/env/costly_job.h"
#include "node/env/limit_usage.h"
#include "node/frontend/sqs/call/errors.h"
#include "node/frontend/sqs/call/input.h"
#include "node/frontend/sqs/call/names.h"
#include "node/frontend/sqs/connections.h"
#include "node/frontend/sqs/query.h"
#include "node/frontend/sqs/signature.h"
#include "node/frontend/sqs/web_pages.h"
#include "node/service/name_gate.h"
#include "node/session/login/login.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>

/* A worker thread hashes, parses or writes JSON above this size, which takes more than half a millisecond. */
enum { INLINE_JSON_MAX_BYTES = 32 * 1024, JSON_BYTE_COST = 5 };

enum { FORM_VALUE_BYTES = 128 }; /* The memory of a parsed value, without its text. */

#define TARGET_PREFIX "AmazonSQS."

/* A request in progress. */
struct sqs_request {
    struct sqs_call call;
    struct sqs_server *server;
    const struct sqs_action *action; /* NULL if the request names none. */
    struct http_response *response;
    struct session session;
    struct login login;
    struct sigv4_claim claim;
    struct name_wait names;
    struct definition_req find;
    struct costly_job work;
    struct sqs_error error; /* Its type is NULL unless the request has failed. */
    json_t *output;
    char id[40];
    bool is_query; /* The request uses the query protocol, and so names its action in its parameters. */
    bool skips_login;
    bool awaits_login, awaits_turn, is_canceled, is_done;
    struct fair_hold slot, receive, input, unwritten;
};

/* ---- metrics ---- */

struct sqs_counter {
    char labels[128];
    uint64_t count;
    struct metric metric;
    UT_hash_handle hh;
};

/* Both labels are static names, so a client cannot create more series than there are pairs of them. */
static struct sqs_counter *counter_of(struct sqs_server *server, const struct sqs_service *service,
                                      const struct sqs_action *action, const char *error)
{
    struct sqs_counter *counter;
    char labels[sizeof(counter->labels)];
    bool has_prefix = action != NULL && service != &sqs_service;
    snprintf(labels, sizeof(labels), "action=\"%s%s%s\",error=\"%s\"", has_prefix ? service->name : "",
             has_prefix ? ":" : "", action != NULL ? action->name : "unknown",
             error != NULL ? error : "none");
    HASH_FIND_STR(server->counters, labels, counter);
    if (counter == NULL) {
        counter = memory_zalloc(sizeof(*counter));
        memcpy(counter->labels, labels, sizeof(labels));
        HASH_ADD_STR(server->counters, labels, counter);
        metrics_add_counter(server->service->metrics, &counter->metric, "flotilla_sqs_responses_total",
                            "Responses to SQS requests, by action and error.", labels, &counter->count);
    }
    return counter;
}

static double read_receives(void *data)
{
    const struct sqs_server *server = data;
    return (double)sessions_pool(&server->service->sessions, server->receives)->used;
}

/* ---- responses ---- */

static int append_text(const char *text, size_t size, void *data)
{
    bytes_append(data, text, size);
    return 0;
}

/* Returns the total size of the strings within `value`. */
static size_t text_bytes(json_t *value)
{
    size_t bytes = json_string_length(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        bytes += text_bytes(json_array_get(value, i));
    for (void *i = json_object_iter(value); i != NULL; i = json_object_iter_next(value, i))
        bytes += text_bytes(json_object_iter_value(i));
    return bytes;
}

/* Until its signature is verified, a request belongs to the claimant for whom take_body has counted it. */
static uint32_t owner_of(const struct sqs_request *r)
{
    const struct http_connection *c = r->call.request->connection;
    bool is_claimed = !r->session.is_authenticated && c != NULL && c->body.amount > 0;
    return turn_owner_of(is_claimed ? fair_hold_user(&c->body) : r->session.account);
}

static void run_conversion(struct sqs_request *r, size_t bytes, void (*convert)(struct costly_job *work),
                           void (*done)(struct costly_job *work))
{
    if (bytes > INLINE_JSON_MAX_BYTES) {
        costly_job_start(r->server->service->env, &r->work, owner_of(r), bytes * JSON_BYTE_COST, convert,
                         done);
    } else {
        convert(&r->work);
        done(&r->work);
    }
}

static void write_output(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    if (!r->is_query)
        json_dump_callback(r->output, append_text, &r->response->body, JSON_COMPACT);
    else if (r->error.type != NULL)
        query_encode_error(r->call.service, r->output, r->id, &r->response->body);
    else
        query_encode_result(&(struct query_call){r->call.service, r->action}, r->output, r->id,
                            &r->response->body);
    json_decref(r->output);
}

static void on_written(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    fair_hold_close(&r->unwritten);
    r->is_done = true;
    if (r->response->waits)
        http_resume(r->response);
}

static void respond(struct sqs_call *call, json_t *output)
{
    struct sqs_request *r = container_of(call, struct sqs_request, call);
    call->cancel = NULL;
    r->output = output != NULL ? output : json_object();
    const size_t bytes = text_bytes(r->output);
    if (bytes > INLINE_JSON_MAX_BYTES) { /* The output may wait behind others, and must count meanwhile. */
        fair_hold_open(&r->unwritten, sessions_pool(r->session.sessions, POOL_HTTP_RESPONSE_BYTES),
                       session_pool_user(&r->session));
        fair_hold_set(&r->unwritten, bytes);
    }
    run_conversion(r, bytes, write_output, on_written);
}

static void fail(struct sqs_call *call, const struct sqs_error *error)
{
    struct sqs_request *r = container_of(call, struct sqs_request, call);
    r->error.type = error->type;
    respond(call, r->is_query ? sqs_error_describe_query(call->service, error, r->response)
                              : sqs_error_describe(&sqs_service, error, r->response));
}

static void fail_with_status(struct sqs_request *r, int status, const char *message)
{
    sqs_error_from_status(&r->error, status, message);
    sqs_fail(&r->call, &r->error);
}

static void add_request_id(struct sqs_request *r)
{
    uint16_t n[8];
    env_random_bytes(r->server->service->env, n, sizeof(n));
    snprintf(r->id, sizeof(r->id), "%04x%04x-%04x-%04x-%04x-%04x%04x%04x", n[0], n[1], n[2], n[3], n[4], n[5],
             n[6], n[7]);
    http_add_header(r->response, "x-amzn-RequestId", r->id);
}

/* ---- the steps of a request, from the last to the first ---- */

/* Without access control, all clients are one user with a share, so that their long polls leave room for
 * their sends. */
static bool take_slot(struct sqs_request *r, enum pool_kind kind, struct fair_hold *hold)
{
    const struct session *session = &r->session;
    bool is_admin = session->is_authenticated && session_is_admin(session);
    return session_take_as(session, session->account, is_admin, kind, 1, hold);
}

/* Returns NULL if the action may run, and otherwise the reason. A response with messages cannot be dropped
 * without delaying them, so the memory for responses is checked beforehand. */
static const char *admit(struct sqs_request *r)
{
    if (strcmp(r->action->name, "ReceiveMessage") != 0)
        return NULL;
    if (!take_slot(r, r->server->receives, &r->receive))
        return session_pool_message(&r->session, r->server->receives);
    return r->response->max_body_bytes == 0 ? session_pool_message(&r->session, POOL_HTTP_RESPONSE_BYTES)
                                            : NULL;
}

static void run_action(struct sqs_request *r)
{
    if (r->is_canceled) {
        fail_with_status(r, ERR_CANCELED, NULL);
        return;
    }
    const char *reason = admit(r);
    if (reason != NULL) {
        fail_with_status(r, ERR_OVERLOADED, reason);
        return;
    }
    if (r->action->state_size > 0)
        r->call.state = memory_zalloc(r->action->state_size);
    r->action->run(&r->call);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct sqs_request *r = container_of(req, struct sqs_request, find);
    r->call.queue_id = req->queue_id;
    if (status != 0)
        fail_with_status(r, status, req->error->message);
    else
        run_action(r);
}

static void on_gate_passed(struct name_wait *wait, int status)
{
    struct sqs_request *r = container_of(wait, struct sqs_request, names);
    struct sqs_call *call = &r->call;
    const char *url = json_string_value(json_object_get(call->input, "QueueUrl"));
    if (status != 0)
        fail_with_status(r, status, names_error_text(status));
    else if (r->action->right == 0)
        run_action(r);
    else if (url == NULL || !sqs_url_queue_name(url, call->queue_name))
        fail_with_status(r, ERR_UNKNOWN_QUEUE, NULL);
    else
        queue_find(call->session, &r->find, VHOST_DEFAULT, call->queue_name, r->action->right,
                   on_queue_found);
}

static void perform(struct sqs_request *r)
{
    int status = names_await(r->server->service, &r->names, NAMES_REQUIRED, on_gate_passed);
    if (status != NAMES_PENDING)
        on_gate_passed(&r->names, status);
}

static size_t count_values(json_t *value)
{
    size_t count = 1;
    for (size_t i = 0; i < json_array_size(value); i++)
        count += count_values(json_array_get(value, i));
    for (void *i = json_object_iter(value); i != NULL; i = json_object_iter_next(value, i))
        count += count_values(json_object_iter_value(i));
    return count;
}

/* Returns false if the parsed input exceeds its user's share of memory. */
static bool take_input(struct sqs_request *r)
{
    const struct bytes *body = &r->call.request->body;
    if (!r->is_query)
        return session_take_parsed(&r->session, body->data, body->size, &r->input);
    size_t bytes = count_values(r->call.input) * FORM_VALUE_BYTES;
    return bytes <= HTTP_SMALL_BODY_BYTES ||
           session_take(&r->session, POOL_HTTP_BODY_BYTES, bytes, &r->input);
}

static bool check_login_covers_action(struct sqs_request *r)
{
    if (r->skips_login && !r->action->needs_no_login)
        return sqs_error_from_status(&r->error, ERR_LOGIN_REQUIRED, NULL);
    bool is_signed = r->claim.service != NULL && r->claim.fault == SIGV4_OK;
    return !is_signed || strcmp(r->claim.service, r->call.service->name) == 0 ||
           sqs_error_set(&r->error, "SignatureDoesNotMatch",
                         "The credential must be scoped to the service %s.", r->call.service->name);
}

static void on_parsed(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    struct sqs_call *call = &r->call;
    sqs_connection_record_request(call->request, call->session);
    if (call->input == NULL || !check_login_covers_action(r))
        sqs_fail(call, &r->error);
    else if (!take_input(r))
        fail_with_status(r, ERR_OVERLOADED, session_pool_message(&r->session, POOL_HTTP_BODY_BYTES));
    else
        r->awaits_turn = true;
    if (r->awaits_turn && r->response->waits)
        http_resume(r->response);
}

static void parse_input(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    struct query_call named = {r->call.service, r->action};
    r->call.input = r->is_query ? query_decode(r->call.request, &named, &r->error)
                                : sqs_input_parse(&r->call.request->body, r->action->parameters, &r->error);
    r->call.service = named.service;
    r->action = named.action;
}

/* Returns false if the request exceeds a share of its user. The body now counts as that user's. */
static bool take_shares(struct sqs_request *r)
{
    const struct http_request *request = r->call.request;
    http_set_user(request, r->response, r->session.account, false);
    if (request->connection != NULL && request->body.size > HTTP_SMALL_BODY_BYTES) {
        fair_hold_close(&request->connection->body);
        if (!session_take(&r->session, POOL_HTTP_BODY_BYTES, request->body.size, &request->connection->body))
            return false;
    }
    return take_slot(r, r->server->requests, &r->slot);
}

/* The body is parsed only after the login. */
static void on_logged_in(struct sqs_request *r, int status)
{
    if (status != 0)
        fail_with_status(r, status, NULL);
    else if (r->call.request->body_status != 0) /* Only a certificate can have logged in without the body. */
        fail_with_status(r, ERR_NOT_READY, NULL);
    else if (!take_shares(r))
        fail_with_status(r, ERR_OVERLOADED, session_pool_message(&r->session, r->server->requests));
    else
        run_conversion(r, r->call.request->body.size, parse_input, on_parsed);
}

static void on_login_step(struct login *login, const struct login_result *result)
{
    struct sqs_request *r = container_of(login, struct sqs_request, login);
    r->awaits_login = false;
    fair_hold_close(&r->slot);
    if (r->call.request->body_status != 0 && r->claim.fault == SIGV4_MISMATCH) {
        fail_with_status(r, ERR_NOT_READY,
                         "The node has only just received the access key. Retry the request.");
        return;
    }
    if (result->status != ERR_AUTHENTICATION_FAILED) {
        on_logged_in(r, result->status);
        return;
    }
    sqs_signature_error(&r->claim, &r->error);
    sqs_fail(&r->call, &r->error);
}

static int set_channel(struct login *login, const struct http_request *request)
{
    struct login_channel channel = {.is_encrypted = request->is_encrypted,
                                    .is_loopback = request->is_loopback,
                                    .is_per_request = true,
                                    .certificate_expiry_ms = request->certificate_expiry_ms};
    snprintf(channel.certificate_name, sizeof(channel.certificate_name), "%s", request->certificate_name);
    return login_set_channel(login, &channel);
}

/* A login that waits, usually to fail, occupies a connection too. All of them count as one user. Returns
 * false after closing the login if that exceeds its share. */
static bool take_login_slot(struct sqs_request *r)
{
    r->awaits_login =
        session_take_as(&r->session, SESSION_ANONYMOUS, false, r->server->requests, 1, &r->slot);
    if (!r->awaits_login)
        login_close(&r->login);
    return r->awaits_login;
}

static void on_signature_read(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    int rv = set_channel(&r->login, r->call.request);
    if (rv == 0)
        login_with_signature(&r->login, &r->claim);
    r->awaits_login = r->login.state == LOGIN_CHECKING;
    if (!r->awaits_login)
        on_logged_in(r, rv != 0 ? rv : login_admit(&r->login));
    else if (!take_login_slot(r))
        fail_with_status(r, ERR_OVERLOADED,
                         "Too many requests with unknown or wrong credentials are in progress.");
}

static void read_signature(struct costly_job *work)
{
    struct sqs_request *r = container_of(work, struct sqs_request, work);
    sqs_signature_read(r->call.request, &r->claim);
}

static void log_in(struct sqs_request *r)
{
    if (r->server->service->config->security.access_control == ACCESS_OFF)
        on_logged_in(r, login_admit(&r->login));
    else if (r->skips_login)
        on_logged_in(r, 0);
    else
        run_conversion(r, r->call.request->body.size, read_signature, on_signature_read);
}

/* Returns true for an unsigned GET of an action that needs no login. */
static bool is_public_link(const struct http_request *request)
{
    if (request->authorization != NULL || strcmp(request->method, "GET") != 0)
        return false;
    for (unsigned i = 0; i < request->query_count; i++) {
        for (size_t s = 0; strcmp(request->query[i].name, "Action") == 0 && sqs_services[s] != NULL; s++) {
            const struct sqs_action *action = sqs_action_find(sqs_services[s], request->query[i].value);
            if (action != NULL && action->needs_no_login)
                return true;
        }
    }
    return false;
}

static bool check_headers(struct sqs_request *r, const char *target)
{
    const struct http_request *request = r->call.request;
    if (!r->skips_login && !sqs_exclude_web_pages(request, r->server->service->config, &r->error))
        return false;
    if (strcmp(request->method, "POST") != 0 && (!r->is_query || strcmp(request->method, "GET") != 0))
        return sqs_error_set(&r->error, "InvalidAction", "The method %.16s is not supported.",
                             request->method);
    if (!r->is_query && r->action == NULL)
        return sqs_error_set(&r->error, "InvalidAction", "The action %.128s is not supported.", target);
    if (request->body_status == ERR_TOO_LARGE)
        return sqs_error_set(&r->error, "InvalidParameterValue",
                             "The request is too large. Its messages may have 1048576 bytes in total.");
    if (request->body_status == ERR_OVERLOADED)
        return sqs_error_from_status(&r->error, ERR_OVERLOADED,
                                     "Too many uploads of this client are in progress.");
    /* After ERR_LOGIN_REQUIRED, the login finds the exact fault without the body. */
    if (request->body_status != 0 && request->body_status != ERR_LOGIN_REQUIRED)
        return sqs_error_from_status(&r->error, request->body_status, NULL);
    return true;
}

static void cancel(struct sqs_request *r)
{
    void (*cancel_action)(struct sqs_call *) = r->call.cancel;
    r->is_canceled = true;
    r->call.cancel = NULL;
    if (cancel_action != NULL)
        cancel_action(&r->call);
    else if (r->output == NULL && costly_job_try_stop(&r->work))
        fail_with_status(r, ERR_CANCELED, NULL);
}

static void on_abandoned(struct http_response *response)
{
    cancel(response->state);
}

static void on_login_ended(struct login *login, const char *reason)
{
    struct sqs_request *r = container_of(login, struct sqs_request, login);
    if (r->awaits_login) /* The certificate has expired during the step, which now has no result. */
        fail_with_status(r, ERR_NOT_READY, reason);
    else
        cancel(r);
}

static void request_start(struct sqs_server *server, const struct http_request *request,
                          struct http_response *response)
{
    static const struct login_callbacks callbacks = {on_login_step, on_login_ended};
    const char *target = http_header(request, "X-Amz-Target");
    struct sqs_request *r = memory_zalloc(sizeof(*r));
    r->call = (struct sqs_call){.session = &r->session,
                                .request = request,
                                .service = sqs_signature_service(request),
                                .respond = respond,
                                .fail = fail};
    r->server = server;
    r->is_query = target == NULL;
    r->skips_login = r->is_query && is_public_link(request);
    if (target != NULL && strncmp(target, TARGET_PREFIX, strlen(TARGET_PREFIX)) == 0)
        r->action = sqs_action_find(&sqs_service, target + strlen(TARGET_PREFIX));
    r->response = response;
    response->state = r;
    response->cancel = on_abandoned;
    http_session_init(&r->session, &server->service->sessions, request, response);
    login_init(&r->login, &r->session, &callbacks);
    add_request_id(r);
    if (!check_headers(r, target))
        sqs_fail(&r->call, &r->error);
    else
        log_in(r);
}

static void request_finish(struct sqs_request *r)
{
    counter_of(r->server, r->call.service, r->action, r->error.type)->count++;
    sqs_connection_record_response(r->call.request, r->response->body.size);
    fair_hold_close(&r->slot);
    fair_hold_close(&r->receive);
    fair_hold_close(&r->input);
    r->response->state = NULL;
    r->response->cancel = NULL;
    login_close(&r->login);
    json_decref(r->call.input);
    free(r->call.state);
    free(r);
}

/* ---- bodies ---- */

/* The signature covers the body, so only the id of the access key can be checked before. The id is no secret.
 * Unless the connection has proven that user already, the body therefore waits in a pool of its own, where it
 * competes only with the same claim from the same address. Returns 0 or the reason to discard it. */
static int take_body(const struct sqs_server *server, struct login *login, const struct session *session,
                     const struct http_request *request)
{
    struct fair_hold *hold = &request->connection->body;
    struct sigv4_claim claim;
    const char *user = NULL;
    if (login_is_required(login)) {
        sqs_signature_read(request, &claim);
        user = login_claimed_user(session->sessions, &claim);
        if (user == NULL)
            return ERR_LOGIN_REQUIRED;
    }
    char host[SESSION_PEER_SIZE], claimant[USER_NAME_MAX + 1 + SESSION_PEER_SIZE];
    size_t size = request->announced_bytes;
    if (user == NULL)
        return session_take(session, POOL_HTTP_BODY_BYTES, size, hold) ? 0 : ERR_OVERLOADED;
    const char *account = sessions_account(session->sessions, user);
    if (sqs_connection_has_user(request, user))
        return session_take_as(session, account, false, POOL_HTTP_BODY_BYTES, size, hold) ? 0
                                                                                          : ERR_OVERLOADED;
    session_peer_host(session, host);
    snprintf(claimant, sizeof(claimant), "%s@%s", account, host);
    return session_take_as(session, claimant, false, server->unverified_bytes, size, hold) ? 0
                                                                                           : ERR_OVERLOADED;
}

bool sqs_server_admit_body(void *data, const struct http_request *request, struct http_response *response)
{
    static const struct login_callbacks no_callbacks; /* The login is closed before any could run. */
    const struct sqs_server *server = data;
    struct session session;
    struct login login;
    response->body_verdict = ERR_SHUTTING_DOWN;
    if (server->service == NULL || server->service->draining)
        return true;
    session_init(&session, &server->service->sessions, request->listener, request->peer);
    login_init(&login, &session, &no_callbacks);
    int rv = set_channel(&login, request);
    response->body_verdict = rv != 0 ? rv : take_body(server, &login, &session, request);
    login_close(&login);
    return true;
}

/* ---- the server ---- */

/* Sets the content type of the response, and returns true if the request uses the query protocol. */
static bool select_format(const struct http_request *request, struct http_response *response)
{
    bool is_query = http_header(request, "X-Amz-Target") == NULL;
    response->content_type = is_query ? "text/xml; charset=utf-8" : "application/x-amz-json-1.0";
    return is_query;
}

static void write_rejection(bool is_query, struct http_response *response, const struct sqs_error *error)
{
    json_t *body = is_query ? sqs_error_describe_query(&sqs_service, error, response)
                            : sqs_error_describe(&sqs_service, error, response);
    if (is_query)
        query_encode_error(&sqs_service, body, "", &response->body);
    else
        json_dump_callback(body, append_text, &response->body, JSON_COMPACT);
    json_decref(body);
}

static void reject_unavailable(bool is_query, struct http_response *response)
{
    http_add_header(response, "Connection", "close"); /* A load balancer can then choose another node. */
    write_rejection(is_query, response,
                    &(struct sqs_error){"ServiceUnavailable", "The node is starting or stopping."});
}

void sqs_server_reject(const struct http_request *request, struct http_response *response, int error,
                       const char *detail)
{
    const bool is_query = select_format(request, response);
    if (error == ERR_SHUTTING_DOWN) {
        reject_unavailable(is_query, response);
        return;
    }
    const unsigned status = response->status;
    struct sqs_error cause = {.type = error == ERR_PERMISSION ? "AccessDenied" : "InvalidParameterValue"};
    snprintf(cause.message, sizeof(cause.message), "%s", detail);
    write_rejection(is_query, response, &cause);
    response->status = status;
}

bool sqs_server_handle(void *data, const struct http_request *request, struct http_response *response)
{
    struct sqs_server *server = data;
    if (response->state == NULL) {
        bool is_query = select_format(request, response);
        if (server->service == NULL || server->service->draining) {
            reject_unavailable(is_query, response);
            return true;
        }
        request_start(server, request, response);
    }
    struct sqs_request *r = response->state;
    if (r->awaits_turn && http_take_turn(request, response)) {
        r->awaits_turn = false;
        perform(r);
    }
    if (!r->is_done) {
        http_wait(response);
        return false;
    }
    request_finish(r);
    return true;
}

void sqs_server_start(struct sqs_server *server, struct service *service)
{
    server->service = service;
    struct sessions *all = &service->sessions;
    server->requests =
        pools_add(all, (struct pool_spec){LIMIT_SQS_REQUESTS, POOL_UNLISTED_REQUESTS, .drops_holds = true});
    server->receives =
        pools_add(all, (struct pool_spec){LIMIT_SQS_RECEIVES, POOL_UNLISTED_REQUESTS, .drops_holds = true});
    uint64_t unverified_bytes = max_u64(service->config->requests_bytes / 4, 16 * 1024 * 1024);
    server->unverified_bytes =
        pools_add(all, (struct pool_spec){LIMIT_SQS_UNVERIFIED_BYTES, .capacity = unverified_bytes});
    if (server->connections_max == 0)
        return;
    http_size_pools(server->connections_max, sessions_pool(all, server->requests),
                    sessions_pool(all, server->receives));
    for (const struct sqs_service *const *s = sqs_services; *s != NULL; s++)
        for (const struct sqs_action *const *action = (*s)->actions; *action != NULL; action++)
            (void)counter_of(server, *s, *action, NULL);
    metrics_add_gauge(service->metrics, &server->receives_metric, "flotilla_sqs_receives",
                      "ReceiveMessage requests in progress, including long polls.", NULL, read_receives,
                      server);
}

void sqs_server_stop(struct sqs_server *server)
{
    if (server->service != NULL && server->connections_max > 0)
        metrics_remove(&server->receives_metric);
    while (server->counters != NULL) {
        struct sqs_counter *counter = server->counters;
        HASH_DEL(server->counters, counter);
        metrics_remove(&counter->metric);
        free(counter);
    }
    server->service = NULL;
}
