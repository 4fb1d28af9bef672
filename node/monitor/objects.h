/* The history of each topic, queue and consumer group: what its series (series.h) hold, how a node measures
 * its contributions, and who may read them. Exclusive queues have none. All functions run on the event loop.
 */
#ifndef MONITOR_OBJECTS_H
#define MONITOR_OBJECTS_H

#include "node/monitor/series.h"
#include "node/service/metadata_view.h"

/* Indexes of the values. They are part of the wire format. Those below SERIES_COUNTERS are counters. */
enum topic_series { TOPIC_SERIES_APPENDED = 0, TOPIC_SERIES_RECORDS = 3, TOPIC_SERIES_SIZE_BYTES = 4 };
enum queue_series {
    QUEUE_SERIES_PUBLISHED = 0,
    QUEUE_SERIES_ACKNOWLEDGED = 1,
    QUEUE_SERIES_RETRIED = 2,
    QUEUE_SERIES_READY = 3,
    QUEUE_SERIES_IN_FLIGHT = 4,
    QUEUE_SERIES_DELAYED = 5,
};
enum group_series { GROUP_SERIES_COMMITTED = 0, GROUP_SERIES_LAG = 3 };

/* ---- for the monitor ---- */

struct consumer_lag;
/* Returns this node's packed ObjectContributions (monitor_peer.proto), which the caller must free. */
void *objects_pack_contributions(const struct service *s, const struct consumer_lag *lag, size_t *size);
/* Adds a node's packed contributions to the table. Ignores those that are malformed. */
void objects_add_contributions(struct series_table *t, int64_t time_ms, const void *packed, size_t size);

/* ---- queries. Each visits the samples like series_table_read. ---- */

struct object_reader {
    const struct session *session;
    int64_t since_ms;
    void (*each)(void *data, const struct series_sample *sample);
    void *data;
    const struct monitor *monitor;
};

/* The caller must have found the topic or the queue with the right to describe it. */
void objects_read_topic(const struct object_reader *r, const struct topic_meta *topic);
void objects_read_queue(const struct object_reader *r, uint64_t queue_id);
/* Sums the topics that the session may describe. Returns 0 or ERR_GROUP_DENIED. */
int objects_read_group(const struct object_reader *r, const char *group);
/* Reads a group's figures for one topic. Visits nothing without the right to describe the group. */
void objects_read_group_on_topic(const struct object_reader *r, const char *group,
                                 const struct topic_meta *topic);

#endif
