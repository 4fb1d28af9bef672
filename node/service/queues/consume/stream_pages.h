/* A page is a decoded part of a stream. All readers of this node that need the same offset share one read and
 * its page, so the readers at the end of a stream cost its leader one long poll. */
#ifndef SERVICE_QUEUES_CONSUME_STREAM_PAGES_H
#define SERVICE_QUEUES_CONSUME_STREAM_PAGES_H

#include "node/base/buf.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/queue_router/router.h"
#include "proto/batch.h"

struct page_record {
    struct record record;
    struct buf *owner;
    size_t size_bytes;
};

/* All fields are read-only. */
struct stream_page {
    struct page_record *records; /* There may be none. */
    size_t count, size_bytes;
    int64_t next_offset; /* Where the next page begins. */
    bool is_at_end;      /* The stream had no further message. */
    unsigned references;
};
struct stream_page *page_ref(struct stream_page *page);
void page_unref(struct stream_page *page); /* Accepts NULL. */

/* A zeroed struct is idle. The caller keeps it in place until the callback or page_wait_stop. */
struct page_wait {
    /* `page` is NULL after an error: one of partition_query.h, or ERR_UNSUPPORTED if a batch cannot be
     * decoded. */
    void (*cb)(struct page_wait *wait, int status, struct stream_page *page);
    const struct session *session; /* Performs the read, unless another wait has started it. */
    struct page_read *read;        /* Read-only: NULL unless it is pending. */
    struct list node;              /* Private. */
};

/* Reads the page that begins at `offset`. With `is_at_end`, the read waits for a message. Returns false,
 * without a callback, if too many reads are running. The service must not be stopped. */
bool page_wait_start(struct queue_router *router, struct page_wait *wait,
                     const uint8_t topic_id[TOPIC_ID_SIZE], uint32_t partition, int64_t offset,
                     bool is_at_end);
void page_wait_stop(struct page_wait *wait);

#endif
