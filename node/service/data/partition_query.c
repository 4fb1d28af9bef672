/* Takes each query to the partition's leader, where query_execution.h runs it. All queries may be repeated.
 */
#include "node/service/data/partition_query.h"
#include "node/base/assert.h"

#include "node/base/retry.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/skips.h"
#include "node/security/fair_pool.h"
#include "node/service/data/query_execution.h"
#include "node/service/data/stream_execution.h"
#include "node/service/data/stream_removal.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/relay.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <sys/param.h>

enum {
    RETRY_MAX_MS = 50,
    SCAN_TIMEOUT_MS = 60000, /* Replaces both timeouts if the work grows with the topic. */
    RELAY_TIMEOUT_MS = 3000, /* Leaves time to ask the successor of a leader that does not respond. */
};

struct partition_queries {
    struct list pending, served;
    size_t execution_count; /* Without the fetches that wait at the end of a partition. */
    struct relay_server relay;
};

struct pending_query {
    struct list node;
    struct partition_query *query; /* NULL once the query has ended. The relay's callback then frees this. */
    const struct session *session;
    char *topic;
    enum acl_operation operation;
    Flotilla__Query__Request request; /* Its topic id is empty until the name is resolved. */
    uint8_t topic_id[PARTITION_ID_TOPIC_SIZE];
    Flotilla__Query__StreamRequest stream; /* It owns its filters. */
    enum stream_action change; /* What follows the lookup of the partition's end, or STREAM_STATE. */
    bool may_have_run;         /* True after an attempt of the change with an unknown outcome. */
    uint64_t relay_timeout_ms, retry_ms;
    struct env_timer retry, deadline;
    int deadline_status;
    struct query_execution *execution; /* Not NULL while this node runs the query. */
    struct fair_hold slot;
    bool is_relayed;
    struct stream_removal *removal; /* NULL unless the query is a change. `removed` then replaces `cb`. */
    void (*removed)(void *data, int status);
    void *removed_data;
    struct fair_hold execution_share;
};

/* The query of another node. */
struct served_query {
    struct list node;
    struct partition_queries *all;
    struct relayed_request *request;
    struct query_execution *execution;
    bool waits;
    struct fair_hold execution_share;
};

static bool may_execute(const struct session *session, struct fair_hold *share)
{
    const struct service *s = session->service;
    return limit_admits(s->env, LIMIT_QUERY_EXECUTIONS, s->partition_queries->execution_count + 1) &&
           fair_table_take(share, s->env, LIMIT_QUERY_EXECUTIONS, NULL, session_pool_user(session), 1);
}

static struct slice pack(const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    if (size == 0)
        return slice_none();
    struct buf *packed = buf_create(size);
    return (struct slice){packed, packed->data, protobuf_c_message_pack(message, packed->data)};
}

/* ---- results ---- */

static void release(struct pending_query *p)
{
    struct service *s = p->session->service;
    env_timer_stop(s->env, &p->retry);
    env_timer_stop(s->env, &p->deadline);
    if (p->execution != NULL) {
        query_execution_stop(p->execution);
        s->partition_queries->execution_count -= !p->request.waits;
        fair_hold_close(&p->execution_share);
    }
    list_remove(&p->node);
    fair_hold_close(&p->slot);
    p->query->pending = NULL;
    p->query = NULL;
    free(p->topic);
    free(p->stream.filters.data);
    if (!p->is_relayed)
        free(p);
}

static void store_removed(const struct pending_query *p, int status)
{
    bool is_purge = p->stream.action == STREAM_PURGE;
    bool is_in_doubt = p->execution != NULL || p->is_relayed ||
                       (p->may_have_run &&
                        (status == ERR_CANCELED || status == ERR_TIMED_OUT || status == ERR_SHUTTING_DOWN));
    if ((!is_purge && p->stream.action != STREAM_DELETE) || (status != 0 && !is_in_doubt))
        return;
    p->removal->topic = metadata_topic_by_id(view_metadata(p->session->service), p->topic_id);
    p->removal->messages = is_purge ? p->query->count : 1;
    p->removal->precision = status != 0 || (is_purge && p->may_have_run) ? COUNT_UNKNOWN : COUNT_EXACT;
}

