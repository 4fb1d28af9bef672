/* The operation behind the console's map: the leaders and replicas of all partitions, in one response. It
 * reads only this node's memory, so a frozen node cannot delay it. */
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include <string.h>

enum { MAP_PARTITIONS_MAX = 2000 };

static const struct field map_parameters[] = {
    SEARCH_PARAMETER,
    INTEGER_IN("limit", OPTIONAL, 1, MAP_PARTITIONS_MAX,
               "The most partitions to return; by default 2000. Those with a problem have priority."),
    {0},
};

static const struct field node_fields[] = {
    INTEGER("id", REQUIRED, "The node's id."),
    BOOLEAN("alive", REQUIRED, "True if the responding node can reach it."),
    INTEGER("leaders", OPTIONAL, "The number of all partitions that it leads."),
    INTEGER("replicas", OPTIONAL, "The number of all partitions of which it has a replica."),
    INTEGER("behind", OPTIONAL, "The number of those that their leaders report as out of sync."),
    NAMED("MapNode"),
};

static const struct field partition_fields[] = {
    INTEGER("partition", REQUIRED, "The partition's number."),
    INTEGER("leader", OPTIONAL, "The node that leads it, if the responding node can reach one."),
    INTEGER("replicas", REQUIRED | LIST, "The nodes that have a replica, with the preferred leader first."),
    INTEGER("behind", OPTIONAL | LIST, "Those that its leader reports as out of sync, if there are any."),
    NAMED("MapPartition"),
};

static const struct field item_fields[] = {
    STRING("topic", OPTIONAL, "The topic's name, if the user may describe it."),
    STRING("queue", OPTIONAL, "The queue's name, if the user may describe it."),
    STRING("vhost", OPTIONAL, "That queue's virtual host."),
    BOOLEAN("inbox", OPTIONAL, "True for the log of the messages that are sent to an attached queue."),
    BOOLEAN("internal", OPTIONAL, "True for a topic of the cluster itself."),
    OBJECT("partitions", REQUIRED | LIST, partition_fields, "Its partitions, as far as the limit allows."),
    NAMED("MapItem"),
};

static const struct field map_fields[] = {
    INTEGER("node", REQUIRED, "The responding node."),
    INTEGER("controller", OPTIONAL, "The node that leads the metadata log."),
    BOOLEAN("isolated", REQUIRED,
            "True if the responding node reaches no majority. The others may then have leaders."),
    OBJECT("nodes", REQUIRED | LIST, node_fields, "All nodes, by id."),
    INTEGER("total", OPTIONAL,
            "The number of matching partitions. Like all counts, it needs loaded metadata."),
    OBJECT("items", OPTIONAL | LIST, item_fields, "The matching topics and queues, in no particular order."),
    NAMED("ClusterMap"),
};

struct map {
    struct api_call *call;
    const struct metadata *metadata;
    struct node_view *hosts;
    uint32_t *behind; /* For each of the hosts. */
    size_t host_count;
    int64_t total, troubled;             /* The matching partitions, and those of them with a problem. */
    int64_t troubled_left, healthy_left; /* The numbers that the response may still include. */
    json_t *items;
};

/* A partition by host. During a move between cores, a host has two replicas, and counts once. */
struct host_placement {
    uint32_t leader; /* 0 without a live leader. */
    uint32_t replicas[PARTITION_NODES_MAX], behind[PARTITION_NODES_MAX];
    unsigned replica_count, behind_count;
};

static bool has_host(const uint32_t *ids, unsigned count, uint32_t host_id)
{
    for (unsigned i = 0; i < count; i++)
        if (host_of_node(ids[i]) == host_id)
            return true;
    return false;
}

static struct host_placement placement_of(const struct map *map, const struct partition_meta *partition)
{
    struct partition_view view;
    view_partition(map->call->service, partition, &view);
    struct host_placement p = {.leader = view.leader_is_alive ? host_of_node(view.leader_id) : 0};
    for (unsigned i = 0; i < partition->replica_count; i++) {
        const uint32_t host_id = host_of_node(partition->replicas[i]);
        if (has_host(p.replicas, p.replica_count, host_id))
            continue;
        p.replicas[p.replica_count++] = host_id;
        if (p.leader != 0 && !has_host(view.in_sync, view.in_sync_count, host_id))
            p.behind[p.behind_count++] = host_id;
    }
    return p;
}

static bool is_troubled(const struct host_placement *p)
{
    return p->leader == 0 || p->behind_count > 0;
}

/* Returns the name of the topic or of its queue, or "" if the user may not describe it. */
static const char *visible_name(const struct map *map, const struct topic_meta *topic)
{
    const struct session *session = map->call->session;
    if (topic->queue_id == 0)
        return authorize_permits(session, ACL_DESCRIBE, ACL_TOPIC, topic->name) ? topic->name : "";
    const struct queue_meta *q = metadata_queue_by_id(map->metadata, topic->queue_id);
    return q != NULL && permits_in_vhost(session, ACL_DESCRIBE, ACL_QUEUE, q->vhost, q->name) ? q->name : "";
}

