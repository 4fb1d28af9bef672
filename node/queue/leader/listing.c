#include "node/queue/leader/listing.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/limits.h"
#include "node/queue/stream/stream_index.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* The cursor, the count of the backlog, the timer and a scan each have their own position. */
enum { PAGES = 4, PAGE_OFFSETS = 4096, RETRY_MS = 50 };
/* Reading the log is the alternative for a few records, and to an index that is being rebuilt. */
enum { FEW_RECORDS = 8, PATIENCE_MS = 1000 };

struct listing {
    struct served_queue *queue;
    struct queue_listing listing;
    bool is_loading;
    int last_error; /* Of the latest listing. ERR_CORRUPT means that the index cannot pass lost records. */
    bool is_for_latest; /* The cursor was below `latest-before` at first. */
    uint64_t overdue_ns, retry_ns, uses;
    struct page {
        int64_t first, end;
        int64_t unreadable; /* The queue must read the records from here to `end`, to report them. */
        int64_t *offsets;
        size_t count;
        uint64_t last_use;
    } pages[PAGES];
};

/* A topic that has lost its index can tell no more. The queue then takes all records, and misses none. */
static void note_failure(struct listing *l, int status)
{
    if (status == ERR_UNKNOWN_TOPIC && l->listing.is_latest)
        l->queue->settings.latest_before = QUEUE_NO_LIMIT;
    l->retry_ns = env_now_ns(l->queue->leader->log->env) + RETRY_MS * NS_PER_MS;
}

static void on_listed(struct queue_listing *listing, int status, const struct bytes *offsets,
                      int64_t listed_end)
{
    struct listing *l = container_of(listing, struct listing, listing);
    l->is_loading = false;
    l->last_error = status;
    leader_wake(l->queue->leader);
    if (status != 0) {
        note_failure(l, status);
        return;
    }
    struct page *page = l->pages;
    for (struct page *other = l->pages; other < l->pages + PAGES; other++)
        page = other->last_use < page->last_use ? other : page;
    free(page->offsets);
    const struct stream_index *index = l->queue->leader->log->index;
    struct offset_run unreadable = {listed_end, listed_end};
    if (index != NULL)
        unreadable = stream_index_unreadable(index, listing->first, listed_end);
    *page =
        (struct page){listing->first,    unreadable.end, unreadable.first, memory_alloc(offsets->size + 1),
                      offsets->size / 8, ++l->uses};
    struct reader r;
    reader_init(&r, offsets->data, offsets->size);
    for (size_t i = 0; i < page->count; i++)
        page->offsets[i] = (int64_t)reader_u64(&r);
}

/* The setting may lie beyond the log, where a list would leave out the records that arrive later. */
static int64_t listable_end(const struct served_queue *q)
{
    return min_i64(q->settings.latest_before, q->leader->end);
}

static void load(struct listing *l, int64_t offset, bool is_latest)
{
    struct served_queue *q = l->queue;
    struct queue_log *log = q->leader->log;
    const struct queue_subjects *subjects = filter_subjects(q->filter);
    if (!l->is_loading && env_now_ns(log->env) >= l->retry_ns) {
        l->listing = (struct queue_listing){subjects != NULL ? subjects->patterns : NULL,
                                            subjects != NULL ? subjects->size : 0,
                                            offset,
                                            is_latest ? listable_end(q) : log->ops->stable_offset(log),
                                            PAGE_OFFSETS,
                                            is_latest,
                                            .cb = on_listed};
        int status = log->ops->list_offsets(log, &l->listing);
        l->is_loading = status == 0;
        l->overdue_ns = env_now_ns(log->env) + PATIENCE_MS * NS_PER_MS;
        if (status != 0)
            note_failure(l, status);
    }
}

