/* Fetches batches from a stream's leader, and decodes them on a worker; see pages.h. */
#include "node/service/queues/consume/stream_pages.h"

#include "node/base/hash.h"
#include "node/env/decode_pool.h"
#include "node/service/data/partition_query.h"
#include "node/service/data/record_copy.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    PAGE_BYTES = 1024 * 1024,   /* A page ends with the record that exceeds this size. */
    RECORD_OVERHEAD_BYTES = 96, /* For a record's entry and its allocation. */
    BACKLOG_READS_MAX = 32,     /* Each holds a fetch's result and a page. */
};

struct read_key {
    int64_t partition, offset; /* Of the same size, so that the key has no padding. */
    uint8_t topic_id[TOPIC_ID_SIZE];
};

struct page_read {
    struct read_key key;
    struct queue_router *router; /* NULL once it has left the router's table. */
    UT_hash_handle hh;
    struct list waits;
    bool is_at_end;
    struct session session; /* That of the first waiter, whose user also pays for an abandoned fetch. */
    struct partition_query query;
    struct fair_hold memory; /* Of `batches` and `page`. */

    /* While the job runs, it owns the remaining fields. */
    struct decode_job job;
    struct slice batches;
    int64_t fetched_end;
    struct stream_page *page;
    int status;
};

/* ---- pages ---- */

static void clear_page(struct stream_page *page)
{
    while (page->count > 0)
        buf_unref(page->records[--page->count].owner);
    free(page->records);
    page->records = NULL;
    page->size_bytes = 0;
}

struct stream_page *page_ref(struct stream_page *page)
{
    page->references++;
    return page;
}

void page_unref(struct stream_page *page)
{
    if (page == NULL || --page->references > 0)
        return;
    clear_page(page);
    free(page);
}

/* ---- on the worker ---- */

static void add_record(struct stream_page *page, const struct record *record)
{
    enum { ALIGNMENT = _Alignof(struct record_header) };
    if ((page->count & (page->count - 1)) == 0)
        page->records = memory_realloc(page->records, (2 * page->count + 1) * sizeof *page->records);
    size_t size = record_copy_size(record);
    struct buf *owner = buf_create(size + ALIGNMENT);
    void *memory = owner->data + -(uintptr_t)owner->data % ALIGNMENT;
    page->records[page->count++] = (struct page_record){record_copy(record, memory), owner, size};
    page->size_bytes += size + RECORD_OVERHEAD_BYTES;
    page->next_offset = record->offset + 1;
}

static int decode_batch(struct page_read *read, const unsigned char *data, size_t size)
{
    struct batch_reader reader;
    struct record record;
    int rv = batch_reader_init(&reader, data, size, decode_job_limit(&read->job, BATCH_MAX_SIZE));
    while (rv >= 0 && read->page->size_bytes < PAGE_BYTES && (rv = batch_reader_next(&reader, &record)) == 1)
        if (record.offset >= read->key.offset)
            add_record(read->page, &record);
    batch_reader_close(&reader);
    return rv < 0 ? rv : 0;
}

static void decode(struct decode_job *job)
{
    struct page_read *read = container_of(job, struct page_read, job);
    struct batch_header header;
    read->status = 0;
    for (size_t at = 0; at < read->batches.size && read->page->size_bytes < PAGE_BYTES; at += header.size) {
        size_t left = read->batches.size - at;
        read->status = batch_header_decode(read->batches.data + at, left, left, &header);
        if (read->status != 0 ||
            (read->status = decode_batch(read, read->batches.data + at, header.size)) != 0)
            break;
    }
    if (decode_job_exceeded(job, read->status))
        clear_page(read->page);
    else if (read->page->size_bytes < PAGE_BYTES)
        read->page->next_offset = read->fetched_end;
}

/* ---- reads ---- */

static void leave_table(struct page_read *read)
{
    if (read->router == NULL)
        return;
    HASH_DEL(read->router->page_reads, read);
    read->router->backlog_reads -= !read->is_at_end;
    read->router = NULL;
    fair_hold_close(&read->memory);
}

static void complete(struct page_read *read, int status)
{
    leave_table(read);
    if (status == 0)
        read->page->is_at_end = read->page->next_offset >= read->query.summary.end_offset;
    while (!list_empty(&read->waits)) {
        struct page_wait *wait = LIST_ITEM(list_first(&read->waits), struct page_wait, node);
        list_remove(&wait->node);
        wait->read = NULL;
        wait->cb(wait, status, status == 0 ? read->page : NULL);
    }
    page_unref(read->page);
    slice_unref(&read->batches);
    free(read);
}

static void on_decoded(struct decode_job *job)
{
    struct page_read *read = container_of(job, struct page_read, job);
    complete(read, read->status != 0 ? ERR_UNSUPPORTED : 0);
}

static void on_fetched(struct partition_query *query, int status)
{
    struct page_read *read = container_of(query, struct page_read, query);
    read->page = memory_alloc(sizeof *read->page);
    *read->page = (struct stream_page){.next_offset = query->next_offset, .references = 1};
    if (status == 0 && query->batches.size > 0 &&
        !session_overdraw(&read->session, POOL_QUERY_BYTES, 2 * query->batches.size, &read->memory))
        status = ERR_OVERLOADED;
    if (status != 0 || query->batches.size == 0) {
        complete(read, status);
        return;
    }
    read->fetched_end = query->next_offset;
    read->batches = slice_copy(query->batches.data, query->batches.size);
    decode_job_start(read->router->env, &read->job, turn_owner_of(read->session.account), decode, on_decoded);
}

bool page_wait_start(struct queue_router *router, struct page_wait *wait,
                     const uint8_t topic_id[TOPIC_ID_SIZE], uint32_t partition, int64_t offset,
                     bool is_at_end)
{
    struct read_key key = {partition, .offset = offset};
    memcpy(key.topic_id, topic_id, sizeof key.topic_id);
    struct page_read *read;
    HASH_FIND(hh, router->page_reads, &key, sizeof key, read);
    if (read == NULL && !is_at_end && router->backlog_reads == BACKLOG_READS_MAX)
        return false;
    if (read == NULL && !session_overdraw(wait->session, POOL_QUERY_BYTES, 0, NULL))
        return false;
    if (read == NULL) {
        read = memory_alloc(sizeof *read);
        *read = (struct page_read){key, router, .is_at_end = is_at_end, .session = *wait->session,
                                   .query = {.topic_id = topic_id, .partition = partition}};
        list_init(&read->waits);
        HASH_ADD(hh, router->page_reads, key, sizeof key, read);
        router->backlog_reads += !is_at_end;
        partition_query_fetch(&read->session, &read->query, offset, is_at_end, on_fetched);
    }
    wait->read = read;
    list_push(&read->waits, &wait->node);
    return true;
}

void page_wait_stop(struct page_wait *wait)
{
    struct page_read *read = wait->read;
    if (read == NULL)
        return;
    wait->read = NULL;
    list_remove(&wait->node);
    if (!list_empty(&read->waits))
        return;
    leave_table(read);
    if (decode_job_try_stop(&read->job))
        complete(read, ERR_CANCELED);
    else
        async_cancel(&read->query.async); /* The end of the query or of the job frees the read. */
}
