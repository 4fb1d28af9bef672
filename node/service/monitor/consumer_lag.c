/* Periodically refreshes the consumer lag series, and exchanges high watermarks with peers. */
#include "node/service/monitor/consumer_lag.h"
#include "node/coordinator/coordinator.h"
#include "node/coordinator/native/group_table.h"
#include "node/partition/removal/removal.h"
#include "node/service/groups/inspect.h"
#include "node/service/groups/lag.h"
#include "node/service/metadata_view.h"
#include "node/service/router.h"
#include "proto/error.h"
#include "proto/schema/peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    QUERY_TIMEOUT_MS = CONSUMER_LAG_REFRESH_MS / 2,
    REQUEST_BYTES_MAX = 16 + 10 * CONSUMER_LAG_SERIES_MAX, /* One varint per series, plus overhead. */
    GROUP_LABEL_SIZE = 3 * 255 + 1,                        /* Groups with longer names are omitted. */
    LABELS_SIZE = GROUP_LABEL_SIZE + TOPIC_NAME_MAX + 64,
};

/* The range of a partition for which a series exists. */
struct lag_watermark {
    uint64_t raft_group_id;
    int64_t start, end;  /* The log start offset and the high watermark, which is -1 if it is unknown. */
    uint32_t source;     /* The partition's live leader, or 0. */
    uint64_t generation; /* Last refresh that needed this watermark. */
    UT_hash_handle hh;
};

struct lag_series {
    struct metric metric;
    const struct lag_watermark *watermark;
    int64_t committed; /* -1 if the partition only has an owner. */
    char *group;
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint64_t generation; /* Last refresh that found the offset or the owner. */
    UT_hash_handle hh;
    char labels[];
};

/* ---- high watermarks ---- */

static struct lag_watermark *find_watermark(const struct consumer_lag *lag, uint64_t raft_group_id)
{
    struct lag_watermark *w;
    HASH_FIND(hh, lag->watermarks, &raft_group_id, sizeof(raft_group_id), w);
    return w;
}

/* Returns the partition's replica if this node would serve a request for it, and otherwise NULL. */
static struct partition *find_led_replica(const struct service *s, uint64_t raft_group_id)
{
    return router_route(s, raft_group_id).kind == ROUTE_LOCAL ? broker_partition(s->broker, raft_group_id)
                                                              : NULL;
}

/* A follower's values are not used, because they stay unchanged without a leader, and because each replica
 * applies the retention by itself. */
static const struct lag_watermark *need_watermark(struct consumer_lag *lag,
                                                  const struct partition_meta *partition)
{
    const struct service *s = lag->service;
    struct lag_watermark *w = find_watermark(lag, partition->raft_group_id);
    if (w == NULL) {
        w = memory_zalloc(sizeof(*w));
        w->raft_group_id = partition->raft_group_id;
        w->end = -1;
        HASH_ADD(hh, lag->watermarks, raft_group_id, sizeof(w->raft_group_id), w);
    }
    if (w->generation == lag->generation)
        return w;
    w->generation = lag->generation;
    w->source = view_live_leader(s, partition);
    if (w->source == 0 || w->source == cluster_self(s->cluster)) {
        const struct partition *p = find_led_replica(s, w->raft_group_id);
        w->start = p != NULL ? partition_first_offset(p) : -1;
        w->end = p != NULL ? partition_high_watermark(p) : -1;
    }
    return w;
}

/* A request for high watermarks; at most one is in flight to each peer. */
struct lag_query {
    struct rpc_request request;
    uint32_t node_id;
};

