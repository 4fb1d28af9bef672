/* Sends valid and invalid records through libflotilla's producer, which must fail only the invalid ones and
 * store the others once and in order. It is a part of checked_topic.h. */
#ifndef SIM_SCHEMAS_CHECKED_PRODUCER_H
#define SIM_SCHEMAS_CHECKED_PRODUCER_H

#include "proto/batch.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* The contract of `topic` must allow the payload 0 for `schema_id`. The key of a valid record starts with
 * "+". */
struct checked_producer *checked_producer_create(struct sim_cluster *cluster, struct history *history,
                                                 const char *topic, int32_t schema_id);
/* Sends no further records. Returns true once every record has its report. */
bool checked_producer_finish(struct checked_producer *p);
/* Checks the next stored record of the topic, which may come from another producer. */
void checked_producer_read(struct checked_producer *p, const struct record *record);
/* Checks that each record that was acknowledged at or after `start_offset` has been read at its offset. */
void checked_producer_audit(const struct checked_producer *p, int64_t start_offset);

#endif
