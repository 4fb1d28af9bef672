/* The interface between the API and its operations. An operation gets validated JSON arguments, calls the
 * service, and ends with a status and a JSON result. It never sees a transport, so it runs unchanged for
 * HTTP, for the native protocol, for another node, and in the simulator (decision 61). */
#ifndef API_CALL_H
#define API_CALL_H

#include "node/api/read_memory.h"
#include "node/api/schema.h"
#include "node/env/async.h"
#include "node/monitor/monitoring.h"
#include "node/service/name_gate.h"
#include "node/service/relay.h"
#include "proto/error.h"

enum {
    API_TIMEOUT_MS = 10000, /* The default of api_call.timeout_ms. */
    API_TIMEOUT_MAX_MS = 3600 * 1000,
    API_PAGE_DEFAULT = 100,
    API_PAGE_MAX = 1000,
};

#define ARGUMENT_IDEMPOTENCY_KEY "Idempotency-Key"
#define ARGUMENT_LAST_EVENT_ID   "Last-Event-ID" /* A parameter with this name is a header. */

struct api_call;

/* What an operation does while its node cannot confirm that its metadata is current (service/name_gate.h). If
 * it runs after a failed wait, a 404 becomes a 503. */
enum api_gate {
    /* A read runs after a wait, as does a part of another operation. Any other operation fails. */
    API_GATE_DEFAULT,
    API_GATE_PARTITION, /* It needs only the majority of a partition, and runs after a brief wait. */
    API_GATE_NONE,      /* It serves status or recovery, names no definition, and never waits. */
};

/* An array of operations ends with {0}. */
struct api_operation {
    const char *id; /* The operationId, such as "createTopic". Clients and nodes send it. */
    const char *method;
    const char *path; /* Such as "/v1/topics/{topic}". */
    const char *summary;
    const char *right; /* The right that the service requires, as text for the description. */
    /* These three may be NULL. A parameter is in the query unless `path` names it. Parameters and the members
     * of the body share one name space. */
    const struct field *parameters, *body, *result;
    unsigned status;            /* The status of success. 0 selects 200 with a result, and 204 without. */
    bool takes_idempotency_key; /* The header becomes the argument ARGUMENT_IDEMPOTENCY_KEY. */
    /* True if a POST may be repeated after a lost response. All other methods may. */
    bool is_idempotent;
    /* True if characters that no string may have are replaced in the body, instead of failing the request. */
    bool repairs_text;
    bool is_read;         /* True if a POST changes nothing. It may then be repeated too. */
    bool moves_positions; /* True if it moves the offsets of a group, or the starts of partitions. */
    enum api_gate gate;
    /* The error by which a repeated call shows that its first attempt has succeeded, or 0. */
    int error_if_done;
    /* Limit on the wait for another node that runs the operation. 0 selects more than the call's timeout. */
    unsigned relay_timeout_ms;
    /* If true, the response is a stream of server-sent events, and `result` describes the data of one. The
     * operation waits for the events after ARGUMENT_LAST_EVENT_ID, and returns {"events": [{"id", "data"}],
     * "id"}. It is then run again with that last id. */
    bool is_stream;
    /* The member of the result that holds one or a list of messages (decoding.h), or NULL. */
    const char *messages;
    /* Starts the operation, which must end the call exactly once, possibly before it returns. */
    void (*run)(struct api_call *call);
};

/* Receives the outcome of a call. `body` is the result, the problem details if `status` is at least 400, or
 * NULL. It is valid during the callback. */
typedef void (*api_done_cb)(void *data, unsigned status, json_t *body);

struct api_call {
    /* `timeout_ms` limits each wait for a leader or for the controller. */
    ASYNC_HEADER;

    /* Read-only. */
    const struct api_operation *operation;
    const struct session *session;
    struct service *service;
    const struct monitoring *monitoring;
    json_t *arguments;     /* The parameters and the members of the body. */
    bool is_relayed;       /* True if another node has passed the call on. */
    bool may_quote_secret; /* During `done`: the flag of the error that api_fail_from has reported. */

    void *state; /* For the operation. */
    /* A read with `messages` starts with this taken, unless it can wait for messages. It then takes it
     * itself, for each attempt. The end of the call releases it. */
    struct read_memory memory;

    /* Private. */
    api_done_cb done;
    struct allocation *allocations;
    json_t *kept;
    struct list parts; /* The pending calls of api_run_on. */
    struct name_wait names;
    int names_status;
    bool has_failed_at_gate;
    void (*cancel)(struct api_call *call);
    struct env_task cancel_task;
    struct async *awaited; /* See api_cancel_with. */
};

/* Runs an operation, and takes over `arguments`, which must be valid. `session` must stay valid until `done`.
 * A `timeout_ms` of 0 selects the default. Returns the call, which is freed after `done`. */
struct api_call *api_call_start(const struct monitoring *monitoring, const struct api_operation *operation,
                                const struct session *session, json_t *arguments, uint32_t timeout_ms,
                                api_done_cb done, void *data);
