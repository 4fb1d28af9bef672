/* Compares the cluster metadata of all nodes. */
#include "tests/sim/checkers/metadata_checks.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/access/browser_sessions.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/service/addresses.h"
#include "proto/crc32c.h"
#include "tests/sim/checkers/probe.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void metadata_checks_init(struct metadata_checks *c, struct sim_cluster *cluster, struct history *history)
{
    *c = (struct metadata_checks){.cluster = cluster, .history = history};
}

static struct metadata_digest *digest_at(struct metadata_checks *c, uint64_t index)
{
    if (index >= c->digest_count) {
        uint64_t count = 2 * index + 256;
        c->digests = memory_realloc(c->digests, count * sizeof(*c->digests));
        memset(c->digests + c->digest_count, 0, (count - c->digest_count) * sizeof(*c->digests));
        c->digest_count = count;
    }
    return &c->digests[index];
}

static void add_user(void *crc, const Flotilla__UserRecord *user)
{
    struct bytes packed = {0};
    flotilla__user_record__pack(user, bytes_extend(&packed, flotilla__user_record__get_packed_size(user)));
    *(uint32_t *)crc = crc32c(*(uint32_t *)crc, packed.data, packed.size);
    bytes_close(&packed);
}

/* Adds the values that workload_churn_defaults changes. */
static void add_topic_config(void *crc, const struct topic_meta *topic)
{
    const uint64_t values[] = {topic->config.segment_ms, topic->config.max_message_bytes};
    *(uint32_t *)crc = crc32c(*(uint32_t *)crc, values, sizeof(values));
}

/* The snapshot alone would not reveal a table that snapshots omit, so the checksum also covers the users, the
 * topics' effective settings and the sizes of the other tables, as lookups report them. */
static uint32_t crc_of(const struct metadata *m)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    uint32_t crc = crc32c(0, snapshot.data, snapshot.size);
    bytes_close(&snapshot);
    const size_t sizes[] = {acl_table_text_bytes(metadata_acls(m)), metadata_quota_count(m),
                            metadata_browser_sessions(m)->key_count,
                            metadata_browser_sessions(m)->logout_count};
    crc = crc32c(crc, sizes, sizeof(sizes));
    metadata_each_user(m, add_user, &crc);
    metadata_each_topic(m, add_topic_config, &crc);
    return crc;
}

static void check_identical(struct metadata_checks *c, const struct sim_node *n, const struct metadata_log *g)
{
    uint64_t index = raft_group_applied_index(g->group);
    /* While a replica is reloaded or repaired, its metadata can be ahead of its applied index. */
    if (index == c->checked_index[n->slot] || g->reloaded != NULL || probe_is_corrupt(g->group))
        return;
    c->checked_index[n->slot] = index;
    struct metadata_digest now = {n->id, crc_of(g->metadata)}, *first = digest_at(c, index);
    if (first->node_id == 0) {
        *first = now;
        return;
    }
    counters_add(c->history->counters, "metadata_compared", 1);
    if (first->crc != now.crc)
        history_fail(c->history, "nodes %u and %u have different metadata at index %" PRIu64, first->node_id,
                     n->id, index);
}

void metadata_checks_step(struct metadata_checks *c)
{
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        if (n->node == NULL || n->stopped || n->stopping || n->node->cluster == NULL)
            continue;
        const struct cluster *cluster = n->node->cluster;
        if (cluster->is_opening || cluster->metadata_log.group == NULL ||
            raft_group_log(cluster->metadata_log.group) == NULL ||
            raft_group_failure(cluster->metadata_log.group, NULL) != 0)
            continue;
        check_identical(c, n, &cluster->metadata_log);
    }
}

static bool knows_outside_addresses(struct node *node, uint32_t id)
{
    struct session session;
    static const struct endpoint outside = {.name = "outside", .protocol = PROTOCOL_NATIVE};
    session_init(&session, &node->service.sessions, &outside, "checker");
    return service_node_address(&session, id, PROTOCOL_NATIVE).port ==
               cluster_outside_port(CLUSTER_OUTSIDE_CLIENT_PORT, id) &&
           service_node_address(&session, id, "kafka").port ==
               cluster_outside_port(CLUSTER_OUTSIDE_KAFKA_PORT, id);
}

bool metadata_checks_listeners_published(const struct metadata_checks *c, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        CLUSTER_FOR_EACH_NODE (other, c->cluster) {
            if (!cluster_node_is_member(n) || !cluster_node_is_member(other))
                continue;
            if (n->node == NULL || !knows_outside_addresses(n->node, other->id)) {
                snprintf(why, why_size, "node %u does not know the outside listeners of node %u", n->id,
                         other->id);
                return false;
            }
        }
    }
    return true;
}
