/* Selects records by a filter and by plain text, both of which see the JSON of keys and values with a schema.
 *
 * A worker tests some records in one *pass*. Only the event loop can look up a schema and check the right to
 * it, and only the worker sees the schema ids. A pass therefore notes the ids that it lacks, and is repeated
 * after the lookup. What cannot be decoded causes a warning: the filter leaves it out, and the text is
 * searched in its bytes.
 *
 * All functions accept the search NULL, which matches every record. */
#ifndef SERVICE_SCHEMAS_RECORD_SEARCH_H
#define SERVICE_SCHEMAS_RECORD_SEARCH_H

#include "node/env/decode_pool.h"
#include "node/selector/content.h"
#include "node/selector/text_pattern.h"

struct record_search;
struct session;
struct topic_meta;

/* `filter` may be empty, and `topic`, which has the records, may be NULL. `text` is NULL, or has 1 to
 * TEXT_PATTERN_MAX bytes. Returns 0 or ERR_INVALID_SELECTOR. */
int record_search_create(struct record_search **search, const struct session *session,
                         const struct topic_meta *topic, const char *filter, const char *text);
void record_search_destroy(struct record_search *search);

/* Starts a pass. Returns false, and sets `needs_more`, if the schemas are too large for the job. [worker] */
bool record_search_begin(struct record_search *search, struct decode_job *job);
/* Returns an estimate of the nanoseconds that the filter takes for the stored bytes. [worker] */
uint64_t record_search_cost(const struct record_search *search, const struct record *record);
/* Adds an estimate of the further nanoseconds that it has taken to `*cost`. [worker] */
bool record_search_matches(struct record_search *search, uint32_t partition, const struct record *record,
                           uint64_t *cost);
/* Returns true if the results of the pass are void. [any thread] */
bool record_search_lacks_schemas(const struct record_search *search);
/* Returns false if the pass is valid. Otherwise it gets what the pass has lacked, runs the job again, and
 * returns true. Call it from `done`. It does not keep the session. */
bool record_search_repeat(struct record_search *search, const struct session *session, struct decode_job *job,
                          void (*work)(struct decode_job *job), void (*done)(struct decode_job *job));
/* Returns a sentence if the pass may have missed a match, or else "". It lives as long as the search, and
 * fits into CONTENT_TEXT_SIZE. */
const char *record_search_warning(const struct record_search *search);

#endif
