/* Private types and functions of the cluster module. Suggested reading order: cluster.c,
 * metadata/metadata_log.c, reconciler.c and leadership.c; then the path of an administrative operation in
 * controller/: operations.c, forward.c and controller.c. */
#ifndef CLUSTER_INTERNAL_H
#define CLUSTER_INTERNAL_H

#include "node/base/hash.h"
#include "node/base/id_set.h"
#include "node/base/log_limit.h"
#include "node/base/metrics.h"
#include "node/base/retry.h"
#include "node/base/state_machine.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/controller/metadata_members.h"
#include "node/cluster/metadata/metadata_log.h"
#include "node/cluster/nodes/cores.h"
#include "node/cluster/nodes/leave_internal.h"
#include "node/cluster/peers/disk_check.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/replicas/replica_mover.h"
#include "node/cluster/role/role.h"
#include "node/cluster/session_key.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/security/fair_pool.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum {
    OPERATION_TIMEOUT_MS = 15000, /* Used when the caller passes a timeout of 0. */
    /* Timeout of one attempt to reach the controller. It keeps a frozen controller from using up the whole
     * timeout of the request. */
    ATTEMPT_TIMEOUT_MS = 2000,
    INTERNAL_REPLICAS = 3, /* The replication factor of the internal topics, if there are enough nodes. */
    PEER_WAIT_MS = 1000,   /* The longest time that a change of definitions waits for a peer to apply it. */
    QUEUE_CHANGE_BYTES_MAX = 128 << 10, /* Limit on the encoded size of one such change. */
    /* The duration of a routing lease. The voter allows for clocks that are each 10 % fast or slow. */
    ROUTING_LEASE_MS = 1200,
    ROUTING_LEASE_GRANTED_MS = 1500,
};

/* The leadership policy's state for one Raft group on this node. */
struct leader_state {
    uint64_t since_ns;          /* Time at which this node became the ready leader, or 0 if it is not. */
    uint32_t target;            /* Id of the node that should lead the group, or 0 if none is chosen. */
    uint64_t target_in_sync_ns; /* Time at which the target became in sync, or 0 if it is out of sync. */
    uint64_t not_before_ns;     /* Earliest time for the next transfer after a failed one. */
    bool is_moving;
    bool was_moved; /* This node has successfully transferred the leadership to another node. */
};

enum replica_state {
    REPLICA_WAITING, /* The replica is queued for starting. */
    REPLICA_STARTING,
    REPLICA_RUNNING,
    REPLICA_FAILED,  /* The replica has failed and will be retried at retry_ns. */
    REPLICA_LEAVING, /* The replica is queued for stopping. */
    REPLICA_STOPPING,
    REPLICA_MARKING, /* The replica has stopped, and waits for the journal before it is erased. */
};

struct replica {
    uint64_t raft_group_id;
    enum replica_state state;
    /* True if the replica counts toward readiness. A replica that existed when this node caught up with the
     * metadata always counts. A newer one counts once it has caught up with its leader. */
    bool is_established;
    bool erase_after_stop; /* The replica's files are erased after it stops. */
    bool will_reopen;      /* The replica is started again after it stops. */
    bool has_caught_up;    /* The replica has caught up since it started (see readiness.c). */
    int failure;           /* The error with which the replica last stopped or failed to start. */
    struct retry retry;
    uint64_t retry_ns;          /* Time of the next start attempt in state REPLICA_FAILED. */
    struct topic_config config; /* The topic configuration that was last passed to the replica. */
    int64_t start_offset;       /* The log start offset that was last passed to the replica. */
    int64_t offset_floor;       /* Likewise. */
    struct leader_state led;
    struct list node;            /* Link in the reconciler's `waiting` or `leaving` queue. */
    struct list mover_node;      /* Link in one of the mover's lists. */
    struct journal_wait marking; /* Used in state REPLICA_MARKING. */
    UT_hash_handle hh;
};

