/* The files of a side index, one for each run (docs/reference/disk-format.md). They are never synced, because
 * every part has a checksum and the log can replace them. All functions block, so they run on a worker. They
 * return 0, ERR_CORRUPT or the error of a file operation. Private to side_*.c. */
#ifndef QUEUE_RECORDS_SIDE_FILE_H
#define QUEUE_RECORDS_SIDE_FILE_H

#include "node/queue/records/side_run.h"

struct side_directory {
    struct env *env;
    char *path;
    uint64_t log_id;
};

/* Writes a sealed run whose entries are in memory. It leaves no file after an error. */
int side_file_write(const struct side_directory *directory, const struct side_run *run);
void side_file_remove(const struct side_directory *directory, int64_t first_offset);
/* Reads the runs without their entries, in the order of their offsets, into an array that the caller owns.
 * Removes temporary and unreadable files, and returns the number of the latter. */
size_t side_file_load_all(const struct side_directory *directory, struct side_run ***runs, size_t *count);

/* Reads the entries of a stored run. */
struct side_reader {
    const struct side_directory *directory;
    const struct side_run *run;
    struct env_file *file;
};
int side_reader_open(struct side_reader *r, const struct side_directory *directory,
                     const struct side_run *run);
/* Appends the entries of a block to `list`, which must have capacity for SIDE_BLOCK_ENTRIES more. */
int side_reader_append(struct side_reader *r, size_t block, struct side_list *list);
void side_reader_close(struct side_reader *r); /* Only after a successful open. */
/* Reads all entries of a stored run into an empty list, which stays empty after an error. */
int side_file_read_entries(const struct side_directory *directory, const struct side_run *run,
                           struct side_list *list);

#endif
