/* Implements the metadata view on top of the cluster module and the local replicas. */
#include "node/service/metadata_view.h"
#include "node/cluster/controller/metadata_members.h"
#include "node/cluster/metadata/queues/streams.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/role/role.h"
#include "node/cluster/role/role_outlook.h"
#include "node/cluster/secrets.h"
#include "node/config/config.h"
#include "node/partition/cleaner/cleaner.h"
#include "node/partition/partition.h"
#include "node/partition/removal.h"
#include "node/partition/skips.h"
#include "node/partition/transactions.h"
#include "node/service/name_gate.h"
#include "node/session/authorize.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/log/log.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const struct metadata *view_metadata(const struct service *s)
{
    return cluster_metadata(s->cluster);
}

int view_whole_cluster(const struct session *session, enum acl_operation operation,
                       const struct metadata **metadata)
{
    int denial = authorize(session, operation, ACL_CLUSTER, ACL_CLUSTER_NAME);
    *metadata = denial == 0 ? view_metadata(session->service) : NULL;
    return denial;
}

/* ---- freshness ---- */

bool view_is_loaded(const struct service *s)
{
    return cluster_metadata_loaded(s->cluster);
}

bool view_is_current(const struct service *s)
{
    return cluster_metadata_current(s->cluster) && names_are_current(s);
}

bool view_has_failed(const struct service *s)
{
    return cluster_metadata_failed(s->cluster);
}

/* Both counters only grow, so their sum changes whenever either one does. */
uint64_t view_version(const struct service *s)
{
    return 1 + s->liveness_changes + metadata_version_without_queues(view_metadata(s));
}

uint64_t view_metadata_version(const struct service *s)
{
    return metadata_version(view_metadata(s));
}

/* Every cluster creates this topic first, and only a restore copies its id. */
uint64_t view_lineage(const struct service *s)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(s), OFFSETS_TOPIC);
    return topic != NULL ? load_be64(topic->id) ^ load_be64(topic->id + sizeof(uint64_t)) : 0;
}

uint64_t view_founding_id(const struct service *s)
{
    return metadata_founding_id(view_metadata(s));
}

const char *view_founding_id_text(const struct service *s, char out[VIEW_FOUNDING_ID_SIZE])
{
    snprintf(out, VIEW_FOUNDING_ID_SIZE, "%016" PRIx64, view_founding_id(s));
    return view_founding_id(s) != 0 ? out : NULL;
}

uint32_t view_feature_level(const struct service *s)
{
    return metadata_feature_level(view_metadata(s));
}

/* ---- topics and partitions ---- */

bool view_awaits_definitions(const struct service *s)
{
    return cluster_awaits_definitions(s->cluster);
}

bool view_is_complete(const struct service *s)
{
    return view_is_current(s) && !view_awaits_definitions(s);
}

int view_missing_error(const struct service *s, int error)
{
    bool is_definition = error == ERR_UNKNOWN_TOPIC || error == ERR_UNKNOWN_QUEUE ||
                         error == ERR_UNKNOWN_EXCHANGE || error == ERR_UNKNOWN_VHOST;
    if (is_definition && view_awaits_definitions(s))
        return ERR_NOT_PRIMARY;
    return view_is_loaded(s) && view_is_current(s) ? error : ERR_LEADER_NOT_AVAILABLE;
}

static bool copy_name(char text[TOPIC_NAME_MAX + 1], const char *name, size_t size)
{
    if (size == 0 || size > TOPIC_NAME_MAX || memchr(name, '\0', size) != NULL)
        return false;
    memcpy(text, name, size);
    text[size] = '\0';
    return true;
}

int view_topic_by_name(const struct session *session, enum acl_operation operation, const char *name,
                       size_t size, const struct topic_meta **topic)
{
    char text[TOPIC_NAME_MAX + 1];
    *topic = NULL;
    if (!copy_name(text, name, size))
        return 0;
    int denial = authorize(session, operation, ACL_TOPIC, text);
    if (denial == 0)
        *topic = metadata_topic(view_metadata(session->service), text);
    return denial;
}

int view_topic_by_id(const struct session *session, enum acl_operation operation,
                     const uint8_t id[TOPIC_ID_SIZE], const struct topic_meta **topic)
{
    const struct topic_meta *found = metadata_public_topic_by_id(view_metadata(session->service), id);
    int denial = found != NULL ? authorize(session, operation, ACL_TOPIC, found->name) : 0;
    *topic = denial == 0 ? found : NULL;
    return denial;
}

