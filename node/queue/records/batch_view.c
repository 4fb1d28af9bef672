/* Implements the parsing of a batch in pages. */
#include "node/queue/records/batch_view.h"

#include "node/queue/log/batch_walk.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* A parsed record can be seven times the size of the encoded one, so a batch keeps only this much. */
enum { PARSED_BYTES_MAX = 2 * 1024 * 1024 };

static uint32_t page_count(const struct batch_view *view)
{
    return (view->run.count + VIEW_PAGE_RECORDS - 1) / VIEW_PAGE_RECORDS;
}

static size_t table_bytes(const struct batch_view *view)
{
    size_t deltas = view->deltas != NULL ? view->run.count : 0;
    return page_count(view) * sizeof *view->pages + deltas * sizeof *view->deltas;
}

static void free_pages(struct batch_view *view)
{
    for (uint32_t i = 0; i < view->located_pages; i++) {
        free(view->pages[i].records);
        view->pages[i].records = NULL;
    }
    view->parsed_bytes = table_bytes(view);
}

void batch_view_close(struct batch_view *view)
{
    free_pages(view);
    free(view->pages);
    free(view->deltas);
    slice_unref(&view->bytes);
}

/* Starts `reader` at a located page, and returns the number of its records. */
static uint32_t read_page(const struct batch_view *view, uint32_t page, struct run_reader *reader)
{
    struct record_run rest = view->run;
    rest.count -= page * VIEW_PAGE_RECORDS;
    uint32_t position = view->pages[page].position;
    run_reader_start(reader, &rest, view->bytes.data + position, view->bytes.size - position);
    return rest.count < VIEW_PAGE_RECORDS ? rest.count : VIEW_PAGE_RECORDS;
}

static uint32_t position_of(const struct batch_view *view, const struct run_reader *reader)
{
    return (uint32_t)(run_reader_position(reader) - view->bytes.data);
}

static int locate_page(struct batch_view *view, uint32_t page)
{
    struct run_reader reader = {0};
    while (view->located_pages <= page) {
        if (run_reader_skip(&reader, read_page(view, view->located_pages - 1, &reader)) != 0)
            return ERR_CORRUPT;
        view->pages[view->located_pages++].position = position_of(view, &reader);
    }
    return 0;
}

static int read_deltas(struct batch_view *view)
{
    struct reader records;
    reader_init(&records, view->bytes.data, view->bytes.size);
    view->deltas = memory_alloc(view->run.count * sizeof *view->deltas);
    int64_t previous = -1;
    for (uint32_t i = 0; i < view->run.count; i++) {
        int64_t delta = next_offset_delta(&records);
        if (delta <= previous || delta >= view->offset_count)
            return ERR_CORRUPT;
        view->deltas[i] = (uint32_t)(previous = delta);
    }
    return 0;
}

static int create_tables(struct batch_view *view)
{
    if (view->run.count > view->bytes.size ||
        (view->run.count < view->offset_count && read_deltas(view) != 0))
        return ERR_CORRUPT;
    view->pages = memory_zalloc(page_count(view) * sizeof *view->pages);
    view->parsed_bytes = table_bytes(view);
    view->located_pages = 1;
    return 0;
}

static int parse_page(struct batch_view *view, uint32_t page)
{
    if (locate_page(view, page) != 0)
        return ERR_CORRUPT;
    if (view->parsed_bytes - table_bytes(view) > PARSED_BYTES_MAX)
        free_pages(view);

    struct run_reader reader = {0};
    uint32_t count = read_page(view, page, &reader);
    struct view_record *records = memory_alloc(count * sizeof *records);
    for (uint32_t i = 0; i < count; i++) {
        records[i].position = position_of(view, &reader);
        if (run_reader_next_facts(&reader, &records[i].facts) != 1) {
            free(records);
            return ERR_CORRUPT;
        }
        records[i].size = position_of(view, &reader) - records[i].position;
    }
    view->pages[page].records = records;
    view->parsed_bytes += count * sizeof *records;
    return 0;
}

uint32_t batch_view_rank(const struct batch_view *view, uint64_t delta)
{
    uint32_t low = 0, high = view->run.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (view->deltas[middle] < delta)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

int batch_view_load(struct batch_view *view, int64_t offset, struct cached_record *record)
{
    if (view->pages == NULL && view->run.count > 0 && create_tables(view) != 0)
        return ERR_CORRUPT;
    uint32_t delta = (uint32_t)(offset - view->run.first_offset), index = delta;
    if (view->run.count < view->offset_count) {
        index = batch_view_rank(view, delta);
        uint32_t next = index < view->run.count ? view->deltas[index] : view->offset_count;
        record->hole_end = view->run.first_offset + next;
        if (next != delta)
            return ERR_NOT_FOUND;
    }
    uint32_t page = index / VIEW_PAGE_RECORDS;
    if (view->pages[page].records == NULL && parse_page(view, page) != 0)
        return ERR_CORRUPT;
    return batch_view_get(view, offset, record) ? 0 : ERR_CORRUPT;
}
