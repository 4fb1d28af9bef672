/* Keeps the topic __events in agreement with the alert table and the log of events; see event_writer.h. */
#include "node/monitor/event_writer.h"
#include "node/base/assert.h"
#include "node/base/id_map.h"
#include "node/env/sabotage.h"
#include "node/partition/lost_offsets.h"
#include "node/partition/partition.h"
#include "node/service/timestamps.h"
#include "proto/batch.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum { CHUNK_BYTES = 64 * 1024 }; /* Limit on one read or append, which the event loop parses or encodes. */
enum { PATCH_WAIT_MS = 10000 };
enum { LAST_VERSION_MS = 1500 }; /* The last version of an event arrives within this time. */
enum { CATCH_UP_MS = 2500 }; /* After a stall or an election, the log may lack last versions for this long. */
enum { REMEMBERED_IDS = 64 * EVENTS_KEPT };

#define STATE_FIRING   "firing"
#define STATE_RESOLVED "resolved"

/* An alert whose last event has the state firing. */
struct open_event {
    json_t *event;
    UT_hash_handle hh;
    char key[];
};

struct event_writer {
    struct service *service;
    const struct alert_table *alerts;
    const struct event_log *log;
    bool may_resolve, is_stopped;
    bool is_busy; /* True while a read or an append is in flight. */
    uint64_t term;
    uint64_t updated_ms;
    uint64_t disrupted_ms; /* The last stall or election. */
    int64_t next_offset;
    int64_t trusted_offset;  /* 0, except under SABOTAGE_EVENT_REWRITTEN. */
    uint64_t skip_ms;        /* When to skip the hole at next_offset, or 0 if there is none. */
    struct open_event *open; /* Hash table: the result of the events before next_offset. */
    struct id_map ids;       /* Of the other events before next_offset. The values are unused. */
    /* An event that was final before this timestamp may have been in the records that retention has deleted.
     */
    int64_t deleted_until_ms;
    struct fetch_req fetch;
    struct env_timer pause;
    struct produce_req produce;
    uint64_t appending, written;
    struct metric written_metric;
};

static void advance(struct event_writer *w);

/* ---- reading ---- */

static struct open_event *find_open(const struct event_writer *w, const void *key, size_t size)
{
    struct open_event *open;
    HASH_FIND(hh, w->open, key, size, open);
    return open;
}

static void remove_open(struct event_writer *w, struct open_event *open)
{
    HASH_DEL(w->open, open);
    json_decref(open->event);
    free(open);
}

static void restart_at(struct event_writer *w, int64_t offset)
{
    while (w->open != NULL)
        remove_open(w, w->open);
    id_map_close(&w->ids);
    w->ids = (struct id_map){0};
    w->deleted_until_ms = offset > 0 ? cluster_wall_ms(w->service->cluster) : 0;
    w->next_offset = offset;
    w->skip_ms = 0;
}

static void apply_record(struct event_writer *w, const struct record *r)
{
    if (r->key == NULL)
        return;
    json_t *event = json_loadb((const char *)r->value, r->value_size, 0, NULL);
    const char *state = json_string_value(json_object_get(event, "state"));
    const char *id = json_string_value(json_object_get(event, "id"));
    if (id != NULL && r->offset >= w->trusted_offset)
        id_map_set(&w->ids, strtoull(id, NULL, 16), w);
    w->deleted_until_ms = min_i64(w->deleted_until_ms, r->timestamp_ms);
    struct open_event *open = find_open(w, r->key, r->key_size);
    if (open != NULL)
        remove_open(w, open);
    if (state != NULL && strcmp(state, STATE_FIRING) == 0) {
        open = memory_zalloc(sizeof(*open) + r->key_size + 1);
        open->event = json_incref(event);
        memcpy(open->key, r->key, r->key_size);
        HASH_ADD(hh, w->open, key, r->key_size, open);
    }
    json_decref(event);
}

static void apply_batches(struct event_writer *w, struct slice batches)
{
    struct batch_header header;
    for (size_t at = 0;
         batch_header_decode(batches.data + at, batches.size - at, batches.size - at, &header) == 0;
         at += header.size) {
        struct batch_reader reader;
        struct record record;
        if (batch_reader_init(&reader, batches.data + at, header.size, BATCH_MAX_SIZE) != 0)
            continue;
        while (batch_reader_next(&reader, &record) == 1)
            apply_record(w, &record);
        batch_reader_close(&reader);
    }
}

static void on_pause_ended(struct env_timer *timer)
{
    advance(container_of(timer, struct event_writer, pause));
}

