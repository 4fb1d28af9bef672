/* Reads and writes text files with a checksum. */
#include "node/storage/text_file.h"
#include "node/storage/format.h"
#include "node/storage/pages.h"
#include "node/storage/small_file.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_SIZE = 64 };

/* Returns the length of the line. */
static size_t first_line(enum file_kind kind, char line[LINE_SIZE])
{
    struct file_format format = file_format_of(kind);
    return (size_t)snprintf(line, LINE_SIZE, "%s %" PRIu32 "\n", format.magic, format.version);
}

/* The checksum has matched, so an unknown line is that of another version. The line of another kind of file
 * shows a misdirected write. */
static int remove_first_line(enum file_kind kind, char *text)
{
    char line[LINE_SIZE];
    for (enum file_kind found = 0; found < FILE_KINDS; found++) {
        size_t length = first_line(found, line);
        if (strncmp(text, line, length) == 0) {
            memmove(text, text + length, strlen(text + length) + 1);
            return found == kind ? 0 : ERR_CORRUPT;
        }
    }
    return ERR_UNSUPPORTED_VERSION;
}

/* Fills `text`, which has space for `size` bytes and a terminator, and cuts off the checksum line. */
static int read_checked(struct env_file *file, char *text, size_t size)
{
    uint32_t crc;
    ssize_t n = pages_read(file, text, size, 0, NULL); /* An unreadable page fails the checksum. */
    if (n < 0)
        return (int)n;
    text[n] = '\0';
    char *end = strstr(text, "\ncrc=");
    if (end == NULL || sscanf(end, "\ncrc=%8" SCNx32, &crc) != 1 ||
        crc != crc32c(0, text, (size_t)(end + 1 - text)))
        return ERR_CORRUPT;
    end[1] = '\0';
    return 0;
}

static int read_file(struct env_file *file, enum file_kind kind, size_t max_bytes, char **text)
{
    uint64_t size;
    int status = env_file_size(file, &size);
    if (status != 0 || size > max_bytes)
        return status != 0 ? status : ERR_CORRUPT;
    char *content = memory_alloc(size + 1);
    status = read_checked(file, content, size);
    /* The corruption may exist only in the page cache, so read again from the disk. */
    if (status == ERR_CORRUPT) {
        env_file_drop_cache(file, 0, ENV_TO_THE_END);
        status = read_checked(file, content, size);
    }
    if (status == 0)
        status = remove_first_line(kind, content);
    if (status == 0)
        *text = content;
    else
        free(content);
    return status;
}

int text_file_read(struct env *env, enum file_kind kind, const char *path, size_t max_bytes, char **text)
{
    struct env_file *file;
    int status = env_file_open(env, path, ENV_READ, &file);
    if (status != 0)
        return status;
    status = read_file(file, kind, max_bytes, text);
    env_file_close(env, file);
    return status;
}

int text_file_write(struct env *env, enum file_kind kind, const char *directory, const char *name,
                    const char *temporary_name, const struct bytes *lines)
{
    char path[FORMAT_PATH_MAX];
    char temporary_path[FORMAT_PATH_MAX];
    char line[LINE_SIZE];
    struct bytes content = {0};
    bytes_append(&content, line, first_line(kind, line));
    bytes_append(&content, lines->data, lines->size);
    (void)snprintf(line, sizeof line, "crc=%08" PRIx32 "\n", crc32c(0, content.data, content.size));
    bytes_append(&content, line, strlen(line));
    format_path(path, directory, name);
    format_path(temporary_path, directory, temporary_name);
    int status = small_file_write(env, temporary_path, &content);
    bytes_close(&content);
    if (status == 0)
        status = env_rename(env, temporary_path, path);
    return status != 0 ? status : env_dir_sync(env, directory);
}
