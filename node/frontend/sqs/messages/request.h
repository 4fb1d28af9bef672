/* The parts that the requests about messages share: parameters with limits, and batches. */
#ifndef FRONTEND_SQS_MESSAGES_REQUEST_H
#define FRONTEND_SQS_MESSAGES_REQUEST_H

#include "node/frontend/sqs/call/call.h"

enum {
    SQS_BATCH_MAX = 10,
    SQS_SEND_TIMEOUT_MS = 20 * 1000, /* The Java SDK waits 30 seconds for a response. */
};

/* These return false for an invalid value. If the parameter is absent, `*value` and `*ms` keep their
 * defaults, and
 * `*token` becomes NULL. */
bool sqs_get_integer(json_t *object, const char *name, int64_t min, int64_t max, int64_t *value,
                     struct sqs_error *error);
bool sqs_get_seconds(json_t *object, const char *name, int64_t max_s, int64_t *ms, struct sqs_error *error);
bool sqs_get_token(json_t *object, const char *name, const char **token, struct sqs_error *error);

/* Returns false if the session must not send now. */
bool sqs_check_send_quota(const struct session *session, struct sqs_error *error);
/* Returns the call's queue, or fails the call and returns NULL. */
const struct queue_meta *sqs_require_queue(struct sqs_call *call);

struct sqs_entry {
    struct sqs_batch *batch;
    json_t *input;
    json_t *output;         /* An owned object, or NULL for an empty one. */
    struct sqs_error error; /* The entry has failed if the type is not NULL. */
};

/* A request for one message is a batch with one entry, whose result is the response. */
struct sqs_batch {
    struct sqs_call *call;
    bool is_single;
    size_t count;
    struct sqs_entry entries[SQS_BATCH_MAX];
};

extern const struct sqs_parameter sqs_batch_parameters[];

/* Both need a zeroed batch. sqs_batch_init fails the call and returns false if the list Entries is invalid.
 */
void sqs_batch_init_single(struct sqs_batch *batch, struct sqs_call *call);
bool sqs_batch_init(struct sqs_batch *batch, struct sqs_call *call, const char *action,
                    const struct sqs_parameter *entry_parameters);
/* Ends the call with the results of the entries, and releases their outputs. */
void sqs_batch_finish(struct sqs_batch *batch);

#endif