static void finish(struct pending_query *p, int status)
{
    struct partition_query *query = p->query;
    void (*removed)(void *data, int status) = p->removed;
    void *data = p->removed_data;
    store_removed(p, status);
    release(p);
    if (removed != NULL)
        removed(data, status);
    else
        async_complete_soon(&query->async, status);
}

ASYNC_DEFINE_DELIVER(deliver, struct partition_query)

static void cancel(struct async *a)
{
    struct partition_query *query = container_of(a, struct partition_query, async);
    finish(query->pending, ERR_CANCELED);
}

static const struct async_type query_type = {.deliver = deliver, .cancel = cancel};

static void finish_read(struct pending_query *p, ProtobufCBinaryData batch, int64_t offset, uint32_t extra_us)
{
    struct batch_reader reader;
    if (batch_reader_init(&reader, batch.data, batch.len, batch.len) != 0) {
        finish(p, ERR_PROTOCOL);
        return;
    }
    int status = batch_reader_next(&reader, &p->query->record) == 1 ? 0 : ERR_PROTOCOL;
    p->query->record.offset = offset;
    p->query->record.extra_us = extra_us;
    finish(p, status);
    batch_reader_close(&reader);
}

static void on_retry(struct env_timer *timer);

static void retry_or_fail(struct pending_query *p, int status)
{
    const struct service *s = p->session->service;
    p->retry_ms = backoff_next(1, RETRY_MAX_MS, p->retry_ms);
    /* The leader has waited for the bucket already, and an outage must not occupy all places for queries. */
    if (!retry_can_help(status) || status == ERR_REMOTE_UNAVAILABLE)
        finish(p, status);
    else if (s->draining)
        finish(p, ERR_SHUTTING_DOWN);
    else
        env_timer_start(s->env, &p->retry, p->retry_ms * NS_PER_MS, on_retry);
}

/* The end makes the change safe to repeat, and harmless if an attempt arrives after the response. */
static void begin_change(struct pending_query *p)
{
    const struct stream_state *state = &p->query->state;
    p->stream.action = p->change;
    p->stream.limit = 0;
    p->stream.end_offset = MIN(p->stream.end_offset, state->end_offset);
    p->change = STREAM_STATE;
    p->may_have_run = false;
    if (p->stream.action == STREAM_DELETE &&
        (p->stream.offset < state->first_offset || p->stream.offset >= state->end_offset))
        finish(p, ERR_OFFSET_OUT_OF_RANGE);
    else
        env_timer_start(p->session->service->env, &p->retry, 0, on_retry);
}

static void handle_stream_response(struct pending_query *p, int status, const Flotilla__Query__Response *r)
{
    struct partition_query *query = p->query;
    if (status == ERR_NOT_FOUND && p->stream.action == STREAM_DELETE && p->may_have_run) {
        finish(p, 0);
        return;
    }
    if (status != 0 || r->stream == NULL) {
        p->may_have_run |=
            status != ERR_NOT_LEADER && status != ERR_LEADER_NOT_AVAILABLE && status != ERR_OVERLOADED;
        retry_or_fail(p, status != 0 ? status : ERR_PROTOCOL);
        return;
    }
    query->state = (struct stream_state){.messages = r->stream->messages,
                                         .bytes = r->size_bytes,
                                         .subjects = r->stream->subjects,
                                         .deleted = r->stream->deleted,
                                         .first_offset = r->start_offset,
                                         .end_offset = r->end_offset,
                                         .first_time_us = r->stream->first_time_us,
                                         .last_time_us = r->stream->last_time_us};
    query->count = r->stream->count;
    query->items = (struct slice){NULL, r->stream->items.data, r->stream->items.len};
    query->next_offset = r->next_offset;
    if (p->change != STREAM_STATE)
        begin_change(p);
    else if (r->batch.len > 0)
        finish_read(p, r->batch, r->stream->offset, r->stream->extra_us);
    else
        finish(p, 0);
}

