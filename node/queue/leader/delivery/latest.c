#include "node/queue/leader/delivery/latest.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/limits.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* The cursor, the count of the backlog, the timer and a scan each have their own position. */
enum { PAGES = 4, PAGE_OFFSETS = 4096, RETRY_MS = 50 };

struct latest {
    struct served_queue *queue;
    struct queue_listing listing;
    bool is_loading;
    uint64_t retry_ns, uses;
    struct page {
        int64_t first, end;
        int64_t *offsets;
        size_t count;
        uint64_t last_use;
    } pages[PAGES];
};

/* A topic that has lost its index can tell no more. The queue then takes all records, and misses none. */
static void note_failure(struct latest *l, int status)
{
    if (status == ERR_UNKNOWN_TOPIC)
        l->queue->settings.latest_before = QUEUE_NO_LIMIT;
    l->retry_ns = env_now_ns(l->queue->leader->log->env) + RETRY_MS * NS_PER_MS;
}

static void on_listed(struct queue_listing *listing, int status, const struct bytes *offsets,
                      int64_t listed_end)
{
    struct latest *l = container_of(listing, struct latest, listing);
    l->is_loading = false;
    leader_wake(l->queue->leader);
    if (status != 0) {
        note_failure(l, status);
        return;
    }
    struct page *page = l->pages;
    for (struct page *other = l->pages; other < l->pages + PAGES; other++)
        page = other->last_use < page->last_use ? other : page;
    free(page->offsets);
    *page = (struct page){listing->first, listed_end, memory_alloc(offsets->size + 1), offsets->size / 8,
                          ++l->uses};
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

static void load(struct latest *l, int64_t offset)
{
    struct served_queue *q = l->queue;
    struct queue_log *log = q->leader->log;
    const struct queue_subjects *subjects = filter_subjects(q->filter);
    if (!l->is_loading && env_now_ns(log->env) >= l->retry_ns) {
        l->listing = (struct queue_listing){subjects != NULL ? subjects->patterns : NULL,
                                            subjects != NULL ? subjects->size : 0,
                                            offset,
                                            listable_end(q),
                                            PAGE_OFFSETS,
                                            .cb = on_listed};
        int status = log->ops->list_latest(log, &l->listing);
        l->is_loading = status == 0;
        if (status != 0)
            note_failure(l, status);
    }
    if (!l->is_loading)
        leader_wake_in(q->leader, RETRY_MS * NS_PER_MS);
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

enum read_result latest_check(struct served_queue *q, int64_t offset, int64_t *hole_end)
{
    if (offset >= listable_end(q) || !applies(q))
        return READ_DONE;
    const struct range *open = range_set_from(&q->state->open, offset);
    if (open != NULL && open->first <= offset)
        return READ_DONE;
    if (q->latest == NULL)
        q->latest = memory_dup(&(struct latest){.queue = q}, sizeof(*q->latest));
    for (struct page *page = q->latest->pages; page < q->latest->pages + PAGES; page++) {
        if (offset < page->first || offset >= page->end)
            continue;
        page->last_use = ++q->latest->uses;
        int64_t next = next_in_page(page, offset);
        if (next == offset)
            return READ_DONE;
        *hole_end = max_i64(offset + 1, min_i64(next, open != NULL ? open->first : served_queue_end(q)));
        return served_queue_spend(q) ? READ_HOLE : READ_LATER;
    }
    load(q->latest, offset);
    q->is_waiting = true;
    return READ_LATER;
}

void latest_reset(struct served_queue *q)
{
    struct latest *l = q->latest;
    if (l == NULL)
        return;
    if (l->is_loading)
        q->leader->log->ops->stop_listing(q->leader->log, &l->listing);
    for (size_t i = 0; i < PAGES; i++)
        free(l->pages[i].offsets);
    free(l);
    q->latest = NULL;
}

void latest_finish(struct served_queue *q)
{
    if (q->latest == NULL || applies(q))
        return;
    latest_reset(q);
    /* A deletion can make an earlier record the last of its subject, after the count has passed it. */
    limits_recount(q);
}
