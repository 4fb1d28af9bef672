#include "node/queue/log/spill_file.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct spill_file {
    struct env *env;
    unsigned references; /* The owner's, and one for each job. */
    struct env_work job; /* The write, and later the removal. */
    int status;
    struct slice bytes; /* Until the write has ended. */
    size_t size;
    uint32_t crc;
    void (*done)(void *data, int status);
    void *data;
    size_t directory_size;
    char path[];
};

struct spill_read {
    struct spill_file *file;
    struct env_work job;
    int status;
    struct buf *buffer;
    void (*done)(void *data, int status, struct slice bytes); /* NULL once the read is canceled. */
    void *data;
};

static struct spill_file *file_of(struct env_work *job)
{
    return container_of(job, struct spill_file, job);
}

/* After a failure, the file stays until the node's next start. */
static void remove_file(struct env_work *job)
{
    env_remove(file_of(job)->env, file_of(job)->path);
}

static void on_removed(struct env_work *job)
{
    free(file_of(job));
}

static void release(struct spill_file *f)
{
    if (--f->references == 0)
        env_work(f->env, &f->job, remove_file, on_removed);
}

void spill_file_destroy(struct spill_file *file)
{
    file->done = NULL;
    release(file);
}

/* ---- writing ---- */

static int create_directory(const struct spill_file *f)
{
    char *directory = memory_dup(f->path, f->directory_size + 1);
    directory[f->directory_size] = '\0';
    int status = env_dir_create(f->env, directory);
    free(directory);
    return status;
}

static void write_file(struct env_work *job)
{
    struct spill_file *f = file_of(job);
    struct env_file *file;
    f->crc = crc32c(0, f->bytes.data, f->size);
    f->status = create_directory(f);
    if (f->status == 0)
        f->status = env_file_open(f->env, f->path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file);
    if (f->status != 0)
        return;
    f->status = env_file_write(file, &(struct env_iovec){f->bytes.data, f->size}, 1, 0);
    env_file_close(f->env, file);
}

static void on_written(struct env_work *job)
{
    struct spill_file *f = file_of(job);
    slice_unref(&f->bytes);
    if (f->done != NULL)
        f->done(f->data, f->status);
    release(f);
}

struct spill_file *spill_file_create(struct env *env, const char *directory, const char *name,
                                     struct slice bytes, void (*done)(void *data, int status), void *data)
{
    size_t path_size = strlen(directory) + strlen(name) + 2;
    struct spill_file *f = memory_alloc(sizeof *f + path_size);
    *f = (struct spill_file){.env = env,
                             .references = 2,
                             .bytes = slice_ref(bytes),
                             .size = bytes.size,
                             .done = done,
                             .data = data,
                             .directory_size = strlen(directory)};
    snprintf(f->path, path_size, "%s/%s", directory, name);
    env_work(env, &f->job, write_file, on_written);
    return f;
}

/* ---- reading ---- */

static void read_file(struct env_work *job)
{
    struct spill_read *r = container_of(job, struct spill_read, job);
    const struct spill_file *f = r->file;
    struct env_file *file;
    r->status = env_file_open(f->env, f->path, ENV_READ, &file);
    if (r->status != 0)
        return;
    ssize_t size = env_file_read(file, r->buffer->data, f->size, 0);
    env_file_close(f->env, file);
    if (size < 0)
        r->status = (int)size;
    else if ((size_t)size != f->size || crc32c(0, r->buffer->data, f->size) != f->crc)
        r->status = ERR_CORRUPT;
}

static void on_read(struct env_work *job)
{
    struct spill_read *r = container_of(job, struct spill_read, job);
    if (r->done != NULL)
        r->done(r->data, r->status, (struct slice){r->buffer, r->buffer->data, r->file->size});
    buf_unref(r->buffer);
    release(r->file);
    free(r);
}

struct spill_read *spill_file_read(struct spill_file *file,
                                   void (*done)(void *data, int status, struct slice bytes), void *data)
{
    struct spill_read *r = memory_alloc(sizeof *r);
    *r = (struct spill_read){.file = file, .buffer = buf_create(file->size), .done = done, .data = data};
    file->references++;
    env_work(file->env, &r->job, read_file, on_read);
    return r;
}

void spill_read_stop(struct spill_read *read)
{
    read->done = NULL;
}