static void invalidate(struct consumer_lag *lag, uint32_t source)
{
    for (struct lag_watermark *w = lag->watermarks; w != NULL; w = w->hh.next)
        if (w->source == source)
            w->end = -1;
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct consumer_lag *lag = req->data;
    struct lag_query *q = container_of(req, struct lag_query, request);
    uint32_t node_id = q->node_id;
    free(q);
    id_map_remove(&lag->queries, node_id);
    if (lag->queries.count == 0) { /* The last response may follow consumer_lag_stop. */
        id_map_close(&lag->queries);
        lag->queries = (struct id_map){0};
    }
    invalidate(lag, node_id);
    Flotilla__WatermarksResponse *m =
        status == 0 && response->header_size <= 3 * REQUEST_BYTES_MAX
            ? flotilla__watermarks_response__unpack(NULL, response->header_size, response->header)
            : NULL;
    if (m == NULL)
        return;
    for (size_t i = 0; i < m->n_group_ids && i < m->n_high_watermarks && i < m->n_start_offsets; i++) {
        struct lag_watermark *w = find_watermark(lag, m->group_ids[i]);
        if (w == NULL || w->source != node_id)
            continue;
        w->start = m->start_offsets[i];
        w->end = m->high_watermarks[i];
    }
    flotilla__watermarks_response__free_unpacked(m, NULL);
}

static void query(struct consumer_lag *lag, uint32_t node_id)
{
    Flotilla__WatermarksRequest m = FLOTILLA__WATERMARKS_REQUEST__INIT;
    if (id_map_find(&lag->queries, node_id) != NULL || lag->watermarks == NULL ||
        node_id == cluster_self(lag->service->cluster))
        return;
    m.group_ids = memory_alloc(HASH_COUNT(lag->watermarks) * sizeof(*m.group_ids));
    for (const struct lag_watermark *w = lag->watermarks; w != NULL; w = w->hh.next)
        if (w->source == node_id)
            m.group_ids[m.n_group_ids++] = w->raft_group_id;
    if (m.n_group_ids > 0) {
        struct lag_query *q = memory_alloc(sizeof(*q));
        *q = (struct lag_query){.request.data = lag, .node_id = node_id};
        if (rpc_request_send(lag->rpc, &q->request, node_id, RPC_REQUEST_WATERMARKS,
                             &(struct rpc_body){.header = &m.base}, QUERY_TIMEOUT_MS, on_response) == 0) {
            id_map_add(&lag->queries, node_id, q);
        } else {
            free(q);
            invalidate(lag, node_id);
        }
    }
    free(m.group_ids);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct consumer_lag *lag = data;
    Flotilla__WatermarksResponse response = FLOTILLA__WATERMARKS_RESPONSE__INIT;
    Flotilla__WatermarksRequest *m =
        request->header_size <= REQUEST_BYTES_MAX
            ? flotilla__watermarks_request__unpack(NULL, request->header_size, request->header)
            : NULL;
    if (m == NULL) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
        return;
    }
    response.group_ids = m->group_ids; /* The request's array is filtered in place. */
    response.high_watermarks = memory_alloc((m->n_group_ids + 1) * sizeof(*response.high_watermarks));
    response.start_offsets = memory_alloc((m->n_group_ids + 1) * sizeof(*response.start_offsets));
    for (size_t i = 0; i < m->n_group_ids; i++) {
        const struct partition *p = find_led_replica(lag->service, m->group_ids[i]);
        if (p == NULL)
            continue;
        response.group_ids[response.n_group_ids++] = m->group_ids[i];
        response.high_watermarks[response.n_high_watermarks++] = partition_high_watermark(p);
        response.start_offsets[response.n_start_offsets++] = partition_first_offset(p);
    }
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    free(response.high_watermarks);
    free(response.start_offsets);
    flotilla__watermarks_request__free_unpacked(m, NULL);
}

/* ---- series ---- */

static int64_t lag_of(const struct lag_series *series)
{
    return lag_offsets(series->committed, series->watermark->start, series->watermark->end);
}

static double read_lag(void *series)
{
    return lag_of(series) >= 0 ? (double)lag_of(series) : NAN;
}

static double read_omitted(void *data)
{
    return (double)((const struct consumer_lag *)data)->omitted_groups;
}

/* The state of one refresh. */
struct walk {
    struct consumer_lag *lag;
    struct partition *coordinator;
    unsigned budget;        /* Number of series that may still be visited. */
    size_t decoding_budget; /* For group_read_assignment. */
    bool is_truncated;      /* True if offsets of the current group were omitted. */
    const char *name;
    char group[GROUP_LABEL_SIZE];
};