static const struct topic_meta *if_visible(const struct session *session, const struct topic_meta *topic)
{
    return topic != NULL && authorize_permits(session, ACL_DESCRIBE, ACL_TOPIC, topic->name) ? topic : NULL;
}

const struct topic_meta *view_visible_topic(const struct session *session, const char *name, size_t size)
{
    char text[TOPIC_NAME_MAX + 1];
    if (!copy_name(text, name, size))
        return NULL;
    return if_visible(session, metadata_topic(view_metadata(session->service), text));
}

const struct topic_meta *view_visible_topic_by_id(const struct session *session,
                                                  const uint8_t id[TOPIC_ID_SIZE])
{
    return if_visible(session, metadata_public_topic_by_id(view_metadata(session->service), id));
}

static bool locates_coordinators(const struct session *session, const char *name)
{
    return session->is_authenticated &&
           (strcmp(name, OFFSETS_TOPIC) == 0 || strcmp(name, TRANSACTIONS_TOPIC) == 0);
}

struct topic_filter {
    const struct session *session;
    bool with_coordinators;
    void (*each)(void *data, const struct topic_meta *topic);
    void *data;
};

static void filter_topic(void *data, const struct topic_meta *topic)
{
    const struct topic_filter *f = data;
    if (if_visible(f->session, topic) != NULL ||
        (f->with_coordinators && locates_coordinators(f->session, topic->name)))
        f->each(f->data, topic);
}

void view_each_topic(const struct session *session, void (*each)(void *data, const struct topic_meta *topic),
                     void *data)
{
    struct topic_filter filter = {session, false, each, data};
    metadata_each_topic(view_metadata(session->service), filter_topic, &filter);
}

size_t view_max_topics(const struct service *s)
{
    return metadata_topic_count(view_metadata(s));
}

int view_find_routable_topic(const struct session *session, const char *name, const struct topic_meta **topic)
{
    const struct service *s = session->service;
    *topic = NULL;
    if (topic_name_check(name) != 0)
        return ERR_INVALID_TOPIC;
    int denial = locates_coordinators(session, name) ? 0 : authorize(session, ACL_DESCRIBE, ACL_TOPIC, name);
    if (denial != 0)
        return denial;
    if (view_is_loaded(s))
        *topic = metadata_topic(view_metadata(s), name);
    return *topic != NULL ? 0 : view_missing_error(s, ERR_UNKNOWN_TOPIC);
}

void view_each_routable_topic(const struct session *session,
                              void (*each)(void *data, const struct topic_meta *topic), void *data)
{
    struct topic_filter filter = {session, true, each, data};
    metadata_each_topic(view_metadata(session->service), filter_topic, &filter);
}

size_t view_max_partitions_per_response(const struct service *s)
{
    return metadata_partition_count(view_metadata(s)) + TOPIC_PARTITIONS_MAX;
}

uint32_t view_leader(const struct service *s, const struct partition_meta *partition, int32_t *epoch)
{
    return cluster_leader(s->cluster, partition->raft_group_id, epoch);
}

uint32_t view_live_leader(const struct service *s, const struct partition_meta *partition)
{
    uint32_t leader_id = view_leader(s, partition, NULL);
    return view_node_is_alive(s, leader_id) ? leader_id : 0;
}

void view_partition(const struct service *s, const struct partition_meta *partition,
                    struct partition_view *view)
{
    *view = (struct partition_view){0};
    view->leader_id = view_leader(s, partition, &view->leader_epoch);
    view->leader_is_alive = view_node_is_alive(s, view->leader_id);
    view->awaits_first_leader = view->leader_id == 0 && view->leader_epoch == 0 &&
                                cluster_partition_is_new(s->cluster, partition) &&
                                view_node_is_alive(s, partition->replicas[0]);
    view->in_sync_count = cluster_in_sync(s->cluster, partition, view->in_sync);
    for (unsigned i = 0; i < partition->replica_count; i++)
        if (!view_node_is_alive(s, partition->replicas[i]))
            view->offline[view->offline_count++] = partition->replicas[i];
}

struct node_set view_adding(const struct service *s, const struct partition_meta *partition)
{
    return partition_adding(view_metadata(s), partition);
}

