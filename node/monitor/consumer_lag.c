/* Periodically refreshes the consumer lag series, and exchanges high watermarks with peers. */
#include "node/monitor/consumer_lag.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/config/config.h"
#include "node/coordinator/coordinator.h"
#include "node/env/limit_usage.h"
#include "node/monitor/retention_watch.h"
#include "node/partition/overtaking.h"
#include "node/partition/removal.h"
#include "node/partition/skips.h"
#include "node/partition/transactions.h"
#include "node/queue/runtime_figures.h"
#include "node/rpc/rpc.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "node/service/data/fetch_origins.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/lag.h"
#include "node/service/groups/positions.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/queues/consume/stream_reader.h"
#include "proto/error.h"
#include "proto/schema/peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    QUERY_TIMEOUT_MS = CONSUMER_LAG_REFRESH_MS / 2,
    /* A core gets a series for each 16 KiB of its memory, within these bounds. A refresh visits all series in
       one iteration of the loop. */
    MEMORY_PER_SERIES = 16 * 1024,
    FEWEST_SERIES = 10000,
    MOST_SERIES = 100000,
    REQUEST_BYTES_MAX = 16 + 30 * MOST_SERIES, /* Three varints per series, plus overhead. */
    GROUP_LABEL_SIZE = 3 * 255 + 1,            /* Groups with longer names are omitted. */
    LABELS_SIZE = GROUP_LABEL_SIZE + TOPIC_NAME_MAX + 64,
};

struct lag_range_key {
    uint64_t raft_group_id;
    uint64_t queue_id; /* As in struct group_position. */
    uint64_t client;   /* As in struct position_owner. */
};

/* The range of a partition for which a series exists. */
struct lag_watermark {
    struct lag_range_key key;
    int64_t start, end; /* See measure_range. `end` is -1 if they are unknown. */
    struct offset_set skips;
    int64_t endangered_end; /* For these two, see overtaking.h. */
    struct bytes overtakings;
    uint64_t reported_generation; /* The refresh that has asked for them, and two cluster times around the
                                     report. */
    int64_t reported_ms, received_ms;
    struct fetch_origin origin; /* That of the client, on the leader. */
    uint32_t source;            /* The partition's live leader, or 0. */
    uint64_t generation;        /* Last refresh that needed this watermark. */
    UT_hash_handle hh;
};

struct lag_series {
    struct metric metric;
    const struct lag_watermark *watermark;
    int64_t committed; /* As in struct group_position. */
    struct stall_watch stall;
    struct retention_watch retention;
    struct metric *missed_metric;       /* NULL until the group has missed a record. */
    int64_t unsettled_start, unsettled; /* A share group's last known range. `unsettled` is -1 before that. */
    uint64_t member;                    /* As in struct position_owner. */
    struct fetch_origin origin;         /* That of this member, over all earlier refreshes. */
    bool is_partial;                    /* True if the group has further positions that are omitted. */
    struct lag_series *previous;        /* Links the series of a group during its visit. */
    char *group;
    uint64_t owner; /* As in struct partition_lag. */
    struct fair_hold share;
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint64_t generation; /* Last refresh that found the position. */
    UT_hash_handle hh;
    char labels[];
};

/* ---- high watermarks ---- */

static struct lag_watermark *find_watermark(const struct consumer_lag *lag, struct lag_range_key key)
{
    struct lag_watermark *w;
    HASH_FIND(hh, lag->watermarks, &key, sizeof(key), w);
    return w;
}

/* Returns the partition's replica if this node would serve a request for it, and otherwise NULL. */
static struct partition *find_led_replica(const struct service *s, uint64_t raft_group_id)
{
    return partition_router_route(s, raft_group_id).kind == ROUTE_LOCAL
               ? broker_partition(s->broker, raft_group_id)
               : NULL;
}

/* Finds the log start offset and the high watermark. A queue's range instead starts at its first unsettled
 * offset, and its length is the number of unsettled records. Returns false if this node cannot measure it.
 *
 * A follower's values are not used, because they stay unchanged without a leader, and because each replica
 * applies the retention by itself. */
