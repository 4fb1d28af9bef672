/* Locates, reads and corrupts the files of a replica. */
#include "tests/cluster/support/corruption.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- locating files ---- */

static int by_number(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static bool segment_name(const char *name, uint64_t *base)
{
    int used = 0;
    return sscanf(name, "%" SCNu64 ".log%n", base, &used) == 1 && used > 0 && name[used] == 0;
}

static uint64_t list_segments(struct replica_files *files)
{
    DIR *d = opendir(files->directory);
    uint64_t total = 0;
    files->count = 0;
    for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
        uint64_t base;
        if (segment_name(e->d_name, &base) && files->count < CORRUPTION_FILES_MAX) {
            files->base[files->count++] = base;
        }
    }
    if (d != NULL) {
        closedir(d);
    }
    qsort(files->base, files->count, sizeof(files->base[0]), by_number);
    for (unsigned i = 0; i < files->count; i++) {
        char path[CORRUPTION_PATH_MAX];
        replica_files_path(files, i, ".log", path);
        total += corruption_used_bytes(path);
    }
    return total;
}

bool replica_files_find(const char *data, struct replica_files *files)
{
    char groups[CORRUPTION_PATH_MAX];
    uint64_t largest = 0;
    snprintf(groups, sizeof(groups), "%s/groups", data);
    DIR *d = opendir(groups);
    struct replica_files *candidate = malloc(sizeof(*candidate));
    for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
        if (e->d_name[0] == '.') {
            continue;
        }
        snprintf(candidate->directory, sizeof(candidate->directory), "%.4300s/%.64s", groups, e->d_name);
        uint64_t size = list_segments(candidate);
        if (size > largest) {
            largest = size;
            *files = *candidate;
        }
    }
    if (d != NULL) {
        closedir(d);
    }
    free(candidate);
    return largest > 0;
}

bool replica_files_find_group(const char *data, uint64_t group_id, struct replica_files *files)
{
    snprintf(files->directory, sizeof(files->directory), "%.4300s/groups/%016" PRIx64, data, group_id);
    return list_segments(files) > 0;
}

void replica_files_path(const struct replica_files *files, unsigned number, const char *suffix, char *out)
{
    snprintf(out, CORRUPTION_PATH_MAX, "%.4300s/%020" PRIu64 "%s", files->directory, files->base[number],
             suffix);
}

/* ---- reading files ---- */

uint64_t corruption_file_size(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 ? (uint64_t)status.st_size : 0;
}

bool corruption_read(const char *path, struct bytes *content)
{
    bytes_init(content);
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return false;
    }
    size_t size = (size_t)corruption_file_size(path);
    content->size = fread(bytes_extend(content, size + 1), 1, size, f);
    fclose(f);
    return content->size == size;
}

uint64_t corruption_used_bytes(const char *path)
{
    struct bytes content;
    size_t size = corruption_read(path, &content) ? content.size : 0;
    while (size > 0 && content.data[size - 1] == 0) {
        size--;
    }
    bytes_close(&content);
    return size;
}

static bool ends_with(const char *name, const char *end)
{
    size_t length = strlen(name);
    return length >= strlen(end) && strcmp(name + length - strlen(end), end) == 0;
}

uint64_t replica_files_used_bytes(const struct replica_files *files)
{
    uint64_t total = 0;
    DIR *d = opendir(files->directory);
    for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
        char path[CORRUPTION_PATH_MAX + 256];
        if (ends_with(e->d_name, ".log") || ends_with(e->d_name, ".damaged")) {
            snprintf(path, sizeof(path), "%s/%s", files->directory, e->d_name);
            total += corruption_used_bytes(path);
        }
    }
    if (d != NULL) {
        closedir(d);
    }
    return total;
}

/* ---- modifying files ---- */

static bool overwrite(const char *path, uint64_t position, const void *bytes, size_t size)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);
    bool ok = fd >= 0 && pwrite(fd, bytes, size, (off_t)position) == (ssize_t)size;
    if (fd >= 0) {
        close(fd);
    }
    return ok;
}

bool corruption_flip(const char *path, uint64_t position)
{
    struct bytes content;
    bool ok = corruption_read(path, &content) && position < content.size;
    if (ok) {
        content.data[position] ^= 0x10;
        ok = overwrite(path, position, content.data + position, 1);
    }
    bytes_close(&content);
    return ok;
}

bool corruption_zero(const char *path, uint64_t position, uint64_t size)
{
    void *zeros = calloc(1, size);
    bool ok = position + size <= corruption_file_size(path) && overwrite(path, position, zeros, size);
    free(zeros);
    return ok;
}

bool corruption_truncate(const char *path, uint64_t size)
{
    return truncate(path, (off_t)size) == 0;
}

bool corruption_swap(const char *a, const char *b)
{
    char aside[CORRUPTION_PATH_MAX + 8];
    snprintf(aside, sizeof(aside), "%s.aside", a);
    return rename(a, aside) == 0 && rename(b, a) == 0 && rename(aside, b) == 0;
}

bool corruption_write(const char *path, const struct bytes *content)
{
    FILE *f = fopen(path, "we");
    if (f == NULL) {
        return false;
    }
    bool ok = fwrite(content->data, 1, content->size, f) == content->size;
    return fclose(f) == 0 && ok;
}

bool corruption_copy(const char *from, const char *to)
{
    struct bytes content;
    bool ok = corruption_read(from, &content) && corruption_write(to, &content);
    bytes_close(&content);
    return ok;
}
