/* A pager has a few jobs that each read a page, and one for everything else. */
#include "node/queue/stream/pager_file.h"

#include "node/base/assert.h"
#include "node/env/pace.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { OPEN_FILES_MAX = 32, WRITE_PAGES_MAX = 256, RETRY_MS = 1000, INLINE_READ_COST = 3000 };
/* A pager may always have this many unwritten pages, so one whose writes fail or hang stops no other. */
enum { OWN_PAGES = 8 };
enum { CHECKPOINT_PAGES = 8192 }; /* More dirty pages are flushed first. */

static uint32_t *place_of(const struct pager *p, uint32_t number)
{
    ASSERT(number < pager_page_count(p));
    return (uint32_t *)p->places.data + number;
}

static struct cached_page *first_frame(const struct list *frames)
{
    return LIST_ITEM(list_first(frames), struct cached_page, node);
}

/* ---- frames ---- */

static void on_cache_task(struct env_task *task);

/* The bytes of a frame that is being written count for its job. */
static void unlink_frame(struct cached_page *f)
{
    struct pager *p = f->pager;
    list_remove(&f->node);
    if (f->state == FRAME_CLEAN)
        p->cache->clean_bytes -= p->page_size;
    if (f->state == FRAME_DIRTY) {
        p->cache->dirty_bytes -= p->page_size;
        p->dirty_pages--;
    }
    if (list_empty(&p->dirty))
        list_remove(&p->dirty_node);
}

static void link_clean(struct cached_page *f)
{
    f->state = FRAME_CLEAN;
    f->pager->cache->clean_bytes += f->pager->page_size;
    list_push(&f->pager->cache->clean, &f->node);
}

static bool needs_writes(const struct page_cache *c)
{
    return c->dirty_bytes > c->limit_bytes / 4 * 3;
}

static void link_dirty(struct cached_page *f)
{
    struct pager *p = f->pager;
    struct page_cache *c = p->cache;
    f->state = FRAME_DIRTY;
    c->dirty_bytes += p->page_size;
    p->dirty_pages++;
    if (list_empty(&p->dirty))
        list_push(&c->dirty_pagers, &p->dirty_node);
    list_push(&p->dirty, &f->node);
    if (needs_writes(c))
        env_defer(c->env, &c->task, on_cache_task);
}

static void destroy_frame(struct cached_page *f)
{
    unlink_frame(f);
    id_map_remove(&f->pager->frames, f->number);
    buf_unref(f->buf);
    free(f);
}

/* Evicts by the clock algorithm, as far as the pages of unfinished steps allow. */
static struct buf *allocate_buf(const struct pager *p)
{
    struct page_cache *c = p->cache;
    for (size_t tries = 2 * c->clean_bytes / PAGE_SIZE_SMALL;
         tries > 0 && !list_empty(&c->clean) &&
         c->clean_bytes + c->dirty_bytes + c->writing_bytes + p->page_size > c->limit_bytes;
         tries--) {
        struct cached_page *f = first_frame(&c->clean);
        if (f->was_used || f->step == f->pager->step) {
            f->was_used = false;
            list_remove(&f->node);
            list_push(&c->clean, &f->node);
        } else {
            destroy_frame(f);
        }
    }
    return buf_create(p->page_size);
}

/* Takes over the reference. The caller links the frame. */
static struct cached_page *add_frame(struct pager *p, uint32_t number, struct buf *buf)
{
    struct cached_page *f = memory_alloc(sizeof *f);
    *f = (struct cached_page){.buf = buf, .number = number, .step = p->step, .pager = p};
    id_map_add(&p->frames, number, f);
    return f;
}

/* ---- jobs ---- */

static struct pager_job *create_job(struct pager *p, enum pager_job_kind kind)
{
    struct pager_job *job = memory_zalloc(sizeof *job + strlen(p->directory) + 1);
    job->pager = p;
    job->kind = kind;
    job->env = p->cache->env;
    job->id = p->id;
    job->page_size = p->page_size;
    strcpy(job->directory, p->directory);
    return job;
}

