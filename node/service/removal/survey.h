/* A survey lists the queues and the topic that a removal affects, sends one request to the leader of each of
 * their logs, and judges the responses by the removal's conditions. */
#ifndef SERVICE_REMOVAL_SURVEY_H
#define SERVICE_REMOVAL_SURVEY_H

#include "node/selector/content.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/removal/removal.h"

enum survey_round {
    SURVEY_COUNT,
    SURVEY_FENCE, /* Asks only the targets with conditions, and the others keep their results. */
    SURVEY_PURGE,
    SURVEY_PURGE_DETACHED,
    SURVEY_PURGE_DELAYED,
    SURVEY_PURGE_ALL,
    SURVEY_DISCARD, /* These two ask only the log of the selection. */
    SURVEY_SEEK,
};

/* The messages that a discard or a seek removes from one log of a queue. */
struct log_selection {
    uint64_t log_id;
    Flotilla__QueueScan scan; /* Its action is ignored. */
    Flotilla__QueueSeek seek;
    Flotilla__FilterUser filter_user; /* For `scan` to point to. */

    /* Results. */
    Flotilla__QueueResult response; /* The last one. Its pointers are invalid, except `message`. */
    char message[CONTENT_TEXT_SIZE];
    uint32_t leader_id;
    unsigned requests_sent; /* Of a discard. */
};

/* A queue, or the topic. */
struct survey_target {
    Flotilla__RemovedObject object; /* Its precision is COUNT_UNKNOWN until all logs have responded. */
    unsigned conditions;
    uint32_t partitions, responses;
    uint32_t absent_node; /* Not 0 if IF_UNUSED has failed only for an unreachable consumer of that node. */
    uint64_t ready, moving;
    struct purge_details details;
    unsigned found_in_any, found_in_all; /* Bits of CheckFinding. */
};

/* A zeroed survey with the first four fields set is empty. The others are read-only. */
struct removal_survey {
    struct queue_router *router;
    /* Ends a round, never from inside a call to this module. After an error, `target` has caused it.
     * ERR_CONFLICT means that the list of targets is out of date. `text` is NULL for a failed condition. */
    void (*done)(struct removal_survey *s, int status, const struct survey_target *target, const char *text);
    struct log_selection *selection; /* May be NULL. */
    char user[USER_NAME_MAX + 1];    /* For the history of the removed messages. May be empty. */

    uint8_t topic_id[TOPIC_ID_SIZE];
    struct survey_target *targets;
    size_t target_count;
    unsigned unanswered; /* The requests without a response that may have taken effect. */

    enum survey_round round;
    struct survey_probe *probes;
    size_t probe_count, busy_probes, next_target;
    uint32_t next_log;
    struct env_task task;
};

void survey_add_queue(struct removal_survey *s, const struct queue_meta *q, unsigned conditions);
void survey_add_topic(struct removal_survey *s, const struct topic_meta *topic, unsigned conditions);
/* Adds a queue whose messages the caller has counted. */
void survey_add_counted(struct removal_survey *s, uint64_t queue_id, uint64_t messages);
/* Starts a round. It has no timeout. */
void survey_start(struct removal_survey *s, enum survey_round round);
/* Ends the round without a callback, if there is one. The second function also removes the targets. */
void survey_stop(struct removal_survey *s);
void survey_clear(struct removal_survey *s);

/* Returns true if a round is pending, and one of its targets has been deleted. */
bool survey_is_outdated(const struct removal_survey *s);
/* Returns true if all logs of the targets with conditions have responded. */
bool survey_is_conclusive(const struct removal_survey *s);
/* Returns true if a target has a condition that could cease to hold. */
bool survey_needs_fence(const struct removal_survey *s);

#endif