/* The first visit of a partition counts, so the committed offsets must precede the owners. */
static void visit_partition(struct walk *walk, const uint8_t *topic_id, uint32_t partition, int64_t committed)
{
    struct consumer_lag *lag = walk->lag;
    if (walk->budget == 0) {
        walk->is_truncated = true;
        return;
    }
    const struct topic_meta *topic = metadata_topic_by_id(cluster_metadata(lag->service->cluster), topic_id);
    if (topic == NULL || partition >= topic->partition_count)
        return;
    char labels[LABELS_SIZE];
    size_t length =
        (size_t)snprintf(labels, sizeof(labels), "group=\"%s\",topic=\"%s\",partition=\"%" PRIu32 "\"",
                         walk->group, topic->name, partition);
    struct lag_series *series;
    HASH_FIND(hh, lag->series, labels, length, series);
    if (series != NULL && series->generation == lag->generation)
        return;
    walk->budget--;
    if (series == NULL) {
        series = memory_zalloc(sizeof(*series) + length + 1);
        memcpy(series->labels, labels, length);
        series->group = memory_strdup(walk->name);
        HASH_ADD(hh, lag->series, labels, length, series);
        metrics_add_gauge(lag->service->metrics, &series->metric, "flotilla_consumer_lag_records",
                          "Unread offsets of the consumer groups that this node coordinates; NaN if the "
                          "partition has no leader.",
                          labels, read_lag, series);
    }
    series->watermark = need_watermark(lag, &topic->partitions[partition]);
    series->committed = committed;
    memcpy(series->topic_id, topic_id, TOPIC_ID_SIZE);
    if (walk->budget == 0)
        lag->cut_group = series->group;
    series->generation = lag->generation;
}

static void visit_offset(void *walk, const struct offset_commit *commit)
{
    if (commit->offset >= 0)
        visit_partition(walk, commit->topic_id, commit->partition, commit->offset);
}

static void visit_owned(struct walk *walk, const struct partition_set *owned)
{
    for (size_t i = 0; i < owned->count && !walk->is_truncated; i++)
        visit_partition(walk, owned->items[i].topic_id, owned->items[i].partition, -1);
}

static const struct classic *classic_groups(const struct walk *walk)
{
    return classic_coordinator_groups(coordinator_classic(coordinator_of(walk->coordinator)));
}

static void visit_owners(struct walk *walk, const struct consumer_group *native)
{
    struct classic_view classic;
    for (const struct consumer_member *m = native != NULL ? native->members : NULL; m != NULL; m = m->hh.next)
        visit_owned(walk, &m->share.assigned);
    if (!classic_get_view(classic_groups(walk), walk->name, &classic))
        return;
    for (size_t i = 0; i < classic.member_count; i++) {
        struct partition_set owned = {0};
        group_read_assignment(walk->lag->service, classic.protocol_type, classic.members[i].assignment,
                              &walk->decoding_budget, &owned);
        visit_owned(walk, &owned);
        partition_set_close(&owned);
    }
    classic_view_close(&classic);
}

static void visit_group(void *data, const struct group_info *info)
{
    struct walk *walk = data;
    walk->name = info->name;
    walk->is_truncated =
        walk->budget == 0 || !metrics_encode_label(info->name, walk->group, sizeof walk->group);
    if (!walk->is_truncated) {
        offsets_each(walk->coordinator, info->name, NULL, visit_offset, walk);
        visit_owners(walk, info->group);
    }
    walk->lag->omitted_groups += walk->is_truncated;
}

static void visit_group_without_offsets(void *data, const struct classic_view *classic)
{
    const struct walk *walk = data;
    struct group_info visited;
    if (!coordinator_find_group(coordinator_of(walk->coordinator), classic->group, &visited))
        visit_group(data, &(struct group_info){.name = classic->group});
}

