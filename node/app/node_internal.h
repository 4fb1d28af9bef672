/* The definition of struct node, which is private to node/app. */
#ifndef APP_NODE_INTERNAL_H
#define APP_NODE_INTERNAL_H

#include "node/app/initial_users.h"
#include "node/app/node.h"
#include "node/archive/restore/staging.h"
#include "node/consensus/consensus.h"
#include "node/frontend/common/ports/file_budget.h"
#include "node/frontend/common/server.h"
#include "node/partition/cleaner/cleaner.h"
#include "node/partition/cleaner/eraser.h"
#include "node/partition/partition.h"
#include "node/security/audit.h"
#include "node/security/keyring.h"
#include "node/security/oauth.h"
#include "node/storage/journal/journal.h"
#include "node/storage/log/log.h"
#include "node/storage/throttle.h"
#include "node/storage/wal/wal.h"
#include "proto/node_id.h"

struct node_metrics;
struct rpc_siblings;

/* For the switch of a restore, to adopt a cluster id, and on a former data directory, the node stops all
 * modules and starts them again. `struct node` stays in place, and node.c keeps the fields that are marked.
 */
struct node {
    struct env *env; /* This field and those up to `switch_order` are kept. */
    struct node_config config;
    struct logger *logger;
    struct metrics metrics;
    void (*fatal)(void *data, int status, const char *message);
    void (*restarts)(void *fatal_data, bool has_ended); /* See struct host_callbacks. May be NULL. */
    void *fatal_data;
    struct rpc_siblings *siblings; /* NULL for a node without a host. */
    /* The host sets these on core 0: see struct cluster_options, and the switch to restored data. */
    void (*cores_changed)(void *host, uint32_t count);
    void (*switching)(void *host);
    void *host;
    bool started;
    bool failed;
    uint16_t bound_ports[LISTENERS_MAX]; /* A listener with port 0 returns to the port that it had. */
    bool cluster_id_is_set;              /* The operator has set cluster-id. */
    char adopted_cluster_id[64];         /* Empty unless the node restarts for adoption.h. */
    bool is_superseded;                  /* The node restarts because a later directory has run as it. */
    struct rpc_restore switch_order;

    struct file_budget files;
    struct staging staging; /* As read at the start. */
    struct node_metrics *registered;
    struct data_dir *data_dir;
    struct address_book addresses; /* As read at the start, and empty afterwards. */
    bool has_addresses;
    struct keyring *keyring;
    struct audit *audit;
    struct audit_topic *audit_topic;
    struct initial_users initial_users;
    struct definitions_file *definitions_file;
    struct oauth *oauth;
    struct journal *journal;
    struct wal *wal;
    struct log_cache *log_cache;
    struct flusher *flusher;
    struct throttle throttle;
    struct move_rates *move_rates;
    struct disk_reserve *reserve;
    struct disk_probe *disk_probe;
    struct rpc *rpc;
    struct rpc_observer peer_observer;
    struct consensus *consensus;
    struct broker *broker;
    struct span_exporter *span_exporter; /* May be NULL. */
    struct cluster *cluster;
    struct service service;
    struct monitoring monitoring;
    struct server server;
    struct env_timer request_check; /* While the node stops. */
    bool server_open;
    struct cleaner *cleaner;
    struct eraser *eraser;
    struct listener_list listeners; /* The resolved listeners, with the ports in use. */
    Flotilla__ListenerRecord listener_records[LISTENERS_MAX], *listener_record_list[LISTENERS_MAX];
    struct http *http[LISTENERS_MAX];
    unsigned http_count;
    Flotilla__NodeRecord self;
    char peer_address[ADDRESS_TEXT_SIZE];

    size_t modules_started;              /* The rows of the table of modules that the start has reached. */
    size_t modules_left;                 /* The rows that the stop has yet to reach. */
    struct webhooks *webhooks;           /* NULL once the node drains its clients. */
    struct move_task_runner *move_tasks; /* Likewise. */
    bool serves_queues; /* True while the queue runtime and the queue router receive events. */
    bool stopping;
    bool is_stop_planned;
    bool clean;
    bool lacks_super_user;       /* The node has warned that no super user can log in. */
    void (*stopped)(void *data); /* NULL while the node stops only to start again. */
    void *stopped_data;
    /* If it is set, the stop calls it with `stopped_data` after the clients' last requests, and waits for
     * node_stop_next. */
    void (*drained)(void *data);
};

/* Works like node_start, but never runs the loop, so a callback may call it. It returns a node even after an
 * error. The caller must then call node_stop or, outside the loop, node_abort. */
int node_open(struct env *env, const struct node_config *config, struct rpc_siblings *siblings,
              struct node **node, struct error *error);
void node_abort(struct node *n);

/* Returns the number of hosts that the running cluster module knows. */
unsigned node_count_hosts(const struct node *n);
/* Returns true on core 0, which does the work that a host needs only once. */
static inline bool node_is_first_core(const struct node *n)
{
    return core_of_node(n->config.node_id) == 0;
}

/* Reports an unrecoverable error to the node's owner, unless one has been reported (node_events.c). */
void node_fail(struct node *n, int status, const char *message);
/* Writes the exit message of a retired node. `evidence` is the source of that fact (node_events.c). */
void node_explain_retirement(const struct node *n, const char *evidence, struct error *error);

/* These functions register and remove the node-level metrics (node_metrics.c). */
void node_metrics_add(struct node *n);
void node_metrics_remove(struct node *n);

#endif