static bool measure_range(const struct service *s, struct lag_range_key key, int64_t *start, int64_t *end)
{
    const struct partition *p = find_led_replica(s, key.raft_group_id);
    if (p == NULL)
        return false;
    if (key.queue_id == 0) {
        *start = partition_first_offset(p);
        *end = partition_high_watermark(p);
        return true;
    }
    const struct queue_figures *f =
        queue_runtime_find_figures(s->queue_runtime, key.queue_id, key.raft_group_id);
    if (f == NULL)
        return false;
    *start = f->first_unsettled_offset;
    *end = *start + (int64_t)f->unsettled;
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(s), key.queue_id);
    if (q != NULL && !q->settings.reads_uncommitted) /* It counts nothing behind an open transaction. */
        *end += partition_count_offsets(p, partition_last_stable_offset(p), partition_high_watermark(p));
    return true;
}

/* Returns the skipped offsets that count for a range that measure_range has found. */
static const struct offset_set *skips_of(const struct service *s, struct lag_range_key key)
{
    static const struct offset_set none;
    return key.queue_id == 0 ? partition_skips(find_led_replica(s, key.raft_group_id)) : &none;
}

/* Returns the endangered end, and appends the overtakings, of a range that measure_range has found. A queue's
 * leader watches its retention itself. */
static int64_t measure_retention(const struct service *s, struct lag_range_key key, struct bytes *overtakings)
{
    if (key.queue_id != 0 || key.client != 0)
        return 0;
    const struct partition *p = find_led_replica(s, key.raft_group_id);
    overtakings_encode(p, overtakings);
    return partition_endangered_end(p, false);
}

static const struct lag_watermark *need_watermark(struct consumer_lag *lag,
                                                  const struct group_position *position)
{
    const struct service *s = lag->service;
    const struct partition_meta *partition = &position->topic->partitions[position->partition];
    const struct lag_range_key key = {partition->raft_group_id, position->queue_id, position->owner.client};
    struct lag_watermark *w = find_watermark(lag, key);
    if (w == NULL) {
        w = memory_zalloc(sizeof(*w));
        w->key = key;
        w->origin = FETCH_ORIGIN_NONE;
        w->end = -1;
        HASH_ADD(hh, lag->watermarks, key, sizeof(key), w);
    }
    if (w->generation == lag->generation)
        return w;
    w->generation = lag->generation;
    w->source = view_live_leader(s, partition);
    bool is_remote = w->source != 0 && w->source != cluster_self(s->cluster);
    if (is_remote)
        return w;
    w->origin = fetch_origins_find(lag->service->fetch_origins, key.client, key.raft_group_id);
    offset_set_clear(&w->skips);
    if (!measure_range(s, key, &w->start, &w->end)) {
        w->end = -1;
        return w;
    }
    offset_set_copy(&w->skips, skips_of(s, key));
    bytes_clear(&w->overtakings);
    w->endangered_end = measure_retention(s, key, &w->overtakings);
    w->reported_generation = lag->generation;
    w->reported_ms = w->received_ms = cluster_time_ms(s->cluster);
    return w;
}

