/* Reads the topic __events from its leader; see alert_events.h. */
#include "tests/sim/checkers/alert_events.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include <inttypes.h>

static void on_created(struct cluster_op *op)
{
    struct alert_events *e = container_of(op, struct alert_events, creation);
    e->is_busy = false;
    e->is_created = op->status == 0;
}

bool alert_events_set_up(struct alert_events *e)
{
    struct sim_node *n = cluster_controller_node(e->cluster);
    if (e->firing == NULL) {
        e->firing = json_object();
        e->ids = json_object();
    }
    if (!e->is_created && !e->is_busy && n != NULL) {
        e->is_busy = true;
        cluster_create_internal_topic(n->node->cluster, &e->creation, EVENTS_TOPIC, 1, on_created);
    }
    return e->is_created;
}

static struct partition *led_partition(const struct sim_node *n)
{
    const struct topic_meta *topic =
        cluster_node_is_up(n) ? metadata_topic(cluster_metadata(n->node->cluster), EVENTS_TOPIC) : NULL;
    struct partition *p =
        topic != NULL ? broker_partition(n->node->broker, topic->partitions[0].raft_group_id) : NULL;
    return p != NULL && raft_group_is_ready_leader(partition_group(p)) ? p : NULL;
}

struct sim_node *alert_events_writer(const struct alert_events *e)
{
    CLUSTER_FOR_EACH_NODE (n, e->cluster)
        if (led_partition(n) != NULL)
            return n;
    return NULL;
}

static void check_other_event(struct alert_events *e, const struct record *r, const json_t *event)
{
    const char *id = json_string_value(json_object_get(event, "id"));
    if (json_object_get(e->ids, id) != NULL)
        history_fail(e->history, "the event %s appears again at offset %" PRId64, id, r->offset);
    if (strcmp(json_string_value(json_object_get(event, "severity")), "error") == 0)
        history_fail(e->history, "the event %s is an error, which only an alert may be", id);
    json_object_set_new(e->ids, id, json_true());
}

static void check_event(struct alert_events *e, const struct record *r)
{
    const char *key = (const char *)r->key, *state = "", *code = "";
    int node_id = 0;
    json_t *event = json_loadb((const char *)r->value, r->value_size, 0, NULL);
    if (json_object_get(event, "id") != NULL) {
        check_other_event(e, r, event);
        json_decref(event);
        return;
    }
    bool was_firing = json_object_deln(e->firing, key, r->key_size) == 0;
    if (json_unpack(event, "{ss ss s?i}", "state", &state, "code", &code, "node", &node_id) != 0 ||
        strcmp(state, was_firing ? "resolved" : "firing") != 0)
        history_fail(e->history,
                     "the event of %.*s at offset %" PRId64 " has the state \"%s\", which is no change",
                     (int)r->key_size, key, r->offset, state);
    if (!was_firing)
        json_object_setn_new(e->firing, key, r->key_size, json_true());
    if (node_id > CLUSTER_MAX_HOSTS)
        history_fail(e->history, "the event of %.*s names the core %d instead of its host", (int)r->key_size,
                     key, node_id);
    else if (strcmp(code, "node_down") == 0)
        e->down_nodes ^= 1u << (node_id - 1);
    counters_add(e->history->counters, "alert_events_checked", 1);
    json_decref(event);
}

static void on_read(struct fetch_req *req, int status)
{
    struct alert_events *e = container_of(req, struct alert_events, fetch);
    struct batch_reader reader;
    struct record record;
    e->is_busy = false;
    if (status != 0 || req->read.n == 0)
        return;
    struct slice *batch = &req->read.slices[0];
    if (batch_reader_init(&reader, batch->data, batch->size, BATCH_MAX_SIZE) != 0) {
        history_fail(e->history, "the batch of events at offset %" PRId64 " is invalid", e->next_offset);
        return;
    }
    while (batch_reader_next(&reader, &record) == 1)
        check_event(e, &record);
    e->next_offset = req->read.next_offset;
    batch_reader_close(&reader);
    slice_unref(batch);
}

bool alert_events_are_current(struct alert_events *e)
{
    enum { ONE_BATCH = 1 };
    const struct sim_node *writer = alert_events_writer(e);
    uint32_t down_nodes = 0;
    if (writer == NULL || e->is_busy)
        return false;
    if (e->next_offset < partition_high_watermark(led_partition(writer))) {
        e->is_busy = true;
        e->fetch = (struct fetch_req){0};
        partition_fetch(led_partition(writer), &e->fetch, e->next_offset, ONE_BATCH, NULL, on_read);
        return false;
    }
    for (unsigned i = 0; i < e->cluster->count; i++)
        if (!cluster_node_is_up(&e->cluster->nodes[i]))
            down_nodes |= cluster_node_bit(&e->cluster->nodes[i]);
    return e->down_nodes == down_nodes;
}
