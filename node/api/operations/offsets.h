/* Looks up the offsets of partitions on their leaders, for the operations on topics and on groups. */
#ifndef API_OPERATIONS_OFFSETS_H
#define API_OPERATIONS_OFFSETS_H

#include "node/api/gather.h"
#include "node/api/operations/topics.h"
#include "node/api/problem.h"

extern const struct field skipped_fields[];

#define OFFSET_ROW_FIELDS                                                                                    \
    ROW_FIELDS, INTEGER("start_offset", OPTIONAL, "The offset at which the partition starts."),              \
        INTEGER("end_offset", OPTIONAL, "The offset after the last replicated record."),                     \
        OBJECT("skipped", OPTIONAL | LIST, skipped_fields,                                                   \
               "The offsets in between that were skipped after a loss of records, if any."),                 \
        INTEGER("size_bytes", OPTIONAL, "The size of the leader's replica."),                                \
        OBJECT("error", OPTIONAL, problem_fields, "The reason why the leader's values are absent.")

/* The partitions of a topic have these in addition. */
#define REMOTE_ROW_FIELDS                                                                                    \
    INTEGER("local_start_offset", OPTIONAL, "With remote storage: the first offset on the leader's disk."),  \
        INTEGER("remote_bytes", OPTIONAL,                                                                    \
                "The size of its records in the bucket. The disks have some of them too."),                  \
        INTEGER("upload_backlog_bytes", OPTIONAL,                                                            \
                "The size of those that exceed the local retention, and await their upload.")
/* Adds REMOTE_ROW_FIELDS from this node's replica, if the partition has remote storage. */
void offsets_add_remote(json_t *row, const struct service *s, const struct topic_meta *topic, uint32_t index);

/* Adds the members of OFFSET_ROW_FIELDS to each row. Works like gather_rows. */
void offsets_gather(struct api_call *call, json_t *rows, rows_cb done);

/* Returns the number of a row's offsets that are not skipped, or -1 if the row has an error. */
int64_t offsets_count(const json_t *row);
/* Returns the offset that lies `by` such offsets after `offset`, limited to the row's range. */
int64_t offsets_shift(const json_t *row, int64_t offset, int64_t by);

/* ---- changing a position: a group's offset, or the start of a partition ---- */

#define POSITION_FIELDS                                                                                      \
    STRING("to", OPTIONAL, "start or end. Give exactly one of to, offset and time_ms."),                     \
        INTEGER_IN("offset", OPTIONAL, 0, INT64_MAX, "Move to this offset."),                                \
        INTEGER_IN("time_ms", OPTIONAL, 0, INT64_MAX,                                                        \
                   "Move to the first record with at least this timestamp, or else to the end."),            \
        INTEGER_IN("partition", OPTIONAL, 0, INT32_MAX, "Only this partition. The default is all."),         \
        BOOLEAN("dry_run", OPTIONAL, "Return the result, and change nothing.")

extern const struct field position_result_fields[];

/* Fails the call and returns false if the arguments of POSITION_FIELDS contradict each other. */
bool position_check(struct api_call *call);
/* Calls offsets_gather, so that position_target can be used. */
void position_plan(struct api_call *call, json_t *rows, rows_cb done);
/* Returns the offset that the arguments select in a row without an error, limited to the partition's range.
 */
int64_t position_target(const struct api_call *call, const json_t *row);
/* Responds with the rows' members "before", "after" and "records". */
void position_respond(struct api_call *call, json_t *rows);

#endif
