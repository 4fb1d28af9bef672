/* The query that removes messages from a stream. Only removal_start (removal/removal.h) may send it. */
#ifndef SERVICE_DATA_STREAM_REMOVAL_H
#define SERVICE_DATA_STREAM_REMOVAL_H

#include "node/cluster/metadata/queues/removals.h"
#include "node/service/data/partition_query.h"

struct stream_removal {
    const struct session *session;
    struct partition_query *query;
    struct stream_request request; /* Its filters are needed only until it is sent. */

    /* Results, which are valid during the callback. */
    const struct topic_meta *topic; /* NULL unless the removal has taken effect, or may have. */
    uint64_t messages;
    enum count_precision precision;
};

/* `done` runs exactly once: later, or from inside async_cancel with ERR_CANCELED. */
void stream_removal_send(struct stream_removal *removal, void (*done)(void *data, int status), void *data);

#endif
