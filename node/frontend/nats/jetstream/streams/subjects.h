/* The fields of a stream's configuration that name subjects: subjects, subject_transform and republish. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_SUBJECTS_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_SUBJECTS_H

#include "node/frontend/nats/jetstream/requests/fields.h"

/* These check the fields, and write their defaults into `body`. */
bool stream_check_subjects(const char *name, json_t *body, struct js_error *error);
bool stream_check_transforms(json_t *body, bool is_update, struct js_error *error);

/* These convert between subject_transform or republish and its text. NULL stands for a missing one. The
 * caller frees the result. */
char *stream_transform_encode(const json_t *transform);
json_t *stream_transform_decode(const char *text);

#endif
