/* Configures the group coordinators and provides them with the list of topics. */
#include "node/service/groups/coordinators.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/role/role.h"
#include "node/cluster/served_time.h"
#include "node/config/memory_budget.h"
#include "node/env/limit_usage.h"
#include "node/service/data/partition_query.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/share_members.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Limits of classic groups. */
enum {
    CLASSIC_SESSION_MIN_MS = 6000,
    CLASSIC_SESSION_MAX_MS = 30 * 60 * 1000,
};

/* A copy of a topic's name and id. The metadata cannot be referenced, because it is freed and rebuilt when
 * its replica is reopened. */
struct topic_label {
    char name[TOPIC_NAME_MAX + 1];
    uint8_t id[TOPIC_ID_SIZE];
};

struct coordinators {
    struct service *service;
    struct groups *groups;
    struct share_members *share_members;
    /* The metadata version of `view`, or 0 if there is no view yet. */
    uint64_t version;
    uint64_t access_version; /* The metadata_access_version at that time. */
    struct engine_topic *topics;
    struct topic_label *labels; /* One entry per topic. */
    size_t capacity;
    struct engine_topics view;
};

/* ---- topics ---- */

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct coordinators *c = data;
    struct topic_label *label = &c->labels[c->view.count];
    snprintf(label->name, sizeof(label->name), "%s", topic->name);
    memcpy(label->id, topic->id, sizeof(label->id));
    c->topics[c->view.count++] = (struct engine_topic){.name = label->name,
                                                       .id = label->id,
                                                       .partition_count = topic->partition_count,
                                                       .internal = topic->internal,
                                                       .changed = topic->changed};
}

static void copy_topics(struct coordinators *c, const struct metadata *m)
{
    size_t count = metadata_topic_count(m);
    if (count > c->capacity) {
        c->capacity = count;
        c->topics = memory_realloc(c->topics, count * sizeof(c->topics[0]));
        c->labels = memory_realloc(c->labels, count * sizeof(c->labels[0]));
    }
    c->view.count = 0;
    metadata_each_topic(m, add_topic, c);
    c->view.items = c->topics;
    c->version = metadata_version_without_queues(m);
    if (c->access_version != metadata_access_version(m))
        c->view.rights_changed = c->version;
    c->access_version = metadata_access_version(m);
}

/* Returns the topic list, or NULL until this node has caught up with the metadata. Before that, the list
 * could lack existing topics. */
static const struct engine_topics *topics(void *data, uint64_t *version)
{
    struct coordinators *c = data;
    const struct cluster *cluster = c->service->cluster;
    if (cluster == NULL || (c->version == 0 && !cluster_metadata_current(cluster)))
        return NULL;
    const struct metadata *m = cluster_metadata(cluster);
    /* Missing or outdated ACLs would remove members from their groups. */
    if (c->view.may_read_group != NULL &&
        (!access_is_ready(&c->service->sessions) || metadata_version_without_queues(m) < c->version))
        return NULL;
    if (metadata_version_without_queues(m) > c->version)
        copy_topics(c, m);
    *version = c->version;
    return &c->view;
}

static bool in_rack(void *data, const struct engine_topic *topic, uint32_t partition, const char *rack)
{
    const struct coordinators *c = data;
    const struct metadata *m = cluster_metadata(c->service->cluster);
    const struct topic_meta *meta = metadata_public_topic_by_id(m, topic->id);
    if (meta == NULL || partition >= meta->partition_count)
        return false;
    const struct partition_meta *p = &meta->partitions[partition];
    for (unsigned i = 0; i < p->replica_count; i++) {
        const Flotilla__NodeRecord *node = metadata_node(m, p->replicas[i]);
        if (node != NULL && node->rack != NULL && strcmp(node->rack, rack) == 0)
            return true;
    }
    return false;
}

static bool topic_exists(void *data, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct coordinators *c = data;
    const struct metadata *m = cluster_metadata(c->service->cluster);
    bool may_be_behind =
        !cluster_metadata_current(c->service->cluster) || metadata_version_without_queues(m) < c->version;
    return may_be_behind || metadata_public_topic_by_id(m, topic_id) != NULL;
}

static const char *topic_name(void *data, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    const struct coordinators *c = data;
    const struct topic_meta *topic =
        metadata_public_topic_by_id(cluster_metadata(c->service->cluster), topic_id);
    return topic != NULL ? topic->name : NULL;
}

static struct groups_role role(void *data)
{
    const struct cluster *cluster = ((const struct coordinators *)data)->service->cluster;
    return (struct groups_role){.rejects_writes = cluster_role(cluster) != ROLE_PRIMARY,
                                .suspends_expiry = !cluster_is_active(cluster),
                                .history = cluster_restored_producer_id(cluster)};
}

/* `served_ms` is the setting offsets-retention, which cannot shorten what the backup has recorded. */
static int64_t age_for_served(void *data, uint64_t served_ms)
{
    const struct service *s = ((const struct coordinators *)data)->service;
    uint64_t kept_ms = metadata_archive(cluster_metadata(s->cluster))->history.offsets_ms;
    return cluster_age_for_served(s->cluster, max_u64(served_ms, kept_ms));
}

/* ---- empty partitions ---- */

struct start_lookup {
    struct partition_query query;
    struct session session;
    int64_t first_new_offset;
    empty_start_cb cb;
};

static void on_located(struct partition_query *query, int status)
{
    struct start_lookup *l = container_of(query, struct start_lookup, query);
    int64_t start = query->summary.start_offset;
    int64_t old_end = min_i64(query->summary.end_offset, l->first_new_offset);
    bool was_empty = status == 0 && (start >= old_end || partition_query_count(query, start, old_end) == 0);
    l->cb(query->data, status, was_empty ? start : -1);
    free(l);
}

