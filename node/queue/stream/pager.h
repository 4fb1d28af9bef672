/* Pages that live in a cache of limited size, and in a file when they do not fit. All pagers of a node share
 * one cache. Everything runs on the event loop, and workers do the I/O.
 *
 * The owner works in steps. A step first gets all pages that it needs, and only then changes some. If a page
 * is not in memory, the step ends without an effect, and is repeated after `wake`. Pages stay in memory until
 * pager_end_step, so a step always succeeds eventually.
 *
 * Each page has two slots in the file. One belongs to the last checkpoint, and all writes go to the other
 * (shadow paging; Lorie, 1977). Nothing is synced. Instead, a page's checksum includes a random stamp that
 * the checkpoint lists, which exposes a lost write. */
#ifndef QUEUE_STREAM_PAGER_H
#define QUEUE_STREAM_PAGER_H

#include "node/base/id_map.h"
#include "node/env/env.h"
#include "proto/bytes.h"

enum { PAGE_SIZE_SMALL = 4096, PAGE_SIZE_LARGE = 16384 };
enum { PAGE_RESERVED_BYTES = 4 }; /* The start of each page is for the checksum. */
enum { PAGER_PARALLEL_READS = 8 };
#define NO_PAGE UINT32_MAX

struct page_cache {
    struct env *env;
    size_t limit_bytes;
    size_t clean_bytes, dirty_bytes, writing_bytes; /* Read-only, like the next line. */
    uint64_t reads, writes, write_errors;

    struct list clean; /* The remaining fields are private. These are frames, in the order of the clock. */
    struct list dirty_pagers, waiting_pagers, open_pagers;
    unsigned open_count;
    struct env_task task;
};
void page_cache_init(struct page_cache *c, struct env *env, size_t limit_bytes);
void page_cache_close(struct page_cache *c); /* All pagers must be closed. */

/* A page in memory. It is valid until pager_end_step or pager_free. */
struct cached_page {
    struct buf *buf; /* Read-only. pager_change may replace it. */
    uint32_t number; /* Read-only. The remaining fields are private. */
    enum { FRAME_CLEAN, FRAME_DIRTY, FRAME_WRITING } state;
    bool was_used;
    uint64_t step;
    struct pager *pager;
    struct list node;
};

struct pager_callbacks {
    void (*wake)(struct pager *p); /* It must not call the pager. */
    /* These two enclose each write, during which the directory must not be erased. `release` may close the
     * pager. */
    void (*hold)(struct pager *p);
    void (*release)(struct pager *p);
};

struct pager {
    size_t page_size; /* Read-only, like the next five fields. */
    size_t dirty_pages;
    bool may_have_files;
    bool is_loading;   /* No page may be used. */
    bool is_damaged;   /* A page was unreadable. The owner must reset the pager. */
    struct bytes root; /* After a load: the owner's part of the checkpoint, or empty if there is none. */

    struct page_cache *cache; /* The remaining fields are private. */
    const char *directory;
    uint64_t id;
    const struct pager_callbacks *callbacks;
    struct id_map frames;
    struct bytes places, free_pages; /* Arrays of uint32_t. See pager_file.h. */
    struct list dirty, writing;
    struct list dirty_node, waiting_node, open_node;
    struct env_file *file; /* For reads that the page cache of the kernel can serve. May be NULL. */
    struct pager_job *job, *reads[PAGER_PARALLEL_READS];
    unsigned read_count;
    enum { FLUSH_NONE, FLUSH_RUNNING, FLUSH_DONE } flush; /* See pager_prepare_checkpoint. */
    size_t flush_dirty_pages_max;
    bool wants_load, wants_removal;
    struct env_timer retry;
    uint64_t step;
};

/* Starts to load the last checkpoint. `directory` and `callbacks` must outlive the pager. */
void pager_open(struct pager *p, struct page_cache *c, const char *directory, uint64_t id,
                const struct pager_callbacks *callbacks);
void pager_close(struct pager *p); /* Keeps the files. It must not be called while the pager is held. */
/* Discards all changes, and starts to load the last checkpoint again. */
void pager_reload(struct pager *p);
/* Discards all pages and the files. */
void pager_reset(struct pager *p, size_t page_size);

/* Returns the page, or NULL if the step must be repeated after `wake`. */
struct cached_page *pager_get(struct pager *p, uint32_t number);
struct cached_page *pager_get_if_cached(struct pager *p, uint32_t number);
/* Returns true if a step may change pages. Otherwise too many await their write, and `wake` follows. */
bool pager_may_change(struct pager *p);
unsigned char *pager_change(struct cached_page *f);  /* Returns the page's bytes. */
struct cached_page *pager_allocate(struct pager *p); /* The page is zeroed. */
void pager_free(struct cached_page *f);
static inline void pager_end_step(struct pager *p)
{
    p->step++;
}
/* Returns true if the pager waits for the disk, and pager_get can start another read meanwhile. */
static inline bool pager_may_prefetch(const struct pager *p)
{
    return p->read_count > 0 && p->read_count < PAGER_PARALLEL_READS;
}
static inline size_t pager_page_count(const struct pager *p)
{
    return p->places.size / sizeof(uint32_t);
}

/* Returns true if a checkpoint can begin. Otherwise `wake` follows. If many pages are dirty, it first writes
 * them in small jobs, which slows changes down. One large job would stop them for seconds. */
bool pager_prepare_checkpoint(struct pager *p);
/* Captures the present pages and a copy of `root`.
 * The pager writes nothing until the checkpoint is finished, or discarded by a reload or a reset. */
void pager_begin_checkpoint(struct pager *p, const struct bytes *root);
/* Writes the checkpoint in the background. After an error, the previous one remains. */
void pager_finish_checkpoint(struct pager *p);

#endif
