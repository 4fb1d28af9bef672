/* Tests the file and directory operations of the production environment. */
#include "node/base/prng.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/env/helper_env.h"
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

struct fixture {
    struct env *env;
    char directory[64];
    char path[128];
};

static int set_up(void **state)
{
    struct fixture *f = memory_zalloc(sizeof(*f));
    f->env = env_uv_create(0);
    helper_directory(f->directory);
    snprintf(f->path, sizeof(f->path), "%s/file", f->directory);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(env_dir_remove(f->env, f->directory), 0);
    assert_int_equal(env_dir_remove(f->env, f->directory), ERR_NOT_FOUND);
    env_destroy(f->env);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct env_file *open_file(struct fixture *f, int flags)
{
    struct env_file *file = NULL;
    assert_int_equal(env_file_open(f->env, f->path, flags, &file), 0);
    return file;
}

TEST(test_file_open_honors_create_exclusive_and_truncate)
{
    struct fixture *f = *state;
    struct env_file *file;
    uint64_t size;
    assert_int_equal(env_file_open(f->env, f->path, ENV_READ, &file), ERR_NOT_FOUND);
    assert_int_equal(env_file_open(f->env, f->path, ENV_WRITE, &file), ERR_NOT_FOUND);
    file = open_file(f, ENV_WRITE | ENV_CREATE | ENV_EXCLUSIVE);
    assert_int_equal(env_file_write(file, &(struct env_iovec){"abc", 3}, 1, 0), 0);
    env_file_close(f->env, file);
    assert_int_equal(env_file_open(f->env, f->path, ENV_WRITE | ENV_CREATE | ENV_EXCLUSIVE, &file),
                     ERR_EXISTS);
    file = open_file(f, ENV_WRITE | ENV_CREATE);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(size, 3);
    env_file_close(f->env, file);
    file = open_file(f, ENV_WRITE | ENV_TRUNCATE);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(size, 0);
    env_file_close(f->env, file);
}

/* The attempt to open a pipe must fail without blocking. */
TEST(test_opening_directory_or_pipe_as_file_fails)
{
    struct fixture *f = *state;
    struct env_file *file;
    for (int is_pipe = 0; is_pipe < 2; is_pipe++) {
        assert_int_equal(is_pipe ? mkfifo(f->path, 0600) : mkdir(f->path, 0700), 0);
        assert_int_equal(env_file_open(f->env, f->path, ENV_READ, &file), ERR_NOT_A_FILE);
        assert_int_equal(env_file_open(f->env, f->path, ENV_WRITE, &file), ERR_NOT_A_FILE);
        assert_int_equal(env_file_open(f->env, f->path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file),
                         ERR_NOT_A_FILE);
        assert_int_equal(remove(f->path), 0);
    }
}

TEST(test_data_written_from_many_buffers_is_read_back_intact)
{
    struct fixture *f = *state;
    enum { CHUNKS = 3000, TOTAL_MAX = CHUNKS * 400 };
    struct env_file *file = open_file(f, ENV_WRITE | ENV_CREATE);
    struct env_iovec *iov = memory_alloc(CHUNKS * sizeof(*iov));
    unsigned char *bytes = memory_alloc(TOTAL_MAX);
    unsigned char *back = memory_alloc(TOTAL_MAX);
    size_t total = 0;
    struct prng p;
    prng_init(&p, 3);
    for (int i = 0; i < CHUNKS; i++) {
        iov[i] = (struct env_iovec){bytes + total, prng_below(&p, 4) == 0 ? 0 : prng_below(&p, 400)};
        total += iov[i].size;
    }
    for (size_t i = 0; i < total; i++)
        bytes[i] = (unsigned char)prng_next(&p);
    assert_int_equal(env_file_write(file, iov, CHUNKS, 77), 0);
    assert_int_equal(env_file_sync(file), 0);
    assert_int_equal(env_file_read(file, back, TOTAL_MAX, 77), total);
    assert_memory_equal(bytes, back, total);
    assert_int_equal(env_file_read(file, back, 77, 0), 77);
    assert_int_equal(back[76], 0);
    assert_int_equal(env_file_read(file, back, 10, total + 77), 0);
    free(iov);
    free(bytes);
    free(back);
    env_file_close(f->env, file);
}

TEST(test_only_written_pages_are_reported_as_cached)
{
    enum { SIZE = 3 << 20 };
    struct fixture *f = *state;
    struct env_file *file = open_file(f, ENV_WRITE | ENV_CREATE);
    struct env_iovec iov = {memory_zalloc(SIZE), SIZE};
    assert_int_equal(env_file_truncate(file, 4 * SIZE), 0);
    assert_int_equal(env_file_write(file, &iov, 1, 0), 0);
    assert_true(env_file_is_cached(file, 77, SIZE - 77));
    assert_false(env_file_is_cached(file, 77, 3 * SIZE));
    free((void *)(uintptr_t)iov.data);
    env_file_close(f->env, file);
}

TEST(test_file_allocate_extends_file_with_zeros)
{
    struct fixture *f = *state;
    struct env_file *file = open_file(f, ENV_WRITE | ENV_CREATE);
    uint64_t size;
    unsigned char tail[10];
    assert_int_equal(env_file_write(file, &(struct env_iovec){"head", 4}, 1, 0), 0);
    assert_int_equal(env_file_allocate(file, 4, 100000), 0);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(size, 100004);
    assert_int_equal(env_file_read(file, tail, 10, 99994), 10);
    for (int i = 0; i < 10; i++)
        assert_int_equal(tail[i], 0);
    assert_int_equal(env_file_truncate(file, 2), 0);
    assert_int_equal(env_file_read(file, tail, 10, 0), 2);
    assert_memory_equal(tail, "he", 2);
    env_file_close(f->env, file);
}

TEST(test_failed_allocation_leaves_file_unchanged)
{
    struct fixture *f = *state;
    struct env_file *file = open_file(f, ENV_WRITE | ENV_CREATE);
    uint64_t size;
    assert_int_equal(env_file_write(file, &(struct env_iovec){"head", 4}, 1, 0), 0);
    int rv = env_file_allocate(file, 4, UINT64_C(1) << 60);
    assert_true(rv == ERR_NO_SPACE || rv == ERR_TOO_LARGE);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(size, 4);
    env_file_close(f->env, file);
}

TEST(test_file_lock_is_exclusive_until_close)
{
    struct fixture *f = *state;
    struct env_file *first = open_file(f, ENV_WRITE | ENV_CREATE);
    struct env_file *second = open_file(f, ENV_WRITE);
    assert_int_equal(env_file_lock(first), 0);
    assert_int_equal(env_file_lock(second), ERR_LOCKED);
    env_file_close(f->env, first);
    assert_int_equal(env_file_lock(second), 0);
    env_file_close(f->env, second);
}

static void append_name(void *data, const char *name)
{
    strcat(strcat(data, name), " ");
}

static void create_in(struct fixture *f, const char *name)
{
    snprintf(f->path, sizeof(f->path), "%s/%s", f->directory, name);
    env_file_close(f->env, open_file(f, ENV_WRITE | ENV_CREATE));
}

TEST(test_dir_list_returns_entries_in_name_order)
{
    struct fixture *f = *state;
    char names[128] = "";
    char sub[128];
    create_in(f, "b");
    create_in(f, "a");
    snprintf(sub, sizeof(sub), "%s/sub", f->directory);
    assert_int_equal(env_dir_create(f->env, sub), 0);
    assert_int_equal(env_dir_create(f->env, sub), 0);
    /* A regular file with this name already exists. */
    assert_int_equal(env_dir_create(f->env, f->path), ERR_EXISTS);
    create_in(f, "sub/inner");
    assert_int_equal(env_dir_sync(f->env, f->directory), 0);
    assert_int_equal(env_dir_list(f->env, f->directory, append_name, names), 0);
    assert_string_equal(names, "a b sub ");
    assert_int_equal(env_dir_remove(f->env, sub), 0);
    assert_int_equal(env_dir_list(f->env, sub, append_name, names), ERR_NOT_FOUND);
    assert_int_equal(env_dir_sync(f->env, sub), ERR_NOT_FOUND);
}

TEST(test_rename_and_remove_of_missing_file_return_not_found)
{
    struct fixture *f = *state;
    char other[128];
    uint64_t bytes = 0;
    snprintf(other, sizeof(other), "%s/other", f->directory);
    assert_int_equal(env_rename(f->env, f->path, other), ERR_NOT_FOUND);
    create_in(f, "file");
    assert_int_equal(env_rename(f->env, f->path, other), 0);
    assert_int_equal(env_remove(f->env, f->path), ERR_NOT_FOUND);
    assert_int_equal(env_remove(f->env, other), 0);
    assert_int_equal(env_free_space(f->env, f->directory, &bytes), 0);
    assert_true(bytes > 0);
    assert_int_equal(env_free_space(f->env, other, &bytes), ERR_NOT_FOUND);
}

/* The tolerance is for other processes that write meanwhile. */
TEST(test_disk_usage_does_not_count_reserved_blocks_as_used)
{
    struct fixture *f = *state;
    struct env_disk_usage usage;
    struct statvfs fs;
    assert_int_equal(env_disk_usage(f->env, f->directory, &usage), 0);
    assert_int_equal(statvfs(f->directory, &fs), 0);
    uint64_t used = (uint64_t)(fs.f_blocks - fs.f_bfree) * fs.f_frsize;
    assert_in_range(usage.size_bytes - usage.free_bytes, 0, used + usage.size_bytes / 100);
}

/* ---- large files ---- */

enum { LARGE_BYTES = 16 * 1024 * 1024, CHUNK_BYTES = 1024 * 1024 };

static void create_large(struct fixture *f)
{
    struct env_file *file = open_file(f, ENV_WRITE | ENV_CREATE);
    assert_int_equal(env_file_allocate(file, 0, LARGE_BYTES), 0);
    env_file_close(f->env, file);
}

/* Duplicates the descriptor that env_remove keeps open for the deleted file, or returns -1 if there is none.
 * A duplicate shares the open file description, so it does not count as another reader. */
static int duplicate_of_removed(const char *path)
{
    char expected[256];
    snprintf(expected, sizeof(expected), "%s (deleted)", path);
    for (int fd = 0; fd < 1024; fd++) {
        char link[64], target[256] = "";
        snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
        if (readlink(link, target, sizeof(target) - 1) > 0 && strcmp(target, expected) == 0 &&
            (fcntl(fd, F_GETFL) & O_ACCMODE) == O_WRONLY)
            return dup(fd);
    }
    return -1;
}

static off_t size_of(int fd)
{
    struct stat status;
    assert_int_equal(fstat(fd, &status), 0);
    return status.st_size;
}

TEST(test_removed_large_file_is_truncated_after_last_reader_closes)
{
    struct fixture *f = *state;
    uint64_t size;
    create_large(f);
    struct env_file *reader = open_file(f, ENV_READ);
    assert_int_equal(env_remove(f->env, f->path), 0);
    assert_int_equal(env_remove(f->env, f->path), ERR_NOT_FOUND);
    int removed = duplicate_of_removed(f->path);
    assert_true(removed >= 0);
    uint64_t until_ns = env_clock_ns(f->env) + 200 * MS;
    RUN_UNTIL(f->env, env_clock_ns(f->env) > until_ns);
    assert_int_equal(env_file_size(reader, &size), 0);
    assert_int_equal(size, LARGE_BYTES);
    env_file_close(f->env, reader);
    RUN_UNTIL(f->env, size_of(removed) <= CHUNK_BYTES);
    close(removed);
}

TEST(test_removing_hard_linked_file_keeps_its_data)
{
    struct fixture *f = *state;
    char backup[128];
    struct stat status;
    snprintf(backup, sizeof(backup), "%s/backup", f->directory);
    create_large(f);
    assert_int_equal(link(f->path, backup), 0);
    assert_int_equal(env_remove(f->env, f->path), 0);
    assert_int_equal(duplicate_of_removed(f->path), -1); /* env_remove has not kept the file open. */
    assert_int_equal(stat(backup, &status), 0);
    assert_int_equal(status.st_size, LARGE_BYTES);
}