bool view_local_replica(const struct service *s, const struct partition_meta *partition,
                        struct replica_view *view)
{
    const struct partition *p = broker_partition(s->broker, partition->raft_group_id);
    const struct raft_group *raft_group = p != NULL ? partition_group(p) : NULL;
    if (raft_group == NULL || raft_group_log(raft_group) == NULL)
        return false;
    *view = (struct replica_view){.start_offset = partition_first_offset(p),
                                  .last_stable_offset = partition_last_stable_offset(p),
                                  .high_watermark = partition_high_watermark(p),
                                  .end_offset = partition_end_offset(p),
                                  .skips = partition_skips(p),
                                  .size_bytes = log_size_bytes(raft_group_log(raft_group))};
    view->is_compacted = cleaner_describe(p, &view->cleaner);
    return true;
}

/* ---- settings ---- */

enum { NUM_PARTITIONS_DEFAULT = 1 };

uint32_t view_num_partitions(const struct service *s)
{
    const struct defaults *defaults = metadata_defaults(view_metadata(s));
    bool is_set = defaults_for_creation(defaults, DEFAULT_PARTITIONS, s->config->default_partitions) != 0;
    return is_set ? 0 : NUM_PARTITIONS_DEFAULT;
}

struct setting_view view_setting(const struct service *s, const struct topic_meta *topic,
                                 const struct topic_config_key *key)
{
    const struct node_config *config = s->config;
    struct setting_view view = {.own = topic != NULL ? topic_setting(topic, key->name) : NULL,
                                .cluster = topic_cluster_default(view_metadata(s), topic, key)};
    if (key == defaults_creation_key(DEFAULT_PARTITIONS))
        snprintf(view.fallback, sizeof(view.fallback), "%" PRIu32,
                 config->default_partitions != 0 ? config->default_partitions : NUM_PARTITIONS_DEFAULT);
    else if (key == defaults_creation_key(DEFAULT_REPLICAS))
        snprintf(view.fallback, sizeof(view.fallback), "%" PRIu32, config->default_replicas);
    else if (key == defaults_creation_key(DEFAULT_AUTO_CREATE))
        snprintf(view.fallback, sizeof(view.fallback), "%s", config->auto_create_topics ? "true" : "false");
    else
        snprintf(view.fallback, sizeof(view.fallback), "%s", key->default_value);
    return view;
}

/* ---- nodes ---- */

const Flotilla__NodeRecord *view_node(const struct service *s, uint32_t node_id)
{
    return metadata_node(view_metadata(s), node_id);
}

void view_each_node(const struct service *s, void (*each)(void *data, const Flotilla__NodeRecord *node),
                    void *data)
{
    metadata_each_node(view_metadata(s), each, data);
}

int view_node_config(const struct session *session, const struct node_config **config)
{
    int denial = authorize(session, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME);
    *config = denial == 0 ? session->service->config : NULL;
    return denial;
}

uint32_t view_controller(const struct service *s)
{
    uint32_t controller_id = cluster_controller(s->cluster);
    return view_node_is_alive(s, controller_id) ? controller_id : 0;
}

bool view_is_isolated(const struct service *s)
{
    return view_controller(s) == 0 && !cluster_reaches_majority(s->cluster);
}

bool view_dismisses_clients(const struct service *s)
{
    return s->cluster != NULL && cluster_dismisses_clients(s->cluster);
}

bool view_node_is_alive(const struct service *s, uint32_t node_id)
{
    return cluster_node_alive(s->cluster, node_id);
}

bool view_node_is_down(const struct service *s, uint32_t node_id, uint64_t for_ns)
{
    /* A node that this process has never reached may start only a moment after it. */
    const uint64_t start_ns = 5 * NS_PER_S;
    if (for_ns < start_ns && rpc_peer_session(s->rpc, node_id) == 0)
        for_ns = start_ns;
    return cluster_node_down_for(s->cluster, node_id, for_ns);
}

bool view_node_is_silent(const struct service *s, uint32_t node_id, uint64_t for_ns)
{
    return cluster_node_silent_for(s->cluster, node_id, for_ns);
}

uint32_t view_max_feature_level(const struct service *s, uint32_t node_id)
{
    const struct metadata *m = view_metadata(s);
    const Flotilla__NodeRecord *node = metadata_node(m, node_id);
    uint32_t level = cluster_node_max_feature_level(s->cluster, node_id);
    if (level == 0 && node != NULL)
        return node->max_feature_level;
    return level;
}

bool view_has_several_cores(const struct service *s)
{
    return metadata_node_count(view_metadata(s)) > metadata_host_count(view_metadata(s));
}