struct reconciler {
    struct replica *replicas;
    struct list waiting;
    struct list leaving;
    unsigned starting;
    unsigned stopping;
    uint64_t retry_ns; /* Earliest retry time of any failed replica, or 0 if there is none. */
    uint64_t version;  /* The metadata version that was last reconciled. */
    bool has_run;
    uint64_t change_cursor;      /* See metadata_read_changes. */
    size_t deleted_groups;       /* Since the table of leaders was last swept. */
    uint64_t next_loss_check_ns; /* Limits the rate of commands for the losses of only replicas. */
    bool orphans_checked;
    bool has_deferred; /* Some new replicas wait until the metadata has caught up. */
};

/* See loss_report.c. */
struct loss_report {
    struct state_machine state;
    bool is_forced;       /* The command was --force-recover. */
    bool has_led;         /* This node has been the controller since its start. */
    unsigned checks_left; /* Remaining attempts to rule the loss out. */
    uint64_t retry_ms;    /* Earliest time of the next request. */
    uint64_t version;     /* The metadata version that has skipped the offsets, or 0. */
};

/* See known_loss_keep_reporting. */
struct pending_losses {
    Flotilla__KnownLoss **reports;
    size_t count;
    struct env_timer timer;
};

struct replica_losses {
    struct env_timer timer;
    bool has_reported_metadata; /* The controller has recorded that this metadata replica is contradicted. */
};

struct transfer_all {
    bool is_active;
    uint64_t deadline_ns;
    uint64_t settled_by_ns; /* Deadline for the new leaders to become ready. */
    void (*cb)(void *data, unsigned still_leads);
    void *data;
};

struct known_leadership {
    struct env_timer timer;
    struct env_timer transfer_all_timer;
    struct list transfers; /* Leadership transfers that are in flight. */
    unsigned transfer_count;
    bool needs_check; /* The policy must run again, because a transfer finished or the timer fired. */
    bool was_draining;
    /* True if the last check found this node to be the first replica of every partition that it leads, and no
     * leader has changed since. */
    bool leads_only_own;
    uint64_t next_due_group; /* The first whose transfer waits for another to end, or 0. */
    uint64_t transfers_total;
    uint64_t transfers_failed_total;
    struct leader_state metadata_log;
    struct transfer_all transfer_all;
};

struct controller {
    /* Requests that wait to place partitions. They are served one at a time, so that each placement takes the
     * previous one into account. */
    struct list placing;
    unsigned placing_count;
    bool is_placing;     /* A placement request is proposed but not yet applied. */
    uint64_t since_ns;   /* Time at which this node became the controller, or 0 if it is not. */
    bool is_registering; /* A command that registers a founder is in flight. */
    bool is_creating_offsets;
    bool is_upgrading;  /* See upgrade/automatic.h. */
    bool is_activating; /* A command that makes a joining node active is in flight. */
    uint64_t joins_total;
};

struct membership {
    bool is_registering;
    uint64_t version;       /* The metadata version that contains this node's last registration. */
    uint64_t not_before_ns; /* Earliest time for the next registration after a failed one. */
    bool is_loaded;         /* The value that cluster_metadata_loaded returns. */
    /* The lowest Raft group id that was unused when the metadata finished loading. */
    uint64_t first_new_group_id;
};

struct joins {
    unsigned pending; /* The joins that this node has forwarded to the controller (nodes/join.c). */
    struct log_limit log_limit;
};

struct access_state {
    bool is_ready;   /* The value that cluster_access_ready returns. */
    bool has_seeded; /* This node has applied its own seed_users change. */
    bool is_seeding;
    struct cluster_op seeding;
    uint64_t not_before_ns; /* Earliest time for the next attempt to seed. */
    bool has_session_key;   /* See session_key.h. */
    uint8_t private_key[SESSION_KEY_SIZE], public_key[SESSION_KEY_SIZE];
    /* The state at the last call of access_changed. */
    uint64_t reported_version;
    bool reported_ready;
};