static size_t count_pages(const struct pager_job *job)
{
    return job->pages.size / sizeof(struct job_page);
}

static void destroy_job(struct pager_job *job)
{
    for (size_t i = 0; i < count_pages(job); i++)
        buf_unref(((struct job_page *)job->pages.data)[i].buf);
    if (job->file != NULL)
        env_file_close(job->env, job->file);
    bytes_close(&job->pages);
    bytes_close(&job->places);
    bytes_close(&job->free_pages);
    bytes_close(&job->root);
    free(job);
}

static bool is_write(const struct pager_job *job)
{
    return job->kind == JOB_WRITE || job->kind == JOB_CHECKPOINT;
}

static void start_job(struct pager_job *job, void (*done)(struct env_work *work))
{
    job->is_started = true;
    job->pager->may_have_files |= is_write(job);
    if (is_write(job))
        job->pager->callbacks->hold(job->pager);
    env_work(job->env, &job->work, pager_job_run, done);
}

static void on_retry(struct env_timer *timer)
{
    struct pager *p = container_of(timer, struct pager, retry);
    env_defer(p->cache->env, &p->cache->task, on_cache_task);
    p->callbacks->wake(p);
}

static void pause_after_error(struct pager *p)
{
    env_timer_start(p->cache->env, &p->retry, RETRY_MS * NS_PER_MS, on_retry);
}

/* ---- reading ---- */

static void close_file(struct pager *p)
{
    if (p->file == NULL)
        return;
    env_file_close(p->cache->env, p->file);
    p->file = NULL;
    p->cache->open_count--;
    list_remove(&p->open_node);
}

static void keep_file(struct pager *p, struct pager_job *job)
{
    struct page_cache *c = p->cache;
    close_file(p);
    if (c->open_count == OPEN_FILES_MAX)
        close_file(LIST_ITEM(list_first(&c->open_pagers), struct pager, open_node));
    p->file = job->file;
    job->file = NULL;
    c->open_count++;
    list_push(&c->open_pagers, &p->open_node);
}

static void accept_page(struct pager *p, struct pager_job *job)
{
    const struct job_page *page = (const struct job_page *)job->pages.data;
    if (job->file != NULL)
        keep_file(p, job);
    /* The page may have been freed and used again during the read. */
    if ((*place_of(p, page->number) | PLACE_KEPT_SLOT) != (page->place | PLACE_KEPT_SLOT) ||
        id_map_find(&p->frames, page->number) != NULL)
        return;
    if (job->status == 0)
        link_clean(add_frame(p, page->number, buf_ref(page->buf)));
    else if (job->status == ERR_TOO_MANY_FILES)
        pause_after_error(p);
    else
        p->is_damaged = true;
}

/* Returns the position in `reads`, or `read_count`. */
static unsigned find_read(const struct pager *p, uint32_t number)
{
    unsigned i = 0;
    while (i < p->read_count && ((const struct job_page *)p->reads[i]->pages.data)->number != number)
        i++;
    return i;
}

static void on_read(struct env_work *work)
{
    struct pager_job *job = container_of(work, struct pager_job, work);
    struct pager *p = job->pager;
    if (p != NULL) {
        unsigned i = find_read(p, ((const struct job_page *)job->pages.data)->number);
        p->reads[i] = p->reads[--p->read_count];
        accept_page(p, job);
        if (job->status != ERR_TOO_MANY_FILES || !env_timer_running(&p->retry))
            p->callbacks->wake(p);
    }
    destroy_job(job);
}

struct cached_page *pager_get_if_cached(struct pager *p, uint32_t number)
{
    struct cached_page *f = id_map_find(&p->frames, number);
    if (f != NULL) {
        f->was_used = true;
        f->step = p->step;
    }
    return f;
}

