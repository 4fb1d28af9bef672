/* Records audit events, and reads them from the leaders of __audit; see audit_trail.h. */
#include "tests/sim/security/audit_trail.h"
#include "node/env/limit_usage.h"
#include "node/security/audit_queue.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

enum { GAP_MS = 40, FLOOD_EVENTS = 4, RATE_BYTES = 512 * 1024, READ_BYTES = 256 * 1024, EVENTS_MAX = 4096 };

/* What the running process of one core has recorded, and how much of it the topic has. */
struct trail {
    unsigned incarnation, witnessed, flooded, flood_found;
    bool is_found[EVENTS_MAX];
};

struct audit_trail {
    struct sim_cluster *cluster;
    struct history *history;
    uint64_t next_ns;
    struct trail trails[CLUSTER_MAX_NODES];
    struct fetch_req fetch;
    bool is_reading;
    unsigned lane; /* That is being read. */
    int64_t next_offsets[AUDIT_LANES];
};

struct audit_trail *audit_trail_create(struct sim_cluster *cluster, struct history *history)
{
    struct audit_trail *t = memory_zalloc(sizeof(*t));
    t->cluster = cluster;
    t->history = history;
    return t;
}

static struct trail *trail_of(struct audit_trail *t, const struct sim_node *n)
{
    struct trail *trail = &t->trails[n->slot];
    if (trail->incarnation != n->incarnation)
        *trail = (struct trail){.incarnation = n->incarnation};
    return trail;
}

/* The user's name has the core and its process. */
static bool record(const struct sim_node *n, const char *role, unsigned number, const char *detail)
{
    char user[48], name[16];
    snprintf(user, sizeof(user), "%s-%u-%u", role, n->slot, n->incarnation);
    snprintf(name, sizeof(name), "%u", number);
    return audit_record(n->node->audit, &(struct audit_event){AUDIT_ACCESS, .charged_user = user,
                                                              .user = user, .name = name, .detail = detail});
}

void audit_trail_inject(struct audit_trail *t)
{
    char padding[1000] = "";
    if (t == NULL || sim_now_ns(t->cluster->sim) < t->next_ns)
        return;
    t->next_ns = sim_now_ns(t->cluster->sim) + GAP_MS * NS_PER_MS;
    memset(padding, 'x', sizeof(padding) - 1);
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        struct trail *trail = trail_of(t, n);
        if (!cluster_node_is_up(n) || trail->witnessed == EVENTS_MAX)
            continue;
        limit_override(n->node->env, LIMIT_AUDIT_RATE_BYTES, RATE_BYTES);
        for (unsigned i = 0; i < FLOOD_EVENTS; i++)
            (void)record(n, "flood", trail->flooded++, padding);
        if (!record(n, "witness", trail->witnessed++, NULL))
            history_fail(t->history, "node %" PRIu32 " has dropped an audit event of a quiet user", n->id);
    }
}

static void check_event(struct audit_trail *t, const struct record *r)
{
    const char *kind = "", *user = "", *name = "";
    char role[8];
    unsigned slot, incarnation;
    int count = 1;
    json_t *event = json_loadb((const char *)r->value, r->value_size, 0, NULL);
    if (json_unpack(event, "{ss s?s s?s s?i}", "event", &kind, "user", &user, "name", &name, "count",
                    &count) != 0)
        history_fail(t->history, "the record at offset %" PRId64 " of " AUDIT_TOPIC " is no event",
                     r->offset);
    if (strcmp(kind, "overflow") != 0 && sscanf(user, "%7[a-z]-%u-%u", role, &slot, &incarnation) == 3 &&
        slot < CLUSTER_MAX_NODES && t->trails[slot].incarnation == incarnation) {
        struct trail *trail = &t->trails[slot];
        bool *is_found = &trail->is_found[strtoul(name, NULL, 10) % EVENTS_MAX];
        if (strcmp(role, "flood") == 0)
            trail->flood_found += (unsigned)count;
        if (strcmp(role, "witness") == 0 ? *is_found : trail->flood_found > trail->flooded)
            history_fail(t->history, AUDIT_TOPIC " repeats an event of %s", user);
        *is_found |= strcmp(role, "witness") == 0;
        counters_add(t->history->counters,
                     strcmp(kind, "dropped") == 0 ? "audit_drops_checked" : "audit_events_checked",
                     (uint64_t)count);
    }
    json_decref(event);
}

static void on_read(struct fetch_req *req, int status)
{
    struct audit_trail *t = container_of(req, struct audit_trail, fetch);
    t->is_reading = false;
    for (unsigned i = 0; status == 0 && i < req->read.n; i++) {
        struct slice *s = &req->read.slices[i];
        struct batch_header header;
        for (size_t at = 0; batch_header_decode(s->data + at, s->size - at, s->size - at, &header) == 0;
             at += header.size) {
            struct batch_reader reader;
            struct record r;
            if (batch_reader_init(&reader, s->data + at, header.size, BATCH_MAX_SIZE) != 0)
                continue;
            while (batch_reader_next(&reader, &r) == 1)
                check_event(t, &r);
            batch_reader_close(&reader);
        }
        slice_unref(s);
    }
    if (status == 0 && req->read.next_offset > t->next_offsets[t->lane])
        t->next_offsets[t->lane] = req->read.next_offset;
}

static struct partition *leader_of(const struct audit_trail *t, unsigned lane)
{
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        const struct topic_meta *topic =
            cluster_node_is_up(n) ? metadata_topic(cluster_metadata(n->node->cluster), AUDIT_TOPIC) : NULL;
        struct partition *p =
            topic != NULL ? broker_partition(n->node->broker, topic->partitions[lane].raft_group_id) : NULL;
        if (p != NULL && raft_group_is_ready_leader(partition_group(p)))
            return p;
    }
    return NULL;
}

bool audit_trail_is_complete(struct audit_trail *t, char *why, size_t why_size)
{
    if (t == NULL)
        return true;
    CLUSTER_FOR_EACH_NODE (n, t->cluster)
        (void)trail_of(t, n);
    for (unsigned lane = 0; lane < AUDIT_LANES; lane++) {
        struct partition *p = t->is_reading ? NULL : leader_of(t, lane);
        snprintf(why, why_size, "partition %u cannot be read", lane);
        if (p == NULL)
            return false;
        if (t->next_offsets[lane] < partition_high_watermark(p)) {
            t->is_reading = true;
            t->lane = lane;
            t->fetch = (struct fetch_req){0};
            partition_fetch(p, &t->fetch, t->next_offsets[lane], READ_BYTES, NULL, on_read);
            return false;
        }
    }
    CLUSTER_FOR_EACH_NODE (n, t->cluster) {
        const struct trail *trail = trail_of(t, n);
        unsigned found = 0;
        while (found < trail->witnessed && trail->is_found[found])
            found++;
        snprintf(why, why_size,
                 "it has the first %u of %u events of node %" PRIu32 ", and %u of a flood of %u", found,
                 trail->witnessed, n->id, trail->flood_found, trail->flooded);
        if (cluster_node_is_up(n) && (found < trail->witnessed || trail->flood_found < trail->flooded))
            return false;
    }
    return true;
}