/* Deletes the series and watermarks that the current refresh has not visited. */
static void sweep(struct consumer_lag *lag)
{
    struct lag_series *series, *next_series;
    HASH_ITER (hh, lag->series, series, next_series) {
        if (series->generation == lag->generation)
            continue;
        metrics_remove(&series->metric);
        HASH_DEL(lag->series, series);
        free(series->group);
        free(series);
    }
    struct lag_watermark *w, *next_watermark;
    HASH_ITER (hh, lag->watermarks, w, next_watermark) {
        if (w->generation == lag->generation)
            continue;
        HASH_DEL(lag->watermarks, w);
        free(w);
    }
}

static void on_refresh(struct env_timer *timer)
{
    struct consumer_lag *lag = container_of(timer, struct consumer_lag, timer);
    const struct service *s = lag->service;
    const struct topic_meta *offsets = metadata_topic(cluster_metadata(s->cluster), OFFSETS_TOPIC);
    struct walk walk = {
        .lag = lag, .budget = CONSUMER_LAG_SERIES_MAX, .decoding_budget = 4 * CONSUMER_LAG_SERIES_MAX};
    lag->generation++;
    lag->omitted_groups = 0;
    lag->cut_group = NULL;
    lag->coordinators = 0;
    for (uint32_t i = 0; offsets != NULL && i < offsets->partition_count; i++) {
        walk.coordinator = find_led_replica(s, offsets->partitions[i].raft_group_id);
        const struct coordinator *c = walk.coordinator != NULL ? coordinator_of(walk.coordinator) : NULL;
        if (c == NULL)
            continue;
        lag->coordinators++;
        coordinator_each_group(c, visit_group, &walk);
        classic_each(classic_groups(&walk), visit_group_without_offsets, &walk);
    }
    sweep(lag);
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++)
        query(lag, cluster_peer_at(s->cluster, i).id);
    env_timer_start(s->env, &lag->timer, CONSUMER_LAG_REFRESH_MS * NS_PER_MS, on_refresh);
}

void consumer_lag_start(struct consumer_lag *lag, struct service *s, struct rpc *rpc)
{
    lag->service = s;
    lag->rpc = rpc;
    rpc_set_request_handler(rpc, RPC_REQUEST_WATERMARKS, on_request, lag);
    metrics_add_gauge(s->metrics, &lag->omitted_metric, "flotilla_consumer_lag_omitted_groups",
                      "Consumer groups whose lag is not fully exported because this node has 10,000 series.",
                      "", read_omitted, lag);
    env_timer_start(s->env, &lag->timer, CONSUMER_LAG_REFRESH_MS * NS_PER_MS, on_refresh);
}

void consumer_lag_stop(struct consumer_lag *lag)
{
    if (lag->service == NULL)
        return;
    env_timer_stop(lag->service->env, &lag->timer);
    rpc_set_request_handler(lag->rpc, RPC_REQUEST_WATERMARKS, NULL, NULL);
    metrics_remove(&lag->omitted_metric);
    lag->generation++;
    sweep(lag);
    lag->service = NULL;
}

uint32_t consumer_lag_each(const struct consumer_lag *lag,
                           void (*each)(void *data, const char *group, int64_t records), void *data)
{
    bool is_complete = lag->omitted_groups == 0;
    for (const struct lag_series *series = lag->series; series != NULL; series = series->hh.next) {
        int64_t records = lag_of(series);
        is_complete &= records >= 0;
        if (records != 0)
            each(data, series->group, records);
    }
    return is_complete ? lag->coordinators : 0;
}

void consumer_lag_each_partition(const struct consumer_lag *lag,
                                 void (*each)(void *data, const struct partition_lag *p), void *data)
{
    for (const struct lag_series *s = lag->series; s != NULL; s = s->hh.next) {
        bool is_cut = lag->cut_group != NULL && strcmp(s->group, lag->cut_group) == 0;
        each(data, &(struct partition_lag){s->group, s->topic_id, s->committed, is_cut ? -1 : lag_of(s)});
    }
}
