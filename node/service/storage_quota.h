/* Storage quotas limit the disk space of the topics and queues that a user owns, over all replicas. The
 * owner pays instead of the writer, because only those who manage a topic can delete from it.
 *
 * The leader of each log measures it, and reports the changes to all nodes. Every node thus has a table of
 * the logs whose owners have a quota, and the sum for each owner. A leader checks and charges each new batch
 * of a client. The table is by log, so an election neither loses nor doubles a size, and nothing needs to be
 * stored. Leaders reserve no space, because dividing the free space among them would reject writes below the
 * limit. Concurrent writes can therefore exceed it. All functions run on the event loop. */
#ifndef SERVICE_STORAGE_QUOTA_H
#define SERVICE_STORAGE_QUOTA_H

#include "node/partition/produce_req.h"
#include "node/service/service.h"

/* The service's lower layers must be set. */
void storage_quotas_start(struct service *s);
void storage_quotas_stop(struct service *s);
/* Reports that a quota may have changed. */
void storage_quotas_review(struct service *s);

/* Charges a batch to the owner of a partition or a transient queue that this node leads. `service` is the
 * struct service. Returns 0, or ERR_STORAGE_QUOTA_EXCEEDED. A move gets ERR_OVERLOADED if it
 * must wait for the next reports. */
int storage_quota_admit(void *service, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error);

/* Returns true if the owner of the log is about to reach a quota. */
bool storage_quota_is_near(struct service *s, uint64_t log_id);
/* Returns the bytes that the user's logs take, or for NULL the most of any user under the default quota.
 * Returns -1 while a size is unknown. */
int64_t storage_quota_used_bytes(const struct service *s, const char *user);
/* Returns the message of this node's last rejection within `window_ms`, or NULL. */
const char *storage_quota_last_rejection(const struct service *s, uint64_t window_ms);

#endif
