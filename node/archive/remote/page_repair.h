/* Writes a damaged page again. A page only summarizes its children, so it can be derived from them while all
 * of them are in the bucket. All functions and the callback run on the event loop. */
#ifndef ARCHIVE_REMOTE_PAGE_REPAIR_H
#define ARCHIVE_REMOTE_PAGE_REPAIR_H

#include "node/remote/store.h"

struct page_repair;

struct page_repair_options {
    struct bucket *bucket;
    struct remote_store *store;
    uint64_t raft_group_id;
    struct remote_part page;
    /* The repair calls this once, unless it is destroyed, and never from inside page_repair_start. */
    void (*done)(void *data, bool is_repaired, uint64_t read_bytes);
    void *data;
};

/* Reads one object at a time, and stores only content that has the original's checksum. */
struct page_repair *page_repair_start(const struct page_repair_options *options);
/* May be called at any time, also inside the callback. Accepts NULL. */
void page_repair_destroy(struct page_repair *r);

#endif
