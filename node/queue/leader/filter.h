/* Applies a selector to the cached records of a leader. A record whose evaluation is too costly for the event
 * loop goes to a worker, and the filter remembers the result. */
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
/* Sets the position under which clients see offset 0 of the log. It must precede the first evaluation. */
void filter_set_origin(struct filter *f, const struct shown_position *origin);
/* May be called while a worker is busy for the filter. */
void filter_destroy(struct filter *f);
/* Replaces the filter's second condition with a valid value of the setting `subjects`, or removes it with
 * NULL. This may create or destroy the filter. */
void filter_set_subjects(struct filter **filter, const char *subjects, const char *topic);

/* Adds the cost of filter_matches to `*cost`. Returns false if a worker must evaluate the record first, in a
 * turn of `owner`, which then wakes the leader. */
bool filter_prepare(struct filter *f, struct leader *l, uint32_t owner, const struct cached_record *record,
                    uint64_t *cost);
bool filter_matches(struct filter *f, struct leader *l, const struct cached_record *record);
/* These return NULL if the filter lacks that condition. */
const struct selector *filter_selector(const struct filter *f);
const struct queue_subjects *filter_subjects(const struct filter *f);
bool filter_admits_subject(const struct filter *f, const struct record *record);

#endif