/* A search never matches a hidden name, because that would reveal it. */
static bool matches(const struct map *map, const struct topic_meta *topic)
{
    const char *search = api_string(map->call, "search", "");
    return search[0] == '\0' || strcasestr(visible_name(map, topic), search) != NULL;
}

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct map *map = data;
    const bool is_match = matches(map, topic);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct host_placement p = placement_of(map, &topic->partitions[i]);
        map->total += is_match;
        map->troubled += is_match && is_troubled(&p);
        for (unsigned k = 0; k < p.replica_count; k++) {
            struct node_view *host = view_find_host(map->hosts, map->host_count, p.replicas[k]);
            if (host == NULL)
                continue;
            host->replicas++;
            host->leaders += p.leader == p.replicas[k];
            map->behind[host - map->hosts] += has_host(p.behind, p.behind_count, p.replicas[k]);
        }
    }
}

/* Appends an item for the topic, and returns its empty list of partitions. */
static json_t *add_item(struct map *map, const struct topic_meta *topic)
{
    const char *name = visible_name(map, topic);
    json_t *partitions = json_array(), *item = json_object();
    if (name[0] != '\0' && topic->queue_id == 0) {
        json_object_set_new(item, "topic", json_string(name));
    } else if (name[0] != '\0') {
        const struct queue_meta *q = metadata_queue_by_id(map->metadata, topic->queue_id);
        json_object_set_new(item, "queue", value_of_text(name));
        json_object_set_new(item, "vhost", value_of_text(q->vhost));
        if (q->inbox == topic)
            json_object_set_new(item, "inbox", json_true());
    }
    if (topic->internal)
        json_object_set_new(item, "internal", json_true());
    json_object_set_new(item, "partitions", partitions);
    json_array_append_new(map->items, item);
    return partitions;
}

static void list_topic(void *data, const struct topic_meta *topic)
{
    struct map *map = data;
    json_t *partitions = NULL;
    if (map->troubled_left + map->healthy_left == 0 || !matches(map, topic))
        return;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct host_placement p = placement_of(map, &topic->partitions[i]);
        int64_t *left = is_troubled(&p) ? &map->troubled_left : &map->healthy_left;
        if (*left == 0)
            continue;
        --*left;
        if (partitions == NULL)
            partitions = add_item(map, topic);
        json_array_append_new(partitions,
                              json_pack("{sI so* so so*}", "partition", (json_int_t)i, "leader",
                                        p.leader != 0 ? json_integer(p.leader) : NULL, "replicas",
                                        value_of_ids(p.replicas, p.replica_count), "behind",
                                        p.behind_count > 0 ? value_of_ids(p.behind, p.behind_count) : NULL));
    }
}

static json_t *describe_nodes(const struct map *map)
{
    json_t *nodes = json_array();
    for (size_t i = 0; i < map->host_count; i++) {
        const struct node_view *host = &map->hosts[i];
        json_t *node =
            json_pack("{sI sb}", "id", (json_int_t)host_of_node(host->id), "alive", host->is_alive);
        if (map->items != NULL)
            json_object_update_new(node, json_pack("{sI sI sI}", "leaders", (json_int_t)host->leaders,
                                                   "replicas", (json_int_t)host->replicas, "behind",
                                                   (json_int_t)map->behind[i]));
        json_array_append_new(nodes, node);
    }
    return nodes;
}

static void get_map(struct api_call *call)
{
    const struct service *s = call->service;
    struct map map = {.call = call};
    int denial = view_whole_cluster(call->session, ACL_MONITOR, &map.metadata);
    if (denial != 0) {
        api_fail(call, denial, NULL);
        return;
    }
    map.hosts = api_allocate(call, view_max_nodes(s) * sizeof(*map.hosts));
    map.behind = api_allocate(call, view_max_nodes(s) * sizeof(*map.behind));
    map.host_count = view_hosts(s, map.hosts);
    if (view_is_loaded(s)) {
        const int64_t limit = api_integer(call, "limit", MAP_PARTITIONS_MAX);
        metadata_each_stored_topic(map.metadata, count_topic, &map);
        map.troubled_left = map.troubled < limit ? map.troubled : limit;
        map.healthy_left = limit - map.troubled_left;
        map.items = json_array();
        metadata_each_stored_topic(map.metadata, list_topic, &map);
    }
    const uint32_t controller_id = view_controller(s);
    api_respond(call,
                json_pack("{sI so* sb so so* so*}", "node", (json_int_t)host_of_node(s->config->node_id),
                          "controller", controller_id != 0 ? json_integer(host_of_node(controller_id)) : NULL,
                          "isolated", view_is_isolated(s), "nodes", describe_nodes(&map), "total",
                          map.items != NULL ? json_integer(map.total) : NULL, "items", map.items));
}

const struct api_operation map_operations[] = {
    {"getClusterMap", "GET", "/v1/cluster/map", "List the leaders and replicas of all topics and queues",
     "monitor on the cluster", .parameters = map_parameters, .result = map_fields, .gate = API_GATE_NONE,
     .run = get_map},
    {0},
};