static void handle_response(struct pending_query *p, int status, const Flotilla__Query__Response *r)
{
    if (p->request.stream != NULL) {
        handle_stream_response(p, status, r);
    } else if (status != 0) {
        p->request.offset += p->request.action == FLOTILLA__QUERY__ACTION__FETCH &&
                             env_sabotaged(p->session->service->env, SABOTAGE_STREAM_SKIPS);
        retry_or_fail(p, status);
    } else if (p->request.action == FLOTILLA__QUERY__ACTION__READ) {
        finish_read(p, r->batch, p->request.offset, 0);
    } else {
        p->query->summary =
            (struct partition_summary){r->start_offset,       r->end_offset,        r->size_bytes,
                                       r->first_timestamp_ms, r->last_timestamp_ms, r->records};
        p->query->batches = (struct slice){NULL, r->batch.data, r->batch.len};
        p->query->skips = (struct slice){NULL, r->skips.data, r->skips.len};
        p->query->next_offset = r->next_offset;
        finish(p, 0);
    }
}

static void on_executed(void *data, int status, const Flotilla__Query__Response *response)
{
    struct pending_query *p = data;
    p->execution = NULL;
    p->session->service->partition_queries->execution_count -= !p->request.waits;
    fair_hold_close(&p->execution_share);
    handle_response(p, status, response);
}

static void on_relayed(void *data, int status, struct slice packed)
{
    struct pending_query *p = data;
    p->is_relayed = false;
    if (p->query == NULL) {
        free(p);
        return;
    }
    Flotilla__Query__Response *response = flotilla__query__response__unpack(NULL, packed.size, packed.data);
    handle_response(p, response != NULL ? status : ERR_PROTOCOL, response);
    flotilla__query__response__free_unpacked(response, NULL);
}

/* ---- attempts ---- */

static int find_route(struct pending_query *p, struct route *route)
{
    const struct service *s = p->session->service;
    const struct topic_meta *topic;
    /* A repeated deletion must not reach a new topic of the same name. */
    int status = p->request.topic_id.len > 0
                     ? view_topic_by_id(p->session, p->operation, p->topic_id, &topic)
                     : view_topic_by_name(p->session, p->operation, p->topic, strlen(p->topic), &topic);
    if (status != 0)
        return status;
    if (topic == NULL || p->request.partition >= topic->partition_count)
        return view_missing_error(s, topic == NULL ? ERR_UNKNOWN_TOPIC : ERR_UNKNOWN_PARTITION);
    if (p->request.stream != NULL && !topic_config_is_indexed(&topic->config))
        return view_missing_error(s, ERR_UNKNOWN_TOPIC);
    memcpy(p->topic_id, topic->id, sizeof p->topic_id);
    p->request.topic_id = (ProtobufCBinaryData){sizeof p->topic_id, p->topic_id};
    *route = partition_router_route(s, topic->partitions[p->request.partition].raft_group_id);
    return route->kind == ROUTE_NO_LEADER ? ERR_LEADER_NOT_AVAILABLE : 0;
}

static int attempt(struct pending_query *p)
{
    struct partition_queries *all = p->session->service->partition_queries;
    struct route route = {0};
    struct relay_ticket ticket;
    int status = find_route(p, &route);
    if (status != 0)
        return status;
    p->query->leader_id = route.leader_id;
    if (route.kind == ROUTE_REMOTE) {
        status = relay_send(p->session, RELAY_PARTITION, route.leader_id, pack(&p->request.base),
                            p->relay_timeout_ms, &ticket, on_relayed, p);
        p->is_relayed = status == 0;
        return status;
    }
    if (!p->request.waits && !may_execute(p->session, &p->execution_share))
        return ERR_OVERLOADED;
    all->execution_count += !p->request.waits;
    p->execution = query_execute(p->session, &p->request, on_executed, p);
    return 0;
}

static void on_retry(struct env_timer *timer)
{
    struct pending_query *p = container_of(timer, struct pending_query, retry);
    int status = attempt(p);
    if (status != 0)
        retry_or_fail(p, status);
}

static void on_deadline(struct env_timer *timer)
{
    struct pending_query *p = container_of(timer, struct pending_query, deadline);
    finish(p, p->deadline_status);
}

