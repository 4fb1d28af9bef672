/* The queue setting `subjects`: patterns of subjects (proto/subject.h), separated by single spaces. All
 * functions are pure. */
#ifndef PROTO_QUEUE_SUBJECTS_H
#define PROTO_QUEUE_SUBJECTS_H

#include <stdbool.h>
#include <stddef.h>

enum { QUEUE_SUBJECTS_BYTES_MAX = 4096, QUEUE_SUBJECTS_MAX = 256 };

struct queue_subjects {
    size_t count, size;
    char patterns[QUEUE_SUBJECTS_BYTES_MAX + 1]; /* Each is followed by a zero byte, which `size` includes. */
};

/* NULL stands for all subjects. Returns false if a pattern is invalid, or a limit is exceeded. */
bool queue_subjects_parse(struct queue_subjects *s, const char *text);
bool queue_subjects_match(const struct queue_subjects *s, const char *subject);
/* Returns true if some subject matches both lists. It compares every pair of patterns. */
bool queue_subjects_overlap(const struct queue_subjects *a, const struct queue_subjects *b);

#endif