struct queue_batches {
    struct list waiting; /* The changes that are not in a batch yet. */
    struct fair_pool waiting_bytes;
    struct list rejected; /* The changes that only await their callback. */
    struct env_timer rejection_timer;
    struct list refreshing;         /* The committed changes of policies whose virtual host is still stale. */
    struct env_timer refresh_timer; /* Runs between two slices of the refresh. */
    struct queue_batch *batch;      /* The batch in flight, or NULL. */
    uint64_t sequence;              /* The number of batches so far. */
    struct cluster_op cleanup;      /* Deletes the transient queues of one process. */
    bool is_cleaning;
    uint64_t reported_version;  /* The metadata_queues_version at the last call of queues_changed. */
    uint64_t announced_version; /* The metadata_version at the last call of metadata_changed. */
    uint64_t changed_version;   /* The metadata version at that time. */
    uint64_t completed_version; /* The highest metadata version for which a peer_wait is done. */
};

/* A waiter passes through the lists in this order. */
struct catch_up {
    struct list unsent;
    struct list sent; /* Not empty while a request to the controller is in flight. */
    struct list applying;
    struct env_timer timer; /* Fires at the first deadline in `applying`. */
    bool is_slow;           /* A peer has waited in vain for a version that is still not applied. */
    /* The callers of cluster_complete_definitions, which share one wait at a time. */
    struct list completing;
    struct peer_wait *peers;
};

struct routing_grant {
    int64_t until_ms;
    struct grant_request *request; /* The one in flight, or NULL. */
};

/* See routing_lease.c. */
struct routing_lease {
    uint64_t announced_version; /* The highest version that this node has been told to await. */
    uint64_t former_version;    /* The same for the time before a restoration, until that completes. */
    struct node_set voters;
    struct node_set restored_voters; /* `voters` at the start of the last restoration. */
    bool is_restoring, is_restored;  /* Only a restored voter grants leases. */
    int64_t unknown_grants_until_ms;

    struct routing_grant grants[NODE_SET_MAX]; /* In the order of `voters`. */
    int64_t until_ms;
    int64_t used_ms;
    unsigned failed_renewals; /* Consecutive renewals that found the node without a lease. */
    struct env_timer timer;
    struct list unleased, applying; /* A routing_wait passes through the lists in this order. */
};

struct readiness {
    bool was_ready;
    bool had_controller;
    bool metadata_caught_up;
    uint64_t lost_ns; /* Time at which the controller was lost, or 0 if there is a controller. */
};

enum { SERVED_GAPS_MAX = 64 };

/* See cluster/served_time.h. Times other than readings are those of env_now_ms. */
struct served_stopwatch {
    struct env_timer timer;
    uint64_t reading_ms;
    uint64_t judged_ms; /* All earlier time is either in the reading or in a gap. */
    uint64_t sampled_ms, majority_since_ms;
    struct served_gap {
        uint64_t reading_ms, duration_ms;
    } gaps[SERVED_GAPS_MAX]; /* The periods in which it stood still, oldest first. */
    unsigned gap_count;
};

struct outage {
    struct env_timer timer; /* Runs while this node cannot serve queues and other nodes may. */
    const char *cause;      /* NULL until that has lasted long enough to dismiss the clients. */
};

struct slow_disk {
    struct disk_check check;
    uint64_t latency_us; /* Of this node's disk at the last check; 0 if unknown. */
    unsigned checks;
    struct env_timer timer;
};

struct metadata_copy {
    uint64_t polled_ns; /* When the last poll was sent. */
    uint64_t version;   /* Its result, if `has_version`. */
    bool is_polling, has_version;
    bool has_requested;           /* A copy was requested for that result. */
    struct copy_request *request; /* NULL unless one is in flight. */
    uint64_t current_until_ns;
    struct env_timer pause;
};

struct id_range {
    /* The metadata_access_version at the requests for the current block and for the next one. */
    uint64_t access_version, requested_version;
    int64_t next;
    int64_t end;
    bool is_requesting;
    struct list waiters;
};

/* The secrets in one version of the metadata. */
struct secret_tally {
    uint64_t version, taken_ms;
    size_t clear;
    size_t outdated; /* Encrypted with another of this node's keys than the cluster's. */
    size_t
        unreadable; /* Encrypted with a key that this node lacks. The next two fields describe the first. */
    uint32_t missing_key_id;
    char example[128];
};

struct cluster_secrets {
    struct secret_keys keys;
    struct secret_tally tally;
    bool is_proposing, is_rolling;
    struct proposal roll;
    int64_t erased_below; /* See struct secrets_meta. */
};

