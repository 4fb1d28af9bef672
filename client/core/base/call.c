/* Implements calls. A call is a single request that is routed to its target node and retried with backoff
 * until its deadline. */
#include "client/core/base/state.h"
#include "proto/util/memory.h"

struct core_call {
    struct core_work work;
    TAILQ_ENTRY(core_call) link;
    struct core_request request;
    struct core_timer timer; /* Fires at the next attempt or at the deadline. */
    struct core_call_options options;
    struct core_wire *payload;       /* May be NULL. */
    struct core_topic *topic;        /* The topic whose id the request needs, or NULL. */
    struct core_topic *leader_topic; /* The topic of the partition whose leader is the target, or NULL. */
    uint32_t leader_partition;
    const char *coordinators; /* The internal topic whose leaders are the possible targets, or NULL. */
    char key[CORE_TRANSACTIONAL_ID_MAX + 1]; /* The group or transactional id that selects one of them. */
    uint64_t started_ns;
    uint64_t deadline_ns;
    uint64_t retry_ns;
    unsigned rotation;
    bool maybe_applied;
    struct error error; /* The failure of the last attempt. */
};

/* Returns the endpoint of the attempt in flight, or else of the target node. Returns NULL if neither is
 * known. */
static const struct core_endpoint *call_target_endpoint(struct core *core, const struct core_call *call)
{
    if (call->request.endpoint != NULL || call->options.target != CORE_NODE || core->metadata.version == 0)
        return call->request.endpoint;
    return core_node_endpoint(core, call->options.node_id);
}

static void call_end(struct core *core, struct core_call *call, int status, const char *message,
                     const struct core_frame *frame)
{
    if (call->options.rejection != NULL) {
        const struct core_endpoint *target = call_target_endpoint(core, call);
        *call->options.rejection = target != NULL ? target->rejection : 0;
    }

    core_work_cancel(core, &call->work);
    core_timer_clear(&core->timers, &call->timer);
    core_request_abandon(&call->request);
    TAILQ_REMOVE(&core->calls, call, link);
    if (frame != NULL && call->options.payload != NULL)
        call->options.payload(call->options.data, frame->payload, frame->payload_size);
    call->options.cb(call->options.data, status, message, frame != NULL ? frame->header : NULL,
                     frame != NULL ? frame->head.header_length : 0, call->maybe_applied);
    core_wire_unref(call->payload);
    free(call);
}

static int describe_silent_endpoint(const struct core_endpoint *e, struct error *error)
{
    char node[24] = "the bootstrap node";

    if (e->node_id != 0)
        snprintf(node, sizeof(node), "node %u", host_of_node(e->node_id));
    if (e->state == ENDPOINT_READY)
        return error_set(error, ERR_TIMED_OUT,
                         "%s (%s:%u) has not completed the request, and may be waiting for other nodes; "
                         "check the cluster's health",
                         node, e->host, e->port);
    return error_set(error, ERR_TIMED_OUT, "%s (%s:%u) does not respond%s%s", node, e->host, e->port,
                     e->reason[0] != '\0' ? ": " : "", e->reason);
}

/* Describes why a call received no response. Returns the matching error code. */
static int call_describe_no_response(struct core *core, const struct core_call *call, struct error *error)
{
    const struct core_endpoint *target = call_target_endpoint(core, call);

    if (target != NULL)
        return describe_silent_endpoint(target, error);
    if (call->leader_topic == NULL)
        return core_describe_unreachable(core, error);

    int rc = core_describe_unreachable_leader(core, call->leader_topic, call->leader_partition, error);
    /* For a coordinator, name the partition of the internal topic, which the caller does not know. */
    if (call->coordinators != NULL)
        error_wrap(error, "%s/%u", call->leader_topic->name, call->leader_partition);
    return rc;
}

/* Returns ERR_NOT_FOUND if the call targets a node that is not in the cluster metadata, otherwise 0. */
static int call_check_node(struct core *core, struct core_call *call)
{
    if (call->options.target != CORE_NODE || core->metadata.version == 0 ||
        core_node_endpoint(core, call->options.node_id) != NULL)
        return 0;
    return error_set(&call->error, ERR_NOT_FOUND, "the cluster has no node %u", call->options.node_id);
}

