#include "node/queue/stream/pager_file.h"

#include "node/base/file_format.h"
#include "node/queue/log/queue_log.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <limits.h>
#include <stdio.h>

#define PAGES_NAME      "subjects.pages"
#define CHECKPOINT_NAME "subjects.checkpoint"
#define TEMPORARY_NAME  "subjects.checkpoint.new"

enum { CRC_SIZE = 4, CHECKPOINT_SIZE_MAX = 1 << 30 };

static const char *path_of(const struct pager_job *job, const char *name, char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%s", job->directory, name);
    return path;
}

static int open_file(const struct pager_job *job, const char *name, int flags, struct env_file **file)
{
    char path[PATH_MAX];
    return env_file_open(job->env, path_of(job, name, path), flags, file);
}

/* ---- pages ---- */

/* Adjacent slots would leave a hole after each new page, and so cost an extent and a disk write for each. */
static uint64_t job_page_position(const struct job_page *page, size_t page_size)
{
    const uint64_t group_pages = UINT64_C(1) << (63 - __builtin_clzll((uint64_t)page->number + 1));
    return (page->number + group_pages - 1 + (page->place & PLACE_SLOT) * group_pages) * page_size;
}

static uint32_t page_crc(const struct job_page *page, size_t page_size)
{
    const uint32_t identity[] = {htobe32(page->number), htobe32(page->place >> PLACE_STAMP_SHIFT)};
    return crc32c(crc32c(0, identity, sizeof identity), page->buf->data + CRC_SIZE, page_size - CRC_SIZE);
}

bool job_page_read_cached(struct env_file *file, const struct job_page *page, size_t page_size)
{
    return env_file_read_cached(file, page->buf->data, page_size, job_page_position(page, page_size)) &&
           load_be32(page->buf->data) == page_crc(page, page_size);
}

static int job_page_read(struct env_file *file, const struct job_page *page, size_t page_size)
{
    ssize_t n = env_file_read(file, page->buf->data, page_size, job_page_position(page, page_size));
    if (n < 0)
        return (int)n;
    return (size_t)n == page_size && load_be32(page->buf->data) == page_crc(page, page_size) ? 0
                                                                                             : ERR_CORRUPT;
}

static int read_page(struct pager_job *job)
{
    struct env_file *file;
    int status = open_file(job, PAGES_NAME, ENV_READ, &file);
    if (status != 0)
        return status;
    job->file = file;
    return job_page_read(file, (const struct job_page *)job->pages.data, job->page_size);
}

/* Scattered writes into a hole would fragment the file. The writes themselves report a full disk. */
static void preallocate(struct env_file *file, uint32_t number, size_t page_size)
{
    enum { EXTENT_PAGES = 1024 };
    if ((number + 1) % EXTENT_PAGES != 0)
        return;
    for (struct job_page page = {.number = number}; page.place <= PLACE_SLOT; page.place++)
        (void)env_file_allocate(file, job_page_position(&page, page_size), EXTENT_PAGES * page_size);
}

static int write_pages(const struct pager_job *job)
{
    const struct job_page *pages = (const struct job_page *)job->pages.data;
    struct env_file *file;
    int status = open_file(job, PAGES_NAME, ENV_WRITE | ENV_CREATE, &file);
    if (status == ERR_NOT_FOUND && (status = queue_log_create_directory(job->env, job->directory)) == 0)
        status = open_file(job, PAGES_NAME, ENV_WRITE | ENV_CREATE, &file);
    if (status != 0)
        return status;
    for (size_t i = 0; i < job->pages.size / sizeof *pages && status == 0; i++) {
        preallocate(file, pages[i].number, job->page_size);
        uint32_t crc = htobe32(page_crc(&pages[i], job->page_size));
        const struct env_iovec parts[] = {{&crc, CRC_SIZE},
                                          {pages[i].buf->data + CRC_SIZE, job->page_size - CRC_SIZE}};
        status = env_file_write(file, parts, 2, job_page_position(&pages[i], job->page_size));
    }
    env_file_close(job->env, file);
    return status;
}

/* ---- the checkpoint ---- */