struct cached_page *pager_get(struct pager *p, uint32_t number)
{
    struct cached_page *f = pager_get_if_cached(p, number);
    if (f != NULL || p->read_count == PAGER_PARALLEL_READS || find_read(p, number) < p->read_count ||
        p->is_damaged)
        return f;
    const struct job_page page = {number, *place_of(p, number), allocate_buf(p)};
    p->cache->reads++;
    if (p->file != NULL && job_page_read_cached(p->file, &page, p->page_size)) {
        pace_charge(p->cache->env, INLINE_READ_COST);
        link_clean(f = add_frame(p, number, page.buf));
        return f;
    }
    struct pager_job *job = p->reads[p->read_count++] = create_job(p, JOB_READ);
    bytes_append(&job->pages, &page, sizeof page);
    start_job(job, on_read);
    return NULL;
}

/* ---- changing ---- */

static bool has_room(const struct page_cache *c)
{
    return c->dirty_bytes + c->writing_bytes <= c->limit_bytes / 8 * 7;
}

static unsigned count_own_pages(const struct list *frames)
{
    unsigned count = 0;
    for (const struct list *node = frames->next; node != frames && count < OWN_PAGES; node = node->next)
        count++;
    return count;
}

bool pager_may_change(struct pager *p)
{
    struct page_cache *c = p->cache;
    if (p->flush == FLUSH_RUNNING && p->dirty_pages >= p->flush_dirty_pages_max)
        return false;
    if (has_room(c) || count_own_pages(&p->dirty) + count_own_pages(&p->writing) < OWN_PAGES)
        return true;
    if (list_empty(&p->waiting_node))
        list_push(&c->waiting_pagers, &p->waiting_node);
    env_defer(c->env, &c->task, on_cache_task);
    return false;
}

unsigned char *pager_change(struct cached_page *f)
{
    if (f->state != FRAME_DIRTY) {
        unlink_frame(f);
        link_dirty(f);
    }
    if (!buf_is_exclusive(f->buf)) {
        struct buf *copy = allocate_buf(f->pager);
        memcpy(copy->data, f->buf->data, f->pager->page_size);
        buf_unref(f->buf);
        f->buf = copy;
    }
    return f->buf->data;
}

struct cached_page *pager_allocate(struct pager *p)
{
    uint32_t number = (uint32_t)pager_page_count(p), place = PLACE_SLOT | PLACE_KEPT_SLOT;
    if (p->free_pages.size > 0) {
        p->free_pages.size -= sizeof number;
        memcpy(&number, p->free_pages.data + p->free_pages.size, sizeof number);
    } else {
        bytes_append(&p->places, &place, sizeof place);
    }
    struct cached_page *f = id_map_find(&p->frames, number);
    if (f != NULL) /* A read of the page has ended after it was freed. */
        destroy_frame(f);
    f = add_frame(p, number, allocate_buf(p));
    memset(f->buf->data, 0, p->page_size);
    link_dirty(f);
    return f;
}

void pager_free(struct cached_page *f)
{
    bytes_append(&f->pager->free_pages, &f->number, sizeof f->number);
    destroy_frame(f);
}

/* ---- writing, loading and removing ---- */

static void on_job_done(struct env_work *work);

static bool is_busy(const struct pager *p)
{
    return p->job != NULL || env_timer_running(&p->retry);
}

static struct pager_job *take_dirty(struct pager *p, enum pager_job_kind kind, size_t max_pages)
{
    struct pager_job *job = p->job = create_job(p, kind);
    uint32_t stamp = (uint32_t)env_random(job->env) << PLACE_STAMP_SHIFT;
    while (!list_empty(&p->dirty) && count_pages(job) < max_pages) {
        struct cached_page *f = first_frame(&p->dirty);
        uint32_t *place = place_of(p, f->number);
        *place = stamp | ((*place & PLACE_KEPT_SLOT) != 0 ? PLACE_KEPT_SLOT : PLACE_SLOT);
        bytes_append(&job->pages, &(struct job_page){f->number, *place, buf_ref(f->buf)},
                     sizeof(struct job_page));
        unlink_frame(f);
        f->state = FRAME_WRITING;
        list_push(&p->writing, &f->node);
        p->cache->writing_bytes += p->page_size;
    }
    return job;
}

