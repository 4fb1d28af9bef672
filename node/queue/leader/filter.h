/* Applies a selector to the cached records of a leader. A record whose evaluation is too costly for the event
 * loop goes to a worker, and the filter remembers the result. It also remembers that of each record that it
 * has decoded.
 *
 * A step calls filter_prepare, pays the cost, and calls filter_decide. It may then call filter_verdict. */
#ifndef QUEUE_LEADER_FILTER_H
#define QUEUE_LEADER_FILTER_H

#include "node/queue/leader/leader.h"
#include "node/selector/positioned.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/subjects.h"

struct filter;

/* Has the results of selector_compile. An empty or NULL text gives the filter NULL, which all functions
 * accept, and which matches every record. */
int filter_create(enum selector_syntax syntax, const char *text, struct filter **filter, struct error *error);
/* Names the filter's queue, and the user whose rights on schemas apply (filter_schemas_create). It must
 * precede the first evaluation. */
void filter_bind(struct filter *f, struct leader *l, uint64_t queue_id, const Flotilla__FilterUser *user);
/* Returns true if a change of the metadata since the last call may have outdated earlier verdicts. */
bool filter_take_change(struct filter *f);
/* Sets the position under which clients see offset 0 of the log. It must precede the first evaluation. */
void filter_set_origin(struct filter *f, const struct shown_position *origin);
/* May be called while a worker is busy for the filter. */
void filter_destroy(struct filter *f);
/* Replaces the filter's second condition with a valid value of the setting `subjects`, or removes it with
 * NULL. This may create or destroy the filter. */
void filter_set_subjects(struct filter **filter, const char *subjects, const char *topic);

/* Adds the cost of the evaluation to `*cost`. Returns false if a worker must evaluate the record first, in a
 * turn of `owner`, which then wakes the leader. */
bool filter_prepare(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record,
                    uint64_t *cost);
/* Evaluates a record that must be decoded. Returns false if that needs a worker or newer metadata, after
 * which the leader is woken. */
bool filter_decide(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record);
/* Never returns CONTENT_PENDING. */
struct selector_verdict filter_verdict(struct filter *f, struct leader *l,
                                       const struct cached_record *record);
/* Evaluates any record immediately. Returns CONTENT_PENDING if that would cost more than `cost_max`. */
struct selector_verdict filter_verdict_now(struct filter *f, const struct record *record, uint64_t cost_max);
/* These return NULL if the filter lacks that condition. */
const struct selector *filter_selector(const struct filter *f);
const struct queue_subjects *filter_subjects(const struct filter *f);
bool filter_reads_content(const struct filter *f); /* Returns true if it can meet an undecodable record. */

#endif