size_t view_max_nodes(const struct service *s)
{
    return metadata_node_count(view_metadata(s)) + cluster_peer_count(s->cluster);
}

struct node_list {
    struct node_view *items;
    size_t count;
};

static void add_registered_node(void *data, const Flotilla__NodeRecord *node)
{
    struct node_list *list = data;
    list->items[list->count++] = (struct node_view){.id = node->id, .meta = node};
}

static int compare_node_ids(const void *a, const void *b)
{
    const struct node_view *x = a, *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

size_t view_nodes(const struct service *s, struct node_view *nodes)
{
    struct node_list list = {.items = nodes};
    metadata_each_node(view_metadata(s), add_registered_node, &list);
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++) {
        const struct cluster_peer peer = cluster_peer_at(s->cluster, i);
        if (metadata_node(view_metadata(s), peer.id) == NULL &&
            !metadata_node_is_retired(view_metadata(s), peer.id))
            nodes[list.count++] = (struct node_view){.id = peer.id, .peer_host = peer.host};
    }
    for (size_t i = 0; i < list.count; i++) {
        nodes[i].is_alive = view_node_is_alive(s, nodes[i].id);
        nodes[i].is_learner = !cluster_node_votes(s->cluster, nodes[i].id);
    }
    qsort(nodes, list.count, sizeof(nodes[0]), compare_node_ids);
    return list.count;
}

struct node_view *view_find_host(struct node_view *hosts, size_t count, uint32_t node_id)
{
    const struct node_view key = {.id = host_of_node(node_id)};
    return count > 0 ? bsearch(&key, hosts, count, sizeof(key), compare_node_ids) : NULL;
}

size_t view_hosts(const struct service *s, struct node_view *hosts)
{
    size_t node_count = view_nodes(s, hosts);
    struct node_list list = {hosts, 0};
    /* The order of the ids puts core 0 of all hosts first. */
    while (list.count < node_count && core_of_node(hosts[list.count].id) == 0)
        list.count++;
    for (size_t i = 0; i < node_count; i++) {
        const struct node_view core = hosts[i];
        struct node_view *host = view_find_host(hosts, list.count, core.id);
        if (host == NULL)
            continue;
        host->is_alive |= core.is_alive;
        host->live_cores += core.is_alive;
        host->unreachable_cores += !core.is_alive && core.meta != NULL && core.meta->state == NODE_ACTIVE;
        if (core.is_alive && host->live_node_id == 0)
            host->live_node_id = core.id;
    }
    return list.count;
}

uint32_t view_live_core(const struct service *s, uint32_t host_id)
{
    for (uint32_t core = 0; host_id <= HOST_ID_MAX && core < HOST_CORES_MAX; core++)
        if (view_node_is_alive(s, node_id_of(host_id, core)))
            return node_id_of(host_id, core);
    return 0;
}

/* ---- queues and roles ---- */

const struct queue_meta *view_stream_of_topic(const struct session *session, const struct topic_meta *topic)
{
    return metadata_stream_of_topic(view_metadata(session->service), topic->id);
}

bool view_topic_is_implied(const struct session *session, const struct topic_meta *topic)
{
    return topic_is_implied_by_stream(view_metadata(session->service), topic);
}

const char *view_queue_topic_name(const struct session *session, const struct queue_meta *q)
{
    return metadata_topic_by_id(view_metadata(session->service), q->topic_id)->name;
}

const char *view_queue_setting(const struct session *session, const struct queue_meta *q, const char *name,
                               char out[SECRET_TEXT_SIZE])
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    const char *value = cluster_queue_setting(session->service->cluster, q, name, out);
    if (value == NULL || queue_setting_is_secret(name) || !queue_setting_needs_encryption(name, value))
        return value;
    acl_scoped_name(q->vhost, q->name, scoped);
    return authorize_permits(session, ACL_READ, ACL_QUEUE, scoped) ? value : NULL;
}

const char *view_write_rejection(const struct service *s)
{
    return cluster_write_rejection(s->cluster);
}

int64_t service_time_ms(const struct service *s)
{
    return cluster_time_ms(s->cluster);
}

int64_t service_wall_ms(const struct service *s)
{
    return cluster_wall_ms(s->cluster);
}

size_t service_read_bytes(const struct service *s)
{
    return s->fetched_bytes + (s->broker != NULL ? broker_reading_bytes(s->broker) : 0);
}

struct env_disk_usage service_disk_usage(const struct service *s)
{
    return disk_reserve_usage(s->reserve);
}