/* Returns the page's first offset from `offset` on, or its end. */
static int64_t next_in_page(const struct page *page, int64_t offset)
{
    size_t low = 0, high = page->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (page->offsets[middle] < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low < page->count ? page->offsets[low] : page->end;
}

static bool applies(const struct served_queue *q)
{
    return q->state->next[0] < q->settings.latest_before && !q->leader->log->is_private;
}

bool listing_is_for_latest(const struct served_queue *q)
{
    return applies(q) || (q->listing != NULL && q->listing->is_for_latest);
}

/* Priorities, compaction and the markers in a work queue need to tell a hole from an excluded record. */
bool listing_covers_subjects(const struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    return filter_subjects(q->filter) != NULL && log->index != NULL && q->state->levels == 1 &&
           !q->settings.reads_uncommitted && !log->is_compacted &&
           !(log->has_markers && log->retention == TOPIC_RETAIN_WORK_QUEUE);
}

static bool may_list(const struct served_queue *q, int64_t offset)
{
    const struct queue_log *log = q->leader->log;
    return listing_covers_subjects(q) && offset >= q->state->next[0] && offset >= log->ops->start_offset(log);
}

static const struct page *find_page(struct listing *l, int64_t offset)
{
    for (size_t i = 0; l != NULL && i < PAGES; i++) {
        if (offset >= l->pages[i].first && offset < l->pages[i].end) {
            l->pages[i].last_use = ++l->uses;
            return &l->pages[i];
        }
    }
    return NULL;
}

bool listing_has(struct served_queue *q, int64_t offset)
{
    const struct queue_log *log = q->leader->log;
    const struct page *page = find_page(q->listing, offset);
    return page != NULL && may_list(q, offset) && next_in_page(page, offset) == offset &&
           log->ops->skip_removed(log, offset) == offset;
}

static enum read_result await_page(struct served_queue *q, int64_t offset, bool is_latest)
{
    const struct queue_log *log = q->leader->log;
    const int64_t rest = log->ops->stable_offset(log) - offset;
    if (!is_latest && (rest <= FEW_RECORDS || (rest <= PAGE_OFFSETS && record_cache_has(q->records, offset))))
        return READ_DONE;
    if (q->listing == NULL)
        q->listing =
            memory_dup(&(struct listing){.queue = q, .is_for_latest = applies(q)}, sizeof(*q->listing));
    load(q->listing, offset, is_latest);
    if (!is_latest && (!q->listing->is_loading || env_now_ns(log->env) >= q->listing->overdue_ns))
        return READ_DONE;
    if (q->listing->last_error == ERR_CORRUPT)
        q->unreadable.is_awaited = true;
    leader_wake_in(q->leader, RETRY_MS * NS_PER_MS);
    q->is_waiting = true;
    return READ_LATER;
}

enum read_result listing_check(struct served_queue *q, int64_t offset, int64_t *hole_end)
{
    const bool is_latest = offset < listable_end(q) && applies(q);
    if (!is_latest && !may_list(q, offset))
        return READ_DONE;
    const struct range *open = range_set_from(&q->state->open, offset);
    if (open != NULL && open->first <= offset)
        return READ_DONE;
    const struct page *page = find_page(q->listing, offset);
    if (page == NULL)
        return await_page(q, offset, is_latest);
    int64_t next = min_i64(next_in_page(page, offset), page->unreadable);
    if (next <= offset)
        return READ_DONE;
    *hole_end = max_i64(offset + 1, min_i64(next, open != NULL ? open->first : served_queue_end(q)));
    return served_queue_spend(q) ? READ_HOLE : READ_LATER;
}

void listing_reset(struct served_queue *q)
{
    struct listing *l = q->listing;
    if (l == NULL)
        return;
    if (l->is_loading)
        q->leader->log->ops->stop_listing(q->leader->log, &l->listing);
    for (size_t i = 0; i < PAGES; i++)
        free(l->pages[i].offsets);
    free(l);
    q->listing = NULL;
}

void listing_finish(struct served_queue *q)
{
    if (q->listing == NULL || applies(q))
        return;
    /* A deletion can make an earlier record the last of its subject, after the count has passed it. */
    if (q->listing->is_for_latest)
        limits_recount(q);
    if (q->listing->is_for_latest || q->state->next[0] >= served_queue_end(q))
        listing_reset(q);
}