static void on_read(struct fetch_req *req, int status)
{
    struct event_writer *w = container_of(req, struct event_writer, fetch);
    w->is_busy = false;
    if (status != 0)
        return;
    for (unsigned i = 0; i < req->read.n; i++) {
        apply_batches(w, req->read.slices[i]);
        slice_unref(&req->read.slices[i]);
    }
    if (req->read.next_offset > w->next_offset) {
        w->next_offset = req->read.next_offset;
        /* A read from a cache completes in the same loop iteration, so a timer lets other work run. */
        if (!w->is_stopped)
            env_timer_start(w->service->env, &w->pause, NS_PER_MS, on_pause_ended);
    }
}

/* ---- writing ---- */

static struct record_header header_from(const json_t *event, const char *name)
{
    const json_t *value = json_object_get(event, name);
    return (struct record_header){name, strlen(name), (const unsigned char *)json_string_value(value),
                                  json_string_length(value)};
}

/* Takes over `event`. */
static void add_record(const struct service *s, struct batch_builder *batch, const char *key, json_t *event)
{
    static const unsigned char content_type[] = "application/json";
    static const char *const repeated[] = {"state", "code", "severity", "type"};
    struct record_header headers[sizeof(repeated) / sizeof(repeated[0]) + 1];
    size_t count = 0;
    for (size_t i = 0; i < sizeof(repeated) / sizeof(repeated[0]); i++)
        if (json_object_get(event, repeated[i]) != NULL)
            headers[count++] = header_from(event, repeated[i]);
    headers[count++] = (struct record_header){HEADER_CONTENT_TYPE, strlen(HEADER_CONTENT_TYPE), content_type,
                                              sizeof(content_type) - 1};
    json_object_set_new(event, "cluster", json_string(s->config->cluster_id));
    char *text = json_dumps(event, JSON_COMPACT);
    ASSERT(text != NULL);
    batch_builder_add(batch, cluster_wall_ms(s->cluster), key, strlen(key), text, strlen(text), headers,
                      count);
    free(text);
    json_decref(event);
}

/* Takes over `alert`. */
static void add_event(const struct service *s, struct batch_builder *batch, const char *key,
                      const char *state, json_t *alert)
{
    json_t *event = json_pack("{ss ss sI}", "type", "alert", "state", state, "time_ms",
                              (json_int_t)cluster_wall_ms(s->cluster));
    json_object_update_missing_new(event, alert);
    add_record(s, batch, key, event);
}

/* The log never gets an event back that it has dropped, so only the ids of its events matter. */
static void forget_old_ids(struct event_writer *w)
{
    struct id_map kept = {0};
    for (size_t i = 0; i < w->log->count; i++)
        id_map_set(&kept, w->log->entries[i].event->id, id_map_find(&w->ids, w->log->entries[i].event->id));
    id_map_close(&w->ids);
    w->ids = kept;
}

static void add_final_events(struct event_writer *w, struct batch_builder *batch)
{
    const struct service *s = w->service;
    const int64_t now_ms = cluster_time_ms(s->cluster);
    if (env_now_ms(s->env) - w->disrupted_ms < CATCH_UP_MS)
        return;
    if (w->may_resolve && w->ids.count > REMEMBERED_IDS)
        forget_old_ids(w);
    for (size_t i = 0; i < w->log->count && batch_builder_size(batch) < CHUNK_BYTES; i++) {
        const cluster_event *e = w->log->entries[i].event;
        if (e->type == EVENT_TYPE(ALERT) || now_ms < e->final_ms + LAST_VERSION_MS ||
            id_map_find(&w->ids, e->id) != NULL || service_timestamp_of(s, e->final_ms) < w->deleted_until_ms)
            continue;
        json_t *event = event_to_json(e);
        json_object_set_new(event, "time_ms", json_integer(service_timestamp_of(s, e->time_ms)));
        add_record(s, batch, json_string_value(json_object_get(event, "id")), event);
    }
}

/* The tables of two nodes change at slightly different times. A pending or recovering alert therefore causes
 * no event, which could contradict the previous leader's. */
static void add_differences(const struct event_writer *w, struct batch_builder *batch)
{
    for (const struct alert_entry *e = w->alerts->entries;
         e != NULL && batch_builder_size(batch) < CHUNK_BYTES; e = e->hh.next)
        if (e->state == ALERT_FIRING && find_open(w, e->key, strlen(e->key)) == NULL)
            add_event(w->service, batch, e->key, STATE_FIRING, alert_to_json(&e->alert));
    for (const struct open_event *open = w->open; open != NULL && batch_builder_size(batch) < CHUNK_BYTES;
         open = open->hh.next) {
        const struct alert_entry *e = alert_table_find(w->alerts, open->key);
        if (w->may_resolve && (e == NULL || e->state == ALERT_INACTIVE))
            add_event(w->service, batch, open->key, STATE_RESOLVED, json_incref(open->event));
    }
}

