/* Requests traces and checks their results; see tracer.h. */
#include "tests/sim/compaction/tracer.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum { PAUSE_MAX_MS = 200, TRACE_MS = 300, CALL_MS = 600, DRAWS = 8 };

static bool must_be_stored(const struct key_history *h, const struct keyed_record *r)
{
    if (r->is_aborted || r->value_size < 0 || r->offset < h->deleted_offset)
        return false;
    for (uint32_t i = 0; i < h->count; i++)
        if (h->records[i]->key == r->key && (h->records[i]->offset < 0 || h->records[i]->offset > r->offset))
            return false;
    return true;
}

/* A trace does not confirm leadership, so a node that is behind may omit the record. */
static bool is_everywhere(const struct compacted_replicas *replicas, const struct keyed_record *r)
{
    CLUSTER_FOR_EACH_NODE (core, replicas->cluster) {
        const struct node *n = core->node;
        if (n == NULL || core->stopped || n->cluster == NULL)
            continue;
        const struct partition *p = broker_partition(n->broker, replicas->raft_group_id);
        if (metadata_topic(cluster_metadata(n->cluster), COMPACTED_TOPIC) == NULL ||
            (p != NULL && partition_high_watermark(p) <= r->offset))
            return false;
    }
    return true;
}

static void check(struct key_tracer *t, json_t *result)
{
    json_t *messages = json_object_get(result, "messages");
    bool is_complete = json_is_true(json_object_get(result, "complete"));
    const struct keyed_record *r = t->record;
    struct history *h = t->history->history;
    counters_add(h->counters, "traces_incomplete", !is_complete);
    if (json_array_size(messages) == 0) {
        /* A restore may have aborted a record that is in doubt, which compaction then removes. */
        if (is_complete && t->was_everywhere && !r->is_in_doubt && must_be_stored(t->history, r))
            history_fail(h, "a complete trace lacks offset %" PRId64 " of " COMPACTED_TOPIC, r->offset);
        return;
    }
    const char *name = "", *transaction = "";
    json_int_t offset = -1;
    json_unpack(json_array_get(messages, 0), "{ss sI s?s}", "name", &name, "offset", &offset, "transaction",
                &transaction);
    bool is_aborted = strcmp(transaction, "aborted") == 0;
    counters_add(h->counters, is_aborted ? "traces_of_aborted_records" : "traces_of_records", 1);
    if (json_array_size(messages) > 1 || strcmp(name, COMPACTED_TOPIC) != 0 || offset != r->offset)
        history_fail(h, "the trace of offset %" PRId64 " of " COMPACTED_TOPIC " has another record",
                     r->offset);
    else if (strcmp(transaction, "pending") != 0 && !r->is_in_doubt &&
             (r->is_undecided || is_aborted != r->is_aborted))
        history_fail(h, "a trace wrongly reports offset %" PRId64 " as \"%s\"", r->offset, transaction);
}

static void on_traced(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct key_tracer *t = data;
    (void)maybe_applied;
    if (status == 0) {
        json_t *result = json_loadb((const char *)header, size, 0, NULL);
        if (result == NULL)
            history_fail(t->history->history, "the result of a trace is not JSON");
        check(t, result);
        json_decref(result);
    }
    t->record = NULL;
}

/* Most records are superseded soon, so those that must be found are preferred. */
static const struct keyed_record *draw_record(struct sim *sim, const struct key_history *h)
{
    const struct keyed_record *r;
    uint64_t draws = 1 + sim_random(sim, DRAWS);
    do
        r = h->records[sim_random(sim, h->acknowledged)];
    while (--draws > 0 && !must_be_stored(h, r));
    return r;
}

void key_tracer_step(struct key_tracer *t)
{
    struct sim *sim = t->replicas->cluster->sim;
    char id[9];
    if (t->is_stopped || t->record != NULL || t->history->acknowledged == 0 || sim_now_ns(sim) < t->due_ns)
        return;
    t->due_ns = sim_now_ns(sim) + sim_random(sim, PAUSE_MAX_MS) * NS_PER_MS;
    t->record = draw_record(sim, t->history);
    if (t->record->offset < 0) { /* A restore has aborted it. */
        t->record = NULL;
        return;
    }
    t->was_everywhere = is_everywhere(t->replicas, t->record);
    snprintf(id, sizeof(id), "%08" PRIx32, t->record->number);
    json_t *arguments = json_pack("{ss sb si}", "id", id, "hex", true, "timeout_ms", TRACE_MS);
    client_call_operation(t->workload->admin, "getTrace", arguments, CALL_MS, on_traced, t);
}
