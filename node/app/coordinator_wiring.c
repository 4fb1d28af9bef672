#include "node/app/coordinator_wiring.h"

#include "node/base/memory.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/native/groups.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* In one partition of __consumer_offsets. With its 32 MiB of offsets they stay below the 48 MiB of state that
 * a replica which is behind can be sent. */
enum { NATIVE_TABLE_BYTES_MAX = 8 * 1024 * 1024, CLASSIC_TABLE_BYTES_MAX = 6 * 1024 * 1024 };

/* Of members that speak the Kafka protocol. */
enum {
    CLASSIC_SESSION_MIN_MS = 6000,
    CLASSIC_SESSION_MAX_MS = 30 * 60 * 1000,
    /* Kafka's brokers store 1 MiB per group, without the protocols that were not chosen. */
    CLASSIC_BYTES_MAX = 4 * 1024 * 1024,
    CLASSIC_NODE_BYTES_MAX = 64 * 1024 * 1024,
};

/* Copied: the tables are freed and filled anew when the metadata replica is opened again. */
struct topic_label {
    char name[TOPIC_NAME_MAX + 1];
    uint8_t id[TOPIC_ID_SIZE];
};

struct group_front {
    struct server *server;
    struct groups *groups;
    /* The view of the metadata that coordinators have, of this version; 0: none yet. */
    uint64_t version;
    struct engine_topic *topics;
    struct topic_label *labels; /* one for each of them */
    size_t capacity;
    struct engine_topics view;
};

/* ---- topics ---- */

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct group_front *f = data;
    struct topic_label *label = &f->labels[f->view.count];
    snprintf(label->name, sizeof(label->name), "%s", topic->name);
    memcpy(label->id, topic->id, sizeof(label->id));
    f->topics[f->view.count++] = (struct engine_topic){.name = label->name,
                                                       .id = label->id,
                                                       .partition_count = topic->partition_count,
                                                       .internal = topic->internal};
}

static void look_at_metadata(struct group_front *f, const struct metadata *m)
{
    size_t count = metadata_topic_count(m);
    if (count > f->capacity) {
        f->capacity = count;
        f->topics = memory_realloc(f->topics, count * sizeof(f->topics[0]));
        f->labels = memory_realloc(f->labels, count * sizeof(f->labels[0]));
    }
    f->view.count = 0;
    metadata_each_topic(m, add_topic, f);
    f->view.items = f->topics;
    f->version = metadata_version(m);
}

/* Until this node knows what the cluster knows, a topic that is missing here says nothing. Later the view
 * only moves on. */
static const struct engine_topics *topics(void *data, uint64_t *version)
{
    struct group_front *f = data;
    const struct cluster *cluster = f->server->cluster;
    if (cluster == NULL || (f->version == 0 && !cluster_tables_current(cluster)))
        return NULL;
    const struct metadata *m = cluster_metadata(cluster);
    if (metadata_version(m) > f->version)
        look_at_metadata(f, m);
    *version = f->version;
    return &f->view;
}

static bool in_rack(void *data, const struct engine_topic *topic, uint32_t partition, const char *rack)
{
    const struct group_front *f = data;
    const struct metadata *m = cluster_metadata(f->server->cluster);
    const struct topic_meta *meta = metadata_topic_by_id(m, topic->id);
    if (meta == NULL || partition >= meta->partition_count)
        return false;
    const struct partition_meta *p = &meta->partitions[partition];
    for (unsigned i = 0; i < p->replica_count; i++) {
        const struct node_meta *node = metadata_node(m, p->replicas[i]);
        if (node != NULL && node->rack != NULL && strcmp(node->rack, rack) == 0)
            return true;
    }
    return false;
}

static bool topic_exists(void *data, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct group_front *f = data;
    const struct metadata *m = cluster_metadata(f->server->cluster);
    bool may_yet_come = !cluster_tables_current(f->server->cluster) || metadata_version(m) < f->version;
    return may_yet_come || metadata_topic_by_id(m, topic_id) != NULL;
}

static const char *topic_name(void *data, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct group_front *f = data;
    const struct topic_meta *topic = metadata_topic_by_id(cluster_metadata(f->server->cluster), topic_id);
    return topic != NULL ? topic->name : NULL;
}

/* ---- create, destroy ---- */

struct group_front *group_front_create(struct server *s)
{
    struct group_front *f = memory_zalloc(sizeof(*f));
    const struct node_config *c = s->config;
    f->server = s;
    f->view.in_rack = in_rack;
    f->view.data = f;
    const struct groups_options options = {
        .env = s->env,
        .logger = s->logger,
        .metrics = s->metrics,
        .engine = {.session_timeout_ms = (uint32_t)c->group_session_timeout_ms,
                   .grace_ms = (uint32_t)c->group_grace_ms,
                   .revocation_timeout_ms = (uint32_t)c->group_revocation_timeout_ms,
                   .members_max = c->group_max_members,
                   .groups_max = c->max_groups,
                   .table_bytes_max = NATIVE_TABLE_BYTES_MAX},
        .offsets_retention_ms = c->offsets_retention_ms,
        .expiry_check_ms = c->retention_check_ms,
        .topics = topics,
        .topic_exists = topic_exists,
        .topic_name = topic_name,
        .push = native_push_assignment,
        .answer = native_answer_member,
        .classic = {.settings = {.initial_delay_ms = (uint32_t)c->group_initial_delay_ms,
                                 .session_min_ms = CLASSIC_SESSION_MIN_MS,
                                 .session_max_ms = CLASSIC_SESSION_MAX_MS,
                                 .members_max = c->group_max_members,
                                 .groups_max = c->max_groups,
                                 .bytes_max = CLASSIC_BYTES_MAX,
                                 .table_bytes_max = CLASSIC_TABLE_BYTES_MAX,
                                 .node_bytes_max = CLASSIC_NODE_BYTES_MAX},
                    .joined = kafka_answer_join,
                    .synced = kafka_answer_sync},
        .data = f,
    };
    f->groups = groups_create(&options);
    return f;
}

void group_front_destroy(struct group_front *f)
{
    if (f == NULL)
        return;
    groups_destroy(f->groups);
    free(f->topics);
    free(f->labels);
    free(f);
}

struct groups *group_front_groups(struct group_front *f)
{
    return f->groups;
}

bool group_front_can_list(const struct server *s)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(s->cluster), OFFSETS_TOPIC);
    uint32_t self = cluster_self(s->cluster);
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        bool has_coordinator =
            cluster_node_alive(s->cluster, cluster_leader(s->cluster, p->raft_group_id, NULL));
        for (unsigned k = 0; k < p->replica_count && !has_coordinator; k++)
            if (p->replicas[k] == self)
                return false;
    }
    return cluster_metadata_loaded(s->cluster);
}
