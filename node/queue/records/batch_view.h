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

/* The owner zeroes the struct and sets the first three fields. The view takes over the slice's reference. */
struct batch_view {
    struct record_run run;
    uint32_t offset_count; /* It exceeds run.count in a thinned batch. */
    struct slice bytes;
    size_t parsed_bytes;     /* Read-only: the memory of the pages. */
    struct view_page *pages; /* The remaining fields are private. */
    uint32_t located_pages;  /* The number of leading pages whose position is known. */
    uint32_t *deltas;        /* In a thinned batch that has been parsed: the offset delta of each record. */
};

void batch_view_close(struct batch_view *view);
/* Finds an offset of the batch, and parses its page if necessary. Returns 0, ERR_CORRUPT, or ERR_NOT_FOUND as
 * record_cache_get does. */
int batch_view_load(struct batch_view *view, int64_t offset, struct cached_record *record);
/* Returns the number of records of a parsed, thinned batch whose offset delta is below `delta`. */
uint32_t batch_view_rank(const struct batch_view *view, uint64_t delta);

/* Returns false if the offset has no record in the batch, or if its page is not parsed. */
static inline bool batch_view_get(const struct batch_view *view, int64_t offset, struct cached_record *record)
{
    uint64_t delta = (uint64_t)offset - (uint64_t)view->run.first_offset;
    uint64_t index = view->deltas == NULL ? delta : batch_view_rank(view, delta);
    if (index >= view->run.count || view->pages == NULL ||
        (view->deltas != NULL && view->deltas[index] != delta) ||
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
