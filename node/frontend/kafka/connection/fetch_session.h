/* Fetch sessions (KIP-227). A session stores the partitions that a client reads, so that its requests list
 * only the partitions that it has changed, and the responses only those with records, errors or new offsets.
 *
 * A session holds what the client has sent, and no decision about it: every fetch looks up the topics and
 * checks the client's rights again. Only the user who opened a session can use or close it. Sessions are an
 * optimization, so a client that gets none, or loses one, continues with full requests.
 *
 * Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_CONNECTION_FETCH_SESSION_H
#define FRONTEND_KAFKA_CONNECTION_FETCH_SESSION_H

#include "node/base/metrics.h"
#include "node/security/fair_pool.h"
#include "node/service/metadata_view.h"
#include "proto/kafka/codec.h"

enum {
    FETCH_EPOCH_INITIAL = 0, /* A full request that opens a session. */
    FETCH_EPOCH_FINAL = -1,  /* A full request without a session. */
    FETCH_OLDEST_WITH_IDS = 13,
    /* A session can be evicted once it is unused for this long. Evicting active sessions would only make
     * their clients evict each other. */
    FETCH_SESSION_IDLE_MS = 120 * 1000,
};

struct session_partition {
    UT_hash_handle hh; /* The table's order is the order in which the partitions are read. */
    struct kafka_fetch_request_partition requested;
    /* The offsets in the last response; -1 before the first one and after an error. */
    int64_t high_watermark;
    int64_t last_stable_offset;
    int64_t log_start_offset;
    size_t topic_size;
    /* These two fields are the key. `topic` is the topic's id or name, as the client sent it. */
    int32_t index;
    char topic[];
};

/* All fields are read-only. */
struct fetch_session {
    UT_hash_handle hh;
    struct list node; /* Link in fetch_sessions.by_use. */
    int32_t id;
    int32_t next_epoch;
    uint64_t request_number; /* Identifies the last request among those of all sessions. */
    uint64_t used_ms;
    bool uses_topic_ids;
    char user[USER_NAME_MAX + 1];
    struct session_partition *partitions;
    struct fair_hold slot, memory;
};

struct fetch_sessions {
    /* Set by the owner before fetch_sessions_init. */
    struct env *env;
    uint32_t max_count;
    size_t max_bytes;

    /* Read-only. */
    size_t size_bytes;
    uint64_t evicted;  /* Sessions that were removed because of a limit. */
    uint64_t rejected; /* Sessions that were not opened because of a limit. */

    /* Private. */
    struct fetch_session *by_id;
    struct list by_use; /* The least recently used session is first. */
    uint64_t requests;
    struct metric count_metric, bytes_metric, evicted_metric, rejected_metric;
};

void fetch_sessions_init(struct fetch_sessions *all, struct metrics *metrics);
void fetch_sessions_close(struct fetch_sessions *all);

struct fetch_session_request {
    const struct kafka_fetch_request *message;
    bool uses_topic_ids;
    const char *user;
    size_t max_partitions; /* Limit on the partitions of the session. */
};

/* Opens, updates or closes a session, as the request demands. Returns KAFKA_ERR_NONE or the error for the
 * entire response. Sets `*session` to NULL if the request's own partitions are to be read without a session.
 * The pointer is valid until the next call of this function. */
int16_t fetch_sessions_apply(struct fetch_sessions *all, const struct fetch_session_request *request,
                             struct fetch_session **session);
/* Returns the session if request `request_number` is still its last one, otherwise NULL. Its partitions are
 * then unchanged. */
struct fetch_session *fetch_sessions_resume(struct fetch_sessions *all, int32_t id, uint64_t request_number);
/* Stores the offsets of a complete response, which lists the session's partitions in their order. If
 * `is_incremental`, removes everything from the response that the client already knows, and moves the
 * partitions with records to the end, so that size limits cannot starve the others. */
void fetch_session_note_response(struct fetch_session *session, struct kafka_fetch_response *response,
                                 bool is_incremental);

#endif
