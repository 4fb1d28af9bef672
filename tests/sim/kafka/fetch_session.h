/* A model consumer's side of a fetch session (KIP-227) with one broker, after Java's FetchSessionHandler. */
#ifndef SIM_KAFKA_FETCH_SESSION_H
#define SIM_KAFKA_FETCH_SESSION_H

#include "tests/sim/kafka/client.h"

/* A zeroed struct has no session yet. All fields are private. */
struct model_session {
    int32_t id;
    int32_t epoch; /* Of the next request. */
    struct {
        bool is_included;
        int64_t offset;
        int32_t leader_epoch;
    } sent[HISTORY_TOPICS][HISTORY_PARTITIONS];
    /* Storage for the last request. */
    struct kafka_fetch_request_forgotten_topic forgotten[HISTORY_TOPICS];
    int32_t forgotten_partitions[HISTORY_TOPICS][HISTORY_PARTITIONS];
};

/* Converts a full request to the session's next one, by removing the partitions that have not changed. */
void model_session_prepare(struct model_session *s, struct model_client *c,
                           struct kafka_fetch_request *request);
/* Advances the session, or restarts it if `response` is NULL. Returns true if the response is an error of the
 * session, which the library hides from its application. */
bool model_session_handle(struct model_session *s, struct model_client *c,
                          const struct kafka_fetch_response *response);

#endif