static void on_cache_task(struct env_task *task)
{
    struct page_cache *c = container_of(task, struct page_cache, task);
    for (struct list *node = list_first(&c->dirty_pagers), *next;
         node != &c->dirty_pagers && (needs_writes(c) || !has_room(c)); node = next) {
        struct pager *p = LIST_ITEM(node, struct pager, dirty_node);
        next = node->next;
        if (!is_busy(p) && (needs_writes(c) || !list_empty(&p->waiting_node)))
            start_job(take_dirty(p, JOB_WRITE, WRITE_PAGES_MAX), on_job_done);
    }
    while (has_room(c) && !list_empty(&c->waiting_pagers)) {
        struct pager *p = LIST_ITEM(list_first(&c->waiting_pagers), struct pager, waiting_node);
        list_remove(&p->waiting_node);
        p->callbacks->wake(p);
    }
}

static void keep_present_slots(struct pager *p)
{
    uint32_t *places = (uint32_t *)p->places.data;
    for (size_t i = 0; i < pager_page_count(p); i++)
        places[i] =
            (places[i] & ~(uint32_t)PLACE_KEPT_SLOT) | ((places[i] & PLACE_SLOT) != 0 ? PLACE_KEPT_SLOT : 0);
}

static void end_write(struct pager *p, const struct pager_job *job)
{
    p->cache->writing_bytes -= count_pages(job) * job->page_size;
    while (!list_empty(&p->writing)) {
        struct cached_page *f = first_frame(&p->writing);
        unlink_frame(f);
        (job->status == 0 ? link_clean : link_dirty)(f);
    }
    if (job->status != 0) {
        p->cache->write_errors++;
        pause_after_error(p);
        return;
    }
    p->cache->writes += count_pages(job);
    if (job->kind == JOB_CHECKPOINT)
        keep_present_slots(p);
}

static void move_bytes(struct bytes *from, struct bytes *to)
{
    *to = *from;
    *from = (struct bytes){0};
}

static void end_load(struct pager *p, struct pager_job *job)
{
    p->is_loading = false;
    p->is_damaged = job->status != 0 && job->status != ERR_NOT_FOUND;
    if (job->status != 0)
        return;
    p->page_size = job->page_size;
    move_bytes(&job->places, &p->places);
    move_bytes(&job->free_pages, &p->free_pages);
    move_bytes(&job->root, &p->root);
    keep_present_slots(p);
}

static void start_wanted_job(struct pager *p)
{
    if (p->job != NULL || (!p->wants_removal && !p->wants_load))
        return;
    p->job = create_job(p, p->wants_removal ? JOB_REMOVE : JOB_LOAD);
    *(p->wants_removal ? &p->wants_removal : &p->wants_load) = false;
    start_job(p->job, on_job_done);
}

/* Changes may undo only a quarter of each job, so the flush ends. */
static void continue_flush(struct pager *p)
{
    const size_t few_pages = env_threshold(p->cache->env, THRESHOLD_SIDE_RUN, CHECKPOINT_PAGES, OWN_PAGES);
    p->flush = is_busy(p) || p->dirty_pages <= few_pages ? FLUSH_DONE : FLUSH_RUNNING;
    if (p->flush == FLUSH_DONE)
        return;
    struct pager_job *job = take_dirty(p, JOB_WRITE, WRITE_PAGES_MAX);
    p->flush_dirty_pages_max = p->dirty_pages + count_pages(job) / 4;
    start_job(job, on_job_done);
}

bool pager_prepare_checkpoint(struct pager *p)
{
    if (p->flush == FLUSH_NONE && !is_busy(p))
        continue_flush(p);
    return !is_busy(p);
}

