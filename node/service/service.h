/* The service layer: the protocol-neutral API through which every frontend reaches the cluster.
 *
 * A frontend decodes a request, calls this layer and encodes the result. Policy (routing, waiting, quotas,
 * automatic creation of topics) is implemented here once and applies to every protocol.
 *
 * `struct service` holds the state that all calls of one node share. Every call takes the client's session
 * (session.h) and addresses topics and partitions by name or id, so that no pointer to a replica leaves this
 * layer. All functions run on the node's event loop.
 *
 * The files of this folder serve all subfolders, and each subfolder uses only those listed before it:
 *
 *      schemas/        the schema registry and contracts
 *      data/           produce, fetch and queries of a partition
 *      queue_router/   the links to the leaders of queues
 *      removal/        deletion of topics, queues and messages
 *      admin/          changes of topics and nodes
 *      access/         changes of users, ACLs and quotas
 *      backup/         archives and restores
 *      queues/         definitions, publishing, consuming and inspection
 *      groups/         consumer groups and share groups
 *      transactions/   transactional producers
 *      requests/       requests with stored replies
 *      webhooks/       deliveries to URLs
 *      discovery/      waits for metadata, leaders and coordinators
 *      assembly/       creates the parts, and passes events to them
 */
#ifndef SERVICE_SERVICE_H
#define SERVICE_SERVICE_H

#include "node/base/id_lists.h"
#include "node/base/log_limit.h"
#include "node/base/metrics.h"
#include "node/service/extensions.h"
#include "node/service/wait_queue.h"
#include "node/session/sessions.h"

struct service {
    /* Set by the owner before service_init. */
    struct sessions sessions;
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    const struct node_config *config;

    /* The lower layers, which frontends must not use. The owner sets them before the first loop iteration. */
    struct rpc *rpc;
    struct consensus *consensus;
    struct cluster *cluster;
    struct broker *broker;
    struct throttle *throttle;
    const struct disk_reserve *reserve;
    struct coordinators *coordinators;         /* See groups/coordinators.h. */
    struct queue_runtime *queue_runtime;       /* See node/queue/runtime.h. */
    struct transaction_runtime *transaction_runtime; /* See node/transaction/runtime.h. */
    struct bucket *bucket;                     /* That of the setting `archive`, or NULL. */
    struct remote_store *remote;               /* See node/remote/store.h. */
    struct backup *backup;                     /* See node/archive/backup/backup.h. */
    struct restore *restore;                   /* See node/archive/restore/restore.h. */
    struct clone_runner *clone_runner;         /* See node/archive/clone/runner.h. */

    struct service_extensions extensions; /* Set by frontends. */

    /* Read-only. */
    bool draining;   /* True while the node is stopping. Calls then complete without waiting. */
    bool is_stopped; /* True once the cluster module may be closed. */

    /* Private to the service layer. */
    struct list relayed;                         /* See relay.h. */
    struct id_lists clients_by_session;
    struct list clients;                         /* See service/admin/clients.h. */
    struct siblings *siblings;                   /* See siblings.h. */
    struct inspector *inspector;                 /* See backup/inspector.h. */
    struct fetch_origins *fetch_origins;         /* See data/fetch_origins.h. */
    struct partition_queries *partition_queries; /* See data/partition_query.h. */
    struct name_gate *name_gate;                 /* See name_gate.h. */
    struct queue_definitions *queue_definitions; /* See queues/definitions/definitions.h. */
    struct queue_router *queue_router;           /* See queue_router/router.h. */
    struct registry *registry;                   /* See schemas/registry.h. */
    struct schema_compiler *schema_compiler;     /* See schemas/compiler.h. */
    struct contracts *contracts;                 /* See schemas/contract.h. */
    struct decoder *decoder;                     /* See schemas/decoder.h. */
    struct storage_quotas *storage_quotas;       /* See storage_quota.h. */
    struct wait_queues waits;
    struct {
        struct id_lists by_topic;
        uint64_t version, access_version;
    } topic_watches;               /* See discovery/topic_watch.h. */
    uint64_t binding_checks[512]; /* A cache of queue_access.c. */
    struct {
        uint64_t count;
        struct metric metric;
        struct log_limit log;
    } withheld;               /* See forwarding.h. */
    size_t fetched_bytes;     /* Bytes that fetches have read and not delivered yet. */
    uint64_t fetch_waits;     /* Number of fetches that had to wait for records. */
    uint64_t fetch_redirects; /* Number of partitions for which a fetch was redirected to a follower. */
    struct metric waits_metric, fetch_waits_metric, fetch_redirects_metric;
    uint64_t started_ns;
    uint64_t liveness_changes; /* Number of partition leader changes and peer connection changes. */
};

/* Returns the memory of records that are being read, or have been read and not passed to a frontend yet. */
size_t service_read_bytes(const struct service *s);
/* Returns the latest measurement of the data directory's disk, or zeros if it failed. It does not block. */
struct env_disk_usage service_disk_usage(const struct service *s);

/* These two return cluster_time_ms and cluster_wall_ms. */
int64_t service_time_ms(const struct service *s);
int64_t service_wall_ms(const struct service *s);

#endif