enum cluster_phase { CLUSTER_STARTING, CLUSTER_RUNNING, CLUSTER_STOPPED, CLUSTER_CLOSING, CLUSTER_CLOSED };

/* See role.h. */
struct role_state {
    /* The last role in the entries that were not applied at startup, until the metadata is current. */
    enum cluster_role logged;
    struct role_finding finding;
    enum cluster_role reported; /* The fields from here are as of the last call of queues_changed. */
    bool was_paused, was_checking;
};

struct cluster {
    /* A copy of the options. Use the fields `self`, `peers` and `id` below instead of the caller's
     * pointers. */
    struct cluster_options options;
    struct env *env;
    struct logger *logger;
    enum cluster_phase phase;
    bool is_opening; /* The metadata log is being opened. */
    bool has_archive;
    Flotilla__NodeRecord self; /* What this node registers. It points into `self_storage` and `secrets`. */
    Flotilla__NodeRecord *self_storage;
    char *id;
    struct peer_state *peers; /* See nodes/peers.h. */
    unsigned peer_count;
    struct peer_tracking tracking;
    struct metadata_log metadata_log;
    struct replica_counts *replica_counts;
    struct reconciler reconciler;
    struct loss_report loss_report;
    struct pending_losses pending_losses;
    struct replica_losses replica_losses;
    struct role_state role;
    struct replica_mover mover;
    struct known_leadership leadership;
    struct controller controller;
    struct balancer *balancer;
    struct membership membership;
    struct metadata_members metadata_members;
    struct departures departures;
    struct cores cores;
    struct joins joins;
    struct access_state access;
    struct cluster_secrets secrets;
    struct queue_batches queues;
    struct catch_up catch_up;
    struct routing_lease lease;
    struct readiness readiness;
    struct problem_list problems; /* The last result of cluster_problems. */
    uint64_t problems_until_ms;
    struct outage outage;
    struct served_stopwatch served;
    struct metadata_copy copy;
    struct cluster_clock *clock;
    struct slow_disk disk;
    struct id_range ids;
    struct prepared_level prepared;
    struct list recoveries; /* Recoveries from a lost majority that this node runs (recovery/). */
    uint64_t recoveries_total;
    struct list upgrades; /* Upgrades that this node coordinates (upgrade.c). */
    struct list requests; /* Pending requests to the controller (forward.c). */
    /* Number of placement requests sent to the controller that await a response. */
    struct fair_pool placing_attempts;
    struct list operations; /* Pending administrative operations (operations.c). */
    struct env_task step_task;
    struct cluster_metrics *metrics;
    int start_status;
    char start_message[768];
    void (*started)(void *data, int status, const char *message);
    bool close_clean;
    void (*closed)(void *data);
    void *closed_data;
};

/* Schedules all of the module's step functions to run at the end of this loop iteration. Call it after any
 * state change that one of them may be waiting for. */
void cluster_wake(struct cluster *c);

/* Adds the problems that make this node not ready. */
void readiness_check(struct cluster *c, struct problem_list *list);
/* Returns true if the replica does not vote, because it is being added to its partition. Its progress affects
 * neither readiness nor health. */
bool replica_is_learner(const struct cluster *c, const struct replica *r);
/* Records the time at which this node lost contact with the controller. */
void readiness_step(struct cluster *c);
/* Returns true if a slow disk keeps this node from following the metadata. */
bool readiness_disk_is_stalled(const struct cluster *c);
/* Returns the number of local replicas that have failed or could not start. */
unsigned readiness_failed(const struct cluster *c);
/* Returns the number of local replicas that cannot write because the disk is full. */
unsigned readiness_disk_full(const struct cluster *c);
/* Returns the number of local replicas, including the metadata replica, that are stopped because their
 * committed entries conflict with a leader's. */
unsigned readiness_contradicted(const struct cluster *c);
/* Returns true while this node has no data and may not bootstrap a cluster. In that case, writes a
 * description of the peers that it waits for to `peers`. */
bool readiness_awaits_bootstrap(const struct cluster *c, char *peers, size_t peers_size);
/* Continues cluster_close once all replicas have stopped, by closing the metadata log. */
void cluster_replicas_closed(struct cluster *c);
bool cluster_node_draining(const struct cluster *c, uint32_t node_id);