/* Returns the offset from which the partition's records are younger than the last loss, or INT64_MAX if any
 * record may be older. */
static int64_t first_new_offset(const struct metadata *m, const struct topic_partition *p)
{
    const struct topic_meta *topic = metadata_public_topic_by_id(m, p->topic_id);
    /* A promotion without a loss raises only the second id, and skips nothing. */
    if (metadata_recovered_producer_id(m) < metadata_restored_producer_id(m) || topic == NULL ||
        p->partition >= topic->partition_count)
        return INT64_MAX;

    /* A log that the loss has spared is below the floor of new logs. */
    const int64_t floor = loss_floor_of_log(topic, &topic->partitions[p->partition]).offset;
    return floor > 0 && floor >= loss_floor_of_new_log(m, 0) ? floor : INT64_MAX;
}

static bool find_empty_start(void *data, const struct topic_partition *p, empty_start_cb cb, void *cb_data)
{
    struct service *s = ((struct coordinators *)data)->service;
    if (s->partition_queries == NULL)
        return false;

    struct start_lookup *l = memory_zalloc(sizeof(*l));
    l->first_new_offset = first_new_offset(cluster_metadata(s->cluster), p);
    l->cb = cb;
    l->query.data = cb_data;
    l->query.topic_id = p->topic_id;
    l->query.partition = p->partition;
    session_init_internal(&l->session, &s->sessions);
    partition_query_locate(&l->session, &l->query, LOCATE_END, on_located);
    return true;
}

/* ---- rights ---- */

/* Returns true if the member's user is unknown. It gets no assignment before it has joined again as one. */
static bool is_converted(const Flotilla__MemberValue *member)
{
    return member->classic != NULL && member->classic->is_converted;
}

/* A change of the ACLs increases the metadata version, so the coordinators then ask again for every member.
 */
static bool may_read_group(void *data, const Flotilla__MemberValue *member, const char *group)
{
    const struct coordinators *c = data;
    return is_converted(member) || authorize_permits_user(&c->service->sessions, member->user, member->roles,
                                                          member->host, ACL_READ, ACL_GROUP, group);
}

static bool may_describe_topic(void *data, const Flotilla__MemberValue *member, const char *topic)
{
    const struct coordinators *c = data;
    return is_converted(member) || authorize_permits_user(&c->service->sessions, member->user, member->roles,
                                                          member->host, ACL_DESCRIBE, ACL_TOPIC, topic);
}

static const char *account_of(void *data, const char *user)
{
    return sessions_account(&((const struct coordinators *)data)->service->sessions, user);
}

/* ---- create, destroy ---- */

struct coordinators *coordinators_create(struct service *s)
{
    struct coordinators *c = memory_zalloc(sizeof(*c));
    const struct node_config *config = s->config;
    c->service = s;
    c->view.in_rack = in_rack;
    if (authorize_is_enforced(&s->sessions)) {
        c->view.may_read_group = may_read_group;
        c->view.may_describe_topic = may_describe_topic;
        c->view.account_of = account_of;
    }
    c->view.data = c;
    const struct groups_options options = {
        .env = s->env,
        .logger = s->logger,
        .metrics = s->metrics,
        .engine = {.session_timeout_ms = (uint32_t)config->group_session_timeout_ms,
                   .grace_ms = (uint32_t)config->group_grace_ms,
                   .revocation_timeout_ms = (uint32_t)config->group_revocation_timeout_ms,
                   .poll_session_timeout_ms = (uint32_t)config->group_consumer_session_timeout_ms,
                   .poll_interval_ms = (uint32_t)config->group_consumer_heartbeat_ms,
                   .members_max = config->group_max_members,
                   .groups_max = config->max_groups,
                   .table_bytes_max = limit_value(NULL, LIMIT_MEMBER_BYTES)},
        .offsets_retention_ms = config->offsets_retention_ms,
        .expiry_check_ms = config->retention_check_ms,
        .topics = topics,
        .topic_exists = topic_exists,
        .topic_name = topic_name,
        .role = role,
        .find_empty_start = find_empty_start,
        .age_for_served = age_for_served,
        .push = native_members_push,
        .respond = group_req_responded,
        .polled = polling_members_polled,
        .classic = {.settings = {.initial_delay_ms = (uint32_t)config->group_initial_delay_ms,
                                 .session_min_ms = CLASSIC_SESSION_MIN_MS,
                                 .session_max_ms = CLASSIC_SESSION_MAX_MS,
                                 .members_max = config->group_max_members,
                                 .groups_max = config->max_groups,
                                 .bytes_max = limit_value(NULL, LIMIT_CLASSIC_GROUP_BYTES),
                                 .table_bytes_max = limit_value(NULL, LIMIT_CLASSIC_TABLE_BYTES),
                                 .node_bytes_max = memory_budget_table_bytes(config)},
                    .joined = classic_members_joined,
                    .synced = classic_members_synced},
        .data = c,
    };
    c->groups = groups_create(&options);
    c->share_members = share_members_create(s);
    broker_register_state_machine(s->broker, OFFSETS_TOPIC, groups_state_machine(c->groups));
    return c;
}

void coordinators_destroy(struct coordinators *c)
{
    if (c == NULL)
        return;
    groups_destroy(c->groups);
    share_members_destroy(c->share_members);
    free(c->topics);
    free(c->labels);
    free(c);
}

struct groups *coordinators_groups(struct coordinators *c)
{
    return c->groups;
}

struct share_members *coordinators_share_members(struct coordinators *c)
{
    return c->share_members;
}