static void on_job_done(struct env_work *work)
{
    struct pager_job *job = container_of(work, struct pager_job, work);
    struct pager *p = job->pager;
    if (p != NULL) {
        p->job = NULL;
        if (!job->is_outdated && job->kind == JOB_LOAD)
            end_load(p, job);
        else if (!job->is_outdated && is_write(job))
            end_write(p, job);
        start_wanted_job(p);
        if (p->flush == FLUSH_RUNNING)
            continue_flush(p);
        env_defer(job->env, &p->cache->task, on_cache_task);
        p->callbacks->wake(p);
        if (is_write(job))
            p->callbacks->release(p);
    }
    destroy_job(job);
}

void pager_begin_checkpoint(struct pager *p, const struct bytes *root)
{
    ASSERT(!is_busy(p));
    p->flush = FLUSH_NONE;
    struct pager_job *job = take_dirty(p, JOB_CHECKPOINT, SIZE_MAX);
    bytes_append(&job->places, p->places.data, p->places.size);
    bytes_append(&job->free_pages, p->free_pages.data, p->free_pages.size);
    bytes_append(&job->root, root->data, root->size);
}

void pager_finish_checkpoint(struct pager *p)
{
    start_job(p->job, on_job_done);
}

/* ---- lifecycle ---- */

/* A job that has started keeps its turn, so that the next one cannot overtake it. */
static void discard_job(struct pager *p)
{
    struct pager_job *job = p->job;
    if (job == NULL || job->is_outdated)
        return;
    p->cache->writing_bytes -= count_pages(job) * job->page_size;
    job->is_outdated = true;
    if (!job->is_started) {
        destroy_job(job);
        p->job = NULL;
    }
}

static void discard_memory(struct pager *p)
{
    discard_job(p);
    p->flush = FLUSH_NONE;
    while (p->read_count > 0)
        p->reads[--p->read_count]->pager = NULL;
    for (uint32_t number = 0; p->frames.count > 0; number++) {
        struct cached_page *f = id_map_find(&p->frames, number);
        if (f != NULL)
            destroy_frame(f);
    }
    id_map_close(&p->frames);
    bytes_close(&p->places);
    bytes_close(&p->free_pages);
    bytes_close(&p->root);
    p->frames = (struct id_map){0};
    p->places = p->free_pages = p->root = (struct bytes){0};
    close_file(p);
    p->is_damaged = p->is_loading = p->wants_load = false;
    env_defer(p->cache->env, &p->cache->task, on_cache_task);
}

void pager_reload(struct pager *p)
{
    discard_memory(p);
    p->is_loading = p->wants_load = true;
    start_wanted_job(p);
}

void pager_reset(struct pager *p, size_t page_size)
{
    discard_memory(p);
    p->page_size = page_size;
    p->wants_removal = true;
    p->may_have_files = false;
    start_wanted_job(p);
}

void pager_open(struct pager *p, struct page_cache *c, const char *directory, uint64_t id,
                const struct pager_callbacks *callbacks)
{
    *p = (struct pager){.page_size = PAGE_SIZE_SMALL,
                        .cache = c,
                        .directory = directory,
                        .id = id,
                        .callbacks = callbacks,
                        .may_have_files = true};
    list_init(&p->dirty);
    list_init(&p->writing);
    list_init(&p->dirty_node);
    list_init(&p->waiting_node);
    list_init(&p->open_node);
    pager_reload(p);
}

void pager_close(struct pager *p)
{
    discard_memory(p);
    ASSERT(p->job == NULL || !is_write(p->job));
    if (p->job != NULL)
        p->job->pager = NULL;
    list_remove(&p->waiting_node);
    env_timer_stop(p->cache->env, &p->retry);
}

void page_cache_init(struct page_cache *c, struct env *env, size_t limit_bytes)
{
    *c = (struct page_cache){.env = env, .limit_bytes = limit_bytes};
    list_init(&c->clean);
    list_init(&c->dirty_pagers);
    list_init(&c->waiting_pagers);
    list_init(&c->open_pagers);
}

void page_cache_close(struct page_cache *c)
{
    ASSERT(c->clean_bytes + c->dirty_bytes + c->writing_bytes == 0);
    env_task_stop(c->env, &c->task);
}
