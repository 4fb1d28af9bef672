/* Implements the helpers that access files directly. */
#include "tests/unit/storage/helper_files.h"
#include "proto/util/memory.h"
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

uint64_t helper_file_size(const char *path)
{
    struct stat status;

    assert_int_equal(stat(path, &status), 0);
    return (uint64_t)status.st_size;
}

bool helper_file_exists(const char *path)
{
    return access(path, F_OK) == 0;
}

unsigned char *helper_content(const char *path, size_t size)
{
    unsigned char *content = memory_alloc(size);
    int fd = open(path, O_RDONLY);

    assert_true(fd >= 0);
    assert_int_equal(read(fd, content, size), (ssize_t)size);
    close(fd);
    return content;
}

void helper_flip(const char *path, uint64_t position, unsigned char mask)
{
    int fd = open(path, O_RDWR);
    unsigned char byte;

    assert_true(fd >= 0);
    assert_int_equal(pread(fd, &byte, 1, (off_t)position), 1);
    byte ^= mask;
    assert_int_equal(pwrite(fd, &byte, 1, (off_t)position), 1);
    close(fd);
}

void helper_fill(const char *path, uint64_t position, const void *data, size_t size)
{
    int fd = open(path, O_RDWR | O_CREAT, 0600);

    assert_true(fd >= 0);
    assert_int_equal(pwrite(fd, data, size, (off_t)position), (ssize_t)size);
    close(fd);
}

void helper_truncate(const char *path, uint64_t size)
{
    assert_int_equal(truncate(path, (off_t)size), 0);
}
