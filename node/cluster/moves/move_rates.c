/* One token bucket for all that this node sends, and one for each receiving host. */
#include "node/cluster/moves/move_rates.h"
#include "node/cluster/common/view.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BURST_MS = 250,    /* Several times the interval at which a waiting sender tries again. */
    RECOUNT_MS = 1000, /* Counting the senders visits all topics. */
};

enum side { LEADER, FOLLOWER };
static const char *const rate_names[] = {"leader.replication.throttled.rate",
                                         "follower.replication.throttled.rate"};
static const char *const list_names[] = {"leader.replication.throttled.replicas",
                                         "follower.replication.throttled.replicas"};

struct bucket {
    double bytes; /* Negative after an excess. */
    uint64_t filled_ms;
};

/* This node's part of a host's rate. */
struct share {
    uint32_t host_id;
    struct bucket bucket;
    unsigned senders;
    uint64_t recount_ms;
};

struct move_rates {
    struct env *env;
    struct share sent;
    struct share receivers[CLUSTER_HOSTS_MAX];
};

bool move_rate_parse_name(const char *name, uint32_t *node_id)
{
    *node_id = 0;
    if (strncmp(name, "node.", 5) == 0 && name[5] >= '1' && name[5] <= '9') {
        char *end;
        unsigned long long id = strtoull(name + 5, &end, 10);
        if (*end != '.' || id > INT32_MAX)
            return false;
        *node_id = (uint32_t)id;
        name = end + 1;
    }
    return strcmp(name, rate_names[LEADER]) == 0 || strcmp(name, rate_names[FOLLOWER]) == 0;
}

int64_t move_rate_parse_value(const char *text)
{
    char *end;
    errno = 0;
    long long rate = strtoll(text, &end, 10);
    return errno == 0 && *end == '\0' && rate > 0 ? rate : 0;
}

struct move_rates *move_rates_create(struct env *env)
{
    struct move_rates *r = memory_zalloc(sizeof *r);
    r->env = env;
    return r;
}

void move_rates_destroy(struct move_rates *r)
{
    free(r);
}

static bool is_listed(const struct topic_meta *topic, enum side side, uint32_t partition, uint32_t node_id)
{
    const char *at = topic_setting(topic, list_names[side]);
    if (at == NULL || strchr(at, '*') != NULL)
        return at != NULL;
    for (char *end; *(at += strcspn(at, "0123456789")) != '\0'; at = end) {
        bool is_partition = strtoull(at, &end, 10) == partition;
        if (*end == ':' && nodes_share_host((uint32_t)strtoull(end + 1, &end, 10), node_id) && is_partition)
            return true;
    }
    return false;
}

static const char *own_rate(const struct settings *s, enum side side, uint32_t node_id)
{
    char name[64];
    (void)snprintf(name, sizeof name, "node.%" PRIu32 ".%s", node_id, rate_names[side]);
    return settings_get(s, name);
}

/* Returns the rate of the node's host in bytes per second, or 0 if this replica on it is not throttled.
 * Kafka's tools set the rate for each broker that they name, which may be a core. */
static double rate_of(const struct metadata *m, const struct topic_meta *topic, enum side side,
                      uint32_t partition, uint32_t node_id)
{
    if (!is_listed(topic, side, partition, node_id))
        return 0;
    const struct settings *s = &metadata_defaults(m)->settings;
    const char *text = own_rate(s, side, node_id);
    text = text != NULL ? text : own_rate(s, side, host_of_node(node_id));
    text = text != NULL ? text : settings_get(s, rate_names[side]);
    return text != NULL ? (double)move_rate_parse_value(text) : 0;
}

struct tally {
    const struct cluster *cluster;
    enum side side;
    uint32_t host_id;
    uint32_t senders[CLUSTER_NODES_MAX];
    unsigned count;
};

static void add_senders(void *data, const struct topic_meta *topic)
{
    struct tally *c = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        if (p->move == NULL)
            continue;
        struct node_set awaited = partition_awaited(cluster_metadata(c->cluster), p);
        uint32_t leader = cluster_leader(c->cluster, p->raft_group_id, NULL);
        bool is_involved = c->side == LEADER ? awaited.count > 0 && host_of_node(leader) == c->host_id
                                             : node_set_on_host(&awaited, c->host_id) != 0;
        if (!is_involved || !is_listed(topic, c->side, i, c->host_id))
            continue;
        unsigned k = 0;
        while (k < c->count && c->senders[k] != leader)
            k++;
        if (k == c->count && k < CLUSTER_NODES_MAX)
            c->senders[c->count++] = leader;
    }
}

/* A new receiver replaces the one that has been idle for the longest time. */
static struct share *receiver_of(struct move_rates *r, uint32_t host_id)
{
    struct share *found = r->receivers;
    for (struct share *v = found; v < r->receivers + CLUSTER_HOSTS_MAX && found->host_id != host_id; v++)
        if (v->host_id == host_id || v->recount_ms < found->recount_ms)
            found = v;
    if (found->host_id != host_id)
        *found = (struct share){.host_id = host_id};
    return found;
}

static unsigned count_senders(struct share *s, const struct cluster *c, enum side side, uint64_t now_ms)
{
    if (now_ms >= s->recount_ms) {
        struct tally tally = {.cluster = c, .side = side, .host_id = s->host_id};
        metadata_each_topic(cluster_metadata(c), add_senders, &tally);
        s->senders = tally.count > 0 ? tally.count : 1;
        s->recount_ms = now_ms + RECOUNT_MS;
    }
    return s->senders;
}

/* Returns what remains after `bytes`. */
static size_t take(struct bucket *b, double rate, uint64_t now_ms, size_t bytes)
{
    const double burst = 1 + rate * BURST_MS / 1000;
    b->bytes += rate * (double)(now_ms - b->filled_ms) / 1000;
    b->bytes = (b->bytes < burst ? b->bytes : burst) - (double)bytes;
    b->filled_ms = now_ms;
    return b->bytes > 0 ? (size_t)b->bytes : 0;
}

size_t move_rates_account(struct move_rates *r, const struct cluster *c, uint64_t raft_group_id,
                          uint32_t learner, size_t sent_bytes)
{
    const struct metadata *m = cluster_metadata(c);
    const struct partition_meta *p;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &p);
    if (topic == NULL)
        return SIZE_MAX;
    const double out_rate = rate_of(m, topic, LEADER, p->index, cluster_self(c));
    const double in_rate = rate_of(m, topic, FOLLOWER, p->index, learner);
    const uint64_t now_ms = env_now_ms(r->env);
    size_t allowed = SIZE_MAX;
    if (out_rate > 0) {
        r->sent.host_id = host_of_node(cluster_self(c));
        allowed =
            take(&r->sent.bucket, out_rate / count_senders(&r->sent, c, LEADER, now_ms), now_ms, sent_bytes);
    }
    if (in_rate > 0) {
        struct share *v = receiver_of(r, host_of_node(learner));
        size_t accepted =
            take(&v->bucket, in_rate / count_senders(v, c, FOLLOWER, now_ms), now_ms, sent_bytes);
        allowed = accepted < allowed ? accepted : allowed;
    }
    return allowed;
}
