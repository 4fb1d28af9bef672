/* The callbacks that a node gives to its lower layers. `data` is the struct node. They run on the event loop,
 * and the options of each layer describe their arguments. */
#ifndef APP_NODE_EVENTS_H
#define APP_NODE_EVENTS_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct queue_meta;
struct record;
struct subscription;

void node_on_journal_durable(void *data, uint64_t sequence);
void node_on_journal_failed(void *data, int status);
void node_on_wal_failed(void *data, int status);
void node_on_leader_changed(void *data, uint64_t group_id, uint32_t node_id, uint64_t term);
bool node_replica_has_moved_away(void *data, uint64_t raft_group_id, uint32_t node_id);
void node_on_peer_changed(void *data, uint32_t node_id, bool up);
void node_on_peer_silent(void *data, uint32_t node_id);
void node_on_cores_changed(void *data, uint32_t count);
void node_dismiss_clients(void *data, const char *reason);
void node_on_access_changed(void *data);
void node_on_queues_changed(void *data);
void node_on_metadata_changed(void *data);
void node_on_exclusive_queue_lost(void *data, uint64_t session_id);
void node_on_queue_unused(void *data, uint64_t queue_id, uint64_t cause_version);
void node_on_copy_declined(void *data, uint64_t queue_id, const char *reason);
const struct record *node_notify(void *data, const struct subscription *s, const struct queue_meta *q,
                                 const struct record *letter, bool *has_envelope);
void node_describe_space(void *data, char *text, size_t size);
void node_on_cluster_started(void *data, const struct error *error);
void node_on_expelled(void *data, int status, const char *reason);

#endif