static void call_expire(struct core *core, struct core_call *call)
{
    if (call->request.endpoint == NULL)
        call_check_node(core, call);

    int status = call->error.code;
    if (status == 0)
        status = call_describe_no_response(core, call, &call->error);
    if (call->request.endpoint != NULL) {
        call->maybe_applied = true;
        status = ERR_TIMED_OUT;
    }

    error_wrap(&call->error, "gave up after %llu ms",
               (unsigned long long)((core->now - call->started_ns) / CORE_MS));
    call_end(core, call, status, call->error.message, NULL);
}

static void call_set_error(struct core_call *call, int status, const char *where, const char *message)
{
    if (message != NULL && message[0] != '\0')
        (void)error_set(&call->error, status, "%s", message);
    else
        (void)error_set(&call->error, status, "%s: %s", where, error_text(status));
}

static void call_retry(struct core *core, struct core_call *call, bool immediately)
{
    call->rotation++;
    call->retry_ns = immediately ? core->now : core->now + core_backoff_ns(core, call->started_ns);
    core_work_queue(core, &call->work);
}

/* Returns true if the call should be retried. A new topic may not have reached every node yet, so
 * ERR_UNKNOWN_TOPIC is retried for a short time. */
static bool call_may_retry(const struct core *core, const struct core_call *call, int status)
{
    if (status == ERR_UNKNOWN_TOPIC && call->leader_topic == NULL)
        return core->now - call->started_ns < CORE_TOPIC_GRACE_MS * CORE_MS / 2;
    return core_response_is_retriable(status);
}

static void call_on_response(struct core *core, struct core_request *request, int status,
                             const struct core_frame *frame)
{
    struct core_call *call = container_of(request, struct core_call, request);

    if (frame == NULL) {
        call->maybe_applied = true;
        call_set_error(call, status, frame_type_name(call->options.type), NULL);
        call_retry(core, call, true);
        return;
    }
    const Flotilla__Status *s = core_status_unpack(core, frame->header, frame->head.header_length);
    if (s->error == 0) {
        call_end(core, call, 0, "", frame);
        return;
    }
    bool meets_outage = s->error == ERR_REMOTE_UNAVAILABLE && call->error.code != s->error;
    call_set_error(call, s->error, frame_type_name(call->options.type), s->message);
    if (meets_outage)
        core_log(core, FLOTILLA_LOG_WARNING, "msg=\"waiting for the bucket\" reason=\"%s\"",
                 call->error.message);
    call->maybe_applied |= core_error_is_unknown(s->error);
    if (s->is_final || !call_may_retry(core, call, s->error)) {
        call_end(core, call, s->error, call->error.message, NULL);
        return;
    }
    bool moved = call->leader_topic != NULL &&
                 core_leader_learn(core, call->leader_topic, call->leader_partition, 0, s);
    call_retry(core, call, moved);
}

static struct core_endpoint *call_endpoint(struct core *core, struct core_call *call)
{
    if (call->coordinators != NULL)
        return core_coordinator_endpoint(core, call->coordinators, call->key, call->rotation,
                                         &call->leader_topic, &call->leader_partition);
    if (call->leader_topic != NULL)
        return core_leader_endpoint(core, call->leader_topic, call->leader_partition);
    if (call->options.target != CORE_NODE)
        return core_any_endpoint(core, call->rotation);
    struct core_endpoint *e = core_node_endpoint(core, call->options.node_id);
    if (e == NULL)
        core_metadata_need(core);
    else if (e->state == ENDPOINT_READY)
        return e;
    else
        core_endpoint_want(e);
    return NULL;
}

static void call_send(struct core_call *call, struct core_endpoint *e)
{
    static const uint8_t no_id[CORE_TOPIC_ID_SIZE];
    struct bytes header;

    bytes_init(&header);
    if (call->options.is_retry != NULL)
        *call->options.is_retry = call->maybe_applied;
    call->options.pack(call->options.data, call->topic != NULL ? call->topic->id : no_id, &header);
    core_endpoint_request_packed(e, &call->request, call->options.type, header.data, header.size,
                                 call->payload);
    bytes_close(&header);
}

/* Checks that the call's topic and partition exist. Returns 0 if so, ERR_INTERRUPTED while metadata is being
 * fetched, or an error that ends the call. */
static int call_check_topic(struct core *core, struct core_call *call)
{
    const struct core_topic *topic = call->topic;

    if (topic == NULL)
        return 0;
    if (core_topic_missing(core, topic) != 0)
        return error_copy(&call->error, &topic->missing);
    if (!topic->known) {
        core_metadata_need(core);
        return ERR_INTERRUPTED;
    }
    if (call->options.target != CORE_LEADER)
        return 0;
    int rc = core_partition_missing(core, topic, call->leader_partition, call->started_ns);
    if (rc == ERR_UNKNOWN_PARTITION)
        (void)error_set(&call->error, rc, "unknown partition %s/%u: the topic has %u", topic->name,
                        call->leader_partition, topic->partition_count);
    return rc;
}

