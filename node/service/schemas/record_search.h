/* Finds plain text in records, and in the JSON of their Avro or Protobuf keys and values.
 *
 * A worker tests some records in one *pass*. Only the event loop can look up a schema and check the right to
 * it, and only the worker sees the schema ids. A pass therefore notes the ids that it lacks, and is repeated
 * after the lookup. What cannot be decoded is searched as bytes, and causes a warning.
 *
 * All functions accept the search NULL, which matches every record. */
#ifndef SERVICE_SCHEMAS_TEXT_SEARCH_H
#define SERVICE_SCHEMAS_TEXT_SEARCH_H

#include "node/env/decode_pool.h"
#include "node/selector/text_pattern.h"

struct session;
struct text_search;

/* Returns NULL if `text` is NULL. Otherwise it must have 1 to TEXT_PATTERN_MAX bytes. */
struct text_search *text_search_create(const char *text);
void text_search_destroy(struct text_search *search);

/* Starts a pass. Returns false, and sets `needs_more`, if the schemas are too large for the job. [worker] */
bool text_search_begin(struct text_search *search, struct decode_job *job);
/* Adds an estimate of the nanoseconds that it has taken to `*cost`. [worker] */
bool text_search_matches(struct text_search *search, const struct record *record, uint64_t *cost);
/* Returns true if the results of the pass are void. [any thread] */
bool text_search_lacks_schemas(const struct text_search *search);
/* Looks up the schemas that the pass has lacked. Returns true if there were any, and it must be repeated. */
bool text_search_look_up(struct text_search *search, const struct session *session);
/* Returns a constant sentence if the pass may have missed a match, or else NULL. */
const char *text_search_warning(const struct text_search *search);

#endif