/* A request for high watermarks; at most one is in flight to each peer. */
struct lag_query {
    struct rpc_request request;
    uint32_t node_id;
    uint64_t generation; /* The refresh that has sent it, and its cluster time. */
    int64_t time_ms;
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
    const uint32_t node_id = q->node_id;
    const uint64_t generation = q->generation;
    const int64_t time_ms = q->time_ms;
    free(q);
    id_map_remove(&lag->queries, node_id);
    if (lag->queries.count == 0) { /* The last response may follow consumer_lag_stop. */
        id_map_close(&lag->queries);
        lag->queries = (struct id_map){0};
    }
    invalidate(lag, node_id);
    Flotilla__WatermarksResponse *m =
        status == 0 ? flotilla__watermarks_response__unpack(NULL, response->header_size, response->header)
                    : NULL;
    if (m == NULL)
        return;
    size_t count = m->n_group_ids;
    bool is_valid = m->n_queue_ids == count && m->n_high_watermarks == count && m->n_start_offsets == count &&
                    m->n_clients == count && m->n_origins == count && m->n_are_initial == count &&
                    m->n_skips == count;
    for (size_t i = 0; is_valid && i < count; i++) {
        struct lag_watermark *w =
            find_watermark(lag, (struct lag_range_key){m->group_ids[i], m->queue_ids[i], m->clients[i]});
        if (w == NULL || w->source != node_id ||
            skips_decode(&w->skips, m->skips[i].data, m->skips[i].len) != 0)
            continue;
        w->start = m->start_offsets[i];
        w->end = m->high_watermarks[i];
        w->origin = (struct fetch_origin){m->origins[i], m->are_initial[i] != 0};
        w->reported_generation = generation;
        w->reported_ms = time_ms;
        w->received_ms = cluster_time_ms(lag->service->cluster);
        bytes_clear(&w->overtakings);
        w->endangered_end = m->n_endangered_ends == count ? m->endangered_ends[i] : 0;
        if (m->n_overtakings == count && m->overtakings[i].len > 0)
            bytes_append(&w->overtakings, m->overtakings[i].data, m->overtakings[i].len);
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
    m.queue_ids = memory_alloc(HASH_COUNT(lag->watermarks) * sizeof(*m.queue_ids));
    m.clients = memory_alloc(HASH_COUNT(lag->watermarks) * sizeof(*m.clients));
    for (const struct lag_watermark *w = lag->watermarks; w != NULL; w = w->hh.next) {
        if (w->source != node_id)
            continue;
        m.group_ids[m.n_group_ids++] = w->key.raft_group_id;
        m.queue_ids[m.n_queue_ids++] = w->key.queue_id;
        m.clients[m.n_clients++] = w->key.client;
    }
    if (m.n_group_ids > 0) {
        struct lag_query *q = memory_alloc(sizeof(*q));
        *q = (struct lag_query){.request.data = lag,
                                .node_id = node_id,
                                .generation = lag->generation,
                                .time_ms = cluster_time_ms(lag->service->cluster)};
        if (rpc_request_send(lag->rpc, &q->request, node_id, RPC_REQUEST_WATERMARKS,
                             &(struct rpc_body){.header = &m.base}, QUERY_TIMEOUT_MS, on_response) == 0) {
            id_map_add(&lag->queries, node_id, q);
        } else {
            free(q);
            invalidate(lag, node_id);
        }
    }
    free(m.group_ids);
    free(m.queue_ids);
    free(m.clients);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct consumer_lag *lag = data;
    if (request->payload.size > 0) {
        probe_serve(lag->service, call, request);
        return;
    }
    Flotilla__WatermarksResponse response = FLOTILLA__WATERMARKS_RESPONSE__INIT;
    Flotilla__WatermarksRequest *m =
        request->header_size <= REQUEST_BYTES_MAX
            ? flotilla__watermarks_request__unpack(NULL, request->header_size, request->header)
            : NULL;
    if (m == NULL) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
        return;
    }
    response.group_ids = m->group_ids; /* The request's arrays are filtered in place. */
    response.queue_ids = m->queue_ids;
    response.clients = m->clients;
    response.skips = memory_alloc((m->n_group_ids + 1) * sizeof(*response.skips));
    response.overtakings = memory_alloc((m->n_group_ids + 1) * sizeof(*response.overtakings));
    response.endangered_ends = memory_alloc((m->n_group_ids + 1) * sizeof(*response.endangered_ends));
    response.origins = memory_alloc((m->n_group_ids + 1) * sizeof(*response.origins));
    response.are_initial = memory_alloc((m->n_group_ids + 1) * sizeof(*response.are_initial));
    response.high_watermarks = memory_alloc((m->n_group_ids + 1) * sizeof(*response.high_watermarks));
    response.start_offsets = memory_alloc((m->n_group_ids + 1) * sizeof(*response.start_offsets));
    for (size_t i = 0; i < m->n_group_ids && i < m->n_queue_ids && i < m->n_clients; i++) {
        const struct lag_range_key key = {m->group_ids[i], m->queue_ids[i], m->clients[i]};
        int64_t start, end;
        if (!measure_range(lag->service, key, &start, &end))
            continue;
        response.group_ids[response.n_group_ids++] = key.raft_group_id;
        response.queue_ids[response.n_queue_ids++] = key.queue_id;
        response.high_watermarks[response.n_high_watermarks++] = end;
        response.start_offsets[response.n_start_offsets++] = start;
        struct fetch_origin origin =
            fetch_origins_find(lag->service->fetch_origins, key.client, key.raft_group_id);
        response.clients[response.n_clients++] = key.client;
        response.origins[response.n_origins++] = origin.offset;
        response.are_initial[response.n_are_initial++] = origin.is_initial;
        struct bytes skips = {0};
        skips_encode(skips_of(lag->service, key), &skips);
        response.skips[response.n_skips++] = (ProtobufCBinaryData){skips.size, skips.data};
        struct bytes overtakings = {0};
        response.endangered_ends[response.n_endangered_ends++] =
            measure_retention(lag->service, key, &overtakings);
        response.overtakings[response.n_overtakings++] =
            (ProtobufCBinaryData){overtakings.size, overtakings.data};
    }
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    free(response.high_watermarks);
    free(response.start_offsets);
    while (response.n_skips > 0)
        free(response.skips[--response.n_skips].data);
    free(response.skips);
    while (response.n_overtakings > 0)
        free(response.overtakings[--response.n_overtakings].data);
    free(response.overtakings);
    free(response.endangered_ends);
    free(response.origins);
    free(response.are_initial);
    flotilla__watermarks_request__free_unpacked(m, NULL);
}