static void on_appended(struct produce_req *req, int status)
{
    struct event_writer *w = container_of(req, struct event_writer, produce);
    w->is_busy = false;
    w->written += status == 0 ? w->appending : 0;
}

static void append_differences(struct event_writer *w, struct partition *p)
{
    static const struct batch_options options = {
        .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_builder builder;
    struct bytes bytes;
    batch_builder_init(&builder);
    bytes_init(&bytes);
    add_differences(w, &builder);
    add_final_events(w, &builder);
    if (builder.count > 0 && batch_builder_finish(&builder, &options, &bytes) == 0) {
        struct slice batch = slice_copy(bytes.data, bytes.size);
        w->is_busy = true;
        w->appending = (uint64_t)builder.count;
        w->produce = (struct produce_req){0};
        partition_produce(p, &w->produce, &batch, ACKS_ALL, on_appended);
        slice_unref(&batch);
    }
    bytes_close(&bytes);
    batch_builder_close(&builder);
}

/* ---- life cycle ---- */

/* Returns the topic's partition if this node is its ready leader, and otherwise NULL. */
static struct partition *led_partition(const struct service *s)
{
    uint32_t leader_id;
    int32_t epoch;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(s->cluster), EVENTS_TOPIC);
    if (topic == NULL || !topic_holds_events(topic))
        return NULL;
    struct partition *p = broker_partition(s->broker, topic->partitions[0].raft_group_id);
    return p != NULL && partition_check_leader(p, &leader_id, &epoch) == 0 ? p : NULL;
}

/* Returns false while a hole at the next offset may soon be patched. A lasting one is skipped, which can
 * repeat an event, because it must not keep the alert about it from being written. */
static bool pass_hole(struct event_writer *w, struct partition *p)
{
    const struct offset_run hole = partition_hole_from(p, w->next_offset);
    const uint64_t now_ms = env_now_ms(w->service->env);

    if (hole.first <= w->next_offset && hole.end > w->next_offset) {
        if (w->skip_ms == 0)
            w->skip_ms = now_ms + PATCH_WAIT_MS;
        if (now_ms < w->skip_ms)
            return false;
        w->next_offset = hole.end;
    }
    w->skip_ms = 0;
    return true;
}

static void advance(struct event_writer *w)
{
    struct partition *p = w->is_busy ? NULL : led_partition(w->service);
    if (p == NULL)
        return;
    /* The recovery from a lost majority can replace committed records, so each term starts over. */
    uint64_t term = raft_group_term(partition_group(p));
    if (term != w->term || w->next_offset < partition_start_offset(p))
        restart_at(w, env_sabotaged(w->service->env, SABOTAGE_EVENTS_UNREAD) ? partition_high_watermark(p)
                                                                             : partition_start_offset(p));
    if (term != w->term && env_sabotaged(w->service->env, SABOTAGE_EVENT_REWRITTEN))
        w->trusted_offset = partition_high_watermark(p);
    const uint64_t now_ms = env_now_ms(w->service->env);
    if (term != w->term || now_ms - w->updated_ms > LAST_VERSION_MS)
        w->disrupted_ms = now_ms;
    w->updated_ms = now_ms;
    w->term = term;
    if (!pass_hole(w, p))
        return;

    if (w->next_offset < partition_high_watermark(p)) {
        w->is_busy = true;
        w->fetch = (struct fetch_req){0};
        partition_fetch(p, &w->fetch, w->next_offset, CHUNK_BYTES, NULL, on_read);
    } else if (w->next_offset == partition_end_offset(p)) {
        append_differences(w, p);
    }
}

struct event_writer *event_writer_create(struct service *s, const struct alert_table *alerts,
                                         const struct event_log *log)
{
    struct event_writer *w = memory_zalloc(sizeof(*w));
    w->service = s;
    w->alerts = alerts;
    w->log = log;
    metrics_add_counter(s->metrics, &w->written_metric, "flotilla_alert_events_total",
                        "Events that this node has written to the topic __events.", "", &w->written);
    return w;
}

void event_writer_update(struct event_writer *w, bool is_complete)
{
    w->may_resolve = is_complete;
    advance(w);
}

void event_writer_stop(struct event_writer *w)
{
    w->is_stopped = true;
    env_timer_stop(w->service->env, &w->pause);
}

void event_writer_destroy(struct event_writer *w)
{
    ASSERT(!w->is_busy);
    restart_at(w, 0);
    metrics_remove(&w->written_metric);
    free(w);
}