static void start(const struct session *session, struct partition_query *query,
                  Flotilla__Query__Action action, enum acl_operation operation, int64_t offset,
                  partition_query_cb cb)
{
    struct service *s = session->service;
    struct fair_hold slot = {0};
    bool is_admitted = session_take(session, POOL_PARTITION_QUERIES, 1, &slot);
    async_begin(&query->async, &query_type, s->env);
    query->cb = cb;
    struct pending_query *p = query->pending = memory_alloc(sizeof *p);
    *p = (struct pending_query){.query = query,
                                .slot = slot,
                                .session = session,
                                .topic = memory_strdup(query->topic_id == NULL ? query->topic : ""),
                                .operation = operation,
                                .relay_timeout_ms = RELAY_TIMEOUT_MS,
                                .request = FLOTILLA__QUERY__REQUEST__INIT,
                                .deadline_status = is_admitted ? ERR_TIMED_OUT : ERR_OVERLOADED};
    if (query->topic_id != NULL)
        p->request.topic_id = (ProtobufCBinaryData){sizeof p->topic_id,
                                                    memcpy(p->topic_id, query->topic_id, sizeof p->topic_id)};
    p->request.action = action;
    p->request.partition = query->partition;
    p->request.offset = offset;
    p->request.is_internal = session->is_internal;
    list_push(&s->partition_queries->pending, &p->node);
    env_timer_start(s->env, &p->deadline, is_admitted ? PARTITION_QUERY_TIMEOUT_MS * NS_PER_MS : 0,
                    on_deadline);
    if (is_admitted)
        env_timer_start(s->env, &p->retry, 0, on_retry);
    async_submitted(&query->async);
}

void partition_query_describe(const struct session *session, struct partition_query *query,
                              partition_query_cb cb)
{
    start(session, query, FLOTILLA__QUERY__ACTION__DESCRIBE, ACL_DESCRIBE, 0, cb);
}

void partition_query_read(const struct session *session, struct partition_query *query, int64_t offset,
                          partition_query_cb cb)
{
    start(session, query, FLOTILLA__QUERY__ACTION__READ, ACL_READ, offset, cb);
}

void partition_query_locate(const struct session *session, struct partition_query *query, int64_t target,
                            partition_query_cb cb)
{
    start(session, query, FLOTILLA__QUERY__ACTION__LOCATE, ACL_READ, target, cb);
}

void partition_query_locate_exactly(const struct session *session, struct partition_query *query,
                                    int64_t time_us, partition_query_cb cb)
{
    start(session, query, FLOTILLA__QUERY__ACTION__LOCATE_EXACTLY, ACL_READ, MAX(time_us, 0), cb);
}

int64_t partition_query_count(const struct partition_query *query, int64_t first, int64_t end)
{
    struct offset_set skips = {0};
    (void)skips_decode(&skips, query->skips.data, query->skips.size);
    int64_t count = skips_distance(&skips, first, end);
    offset_set_clear(&skips);
    return count;
}

void partition_query_fetch(const struct session *session, struct partition_query *query, int64_t offset,
                           bool waits, partition_query_cb cb)
{
    start(session, query, FLOTILLA__QUERY__ACTION__FETCH, ACL_READ, offset, cb);
    query->pending->request.waits = waits;
}

static void start_stream(const struct session *session, struct partition_query *query,
                         const struct stream_request *request, partition_query_cb cb)
{
    enum stream_action action = request->action;
    enum acl_operation right = stream_action_right(action);
    start(session, query, FLOTILLA__QUERY__ACTION__STREAM, right, 0, cb);
    struct pending_query *p = query->pending;
    Flotilla__Query__StreamRequest *r = p->request.stream = &p->stream;
    flotilla__query__stream_request__init(r);
    p->change = right == ACL_DELETE ? action : STREAM_STATE;
    r->action = right == ACL_DELETE ? STREAM_STATE : action;
    if (request->filters_size > 0)
        r->filters =
            (ProtobufCBinaryData){request->filters_size, memory_dup(request->filters, request->filters_size)};
    r->offset = request->offset;
    r->end_offset = request->end_offset;
    r->keep = request->keep;
    r->skip = request->skip;
    r->limit = right == ACL_DELETE ? 1 : request->limit; /* See STREAM_STATE. */
    if (action == STREAM_DELETE && request->offset < INT64_MAX)
        r->end_offset = request->offset + 1;
    r->erases = request->erases;
    bool scans = action == STREAM_PURGE || action == STREAM_SUBJECTS || action == STREAM_LAST_OFFSETS;
    if (scans && p->deadline_status == ERR_TIMED_OUT) {
        p->relay_timeout_ms = SCAN_TIMEOUT_MS;
        env_timer_start(session->service->env, &p->deadline, SCAN_TIMEOUT_MS * NS_PER_MS, on_deadline);
    }
}