/* ---- series ---- */

/* Combines the leader's report with the earlier ones, so that the origin outlasts elections and reconnects.
 */
static struct fetch_origin origin_of(const struct lag_series *series)
{
    const struct fetch_origin *reported = &series->watermark->origin;
    return (struct fetch_origin){min_i64(series->origin.offset, reported->offset),
                                 series->origin.is_initial || reported->is_initial};
}

static int64_t initial_offset_of(const struct lag_series *series)
{
    struct fetch_origin origin = origin_of(series);
    return origin.is_initial ? origin.offset : -1;
}

/* Returns false if the name is too long. Encoding the colon keeps a real group out of the series of
 * stream_readers_each_position. */
static bool encode_group(const char *name, char label[GROUP_LABEL_SIZE])
{
    static const char prefix[] = "readers:", encoded[] = "readers%3A";
    if (strncmp(name, prefix, strlen(prefix)) != 0)
        return metrics_encode_label(name, label, GROUP_LABEL_SIZE);
    return metrics_encode_label(name + strlen(prefix), stpcpy(label, encoded),
                                GROUP_LABEL_SIZE - strlen(encoded));
}

static size_t format_labels(char labels[LABELS_SIZE], const char *encoded_group, const char *topic,
                            uint32_t partition)
{
    return (size_t)snprintf(labels, LABELS_SIZE, "group=\"%s\",topic=\"%s\",partition=\"%" PRIu32 "\"",
                            encoded_group, topic, partition);
}

static int64_t next_offset_of(const struct lag_series *series)
{
    return series->committed >= 0 ? series->committed : initial_offset_of(series);
}

static int64_t lag_of(const struct lag_series *series)
{
    return lag_offsets(&series->watermark->skips, next_offset_of(series), series->watermark->start,
                       series->watermark->end);
}

static double read_lag(void *series)
{
    return lag_of(series) >= 0 ? (double)lag_of(series) : NAN;
}

static double read_missed(void *series)
{
    return (double)((const struct lag_series *)series)->retention.missed;
}

static double read_omitted(void *data)
{
    return (double)((const struct consumer_lag *)data)->omitted_groups;
}

/* The state of one refresh. */
struct walk {
    struct consumer_lag *lag;
    unsigned budget;         /* Number of series that may still be visited. */
    size_t position_budget;  /* For group_each_position. */
    unsigned probe_budget;   /* For retention_watch_update. */
    bool is_stored;          /* False for stream readers, which have no committed offsets. */
    bool is_truncated;       /* True if positions of the current group were omitted. */
    struct lag_series *last; /* The current group's last series, or NULL. */
    const char *name;
    char group[GROUP_LABEL_SIZE];
    struct dropped_topics dropped;
};

