/* Finds stalled consumer groups; see stalls.h. */
#include "node/monitor/stalls.h"
#include "node/cluster/cluster.h"
#include "node/monitor/alert_table.h"
#include "node/rpc/rpc.h"
#include "node/service/groups/lag.h"
#include "proto/error.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    FIRST_PROBE_MS = 30000, /* A group that commits more often costs no read. */
    PROBE_INTERVAL_MS = 10000,
    PROBE_TIMEOUT_MS = 1000,
    PROBES_MAX = 16,
    PROBE_BYTES_MAX = 64,
};

/* A position that waits for a commit. Its times are those of its watch. */
struct suspect {
    struct stall_position position;
    uint64_t waiting_since_ms, deadline_ms;
};

/* A group with members. Its times are those of env_now_ms. */
struct stall {
    /* The findings of the current refresh. */
    bool is_observed, has_stalled_position;
    struct suspect first; /* The most overdue one that needs a probe. Its lag is 0 if there is none. */

    bool is_stalled;
    bool is_inherited; /* True in the first refresh, if the previous coordinator had raised the alert. */
    uint64_t moved_ms; /* The last refresh that found a commit in any partition. */
    int64_t producer_id;

    struct probe *probe; /* In flight, or NULL. */
    uint64_t next_probe_ms;
    struct suspect probed;
    enum { FOUND_NOTHING_YET, FOUND_RECORD, FOUND_NO_RECORD } finding; /* It lasts until the next refresh. */

    UT_hash_handle hh;
    char name[];
};

/* ---- probes ---- */

struct probe {
    struct stall *stall;   /* NULL if the result is no longer needed, or if a peer needs it. */
    struct rpc_call *call; /* The peer's request, or NULL. */
    struct rpc_request request;
    struct session session;
    struct lag_call lag;
};

static void abandon_probe(struct stall *g)
{
    if (g->probe != NULL)
        g->probe->stall = NULL;
    g->probe = NULL;
}

static void apply_result(struct stall *g, const Flotilla__Monitor__ProbeResponse *result, uint64_t now_ms)
{
    g->finding = result->has_record ? FOUND_RECORD : FOUND_NO_RECORD;
    g->producer_id = result->blocking_producer_id;
    if (!result->has_record)
        g->next_probe_ms = now_ms; /* Another partition may have one. */
}

/* `result` is NULL if the probe was inconclusive. */
static void finish_probe(struct probe *p, const Flotilla__Monitor__ProbeResponse *result)
{
    if (p->call != NULL)
        rpc_respond(p->call, result != NULL ? 0 : ERR_LEADER_NOT_AVAILABLE,
                    result != NULL ? &(struct rpc_body){.header = &result->base} : NULL);
    if (p->stall != NULL && result != NULL)
        apply_result(p->stall, result, env_now_ms(p->session.service->env));
    if (p->stall != NULL)
        p->stall->probe = NULL;
    free(p);
}

static void on_measured(struct lag_call *lag, int status)
{
    Flotilla__Monitor__ProbeResponse result = FLOTILLA__MONITOR__PROBE_RESPONSE__INIT;
    result.has_record = lag->has_record;
    result.blocking_producer_id = lag->blocking_producer_id;
    bool is_known = status == 0 && (lag->has_record || lag->lag_ms == 0);
    finish_probe(container_of(lag, struct probe, lag), is_known ? &result : NULL);
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    Flotilla__Monitor__ProbeResponse *result =
        status == 0 ? flotilla__monitor__probe_response__unpack(NULL, response->header_size, response->header)
                    : NULL;
    finish_probe(container_of(req, struct probe, request), result);
    if (result != NULL)
        flotilla__monitor__probe_response__free_unpacked(result, NULL);
}

static struct probe *create_probe(struct service *s)
{
    struct probe *p = memory_zalloc(sizeof(*p));
    session_init_internal(&p->session, &s->sessions);
    return p;
}

static void measure(struct probe *p, struct partition_id id, int64_t offset)
{
    p->lag = (struct lag_call){.committed_offset = offset, .may_read = true};
    partition_call_init(&p->lag.partition, id);
    p->lag.partition.may_wait = false;
    service_measure_lag(&p->session, &p->lag, on_measured);
}

