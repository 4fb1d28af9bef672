/* Periodically refreshes the consumer lag series, and exchanges high watermarks with peers. */
#include "node/service/monitor/consumer_lag.h"
#include "node/base/memory.h"
#include "node/coordinator/coordinator.h"
#include "proto/error.h"
#include "proto/schema/peer.pb-c.h"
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

/* The high watermark of a partition for which a series exists. */
struct lag_watermark {
    uint64_t raft_group_id;
    int64_t offset;      /* Last known high watermark, or -1. */
    uint32_t source;     /* Node to query in this refresh, or 0. */
    uint64_t generation; /* Last refresh that needed this watermark. */
    UT_hash_handle hh;
};

struct lag_series {
    struct metric metric;
    const struct lag_watermark *watermark;
    int64_t committed;
    char *group;
    uint64_t generation; /* Last refresh that found the committed offset. */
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

static const struct lag_watermark *need_watermark(struct consumer_lag *lag, uint64_t raft_group_id)
{
    const struct service *s = lag->service;
    struct lag_watermark *w = find_watermark(lag, raft_group_id);
    if (w == NULL) {
        w = memory_zalloc(sizeof(*w));
        w->raft_group_id = raft_group_id;
        w->offset = -1;
        HASH_ADD(hh, lag->watermarks, raft_group_id, sizeof(w->raft_group_id), w);
    }
    if (w->generation == lag->generation)
        return w;
    const struct partition *p = broker_partition(s->broker, raft_group_id);
    bool is_local = p != NULL && consensus_in_sync(s->consensus, raft_group_id, cluster_self(s->cluster));
    if (is_local)
        w->offset = partition_high_watermark(p);
    w->source = is_local ? 0 : cluster_leader(s->cluster, raft_group_id, NULL);
    w->generation = lag->generation;
    return w;
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct consumer_lag *lag = req->data;
    container_of(req, struct lag_query, request)->is_pending = false;
    Flotilla__WatermarksResponse *m =
        status == 0 && response->header_size <= 2 * REQUEST_BYTES_MAX
            ? flotilla__watermarks_response__unpack(NULL, response->header_size, response->header)
            : NULL;
    if (m == NULL)
        return;
    for (size_t i = 0; i < m->n_group_ids && i < m->n_high_watermarks; i++) {
        struct lag_watermark *w = find_watermark(lag, m->group_ids[i]);
        if (w != NULL)
            w->offset = m->high_watermarks[i];
    }
    flotilla__watermarks_response__free_unpacked(m, NULL);
}

static void query(struct consumer_lag *lag, struct lag_query *q, uint32_t node_id)
{
    Flotilla__WatermarksRequest m = FLOTILLA__WATERMARKS_REQUEST__INIT;
    if (q->is_pending || lag->watermarks == NULL)
        return;
    m.group_ids = memory_alloc(HASH_COUNT(lag->watermarks) * sizeof(*m.group_ids));
    for (const struct lag_watermark *w = lag->watermarks; w != NULL; w = w->hh.next)
        if (w->source == node_id)
            m.group_ids[m.n_group_ids++] = w->raft_group_id;
    if (m.n_group_ids > 0) {
        q->request.data = lag;
        q->is_pending =
            rpc_request_send(lag->rpc, &q->request, node_id, RPC_REQUEST_WATERMARKS,
                             &(struct rpc_body){.header = &m.base}, QUERY_TIMEOUT_MS, on_response) == 0;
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
    for (size_t i = 0; i < m->n_group_ids; i++) {
        const struct partition *p = broker_partition(lag->service->broker, m->group_ids[i]);
        if (p == NULL || !raft_group_is_ready_leader(partition_group(p)))
            continue;
        response.group_ids[response.n_group_ids++] = m->group_ids[i];
        response.high_watermarks[response.n_high_watermarks++] = partition_high_watermark(p);
    }
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    free(response.high_watermarks);
    flotilla__watermarks_request__free_unpacked(m, NULL);
}

/* ---- series ---- */

static double read_lag(void *data)
{
    const struct lag_series *series = data;
    int64_t end = series->watermark->offset;
    if (end < 0)
        return NAN;
    return end > series->committed ? (double)(end - series->committed) : 0;
}

static double read_omitted(void *data)
{
    return (double)((const struct consumer_lag *)data)->omitted_groups;
}

/* The state of one refresh. */
struct walk {
    struct consumer_lag *lag;
    struct partition *coordinator;
    unsigned budget;   /* Number of offsets that may still be visited. */
    bool is_truncated; /* True if offsets of the current group were omitted. */
    const char *name;
    char group[GROUP_LABEL_SIZE];
};

static void visit_offset(void *data, const struct offset_commit *commit)
{
    struct walk *walk = data;
    struct consumer_lag *lag = walk->lag;
    if (walk->budget == 0) {
        walk->is_truncated = true;
        return;
    }
    const struct topic_meta *topic =
        metadata_topic_by_id(cluster_metadata(lag->service->cluster), commit->topic_id);
    if (topic == NULL || commit->partition >= topic->partition_count || commit->offset < 0)
        return;
    walk->budget--;
    char labels[LABELS_SIZE];
    size_t length =
        (size_t)snprintf(labels, sizeof(labels), "group=\"%s\",topic=\"%s\",partition=\"%" PRIu32 "\"",
                         walk->group, topic->name, commit->partition);
    struct lag_series *series;
    HASH_FIND(hh, lag->series, labels, length, series);
    if (series == NULL) {
        series = memory_zalloc(sizeof(*series) + length + 1);
        memcpy(series->labels, labels, length);
        series->group = memory_strdup(walk->name);
        HASH_ADD(hh, lag->series, labels, length, series);
        metrics_add_gauge(
            lag->service->metrics, &series->metric, "flotilla_consumer_lag_records",
            "High watermark minus the committed offset, for the consumer groups that this node coordinates.",
            labels, read_lag, series);
    }
    series->watermark = need_watermark(lag, topic->partitions[commit->partition].raft_group_id);
    series->committed = commit->offset;
    series->generation = lag->generation;
}

static void visit_group(void *data, const struct group_info *info)
{
    struct walk *walk = data;
    walk->name = info->name;
    walk->is_truncated =
        walk->budget == 0 || !metrics_encode_label(info->name, walk->group, sizeof walk->group);
    if (!walk->is_truncated)
        offsets_each(walk->coordinator, info->name, NULL, visit_offset, walk);
    walk->lag->omitted_groups += walk->is_truncated;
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
    struct walk walk = {.lag = lag, .budget = CONSUMER_LAG_SERIES_MAX};
    lag->generation++;
    lag->omitted_groups = 0;
    for (uint32_t i = 0; offsets != NULL && i < offsets->partition_count; i++) {
        walk.coordinator = broker_partition(s->broker, offsets->partitions[i].raft_group_id);
        const struct coordinator *c = walk.coordinator != NULL ? coordinator_of(walk.coordinator) : NULL;
        if (c != NULL)
            coordinator_each_group(c, visit_group, &walk);
    }
    sweep(lag);
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++)
        query(lag, &lag->queries[i], cluster_peer_at(s->cluster, i).id);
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

void consumer_lag_each(const struct consumer_lag *lag,
                       void (*each)(void *data, const char *group, uint64_t records), void *data)
{
    for (const struct lag_series *series = lag->series; series != NULL; series = series->hh.next)
        if (series->watermark->offset > series->committed)
            each(data, series->group, (uint64_t)(series->watermark->offset - series->committed));
}