/* ---- access_state.c ---- */

void access_state_step(struct cluster *c);
/* Updates the result of cluster_access_ready. */
void access_state_check_ready(struct cluster *c);

/* ---- secrets/ ---- */

/* Reads the keys. The node also starts without them. */
void secrets_start(struct cluster *c);
void secrets_step(struct cluster *c);
void secrets_check(struct cluster *c, struct problem_list *list);

/* ---- queue_changes.c, queue_batches.c, catch_up.c ---- */

/* Makes the Raft groups obey the role. The metadata log must be open. */
void role_start(struct cluster *c);
/* Calls queues_changed if the role or the pause has changed. */
void role_step(struct cluster *c);
/* Returns 0 if the controller may propose the entry, ERR_NOT_PRIMARY, or ERR_NOT_LEADER during a check. */
int role_check_entry(const struct cluster *c, const Flotilla__MetadataEntry *entry);
void role_check(const struct cluster *c, struct problem_list *list);
/* These two are defined in recovery/loss_report.c. */
void loss_report_start(struct cluster *c);
void loss_report_step(struct cluster *c);
/* Returns true while the core must start no replica, accept no write and issue no producer id. */
bool loss_report_is_due(const struct cluster *c);
/* These two are defined in recovery/known_losses.c. */
void known_losses_check(const struct cluster *c, struct problem_list *list);
void known_losses_close(struct cluster *c);
/* Schedules a check for contradicted replicas, and for partitions that only removed nodes have. */
void replica_losses_step(struct cluster *c);
/* Queues the replica again if it has waited for the record of its loss. */
void reconciler_note_loss_recorded(struct cluster *c, uint64_t raft_group_id);
/* Calls queues_changed, and then the two step functions below. */
void queue_changes_step(struct cluster *c);
void queue_batches_init(struct cluster *c);
/* Copies the change, and calls `cb` later. */
void queue_batches_add(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *record,
                       void (*cb)(struct cluster_op *op));
void queue_batches_step(struct cluster *c);
void catch_up_init(struct catch_up *u);
void catch_up_step(struct cluster *c);
/* Handles RPC_REQUEST_AWAIT_VERSION. `data` is the cluster. */
void catch_up_handle_await(void *data, struct rpc_call *call, const struct rpc_received *request);
/* These two must follow requests_close. */
void queue_batches_close(struct cluster *c);
void catch_up_close(struct cluster *c);

/* ---- routing_lease.c ---- */

void routing_lease_init(struct routing_lease *l);
void routing_lease_step(struct cluster *c);
void routing_lease_close(struct cluster *c);
/* Keeps this node, and those that it grants a lease from now on, from routing by an older version. */
void routing_lease_announce(struct cluster *c, uint64_t version);
/* Returns true if this node has not applied an announced version yet. */
bool routing_lease_is_behind(const struct cluster *c);
/* Returns true if this node has requested a lease in vain for PEER_WAIT_MS. */
bool routing_lease_is_denied(const struct cluster *c);
/* Adds the peers that may hold a lease from this node. */
void routing_lease_add_holders(const struct cluster *c, struct id_set *holders);
/* Handles RPC_REQUEST_ROUTING_LEASE. `data` is the cluster. */
void routing_lease_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

/* ---- clock.c ---- */

/* Allocates `c->clock`, which the caller frees. */
void clock_create(struct cluster *c, const struct cluster_options *options);
void clock_start(struct cluster *c);
void clock_stop(struct cluster *c);
/* Returns the time for an address book that is about to be written. */
void clock_save(struct cluster *c, struct address_book *book);
void clock_check(const struct cluster *c, struct problem_list *list);
/* Handles RPC_REQUEST_CLOCK. `data` is the cluster. */
void clock_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

/* ---- slow_disk.c ---- */

void slow_disk_start(struct cluster *c);
void slow_disk_stop(struct cluster *c);
/* Returns true if the node, which may be this one, has found its disk far slower than its peers'. */
bool cluster_node_disk_is_slow(const struct cluster *c, uint32_t node_id);
/* Returns true if the peer's disk is far slower than this node's at the moment, with or without a verdict. */
bool slow_disk_is_suspected(const struct cluster *c, uint32_t node_id);

