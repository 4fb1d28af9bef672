/* Finds the offsets of times in a queue log, one at a time, for a caller that asks again until it has them.
 */
#ifndef QUEUE_LOG_TIME_SEARCH_H
#define QUEUE_LOG_TIME_SEARCH_H

#include "node/queue/log/queue_log.h"

/* `ended` runs after each search, with a delay if it has failed. A result is available only during that call,
 * which must not destroy the object. */
struct time_search *time_search_create(struct queue_log *log, void (*ended)(void *data), void *data);
void time_search_destroy(struct time_search *s);

/* Returns the result of the log's `search` for this time, or -1 if the caller must ask again in `ended`. */
int64_t time_search_find(struct time_search *s, int64_t time_ms);
/* Returns true while a search in the bucket is pending, or has just failed. */
bool time_search_awaits_bucket(const struct time_search *s);

#endif
