/* Searches every partition in both directions; see search_audit.h. */
#include "tests/sim/clients/search_audit.h"
#include "node/base/hash.h"
#include "node/service/data/search.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdlib.h>

enum { PASSES = 3 };

struct auditor {
    struct sim_node *node;
    struct session session;
    struct history *history;
    unsigned *pending;
};

struct found_offset {
    int64_t offset;
    unsigned passes; /* The number of passes that have found it. */
    UT_hash_handle hh;
};

struct audit {
    struct auditor auditor;
    struct search_step step;
    char topic[TOPIC_NAME_MAX + 1];
    unsigned pass;
    int64_t previous;           /* The last offset of this pass, or -1. */
    int64_t end;                /* Later records are ignored. */
    struct found_offset *found; /* A table, because a log can skip billions of offsets. */
};

static struct found_offset *find_or_add(struct audit *a, int64_t offset)
{
    struct found_offset *f;
    HASH_FIND(hh, a->found, &offset, sizeof offset, f);
    if (f == NULL) {
        f = memory_zalloc(sizeof *f);
        f->offset = offset;
        HASH_ADD(hh, a->found, offset, sizeof offset, f);
    }
    return f;
}

static void destroy(struct audit *a)
{
    struct found_offset *f, *next;
    HASH_ITER (hh, a->found, f, next) {
        HASH_DEL(a->found, f);
        free(f);
    }
    free(a);
}

static void on_record(struct search_step *step, const struct record *r)
{
    struct audit *a = container_of(step, struct audit, step);
    struct history *h = a->auditor.history;
    int tracked = history_topic_index(a->topic);
    if (r->offset >= a->end)
        return;
    bool is_in_order = a->previous < 0 || (r->offset < a->previous) == step->is_backward;
    if (!is_in_order || find_or_add(a, r->offset)->passes++ != a->pass)
        history_fail(h, "a search of %s/%u skipped, repeated or reordered offset %" PRId64, a->topic,
                     step->id.index, r->offset);
    if (tracked >= 0)
        history_read(h, "a search", (unsigned)tracked, step->id.index, r->offset, r->value, r->value_size);
    a->previous = r->offset;
    counters_add(h->counters, "records_searched", 1);
}

static void start_pass(struct audit *a)
{
    a->previous = -1;
    a->step = (struct search_step){.id = a->step.id,
                                   .is_backward = a->pass == 1,
                                   .filter = "",
                                   .start_ms = -1,
                                   .each = on_record,
                                   .position = SEARCH_UNSTARTED};
}

/* An error ends the audit of the partition, because a leadership can still return to its preferred node. */
static void on_step(struct search_step *step, int status)
{
    static const size_t limits[] = {0, 1, 20, 1000};
    struct audit *a = container_of(step, struct audit, step);
    if (status != 0 || (step->is_complete && ++a->pass == PASSES)) {
        counters_add(a->auditor.history->counters, status == 0 ? "searches_completed" : "searches_failed", 1);
        --*a->auditor.pending;
        destroy(a);
        return;
    }
    if (step->is_complete)
        start_pass(a);
    step->max_records = limits[sim_random(a->auditor.node->cluster->sim, sizeof(limits) / sizeof(limits[0]))];
    service_search(&a->auditor.session, step, on_step);
}

static void audit_topic(void *data, const struct topic_meta *topic)
{
    const struct auditor *auditor = data;
    const struct service *s = auditor->session.service;
    struct replica_view replica;
    for (uint32_t i = 0; !topic->internal && i < topic->partition_count; i++) {
        if (view_live_leader(s, &topic->partitions[i]) != auditor->node->id ||
            !view_local_replica(s, &topic->partitions[i], &replica))
            continue;
        struct audit *a = memory_zalloc(sizeof(*a));
        a->auditor = *auditor;
        a->step.id = partition_id_of(topic->id, i);
        a->end = replica.last_stable_offset;
        snprintf(a->topic, sizeof(a->topic), "%s", topic->name);
        ++*auditor->pending;
        start_pass(a);
        on_step(&a->step, 0);
    }
}

void search_audit_start(struct sim_cluster *cluster, struct history *history, unsigned *pending)
{
    CLUSTER_FOR_EACH_NODE (n, cluster) {
        struct auditor auditor = {n, .history = history, .pending = pending};
        if (sessions_open(auditor.node, &auditor.session))
            view_each_topic(&auditor.session, audit_topic, &auditor);
    }
}