/* Returns zeroed memory that is freed when the call ends. */
void *api_allocate(struct api_call *call, size_t size);
/* Takes over `value` and returns it. It is released when the call ends. */
json_t *api_keep(struct api_call *call, json_t *value);

/* ---- arguments. The fallback applies if the client has omitted an argument. ---- */

const char *api_string(const struct api_call *call, const char *name, const char *fallback);
int64_t api_integer(const struct api_call *call, const char *name, int64_t fallback);
bool api_boolean(const struct api_call *call, const char *name);
/* Returns the argument "vhost", or the default virtual host. */
const char *api_vhost(const struct api_call *call);

/* ---- ending a call. Each of these frees it. ---- */

/* Takes over `result`, which is NULL if the operation has none. */
void api_respond(struct api_call *call, json_t *result);
/* Works like api_respond, with another status than the operation's. */
void api_respond_with(struct api_call *call, unsigned status, json_t *result);
/* Responds with the problem details for an error of proto/error.h. `detail` may be NULL or empty. */
void api_fail(struct api_call *call, int error, const char *detail);
/* Works like api_fail with a formatted detail. */
ERROR_FORMAT(3) void api_fail_format(struct api_call *call, int error, const char *format, ...);
/* Works like api_fail with the message and the flags of `cause`, whose code may differ. */
void api_fail_from(struct api_call *call, int error, const struct error *cause);
/* Responds with existing problem details, such as those of another node. */
void api_fail_with(struct api_call *call, json_t *problem);
/* These two call api_fail and api_fail_from, or if `error` is 0 api_respond without a result. */
void api_finish(struct api_call *call, int error, const char *detail);
void api_finish_from(struct api_call *call, int error, const struct error *cause);
/* Fails the call and returns false if the client has exceeded its quota on this node. */
bool api_check_quota(struct api_call *call, enum quota_kind kind);
/* Has another node execute the call. A call is relayed once at most, and fails with ERR_LEADER_NOT_AVAILABLE
 * otherwise, as it does if `node_id` is 0. */
void api_forward(struct api_call *call, uint32_t node_id);
/* Works like api_forward, but does not wait for a frozen leader, so the client can retry with its successor.
 */
void api_forward_to_leader(struct api_call *call, uint32_t node_id);

/* ---- cancellation. A call is canceled when its client disconnects or the node stops. That only asks it to
 * stop waiting: the operation must still end the call, and one that never waits for long can ignore it. ----
 */

/* Sets, replaces or with NULL removes the function that reacts to a cancellation, including an earlier one.
 * It runs at most once, never from inside a function of this header, and never after the call has ended. */
void api_on_cancel(struct api_call *call, void (*cancel)(struct api_call *call));
bool api_is_canceled(const struct api_call *call);
/* Works like api_on_cancel with a function that cancels `request`, whose callback still runs. */
void api_cancel_with(struct api_call *call, struct async *request);
/* Cancels the pending calls of api_run_on, as canceling the call does. Each callback still runs. */
void api_cancel_parts(struct api_call *call);

/* ---- other nodes ---- */

/* Runs an operation on a node, which may be this one, for the same client. Takes over `arguments`. `done`
 * runs exactly once, never from inside this function, and the call must not end before that. */
void api_run_on(struct api_call *call, uint32_t node_id, const struct api_operation *operation,
                json_t *arguments, api_done_cb done, void *data);
/* Works like api_run_on for this node, as if the client had called the operation, which may be relayed. */
void api_run(struct api_call *call, const struct api_operation *operation, json_t *arguments,
             api_done_cb done, void *data);
/* Implements relay_handler for RELAY_API and RELAY_API_LEADER. `data` is the struct monitoring. */
void api_serve_relayed(void *data, struct relayed_request *r, const struct session *session,
                       struct slice request);

/* ---- lists ---- */

#define PAGE_PARAMETERS                                                                                      \
    INTEGER_IN("skip", OPTIONAL, 0, INT32_MAX, "The number of items to skip."),                              \
        INTEGER_IN("limit", OPTIONAL, 1, API_PAGE_MAX, "The most items to return. The default is 100.")
#define SEARCH_PARAMETER                                                                                     \
    STRING_IN("search", OPTIONAL, 0, 255, "Only names that contain this text, in any case.")
#define PAGE_RESULT(members)                                                                                 \
    OBJECT("items", REQUIRED | LIST, members, "The items of this page."),                                    \
        INTEGER("total", REQUIRED, "The number of items on all pages.")

struct api_page {
    json_t *items;
    int64_t skip, limit, total;
    const char *search;
};
struct api_page api_page_start(const struct api_call *call);
/* Counts an item. Returns true if it is on the page, and the caller must append it to `items`. */
bool api_page_includes_next(struct api_page *page);
/* Works like api_page_includes_next, but ignores an item whose name does not match SEARCH_PARAMETER. */
bool api_page_includes_name(struct api_page *page, const char *name);
void api_respond_page(struct api_call *call, struct api_page *page);

#endif