void stalls_serve_probe(struct stalls *all, struct rpc_call *call, const struct rpc_received *request)
{
    const struct slice payload = request->payload;
    Flotilla__Monitor__ProbeRequest *m =
        payload.size <= PROBE_BYTES_MAX
            ? flotilla__monitor__probe_request__unpack(NULL, payload.size, payload.data)
            : NULL;
    if (m != NULL && m->topic_id.len == PARTITION_ID_TOPIC_SIZE) {
        struct probe *p = create_probe(all->service);
        p->call = call;
        measure(p, partition_id_of(m->topic_id.data, m->partition), m->offset);
    } else {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    }
    if (m != NULL)
        flotilla__monitor__probe_request__free_unpacked(m, NULL);
}

static void start_probe(struct service *s, struct stall *g)
{
    struct probe *p = g->probe = create_probe(s);
    p->stall = g;
    g->probed = g->first;
    const struct stall_position *at = &g->probed.position;
    g->next_probe_ms = env_now_ms(s->env) + PROBE_INTERVAL_MS;
    if (at->leader_id == cluster_self(s->cluster)) {
        measure(p, at->id, at->next_offset);
        return;
    }
    Flotilla__Monitor__ProbeRequest m = FLOTILLA__MONITOR__PROBE_REQUEST__INIT;
    unsigned char packed[PROBE_BYTES_MAX];
    m.topic_id = (ProtobufCBinaryData){PARTITION_ID_TOPIC_SIZE, g->probed.position.id.topic};
    m.partition = at->id.index;
    m.offset = at->next_offset;
    struct slice payload = slice_copy(packed, flotilla__monitor__probe_request__pack(&m, packed));
    if (rpc_request_send(s->rpc, &p->request, at->leader_id, RPC_REQUEST_WATERMARKS,
                         &(struct rpc_body){.payload = &payload, .payload_count = 1}, PROBE_TIMEOUT_MS,
                         on_response) != 0)
        finish_probe(p, NULL);
}

/* ---- groups ---- */

static struct stall *find_or_add(struct stalls *all, const char *name)
{
    struct stall *g;
    HASH_FIND_STR(all->groups, name, g);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof(*g) + strlen(name) + 1);
    memcpy(g->name, name, strlen(name));
    HASH_ADD_KEYPTR(hh, all->groups, g->name, strlen(name), g);
    g->producer_id = -1;
    /* After an election, the alert of the previous coordinator continues. */
    char key[ALERT_KEY_SIZE];
    alert_table_key(&(struct alert_condition){"group_stalled", .name = name}, key);
    g->is_inherited = alert_is_shown(alert_table_find(all->alerts, key));
    return g;
}

static void remove_group(struct stalls *all, struct stall *g)
{
    abandon_probe(g);
    HASH_DEL(all->groups, g);
    free(g);
}

/* A finding is void if the position has moved since the start of the probe. */
static void apply_finding(const struct stall *g, const struct stall_position *position, struct stall_watch *w,
                          uint64_t now_ms)
{
    const struct stall_position *probed = &g->probed.position;
    if (w->waiting_since_ms != g->probed.waiting_since_ms || position->id.index != probed->id.index ||
        memcmp(position->id.topic, probed->id.topic, PARTITION_ID_TOPIC_SIZE) != 0)
        return;
    if (g->finding == FOUND_NO_RECORD)
        w->empty_end = probed->end_offset;
    else if (g->finding == FOUND_RECORD &&
             w->due_ms == 0) /* The record may be new, even if the lag is old. */
        w->due_ms = now_ms + w->patience_ms - FIRST_PROBE_MS;
}

/* A slow member works through a large batch of one partition at a time. While the group commits in other
 * partitions, a position therefore gets the longest patience. */
static bool is_overdue(const struct stall *g, const struct stall_watch *w, uint64_t now_ms)
{
    bool is_group_idle = now_ms - g->moved_ms >= w->patience_ms || g->moved_ms <= w->waiting_since_ms;
    return w->due_ms != 0 && now_ms >= w->due_ms + (is_group_idle ? 0 : STALL_MAX_MS - w->patience_ms);
}

/* Returns true if the position has a backlog and has not moved. An unknown lag neither begins nor ends a
 * stall. */