static void put_numbers(struct bytes *out, const struct bytes *array)
{
    const uint32_t *numbers = (const uint32_t *)array->data;
    bytes_put_u32(out, (uint32_t)(array->size / sizeof *numbers));
    for (size_t i = 0; i < array->size / sizeof *numbers; i++)
        bytes_put_u32(out, numbers[i]);
}

static void get_numbers(struct reader *r, struct bytes *array)
{
    for (uint32_t count = reader_u32(r); count > 0 && !r->failed; count--) {
        uint32_t number = reader_u32(r);
        bytes_append(array, &number, sizeof number);
    }
}

static int write_checkpoint(const struct pager_job *job)
{
    char temporary[PATH_MAX], path[PATH_MAX];
    struct env_file *file;
    int status = write_pages(job);
    if (status == 0)
        status = open_file(job, TEMPORARY_NAME, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file);
    if (status != 0)
        return status;
    struct bytes out = {0};
    file_signature_put(&out, FILE_SUBJECT_INDEX);
    bytes_put_u64(&out, job->id);
    bytes_put_u32(&out, (uint32_t)job->page_size);
    put_numbers(&out, &job->places);
    put_numbers(&out, &job->free_pages);
    bytes_append(&out, job->root.data, job->root.size);
    bytes_put_u32(&out, crc32c(0, out.data, out.size));
    status = env_file_write(file, &(struct env_iovec){out.data, out.size}, 1, 0);
    env_file_close(job->env, file);
    bytes_close(&out);
    if (status != 0)
        return status;
    return env_rename(job->env, path_of(job, TEMPORARY_NAME, temporary), path_of(job, CHECKPOINT_NAME, path));
}

static int decode_checkpoint(struct pager_job *job, const unsigned char *bytes, size_t size)
{
    if (size < CRC_SIZE || load_be32(bytes + size - CRC_SIZE) != crc32c(0, bytes, size - CRC_SIZE))
        return ERR_CORRUPT;
    struct reader r;
    reader_init(&r, bytes, size - CRC_SIZE);
    if (file_signature_read(&r, FILE_SUBJECT_INDEX) != 0)
        return ERR_CORRUPT;
    uint64_t id = reader_u64(&r);
    job->page_size = reader_u32(&r);
    get_numbers(&r, &job->places);
    get_numbers(&r, &job->free_pages);
    bytes_append(&job->root, r.at, reader_left(&r));
    bool has_page_size = job->page_size == PAGE_SIZE_SMALL || job->page_size == PAGE_SIZE_LARGE;
    return !r.failed && id == job->id && has_page_size ? 0 : ERR_CORRUPT;
}

static int read_checkpoint(struct pager_job *job)
{
    struct env_file *file;
    uint64_t size;
    int status = open_file(job, CHECKPOINT_NAME, ENV_READ, &file);
    if (status != 0)
        return status;
    status = env_file_size(file, &size);
    if (status == 0 && (size == 0 || size > CHECKPOINT_SIZE_MAX))
        status = ERR_CORRUPT;
    if (status == 0) {
        struct bytes in = {0};
        ssize_t n = env_file_read(file, bytes_extend(&in, size), size, 0);
        status = n < 0 ? (int)n : decode_checkpoint(job, in.data, (size_t)n);
        bytes_close(&in);
    }
    env_file_close(job->env, file);
    return status;
}

/* The checkpoint may describe records that the log has lost, so a power loss must not restore it. */
static int remove_files(const struct pager_job *job)
{
    char path[PATH_MAX];
    if (env_remove(job->env, path_of(job, CHECKPOINT_NAME, path)) == 0)
        env_dir_sync(job->env, job->directory);
    env_remove(job->env, path_of(job, TEMPORARY_NAME, path));
    env_remove(job->env, path_of(job, PAGES_NAME, path));
    return 0;
}

void pager_job_run(struct env_work *work)
{
    struct pager_job *job = container_of(work, struct pager_job, work);
    switch (job->kind) {
    case JOB_READ:
        job->status = read_page(job);
        break;
    case JOB_WRITE:
        job->status = write_pages(job);
        break;
    case JOB_CHECKPOINT:
        job->status = write_checkpoint(job);
        break;
    case JOB_LOAD:
        job->status = read_checkpoint(job);
        break;
    case JOB_REMOVE:
        job->status = remove_files(job);
        break;
    }
}
