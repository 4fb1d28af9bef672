/* Opens plain WAL files and regions, and reads and writes pointers. */
#include "node/storage/wal/wal_file.h"
#include "node/storage/pages.h"
#include "node/storage/text_file.h"
#include "proto/node_id.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { POINTER_MAX_BYTES = 256 };

/* ---- pointers ---- */

void wal_pointer_path(char out[FORMAT_PATH_MAX], const char *path)
{
    snprintf(out, FORMAT_PATH_MAX, "%.*s.region", (int)(FORMAT_PATH_MAX - sizeof(".region")), path);
}

int wal_pointer_read(struct env *env, const char *path, struct wal_region *region)
{
    const uint64_t offset_max = 2 * (uint64_t)HOST_CORES_MAX * WAL_FILES_MAX * WAL_FILE_MAX_BYTES;
    char pointer[FORMAT_PATH_MAX], *text;

    wal_pointer_path(pointer, path);
    int status = text_file_read(env, FILE_WAL_POINTER, pointer, POINTER_MAX_BYTES, &text);
    if (status != 0)
        return status == ERR_NOT_A_FILE ? ERR_CORRUPT : status;
    bool is_valid = sscanf(text, "core=%2" SCNu32 " offset=%18" SCNu64 " bytes=%18" SCNu64, &region->core,
                           &region->offset, &region->bytes) == 3 &&
                    region->core < HOST_CORES_MAX && region->offset <= offset_max &&
                    region->bytes <= WAL_FILE_MAX_BYTES;
    free(text);
    return is_valid ? 0 : ERR_CORRUPT;
}

int wal_pointer_write(struct env *env, const char *directory, uint64_t number,
                      const struct wal_region *region)
{
    char path[FORMAT_PATH_MAX], text[POINTER_MAX_BYTES];
    struct bytes lines;

    format_segment_path(path, directory, number, WAL_POINTER_SUFFIX);
    int size = snprintf(text, sizeof(text), "core=%" PRIu32 "\noffset=%" PRIu64 "\nbytes=%" PRIu64 "\n",
                        region->core, region->offset, region->bytes);
    bytes_init(&lines);
    bytes_append(&lines, text, (size_t)size);
    int status =
        text_file_write(env, FILE_WAL_POINTER, directory, strrchr(path, '/') + 1, "region.new", &lines);
    bytes_close(&lines);
    return status;
}

/* Replaces the path with that of its parent, without a slash at the end, so the root is "". It removes a name
 * where it can, because ".." would lead elsewhere after a symbolic link. */
static void go_up(char path[FORMAT_PATH_MAX])
{
    size_t size = strlen(path);

    while (size > 0 && path[size - 1] == '/')
        path[--size] = '\0';
    char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
        snprintf(path + size, FORMAT_PATH_MAX - size, "/..");
    else if (slash != NULL)
        *slash = '\0';
    else
        snprintf(path, FORMAT_PATH_MAX, ".");
}

void wal_shared_path(char out[FORMAT_PATH_MAX], const char *path, uint32_t core)
{
    char directory[FORMAT_PATH_MAX];

    snprintf(directory, sizeof(directory), "%s", path);
    /* The path ends with "wal/<file>" or with "cores/<core>/wal/<file>". */
    for (unsigned levels = core == 0 ? 2 : 4; levels > 0; levels--)
        go_up(directory);
    format_path(out, directory, WAL_SHARED_NAME);
}

/* ---- files ---- */

static int open_region(struct env *env, const char *path, int flags, struct wal_file *f)
{
    char shared[FORMAT_PATH_MAX];
    struct wal_region region;
    int status = wal_pointer_read(env, path, &region);

    if (status != 0)
        return status == ERR_CORRUPT ? ERR_NOT_FOUND : status;
    f->offset = region.offset;
    f->bytes_max = region.bytes;
    wal_shared_path(shared, path, region.core);
    return env_file_open(env, shared, flags, &f->file);
}

int wal_file_open(struct env *env, const char *path, int flags, struct wal_file *f)
{
    *f = (struct wal_file){.bytes_max = UINT64_MAX};
    int status = env_file_open(env, path, flags, &f->file);

    if (status == ERR_NOT_FOUND)
        status = open_region(env, path, flags, f);
    if (status != 0)
        f->file = NULL;
    return status;
}

void wal_file_close(struct env *env, struct wal_file *f)
{
    if (f->file != NULL)
        env_file_close(env, f->file);
    f->file = NULL;
}

ssize_t wal_file_read(const struct wal_file *f, void *data, size_t size, uint64_t position,
                      struct unreadable *bad)
{
    uint64_t left = f->bytes_max - min_u64(position, f->bytes_max);

    return pages_read(f->file, data, (size_t)min_u64(size, left), f->offset + position, bad);
}

static int read_content(const struct wal_file *f, struct bytes *content)
{
    uint64_t size;
    int status = env_file_size(f->file, &size);

    if (status != 0)
        return status;
    size = min_u64(size - min_u64(size, f->offset), f->bytes_max);
    if (size > WAL_FILE_MAX_BYTES)
        return ERR_TOO_LARGE;
    ssize_t n = wal_file_read(f, bytes_extend(content, (size_t)size), (size_t)size, 0, NULL);
    content->size = n > 0 ? (size_t)n : 0;
    return n < 0 ? (int)n : 0;
}

int wal_file_read_all(struct env *env, const char *path, struct bytes *content)
{
    struct wal_file f;
    int status = wal_file_open(env, path, ENV_READ, &f);

    if (status == 0)
        status = read_content(&f, content);
    wal_file_close(env, &f);
    return status;
}
