/* Generates order events, and loads a file as a list of messages. */
#include "client/cli/workload/source.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { CUSTOMERS = 5000, KEY_SIZE = 24, LINE_MAX_BYTES = 1000000 };

static void order(void *data, uint64_t number, const void **key, size_t *key_size, const void **value,
                  size_t *value_size, char *scratch, size_t scratch_size)
{
    static const char *const items[] = {"tea",     "kettle", "oars",   "lantern",
                                        "compass", "rope",   "anchor", "charts"};
    (void)data;
    uint64_t mixed = (number + 1) * 0x9E3779B97F4A7C15u;
    uint64_t customer = (mixed >> 40) % CUSTOMERS;
    *key = scratch;
    *key_size = (size_t)snprintf(scratch, KEY_SIZE, "customer-%" PRIu64, customer);
    *value = scratch + KEY_SIZE;
    *value_size = (size_t)snprintf(
        scratch + KEY_SIZE, scratch_size - KEY_SIZE,
        "{\"order\":%" PRIu64 ",\"event\":\"order.created\""
        ",\"customer\":%" PRIu64 ",\"item\":\"%s\",\"quantity\":%" PRIu64 ",\"total_cents\":%" PRIu64 "}",
        number, customer, items[mixed >> 20 & 7], 1 + (mixed >> 12 & 3), 199 + (mixed >> 30) % 20000);
}

const struct workload_source workload_orders = {order, NULL};

/* Returns line `number` of the file. The key is the line number, which spreads the lines over the
 * partitions. */
static void line(void *data, uint64_t number, const void **key, size_t *key_size, const void **value,
                 size_t *value_size, char *scratch, size_t scratch_size)
{
    const struct workload_file *file = data;
    *key = scratch;
    *key_size = (size_t)snprintf(scratch, scratch_size, "%" PRIu64, number);
    *value = file->starts[number];
    *value_size = (size_t)(file->starts[number + 1] - file->starts[number]);
    if (*value_size > 0 && file->starts[number][*value_size - 1] == '\n') {
        (*value_size)--;
    }
}

struct workload_source workload_file_source(struct workload_file *file)
{
    return (struct workload_source){line, file};
}

static bool read_file(struct workload_file *file, const char *path)
{
    FILE *in = fopen(path, "re");
    struct stat status;
    if (in == NULL) {
        return false;
    }
    bool ok = fstat(fileno(in), &status) == 0;
    if (ok && S_ISDIR(status.st_mode)) {
        errno = EISDIR;
        ok = false;
    }
    size_t capacity = 0;
    while (ok && !feof(in)) {
        if (file->size == capacity) {
            capacity = capacity == 0 ? 1 << 20 : capacity * 2;
            file->text = memory_realloc(file->text, capacity);
        }
        file->size += fread(file->text + file->size, 1, capacity - file->size, in);
        ok = !ferror(in);
    }
    int saved = errno;
    fclose(in);
    errno = saved;
    return ok;
}

static bool split_lines(struct workload_file *file, const char *path, struct error *error)
{
    size_t capacity = 0;
    const char *end = file->text + file->size;
    for (const char *at = file->text; at < end; file->lines++) {
        if (file->lines + 1 >= capacity) {
            capacity = capacity == 0 ? 4096 : capacity * 2;
            file->starts = memory_realloc(file->starts, capacity * sizeof(*file->starts));
        }
        const char *newline = memchr(at, '\n', (size_t)(end - at));
        const char *next = newline != NULL ? newline + 1 : end;
        file->starts[file->lines] = at;
        file->starts[file->lines + 1] = next;
        if (next - at > LINE_MAX_BYTES) {
            (void)error_set(error, ERR_TOO_LARGE,
                            "line %" PRIu64 " of %s exceeds the record size limit of %d bytes",
                            file->lines + 1, path, LINE_MAX_BYTES);
            return false;
        }
        at = next;
    }
    return true;
}

bool workload_file_load(struct workload_file *file, const char *path, struct error *error)
{
    memset(file, 0, sizeof(*file));
    if (!read_file(file, path)) {
        (void)error_set(error, ERR_IO, "cannot read %s: %s", path, strerror(errno));
        return false;
    }
    if (file->size == 0) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "%s is empty", path);
        return false;
    }
    return split_lines(file, path, error);
}

void workload_file_close(struct workload_file *file)
{
    free(file->text);
    free(file->starts);
}
