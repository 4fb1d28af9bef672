/* The functions of this folder that the table of commands and the snapshots call. */
#ifndef CLUSTER_METADATA_LOG_APPLY_H
#define CLUSTER_METADATA_LOG_APPLY_H

#include "node/cluster/metadata/metadata_tables.h"

/* ---- metadata_apply.c ---- */

command_check_fn command_check_delete_records, command_check_drain_node;
command_apply_fn command_register_node, command_create_topic, command_delete_topic, command_alter_topic,
    command_delete_records, command_drain_node, command_allocate_producer_ids, command_raise_feature_level,
    command_set_defaults, command_record_definitions_file;
/* Replaces all cluster-wide defaults and reconfigures the topics. Returns 0, or ERR_INVALID_CONFIG with
 * nothing changed. */
int tables_set_defaults(struct metadata *m, Flotilla__TopicConfigRecord *const *records, size_t count);

/* ---- metadata_secrets.c ---- */

command_apply_fn command_encrypt_secrets;

/* ---- queue_apply.c ---- */

command_apply_fn command_create_queue, command_alter_queue, command_put_move_task, command_delete_queue,
    command_lift_fences, command_put_saved_cursor, command_end_owner, command_create_exchange,
    command_alter_exchange, command_renew_exchange, command_delete_exchange, command_add_binding,
    command_alter_subscription, command_remove_binding, command_create_vhost, command_alter_vhost,
    command_delete_vhost, command_put_policy, command_alter_group;

/* These two precede and follow the commands of a batch. The second stores its receipt. */
void queues_begin_batch(struct metadata *m, const Flotilla__CommandBatch *batch);
void queues_end_batch(struct metadata *m, const Flotilla__QueueReceipt *receipt);
/* Returns the queue id for the receipt of a command that has just had this result. */
uint64_t queues_receipt_id(const struct metadata *m, const Flotilla__MetadataCommand *command, int status);

#endif
