/* The file operations of a pager (docs/reference/disk-format.md). Private to pager.c. */
#ifndef QUEUE_STREAM_PAGER_FILE_H
#define QUEUE_STREAM_PAGER_FILE_H

#include "node/queue/stream/pager.h"

/* A page's place has the slot of its last write, the slot of the last checkpoint, and the write's stamp. */
enum { PLACE_SLOT = 1, PLACE_KEPT_SLOT = 2, PLACE_STAMP_SHIFT = 2 };

struct job_page {
    uint32_t number, place;
    struct buf *buf; /* The job holds a reference. */
};

enum pager_job_kind { JOB_READ, JOB_WRITE, JOB_CHECKPOINT, JOB_LOAD, JOB_REMOVE };

struct pager_job {
    struct env_work work;
    struct pager *pager; /* NULL once the pager is closed. */
    bool is_started, is_outdated;

    /* The worker uses only the following fields. */
    enum pager_job_kind kind;
    int status;
    struct env *env;
    uint64_t id;
    size_t page_size;
    struct bytes pages;                    /* Array of struct job_page. */
    struct bytes places, free_pages, root; /* The checkpoint. */
    struct env_file *file;                 /* A read leaves the file open. */
    char directory[];
};

void pager_job_run(struct env_work *work); /* [worker] */
/* Returns true if the kernel's page cache had the page, and it is intact. */
bool job_page_read_cached(struct env_file *file, const struct job_page *page, size_t page_size);

#endif
