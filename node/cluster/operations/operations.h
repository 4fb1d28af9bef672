/* Administrative operations.
 *
 * Each operation is forwarded to the controller and calls its callback exactly once, never from inside the
 * submitting call. After a success, the change is also visible in this node's metadata. The caller owns
 * the cluster_op and must keep it in place until the callback. No operation may start after cluster_close. */
#ifndef CLUSTER_OPERATIONS_OPERATIONS_H
#define CLUSTER_OPERATIONS_OPERATIONS_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/commands.h"

struct cluster;

enum { COMMAND_BYTES_MAX = 1 << 20, QUEUE_CHANGE_BYTES_MAX = 128 << 10 };
/* Commits a command that needs no plan, with the guarantees of its kind (metadata/commands.h). The command is
 * copied. Fails with the error of its check or its application, or with ERR_TOO_LARGE if a client's change
 * exceeds COMMAND_BYTES_MAX. A batched command has the limit QUEUE_CHANGE_BYTES_MAX instead, and supports
 * neither `timeout_ms` nor `only_check`. */
void cluster_submit(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *command,
                    void (*cb)(struct cluster_op *op));

/* Creates a topic. The operation succeeds once every partition has a ready leader. It fails with
 * ERR_TIMED_OUT if the topic was created but some partitions still have no leader at the deadline.
 *
 * For all operations, a timeout of 0 means 15 s. `op->error` describes a failure, and may also carry
 * additional information after a success. */
void cluster_create_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                          uint32_t replicas, const struct topic_config_entry *config, size_t config_count,
                          void (*cb)(struct cluster_op *op));
/* Works like cluster_create_topic for an internal topic that the cluster creates on first use. */
void cluster_create_internal_topic(struct cluster *c, struct cluster_op *op, const char *name,
                                   uint32_t partitions, void (*cb)(struct cluster_op *op));
/* Deletes a topic. Each node then stops its replicas and erases their files. */
void cluster_delete_topic(struct cluster *c, struct cluster_op *op, const char *name,
                          void (*cb)(struct cluster_op *op));
/* Changes a topic's settings and raises its partition count to `partitions`; 0 keeps the count. */
void cluster_alter_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                         const struct topic_config_entry *config, size_t config_count,
                         void (*cb)(struct cluster_op *op));
/* Changes cluster-wide defaults (metadata/defaults.h). `replace` resets those that `config` omits. */
void cluster_alter_defaults(struct cluster *c, struct cluster_op *op, const struct topic_config_entry *config,
                            size_t config_count, bool replace, void (*cb)(struct cluster_op *op));
struct cluster_partition_start {
    uint32_t index;
    int64_t offset;
};

/* Raises the log start offsets of the given partitions. The offsets must be committed. Afterwards no leader
 * serves the records below them, and their disk space is freed when their segments are deleted. */
void cluster_delete_records(struct cluster *c, struct cluster_op *op, const uint8_t topic_id[TOPIC_ID_SIZE],
                            const struct cluster_partition_start *starts, size_t count,
                            void (*cb)(struct cluster_op *op));
/* Sets or clears the draining flag of all cores of a host. With `drain`, waits until they have given up every
 * leadership that can be transferred, and stores the number of remaining ones in `op->still_leads`. */
void cluster_drain_node(struct cluster *c, struct cluster_op *op, uint32_t host_id, bool drain,
                        void (*cb)(struct cluster_op *op));

#endif
