/* Groups dead letters by their queue, reason and error. A summary starts as an empty JSON object, and its
 * size is the number of groups. */
#ifndef API_OPERATIONS_BROWSE_DEAD_LETTERS_H
#define API_OPERATIONS_BROWSE_DEAD_LETTERS_H

#include "node/api/schema.h"
#include "proto/batch.h"

extern const struct field dead_letter_group_fields[];

/* Counts the record, unless it is not a dead letter. */
void dead_letters_add(json_t *summary, const struct record *record);
/* Returns a new array of the groups, the largest first. */
json_t *dead_letters_list(json_t *summary);

#endif
