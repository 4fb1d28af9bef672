/* A stream reader is a source (source.h) that delivers the messages of a stream, or of a topic's partition,
 * to one client, in order, from an offset that the client chooses. It runs on any node, and keeps its
 * position across elections. It gets what a read_committed consumer of the topic gets, and stores nothing. An
 * attached queue would cost a metadata change for each reader, and a commit for each acknowledgement. */
#ifndef SERVICE_QUEUES_CONSUME_STREAM_READER_H
#define SERVICE_QUEUES_CONSUME_STREAM_READER_H

#include "node/base/buf.h"
#include "node/service/queues/consume/source.h"
#include "proto/batch.h"

enum stream_start {
    STREAM_START_NEXT = 0,   /* After the messages that are confirmed now. */
    STREAM_START_LAST = 1,   /* At the newest message. */
    STREAM_START_OFFSET = 2, /* At the first message from offset `start_at` on, which may not exist yet. */
    STREAM_START_TIME = 3,   /* At the first message from `start_at` on, in ms since the epoch. */
    STREAM_START_AGE = 4,    /* At the first message that is at most `start_at` ms old. */
};

struct stream_reader_options {
    uint64_t queue_id; /* From queue_find (definitions.h). It must be a stream. */
    const char *topic; /* If not NULL, it and `partition` replace `queue_id`. It is needed only to open. */
    uint32_t partition;
    enum stream_start start;
    int64_t start_at;    /* Not negative. */
    bool has_credit;     /* source_set_credit limits the reader, and `prefetch` is only shown. */
    uint32_t prefetch;   /* Limit on the unsettled messages. */
    const char *name;    /* As in consumers.h. It is copied. */
    size_t filter_bytes; /* The size of the caller's filter, which `deliver` reads for each message. */

    void *data;
    /* Reports that the start is fixed. It precedes the first delivery. */
    void (*opened)(void *data);
    /* Returns false if the client does not want the message, which then takes no credit. `owner` holds the
     * record's bytes, and both are valid during the call. */
    bool (*deliver)(void *data, const struct record *record, struct buf *owner);
    /* Reports, possibly instead of `opened`, that no more messages will come: ERR_UNKNOWN_QUEUE or
     * ERR_UNKNOWN_TOPIC, ERR_QUEUE_DENIED or ERR_TOPIC_DENIED, ERR_OVERLOADED at the limit on consumers,
     * ERR_NOT_PRIMARY, ERR_SHUTTING_DOWN, or the error of a record that cannot be read. The owner must still
     * close the reader. */
    void (*ended)(void *data, int status, const char *message);
};

/* Returns false for other queues and for unknown ones. It needs no right. */
bool queue_is_stream(const struct session *session, uint64_t queue_id);
/* Needs the right to read the stream or the topic. The session must remain valid until source_close. */
struct message_source *stream_reader_open(const struct session *session,
                                          const struct stream_reader_options *options);
/* Returns the first offset that an opened reader has not passed. */
int64_t stream_reader_offset(const struct message_source *reader);

struct group_position;
/* Visits the position (groups/positions.h) of this node's slowest reader in each partition. Monitoring
 * reports it under the group name `readers:NODE:TOPIC`, because clients give readers random names. Checks no
 * right. */
void stream_readers_each_position(const struct service *s,
                                  void (*each)(void *data, const char *group,
                                               const struct group_position *position),
                                  void *data);

#endif
