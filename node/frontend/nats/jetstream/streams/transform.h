/* A stream's subject_transform, which replaces the subject of a message before it is stored. It is written as
 * "SOURCE DESTINATION". An empty source matches all subjects. All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_TRANSFORM_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_TRANSFORM_H

#include "proto/subject.h"

bool js_transform_is_valid(const char *transform);
/* Returns `subject` if the source does not match it, and otherwise `buffer`. Returns NULL if the transform is
 * invalid, or its result is too long. */
const char *js_transform_apply(const char *transform, const char *subject, char buffer[SUBJECT_MAX + 1]);

/* Replaces each wildcard with "_". */
void js_subject_without_wildcards(char *pattern);

#endif