/* Returns an access error if that is why the call cannot be sent, otherwise 0. */
static int call_check_access(struct core *core, struct core_call *call)
{
    const struct core_endpoint *target =
        call->options.target == CORE_NODE
            ? core_node_endpoint(core, call->options.node_id)
            : core_last_leader(core, call->leader_topic, call->leader_partition);
    const char *message;

    int rc = core_access_error(core, call->topic, target, &message);
    if (rc != 0)
        (void)error_set(&call->error, rc, "%s", message);
    return rc;
}

/* Sends the request if its target is reachable. Returns 0, or an error that ends the call. */
static int call_try(struct core *core, struct core_call *call)
{
    bool grace_expired = core->now - call->started_ns >= CORE_TOPIC_GRACE_MS * CORE_MS;
    int rc = grace_expired ? call_check_node(core, call) : 0;
    if (rc == 0)
        rc = call_check_topic(core, call);
    if (rc != 0 && rc != ERR_INTERRUPTED)
        return rc;
    struct core_endpoint *e = rc == 0 ? call_endpoint(core, call) : NULL;
    if (e == NULL)
        return call_check_access(core, call);
    call_send(call, e);
    return 0;
}

static void call_run(struct core *core, struct core_work *work)
{
    struct core_call *call = container_of(work, struct core_call, work);
    uint64_t next = call->deadline_ns;

    if (core->now >= call->deadline_ns) {
        call_expire(core, call);
        return;
    }
    if (call->request.endpoint == NULL) {
        int rc = core->now >= call->retry_ns ? call_try(core, call) : 0;
        if (rc != 0) {
            call_end(core, call, rc, call->error.message, NULL);
            return;
        }
        if (core->now < call->retry_ns && call->retry_ns < next)
            next = call->retry_ns;
    }
    core_timer_set(&core->timers, &call->timer, next);
}

static void call_on_timer(struct core *core, struct core_timer *timer)
{
    struct core_call *call = container_of(timer, struct core_call, timer);

    core_work_queue(core, &call->work);
}

void core_call_start(struct core *core, const struct core_call_options *options)
{
    struct core_call *call = memory_zalloc(sizeof(*call));

    call->options = *options;
    if (options->request_payload != NULL) {
        call->payload = core_wire_create();
        call->payload->bytes = *options->request_payload;
        bytes_init(options->request_payload);
    }
    call->work.run = call_run;
    call->request.done = call_on_response;
    call->timer.cb = call_on_timer;
    call->started_ns = core->now;
    call->deadline_ns = core->now + options->timeout_ns;
    call->rotation = options->prefers_bootstrap ? 0 : core->rotation++;
    TAILQ_INSERT_TAIL(&core->calls, call, link);
    if (options->topic != NULL)
        call->topic = core_topic_get(core, options->topic);
    if (options->target == CORE_LEADER) {
        call->leader_topic = call->topic;
        call->leader_partition = options->partition;
    }
    if (options->target == CORE_COORDINATOR || options->target == CORE_TRANSACTION_COORDINATOR) {
        bool is_group = options->target == CORE_COORDINATOR;
        call->coordinators = is_group ? CORE_OFFSETS_TOPIC : CORE_TRANSACTIONS_TOPIC;
        snprintf(call->key, sizeof(call->key), "%s", is_group ? options->group : options->transactional_id);
    }
    call->options.topic = NULL; /* These strings belong to the caller and were copied above. */
    call->options.group = call->options.transactional_id = NULL;
    if (core->stopping)
        call_end(core, call, ERR_CANCELED, "the client is being destroyed", NULL);
    else
        core_work_queue(core, &call->work);
}

void core_call(struct core *core, const struct core_call_options *options)
{
    core_call_start(core, options);
    core_run(core);
}

void core_calls_wake(struct core *core)
{
    for (struct core_call *call = TAILQ_FIRST(&core->calls); call != NULL; call = TAILQ_NEXT(call, link))
        if (call->request.endpoint == NULL)
            core_work_queue(core, &call->work);
}

void core_calls_cancel(struct core *core)
{
    struct core_call *call;

    while ((call = TAILQ_FIRST(&core->calls)) != NULL)
        call_end(core, call, ERR_CANCELED, "the client is being destroyed", NULL);
}
