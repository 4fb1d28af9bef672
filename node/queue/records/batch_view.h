/* Random access to the records of one uncompressed batch. The records are parsed on demand, a page at a time,
 * so neither time nor memory is spent on records that are not needed. Private to record_cache.c. */
#ifndef QUEUE_RECORDS_BATCH_VIEW_H
#define QUEUE_RECORDS_BATCH_VIEW_H

#include "node/queue/records/record_cache.h"

enum { VIEW_PAGE_RECORDS = 128 };

struct view_record {
    struct message_facts facts;
    uint32_t position;
    uint32_t size;
};

struct view_page {
    struct view_record *records; /* NULL if the page is not parsed. */
    uint32_t position;
};

/* The owner zeroes the struct and sets `run` and `bytes`. The view takes over the slice's reference. */
struct batch_view {
    struct record_run run;
    struct slice bytes;
    size_t parsed_bytes;     /* Read-only: the memory of the pages. */
    struct view_page *pages; /* The remaining fields are private. */
    uint32_t located_pages;  /* The number of leading pages whose position is known. */
};

void batch_view_close(struct batch_view *view);
/* Parses the page of an offset for which batch_view_get returned false. Returns 0 or ERR_CORRUPT. */
int batch_view_parse(struct batch_view *view, int64_t offset);

/* Returns false if the offset is outside the batch, or if its page is not parsed. */
static inline bool batch_view_get(const struct batch_view *view, int64_t offset, struct cached_record *record)
{
    uint64_t index = (uint64_t)offset - (uint64_t)view->run.first_offset;
    if (index >= view->run.count || view->pages == NULL ||
        view->pages[index / VIEW_PAGE_RECORDS].records == NULL)
        return false;
    const struct view_record *found =
        &view->pages[index / VIEW_PAGE_RECORDS].records[index % VIEW_PAGE_RECORDS];
    record->facts = found->facts;
    record->run = view->run;
    record->run.first_offset = offset;
    record->run.count = 1;
    record->encoded = (struct slice){view->bytes.owner, view->bytes.data + found->position, found->size};
    return true;
}

#endif
