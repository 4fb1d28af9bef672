/* Message sources for checked loads: order events generated from the message number, or the lines of a file.
 */
#ifndef CLI_WORKLOAD_SOURCE_H
#define CLI_WORKLOAD_SOURCE_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Maps a message number to its key and value. The function must be deterministic and thread-safe. */
struct workload_source {
    void (*message)(void *data, uint64_t number, const void **key, size_t *key_size, const void **value,
                    size_t *value_size, char *scratch, size_t scratch_size);
    void *data;
};

struct workload_file {
    char *text;
    size_t size;
    uint64_t lines;
    const char **starts; /* Start of each line, followed by the end of the last line. */
};

extern const struct workload_source workload_orders;
/* Loads a file and splits it into lines. Returns false and sets `error` if the file is unreadable, is empty,
 * or has a line that is too long for a record. The caller calls workload_file_close in either case. */
bool workload_file_load(struct workload_file *file, const char *path, struct error *error);
void workload_file_close(struct workload_file *file);
struct workload_source workload_file_source(struct workload_file *file);

#endif