static bool update(struct stall *g, struct stall_watch *w, const struct stall_position *position,
                   uint64_t now_ms)
{
    if (position->has_moved) {
        w->patience_ms = min_u64(max_u64(2 * (now_ms - w->waiting_since_ms), STALL_MIN_MS), STALL_MAX_MS);
        w->empty_end = 0;
        g->moved_ms = now_ms;
    }
    if (position->has_moved || position->lag == 0 || position->end_offset == w->empty_end) {
        w->waiting_since_ms = now_ms;
        w->due_ms = 0;
        w->is_stalled = false;
        return false;
    }
    w->is_stalled |= position->lag > 0 && is_overdue(g, w, now_ms);
    return position->lag > 0;
}

void stalls_observe(struct stalls *all, const char *group, const struct stall_position *position,
                    struct stall_watch *w)
{
    struct stall *g = find_or_add(all, group);
    uint64_t now_ms = env_now_ms(all->service->env);
    if (w->refresh == 0 || w->refresh != all->refreshes) /* The wait begins with the subscription. */
        *w = (struct stall_watch){
            .waiting_since_ms = now_ms, .patience_ms = STALL_MIN_MS, .is_stalled = g->is_inherited};
    w->refresh = all->refreshes + 1;
    apply_finding(g, position, w, now_ms);
    bool needs_probe = update(g, w, position, now_ms) && position->leader_id != 0 &&
                       (w->is_stalled || now_ms - w->waiting_since_ms >= FIRST_PROBE_MS);
    /* A stalled position is probed for its cause. One with a known record yields to those without. */
    uint64_t deadline_ms = w->due_ms == 0 ? w->waiting_since_ms + w->patience_ms : UINT64_MAX;
    if (w->is_stalled)
        deadline_ms = 0;
    g->is_observed = true;
    g->has_stalled_position |= w->is_stalled;
    if (needs_probe && (g->first.position.lag == 0 || deadline_ms < g->first.deadline_ms))
        g->first = (struct suspect){*position, w->waiting_since_ms, deadline_ms};
}

void stalls_exclude(struct stalls *all, const char *group)
{
    struct stall *g;
    HASH_FIND_STR(all->groups, group, g);
    if (g != NULL)
        remove_group(all, g);
}

static bool is_probe_due(const struct stall *g, uint64_t now_ms)
{
    return g->first.position.lag > 0 && g->probe == NULL && now_ms >= g->next_probe_ms;
}

void stalls_evaluate(struct stalls *all)
{
    uint64_t now_ms = env_now_ms(all->service->env);
    struct stall *g, *next, *started[PROBES_MAX];
    unsigned in_flight = 0, count = 0;
    all->refreshes++;
    for (g = all->groups; g != NULL; g = g->hh.next)
        in_flight += g->probe != NULL;
    HASH_ITER (hh, all->groups, g, next) {
        if (!g->is_observed) {
            remove_group(all, g);
            continue;
        }
        g->is_stalled = g->has_stalled_position;
        g->is_observed = g->has_stalled_position = g->is_inherited = false;
        g->finding = FOUND_NOTHING_YET;
        if (in_flight + count < PROBES_MAX && is_probe_due(g, now_ms))
            start_probe(all->service, started[count++] = g);
        g->first.position.lag = 0;
    }
    for (unsigned i = 0; i < count; i++) { /* The other groups come first next time. */
        g = started[i];
        HASH_DEL(all->groups, g);
        HASH_ADD_KEYPTR(hh, all->groups, g->name, strlen(g->name), g);
    }
}

void stalls_each(const struct stalls *all, void (*each)(void *data, const char *group, int64_t producer_id),
                 void *data)
{
    for (const struct stall *g = all->groups; g != NULL; g = g->hh.next)
        if (g->is_stalled)
            each(data, g->name, g->producer_id);
}

static double count_stalled(void *data)
{
    const struct stalls *all = data;
    unsigned count = 0;
    for (const struct stall *g = all->groups; g != NULL; g = g->hh.next)
        count += g->is_stalled;
    return count;
}

void stalls_start(struct stalls *all, struct service *s, const struct alert_table *alerts)
{
    all->service = s;
    all->alerts = alerts;
    metrics_add_gauge(
        s->metrics, &all->metric, "flotilla_consumer_stalled_groups",
        "Consumer groups of this coordinator that have members and a backlog, and commit nothing.", "",
        count_stalled, all);
}

void stalls_stop(struct stalls *all)
{
    metrics_remove(&all->metric);
    while (all->groups != NULL)
        remove_group(all, all->groups);
}