void stream_removal_send(struct stream_removal *removal, void (*done)(void *data, int status), void *data)
{
    start_stream(removal->session, removal->query, &removal->request, removal->query->cb);
    struct pending_query *p = removal->query->pending;
    p->removal = removal;
    p->removed = done;
    p->removed_data = data;
}

void partition_query_stream(const struct session *session, struct partition_query *query,
                            const struct stream_request *request, partition_query_cb cb)
{
    ASSERT(stream_action_right(request->action) != ACL_DELETE);
    start_stream(session, query, request, cb);
}

struct stream_request stream_request_of(enum stream_action action, const char *filter)
{
    bool has_filter = filter != NULL && filter[0] != '\0';
    return (struct stream_request){.action = action,
                                   .filters = filter,
                                   .filters_size = has_filter ? strlen(filter) + 1 : 0,
                                   .end_offset = INT64_MAX};
}

const char *stream_next_subject(struct slice *items, uint64_t *messages)
{
    const char *subject = (const char *)items->data;
    size_t size = items->size > 0 ? strnlen(subject, items->size) + 1 + sizeof *messages : SIZE_MAX;
    if (size > items->size)
        return NULL;
    *messages = load_be64(subject + size - sizeof *messages);
    items->data += size;
    items->size -= size;
    return subject;
}

/* ---- the queries of other nodes ---- */

static void respond(void *data, int status, const Flotilla__Query__Response *response)
{
    struct served_query *q = data;
    relay_respond(q->request, status, status == 0 ? pack(&response->base) : slice_none());
    list_remove(&q->node);
    q->all->execution_count -= !q->waits;
    fair_hold_close(&q->execution_share);
    free(q);
}

static void serve(void *data, struct relayed_request *r, const struct session *session, struct slice packed)
{
    struct partition_queries *all = data;
    struct fair_hold share = {0};
    Flotilla__Query__Request *request = flotilla__query__request__unpack(NULL, packed.size, packed.data);
    if (request == NULL || request->topic_id.len != PARTITION_ID_TOPIC_SIZE ||
        (unsigned)request->action > FLOTILLA__QUERY__ACTION__STREAM ||
        (request->action == FLOTILLA__QUERY__ACTION__STREAM &&
         (request->stream == NULL || request->stream->action > STREAM_PURGE))) {
        relay_respond(r, ERR_PROTOCOL, slice_none());
    } else if (!request->waits && !may_execute(session, &share)) {
        relay_respond(r, ERR_OVERLOADED, slice_none());
    } else {
        struct served_query *q = memory_alloc(sizeof *q);
        *q = (struct served_query){
            .all = all, .request = r, .waits = request->waits, .execution_share = share};
        list_push(&all->served, &q->node);
        all->execution_count += !q->waits;
        q->execution = query_execute(session, request, respond, q);
    }
    flotilla__query__request__free_unpacked(request, NULL);
}

/* ---- lifecycle ---- */

void partition_queries_start(struct service *s)
{
    struct partition_queries *all = s->partition_queries = memory_zalloc(sizeof *all);
    list_init(&all->pending);
    list_init(&all->served);
    all->relay =
        (struct relay_server){.service = s, .channel = RELAY_PARTITION, .handler = serve, .data = all};
    relay_start(&all->relay);
}

void partition_queries_stop(struct service *s)
{
    struct partition_queries *all = s->partition_queries;
    while (!list_empty(&all->pending))
        finish(LIST_ITEM(list_first(&all->pending), struct pending_query, node), ERR_SHUTTING_DOWN);
    while (!list_empty(&all->served)) {
        struct served_query *q = LIST_ITEM(list_first(&all->served), struct served_query, node);
        query_execution_stop(q->execution);
        respond(q, ERR_SHUTTING_DOWN, NULL);
    }
    relay_stop(&all->relay);
    free(all);
    s->partition_queries = NULL;
}
