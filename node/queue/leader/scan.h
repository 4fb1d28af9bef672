/* One step of a scan (QueueScan in proto/schema/queue_peer.proto): lists, counts, discards or redrives the
 * unsettled messages that a selector matches. */
#ifndef QUEUE_LEADER_SCAN_H
#define QUEUE_LEADER_SCAN_H

#include "node/queue/leader/served_queue.h"
#include "proto/error.h"

struct leader_scan;

/* Returns 0, ERR_INVALID_ARGUMENT or ERR_INVALID_SELECTOR. */
int scan_create(struct served_queue *q, const Flotilla__QueueScan *request, struct leader_scan **scan,
                struct error *error);
bool scan_only_reads(const struct leader_scan *scan);
/* Returns the offset from which the scan reads settled messages too, or INT64_MAX. */
int64_t scan_settled_offset(const struct leader_scan *scan);
void scan_destroy(struct leader_scan *scan); /* Accepts NULL. */
/* Returns the result, or NULL if the scan must wait before it can visit its first message. */
struct output *scan_step(struct served_queue *q, const struct leader_scan *scan,
                         const struct recipient *from);
/* Returns the first offset from `offset` on that can hold an unsettled message whose record exists. */
int64_t scan_next_unsettled(const struct served_queue *q, int64_t offset);

#endif