/* A share group has no creator, but its queues have an owner. */
static uint64_t owner_of(const struct walk *walk, const struct group_position *position)
{
    const struct service *s = walk->lag->service;
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(s), position->queue_id);
    return q != NULL ? user_tag(limit_account_of(s->env, q->user)) : group_creator(s, walk->name);
}

/* Returns true if a share group has settled a record since the last call. One slow record can hold the start
 * offset, so a falling lag counts too. */
static bool note_unsettled(struct lag_series *series)
{
    int64_t start = series->watermark->start, unsettled = lag_of(series);
    if (unsettled < 0)
        return false;
    bool has_settled =
        series->unsettled >= 0 && (start != series->unsettled_start || unsettled < series->unsettled);
    series->unsettled_start = start;
    series->unsettled = unsettled;
    return has_settled;
}

static void watch_retention(struct walk *walk, struct lag_series *series,
                            const struct group_position *position)
{
    struct consumer_lag *lag = walk->lag;
    const struct lag_watermark *w = series->watermark;
    const struct retention_view view = {
        {w->start, &w->skips, &w->overtakings, w->reported_ms, w->received_ms},
        .is_current = w->reported_generation + 1 >= lag->generation,
        w->source,
        w->endangered_end,
        w->end};
    retention_watch_update(&series->retention, lag->service, walk->name, position, w->end >= 0 ? &view : NULL,
                           &walk->probe_budget);
    if (series->retention.missed == 0 || series->missed_metric != NULL)
        return;
    series->missed_metric = memory_zalloc(sizeof(*series->missed_metric));
    metrics_add_gauge(lag->service->metrics, series->missed_metric, "flotilla_consumer_missed_records",
                      "Records that a consumer group of this coordinator has missed, because retention or a "
                      "trim has overtaken it. The series begins with the first one.",
                      series->labels, read_missed, series);
}

static void visit_position(void *data, const struct group_position *position)
{
    struct walk *walk = data;
    struct consumer_lag *lag = walk->lag;
    if (walk->budget == 0) {
        walk->is_truncated = true;
        return;
    }
    char labels[LABELS_SIZE];
    size_t length = format_labels(labels, walk->group, position->topic->name, position->partition);
    struct lag_series *series;
    HASH_FIND(hh, lag->series, labels, length, series);
    if (series != NULL && series->generation == lag->generation)
        return;
    if (series == NULL) {
        struct fair_hold share = {0};
        uint64_t owner = owner_of(walk, position);
        if (!fair_table_take_by_tag(&share, lag->service->env, LIMIT_LAG_SERIES, owner, 1)) {
            walk->is_truncated = true;
            return;
        }
        series = memory_zalloc(sizeof(*series) + length + 1);
        series->owner = owner;
        series->share = share;
        series->committed = position->committed;
        series->unsettled = -1;
        memcpy(series->labels, labels, length);
        series->group = memory_strdup(walk->name);
        HASH_ADD(hh, lag->series, labels, length, series);
        metrics_add_gauge(lag->service->metrics, &series->metric, "flotilla_consumer_lag_records",
                          "Unread offsets of the consumer groups that this node coordinates; NaN if the "
                          "partition has no leader.",
                          labels, read_lag, series);
    }
    walk->budget--;
    const struct lag_watermark *watermark = need_watermark(lag, position);
    bool has_same_owner = series->watermark == watermark && series->member == position->owner.member;
    series->watermark = watermark;
    series->origin = has_same_owner ? origin_of(series) : FETCH_ORIGIN_NONE;
    series->member = position->owner.member;
    bool has_moved =
        position->queue_id != 0 ? note_unsettled(series) : series->committed != position->committed;
    series->committed = position->committed;
    if (position->is_subscribed)
        stalls_observe(&lag->stalls, walk->name,
                       &(struct stall_position){
                           partition_id_of(position->topic->id, position->partition), watermark->source,
                           position->queue_id != 0 ? watermark->start : next_offset_of(series),
                           watermark->end, lag_of(series), has_moved},
                       &series->stall);
    if (walk->is_stored && position->queue_id == 0)
        watch_retention(walk, series, position);
    memcpy(series->topic_id, position->topic->id, TOPIC_ID_SIZE);
    series->generation = lag->generation;
    series->previous = walk->last;
    walk->last = series;
}