/* ---- metadata_copy.c ---- */

void metadata_copy_step(struct cluster *c);
void metadata_copy_stop(struct cluster *c);
/* Returns true if the metadata has a version that the controller confirmed within the last second. Only a
 * node with a slow disk requests that. */
bool metadata_copy_is_current(const struct cluster *c);
/* Handles RPC_REQUEST_METADATA_COPY. `data` is the cluster. */
void metadata_copy_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

/* ---- outage.c ---- */

void outage_step(struct cluster *c);
void outage_stop(struct cluster *c);
/* Returns true if the node's last process is known to have exited, so that no client waits for it. */
bool outage_node_has_exited(const struct cluster *c, uint32_t node_id);

/* ---- served_time.c ---- */

void served_time_start(struct cluster *c);
void served_time_stop(struct cluster *c);

/* ---- reconciler.c ---- */

enum { REPLICA_NAME_SIZE = TOPIC_NAME_MAX + 16 };
/* Writes the partition's name, such as "orders/3", to `name` and returns it. */
const char *replica_name(const struct cluster *c, uint64_t raft_group_id, char name[REPLICA_NAME_SIZE]);
void reconciler_init(struct reconciler *r);
void reconciler_queue_stop(struct reconciler *r, struct replica *replica, bool erase);
/* Compares the metadata with the running replicas, and starts, reconfigures or stops replicas to match. While
 * the cluster is closing, it stops all replicas instead and then calls cluster_replicas_closed. */
void reconciler_run(struct cluster *c);
/* Returns true if the journal records that this replica's committed entries conflict with a leader's. */
bool cluster_replica_is_contradicted(const struct cluster *c, uint64_t raft_group_id);
/* Marks this node's existing replicas as wiped in the journal. Call it on a node whose disk was replaced
 * or superseded, before it opens any, once the metadata lists those that the other disk may have held. */
void reconciler_mark_all_wiped(struct cluster *c);

/* ---- leadership.c, drain.c ---- */

void leadership_start(struct cluster *c);
void leadership_stop(struct cluster *c);
void leadership_step(struct cluster *c);
/* Must follow a replica's start, and a change of its leader or voters. */
void leadership_note_change(struct cluster *c, uint64_t raft_group_id);
/* Returns false if the node is down, or is stopping and would pass a leadership on immediately. */
bool leadership_may_go_to(const struct cluster *c, uint32_t node_id);
/* Returns true if the link to the node has been up for at least that long. */
bool cluster_is_connected_for(const struct cluster *c, uint32_t node_id, uint64_t duration_ns);
/* Starts a leadership transfer to `target`. `led` is the group's policy state. Returns false if the Raft
 * group rejects the transfer. */
bool leadership_move(struct cluster *c, struct raft_group *group, struct leader_state *led, uint32_t target);
/* Returns true if another voter is in sync, is not draining and has no slow disk. */
bool leadership_has_fast_successor(const struct cluster *c, const struct raft_group *group);
/* Returns true if clients may not find the node yet (leader-return-delay), and another voter that they do
 * find is in sync, is not draining and has no slow disk. */
bool leadership_avoids_returned(const struct cluster *c, const struct raft_group *group, uint32_t node_id);
void transfer_all_step(struct cluster *c);

/* ---- controller.c ---- */

typedef void (*controller_response_cb)(void *data, int status, const Flotilla__ControllerResponse *response);

/* Serves a packed ControllerRequest and calls `cb` exactly once, possibly before returning. With status 0,
 * `cb` receives a response that is valid only during the call. Otherwise the response is NULL: ERR_NOT_LEADER
 * and ERR_OVERLOADED mean that nothing was changed, and ERR_OUTCOME_UNKNOWN means that the change may have
 * been committed. */
void controller_serve(struct cluster *c, const void *request, size_t size, controller_response_cb cb,
                      void *data);
/* Handles RPC_REQUEST_CONTROLLER. `data` is the cluster. */
void controller_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);
/* Returns true if the request may place partitions or choose a node id. The controller queues such requests
 * and commits them one at a time. */
