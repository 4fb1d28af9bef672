/* Handles requests for leader elections.
 *
 * The cluster already moves each leadership to the preferred replica once that replica is in sync
 * (cluster/replicas/leadership.c), so a preferred election only waits for that transfer. Unclean elections are not
 * supported, because they lose acknowledged records. A request for one only reports the current state. */
#ifndef SERVICE_ADMIN_ELECTION_H
#define SERVICE_ADMIN_ELECTION_H

#include "node/env/async.h"
#include "node/env/env.h"
#include "node/service/service.h"

enum election_outcome {
    ELECTION_DONE,
    ELECTION_NOT_NEEDED,
    ELECTION_PREFERRED_NOT_IN_SYNC,
    ELECTION_NO_MAJORITY, /* An unclean election was requested for a partition without a leader. */
    ELECTION_UNKNOWN_PARTITION,
    ELECTION_TOPIC_DELETED, /* The topic was deleted during the wait. */
};

struct partition_election {
    const char *topic;
    int32_t partition;
    enum election_outcome outcome; /* Set by admin_elect_leaders. */
};

struct election_req {
    /* For `timeout_ms`, see admin_timeout_ms. Canceling acts like the timeout. The status is always 0. */
    ASYNC_HEADER;

    /* Set by the caller; the rest must be zero. */
    struct partition_election *partitions; /* Must stay valid until the callback. */
    size_t count;
    bool unclean;

    /* Private. */
    struct service *service;
    struct env_timer timer;
    uint64_t deadline_ns;
    void (*cb)(struct election_req *req);
};

/* Returns ERR_CLUSTER_DENIED or 0. The request completes when every
 * outcome is final or the timeout has expired. */
int admin_elect_leaders(const struct session *session, struct election_req *req,
                        void (*cb)(struct election_req *req));

#endif