/* Returns true if this node would serve the groups of a partition of OFFSETS_TOPIC. */
static bool coordinates(const struct service *s, const struct partition_meta *partition)
{
    struct partition *replica = find_led_replica(s, partition->raft_group_id);
    return view_is_loaded(s) && replica != NULL && coordinator_of(replica) != NULL;
}

static void end_group(struct walk *walk)
{
    for (struct lag_series *series = walk->last; series != NULL; series = series->previous)
        series->is_partial = walk->is_truncated;
    walk->lag->omitted_groups += walk->is_truncated;
    if (walk->is_truncated && walk->last != NULL) /* It may commit in the partitions that are omitted. */
        stalls_exclude(&walk->lag->stalls, walk->name);
}

static void visit_unless_dropped(void *data, const struct group_position *position)
{
    struct walk *walk = data;
    if (position->is_subscribed || !dropped_topics_include(&walk->dropped, position->topic->name))
        visit_position(walk, position);
}

static void visit_group(void *data, const struct group_summary *group)
{
    struct walk *walk = data;
    const struct service *s = walk->lag->service;
    if (!coordinates(s, group_partition(s, group->name)))
        return;
    walk->name = group->name;
    walk->last = NULL;
    walk->is_truncated = walk->budget == 0 || !encode_group(group->name, walk->group);
    walk->dropped = (struct dropped_topics){.service = s, .group = group};
    if (!walk->is_truncated &&
        !group_each_position(s, group, &walk->position_budget, visit_unless_dropped, walk))
        walk->is_truncated = true;
    dropped_topics_close(&walk->dropped);
    end_group(walk);
}

static void visit_reader(void *data, const char *group, const struct group_position *position)
{
    struct walk *walk = data;
    walk->name = group;
    if (metrics_encode_label(group, walk->group, sizeof walk->group))
        visit_position(walk, position);
}

/* At the limit on series, all readers count as one omitted group. */
static void visit_readers(struct walk *walk)
{
    walk->last = NULL;
    walk->is_stored = walk->is_truncated = false;
    stream_readers_each_position(walk->lag->service, visit_reader, walk);
    end_group(walk);
}

/* Deletes the series and watermarks that the current refresh has not visited. */
static void sweep(struct consumer_lag *lag)
{
    struct lag_series *series, *next_series;
    HASH_ITER (hh, lag->series, series, next_series) {
        if (series->generation == lag->generation)
            continue;
        metrics_remove(&series->metric);
        if (series->missed_metric != NULL)
            metrics_remove(series->missed_metric);
        free(series->missed_metric);
        retention_watch_close(&series->retention);
        HASH_DEL(lag->series, series);
        fair_hold_close(&series->share);
        free(series->group);
        free(series);
    }
    struct lag_watermark *w, *next_watermark;
    HASH_ITER (hh, lag->watermarks, w, next_watermark) {
        if (w->generation == lag->generation)
            continue;
        HASH_DEL(lag->watermarks, w);
        offset_set_clear(&w->skips);
        bytes_close(&w->overtakings);
        free(w);
    }
    limit_report(lag->service->env, LIMIT_LAG_SERIES, lag, HASH_COUNT(lag->series));
}

static void on_refresh(struct env_timer *timer)
{
    struct consumer_lag *lag = container_of(timer, struct consumer_lag, timer);
    const struct service *s = lag->service;
    const struct topic_meta *offsets = metadata_topic(cluster_metadata(s->cluster), OFFSETS_TOPIC);
    unsigned limit = (unsigned)limit_value(s->env, LIMIT_LAG_SERIES);
    struct walk walk = {.lag = lag,
                        .budget = limit,
                        .position_budget = 10 * (size_t)limit,
                        .probe_budget = PROBES_MAX,
                        .is_stored = true};
    lag->generation++;
    lag->omitted_groups = 0;
    lag->coordinators = 0;
    for (uint32_t i = 0; offsets != NULL && i < offsets->partition_count; i++)
        lag->coordinators += coordinates(s, &offsets->partitions[i]);
    group_each_local(s, visit_group, &walk);
    visit_readers(&walk);
    sweep(lag);
    stalls_evaluate(&lag->stalls);
    if (lag->omitted_groups > 0)
        limit_reached(s->env, LIMIT_LAG_SERIES);
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++)
        query(lag, cluster_peer_at(s->cluster, i).id);
    env_timer_start(s->env, &lag->timer, CONSUMER_LAG_REFRESH_MS * NS_PER_MS, on_refresh);
}