bool controller_needs_placement(const Flotilla__ControllerRequest *request);
/* Serves the next queued placement request, unless another placement is in flight. */
void controller_place_next(struct cluster *c);
/* Fails all queued placement requests with ERR_NOT_LEADER. Requests that are already proposed complete when
 * the metadata log closes. */
void controller_close(struct cluster *c);

/* ---- background_tasks.c ---- */

void controller_step(struct cluster *c);
/* Proposes a command that no request waits for. `*in_flight` is true from a successful proposal until its
 * outcome, and the module is then woken. The caller detects a failure by finding the metadata unchanged. */
void controller_propose_task(struct cluster *c, const Flotilla__MetadataCommand *command, bool *in_flight);
/* Returns true if every founder is in the metadata. */
bool controller_knows_all_nodes(const struct cluster *c);
/* Returns true if every node's metadata replica is in sync. */
bool controller_all_in_sync(const struct cluster *c);

/* ---- balancer/ ---- */

struct controller_request;
void balancer_start(struct cluster *c);
void balancer_step(struct cluster *c);
void balancer_close(struct cluster *c);
/* Serves describe_balance on the controller. */
void balancer_serve_report(struct controller_request *r);

/* ---- request_size.c ---- */

/* Checks a request against the size limits, and that a node may send its commands. Returns 0, or an error
 * with a message in `reason`. The sender calls this first, and the controller calls it again because it does
 * not trust the sender. */
int request_check_size(const Flotilla__ControllerRequest *request, struct error *error);
/* Returns how many ids of the list to send: of a list that is too long, just enough to have it rejected. */
size_t replica_list_sent_count(const struct replica_list *list);

/* ---- forward.c ---- */

/* Receives status 0 and the controller's response, or the last error and NULL. `uncertain` is true if an
 * earlier attempt may have taken effect. It is never called from inside request_send. */
typedef void (*request_done_cb)(void *data, int status, const Flotilla__ControllerResponse *response,
                                bool uncertain);

/* Returns a request that points to the command, for a sender that does not wait as cluster_submit does. */
Flotilla__ControllerRequest request_for_command(Flotilla__MetadataCommand *command);
/* Sends a request to the current controller. Retries across controller changes until a response arrives or
 * the timeout expires, and then calls `done`, which may be NULL. */
void request_send(struct cluster *c, const Flotilla__ControllerRequest *request, uint64_t timeout_ms,
                  request_done_cb done, void *data);
/* Convert the error of a failed request to the one that an operation reports, and that one to a message. */
int controller_failure(int status);
const char *controller_failure_text(int error);
void requests_step(struct cluster *c);
void requests_close(struct cluster *c);

/* ---- operations.c, membership.c, producer_ids.c, cluster_metrics.c ---- */

/* Generates a random topic id (a version 4 UUID, RFC 9562). */
void topic_id_generate(struct env *env, uint8_t id[TOPIC_ID_SIZE]);
/* Runs the second phase of an upgrade: raises the level to `op->feature_level`, and then calls `op->cb`. */
void operation_raise_feature_level(struct cluster *c, struct cluster_op *op, uint64_t timeout_ms);
/* Starts a change of nodes or replicas, which is complete once this node has applied it. */
void operation_change_membership(struct cluster *c, struct cluster_op *op,
                                 const Flotilla__ControllerRequest *request,
                                 void (*cb)(struct cluster_op *op));
/* Makes an operation that has just started pass the controller's successful response to `read`. The operation
 * takes ownership of `data`, which is NULL or heap memory. */
void operation_read_response(struct cluster_op *op,
                             void (*read)(void *data, const Flotilla__ControllerResponse *response),
                             void *data);
void operations_step(struct cluster *c);
void operations_close(struct cluster *c);
void membership_step(struct cluster *c);
void membership_check_loaded(struct cluster *c);
void ids_init(struct id_range *ids);
void ids_step(struct cluster *c);
void ids_close(struct cluster *c);
void cluster_metrics_add(struct cluster *c);
void cluster_metrics_remove(struct cluster *c);

#endif
