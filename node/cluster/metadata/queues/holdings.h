/* What each account holds of the tables of definitions: queues, exchanges, bindings, policies and the
 * settings of share groups (decision 26).
 *
 * A record is *charged to* the user_tag of the account that has created it or last enlarged it. The sums
 * follow from the records, and a command takes its share when it is applied. The rule is therefore exact
 * across nodes and restarts, and no sender of a command can omit it: a command without a requester is charged
 * to the record's present account, and only an explicit cluster_op.is_unlimited is exempt. */
#ifndef CLUSTER_METADATA_QUEUES_HOLDINGS_H
#define CLUSTER_METADATA_QUEUES_HOLDINGS_H

#include "node/cluster/metadata/metadata_limits.h"

struct queue_tables;

/* These must follow the insertion of a record into the tables, and precede its removal. Both enclose a change
 * of its size. */
void holdings_add(struct queue_tables *t, const ProtobufCMessage *record);
void holdings_remove(struct queue_tables *t, const ProtobufCMessage *record);

/* Decides whether a command may store `after` in place of `before`, which is NULL for a new record. It
 * charges `after` to the command's requester if it is larger. The limit on all bytes is raised by
 * `allowance_bytes`. Returns 0 or ERR_TOO_LARGE. */
int holdings_admit(const struct metadata *m, const Flotilla__MetadataCommand *command,
                   const ProtobufCMessage *before, ProtobufCMessage *after, size_t allowance_bytes);

/* Returns what all accounts hold of a limit, or 0 for a limit of other tables. */
uint64_t holdings_total(const struct metadata *m, enum limit_id id);

struct holding_usage {
    uint64_t held, share; /* In the unit of the limit. */
};
/* Returns an account's part of a limit. It has no share, which is UINT64_MAX, of a limit of other tables. */
struct holding_usage holdings_usage(const struct metadata *m, uint64_t account, enum limit_id id);

#endif