void consumer_lag_start(struct consumer_lag *lag, struct service *s, struct rpc *rpc,
                        const struct alert_table *alerts)
{
    lag->service = s;
    lag->rpc = rpc;
    limit_configure(
        s->env, LIMIT_LAG_SERIES,
        min_u64(max_u64(s->config->memory_bytes / MEMORY_PER_SERIES, FEWEST_SERIES), MOST_SERIES));
    stalls_start(&lag->stalls, s, alerts);
    rpc_set_request_handler(rpc, RPC_REQUEST_WATERMARKS, on_request, lag);
    metrics_add_gauge(s->metrics, &lag->omitted_metric, "flotilla_consumer_lag_omitted_groups",
                      "Consumer groups whose lag is not fully exported because of the limit lag_series.", "",
                      read_omitted, lag);
    env_timer_start(s->env, &lag->timer, CONSUMER_LAG_REFRESH_MS * NS_PER_MS, on_refresh);
}

void consumer_lag_stop(struct consumer_lag *lag)
{
    if (lag->service == NULL)
        return;
    env_timer_stop(lag->service->env, &lag->timer);
    rpc_set_request_handler(lag->rpc, RPC_REQUEST_WATERMARKS, NULL, NULL);
    metrics_remove(&lag->omitted_metric);
    stalls_stop(&lag->stalls);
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

void consumer_lag_each_at_risk(const struct consumer_lag *lag,
                               void (*each)(void *data, const char *group, int64_t missed,
                                            int64_t endangered),
                               void *data)
{
    for (const struct lag_series *s = lag->series; s != NULL; s = s->hh.next)
        if (s->retention.is_overtaken || s->retention.endangered > 0)
            each(data, s->group, s->retention.is_overtaken ? s->retention.missed : 0,
                 s->retention.endangered);
}

static const struct lag_series *find_series(const struct monitor *m, const char *group, const char *topic,
                                            uint32_t partition)
{
    const struct consumer_lag *lag = monitor_consumer_lag(m);
    char encoded[GROUP_LABEL_SIZE], labels[LABELS_SIZE];
    if (lag == NULL || !encode_group(group, encoded))
        return NULL;
    size_t length = format_labels(labels, encoded, topic, partition);
    struct lag_series *series;
    HASH_FIND(hh, lag->series, labels, length, series);
    return series;
}

int64_t consumer_lag_initial_offset(const struct monitor *m, const char *group, const char *topic,
                                    uint32_t partition)
{
    const struct lag_series *series = find_series(m, group, topic, partition);
    return series != NULL ? initial_offset_of(series) : -1;
}

int64_t consumer_lag_pass_skip(const struct monitor *m, const char *group, const struct topic_meta *topic,
                               uint32_t partition, int64_t offset)
{
    const struct lag_series *series = find_series(m, group, topic->name, partition);
    if (series == NULL || memcmp(series->topic_id, topic->id, TOPIC_ID_SIZE) != 0)
        return offset;
    return offset_set_skip(&series->watermark->skips, offset);
}

void consumer_lag_each_partition(const struct consumer_lag *lag,
                                 void (*each)(void *data, const struct partition_lag *p), void *data)
{
    for (const struct lag_series *s = lag->series; s != NULL; s = s->hh.next) {
        int64_t committed = s->watermark->key.queue_id != 0 ? s->watermark->start : s->committed;
        committed -= (int64_t)offset_set_count(&s->watermark->skips, 0, committed);
        each(data, &(struct partition_lag){s->group, s->topic_id, committed, s->is_partial ? -1 : lag_of(s),
                                           s->owner});
    }
}
