/* Message sources for the demo: order events generated from the message number, or the lines of a file. */
#ifndef CLI_DEMO_SOURCE_H
#define CLI_DEMO_SOURCE_H

#include "client/cli/workload/workload.h"
#include "proto/error.h"

struct demo_file {
    char *text;
    size_t size;
    uint64_t lines;
    const char **starts; /* Start of each line, followed by the end of the last line. */
};

extern const struct workload_source demo_orders;
/* Loads a file and splits it into lines. Returns false and sets `error` if the file is unreadable, is empty,
 * or has a line that is too long for a record. The caller calls demo_file_close in either case. */
bool demo_file_load(struct demo_file *file, const char *path, struct error *error);
void demo_file_close(struct demo_file *file);
struct workload_source demo_file_source(struct demo_file *file);

#endif
