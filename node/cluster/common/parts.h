/* Leads from the cluster to the state of each of its modules. The types are incomplete here: a file sees a
 * module's state only if it includes that module's header, which has the accessor. The pointers are valid
 * from cluster_start until the callback of cluster_close. */
#ifndef CLUSTER_COMMON_PARTS_H
#define CLUSTER_COMMON_PARTS_H

struct cluster;

struct cluster_parts {
    struct peer_table *peers;
    struct slow_disk *slow_disk;
    struct cluster_clock *clock;
    struct forwarder *forwarder;
    struct loss_report *loss_report;
    struct pending_losses *pending_losses;
    struct replica_losses *replica_losses;
    struct recoveries *recoveries;
    struct reconciler *reconciler;
    struct replica_mover *mover;
    struct known_leadership *leadership;
    struct role_state *role_state;
    struct routing_lease *routing_lease;
    struct operations *operations;
    struct queue_batches *batches;
    struct prepared_level *prepared;
    struct upgrades *upgrades;
    struct joins *joins;
    struct cores *own_cores;
    struct metadata_copy *metadata_copy;
    struct controller *controller_state;
    struct id_range *id_range;
    struct metadata_members *metadata_members;
    struct departures *departures;
    struct balancer *balancer;
    struct membership *membership;
    struct access_state *access_state;
    struct cluster_secrets *secrets_state;
    struct catch_up *catch_up;
    struct readiness *readiness;
    struct problem_cache *problem_cache;
    struct outage *outage;
    struct served_stopwatch *stopwatch;
    struct cluster_metrics *metrics;
};

const struct cluster_parts *cluster_parts(const struct cluster *c);

#endif
