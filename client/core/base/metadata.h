/* The cache of nodes, topics and leaders, and the routing of requests by it. */
#ifndef CLIENT_CORE_BASE_METADATA_H
#define CLIENT_CORE_BASE_METADATA_H

#include "client/core/base/endpoint.h"
#include "proto/error.h"

struct core_leader {
    uint32_t node_id; /* 0 if the leader is not known. */
    int32_t epoch;
    /* True if this node rejected a request for the partition. New metadata or a leader hint clears the
     * flag. */
    bool is_stale;
};

struct core_topic {
    TAILQ_ENTRY(core_topic) link;
    char name[CORE_TOPIC_SIZE];
    uint8_t id[CORE_TOPIC_ID_SIZE];
    bool known;
    /* When a node first reported that the topic is unknown or cannot be created, or 0 if it is not missing.
     */
    uint64_t missing_since_ns;
    /* The error in the latest such report, or a denial, which leaves `missing_since_ns` at 0. Its message
     * names the topic. */
    struct error missing;
    uint64_t refreshed_ns; /* When a node with up-to-date metadata last reported on this topic. */
    uint32_t partition_count;
    struct core_leader *leaders;
};
TAILQ_HEAD(core_topic_list, core_topic);

struct core_metadata {
    struct core_topic_list topics;
    size_t topic_count;
    struct core_timer timer;
    bool needed;           /* core_metadata_need was called since the last refresh. */
    bool may_be_stale;     /* The last response came from a node that may have missed changes. */
    bool all_needed;       /* The next request asks for all topics. */
    uint64_t requested_ns; /* Time of the last refresh, or 0. */
    uint64_t needed_ns;    /* Time of the last core_metadata_need call, or 0. */
    uint64_t since_ns;     /* Start of the current series of refreshes, from which the backoff grows. */
    uint64_t version;      /* The highest metadata version received. */
    /* Incremented when the requested topics change or the cache becomes stale, to force full responses. */
    uint64_t generation;
    char cluster_id[OPTION_TEXT_SIZE];
    uint64_t lineage, founding_id; /* As in MetadataResponse. */
};

void core_metadata_init(struct core *core);
void core_metadata_close(struct core *core);
/* Schedules a metadata request to all reachable nodes. It is sent immediately unless there was a recent one.
 * A caller that still lacks metadata calls this again after each response, so the nodes are polled with
 * backoff (core_backoff_ns). */
void core_metadata_need(struct core *core);
/* Resets the refresh backoff and requests full responses from all nodes. Call it when a topic is added or the
 * cached metadata is stale. */
void core_metadata_invalidate(struct core *core);
void core_metadata_on_ready(struct core *core, struct core_endpoint *e);
/* Closes the connection and returns false if a node at a learned address belongs to another cluster. Such an
 * address can mean another machine here than in the cluster, as behind a mapped port. */
bool core_metadata_check_learned(struct core_endpoint *e, const char *cluster_id, uint64_t founding_id);
/* Returns the cache entry of a topic, creating it if necessary. */
struct core_topic *core_topic_get(struct core *core, const char *name);
/* Returns NULL if no cached topic has this id. */
struct core_topic *core_topic_by_id(struct core *core, const uint8_t *id);
/* Works like core_metadata_need, but requests all topics. A group member needs this to resolve the topic ids
 * in its assignment. */
void core_metadata_need_all(struct core *core);
/* Returns the topic's `missing.code` if it has been missing for CORE_TOPIC_GRACE_MS, otherwise 0. */
int core_topic_missing(const struct core *core, const struct core_topic *topic);
/* Checks whether a partition of a known topic exists. `since_ns` is the time at which the caller first needed
 * it. Returns 0 if it exists, or ERR_UNKNOWN_PARTITION if it is still missing after CORE_TOPIC_GRACE_MS.
 * Otherwise requests metadata and returns ERR_INTERRUPTED. */
int core_partition_missing(struct core *core, const struct core_topic *topic, uint32_t index,
                           uint64_t since_ns);
/* Returns a READY endpoint of the partition's leader. If there is none, starts connecting or requests
 * metadata and returns NULL; core_wake_all runs when either completes. */
struct core_endpoint *core_leader_endpoint(struct core *core, struct core_topic *topic, uint32_t partition);
/* Updates the cached leader from an error response of `from_node`. Returns true if the response names a new
 * leader. */
bool core_leader_learn(struct core *core, struct core_topic *topic, uint32_t partition, uint32_t from_node,
                       const Flotilla__Status *status);
/* Returns the endpoint of a coordinator, like core_leader_endpoint. The coordinator of a group or a
 * transactional id (`key`) leads partition crc32c(key) % partition count of `internal_topic`; `topic` and
 * `partition` receive that partition. If the topic does not exist yet, `topic` receives NULL and any node is
 * returned, because the request makes that node create the topic. */
struct core_endpoint *core_coordinator_endpoint(struct core *core, const char *internal_topic,
                                                const char *key, unsigned rotation, struct core_topic **topic,
                                                uint32_t *partition);
struct core_endpoint *core_node_endpoint(struct core *core, uint32_t node_id);
/* Returns a READY endpoint, selected round-robin by `rotation`. If there is none, starts connecting and
 * returns NULL. */
struct core_endpoint *core_any_endpoint(struct core *core, unsigned rotation);
/* Formats a partition as "orders/3 at node 2 (host:port)". Returns `out`. */
const char *core_describe_partition(struct core *core, const struct core_topic *topic, uint32_t partition,
                                    char *out, size_t size);
/* Describes why the partition's leader is unreachable, such as "host:port: connection refused". Returns
 * ERR_LEADER_NOT_AVAILABLE. */
int core_describe_unreachable_leader(struct core *core, const struct core_topic *topic, uint32_t partition,
                                     struct error *error);
/* Returns the endpoint of the partition's last known leader, or NULL. `topic` may be NULL. */
const struct core_endpoint *core_last_leader(struct core *core, const struct core_topic *topic,
                                             uint32_t partition);
/* Describes why no node serves the client. Returns ERR_NOT_READY if one responds but completes no login,
 * otherwise ERR_UNREACHABLE. */
int core_describe_unreachable(const struct core *core, struct error *error);

#endif
