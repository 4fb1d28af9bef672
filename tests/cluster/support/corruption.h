/* Helpers that locate and corrupt a node's files from outside, as a failing disk or an operator error would.
 * Functions that return bool return true on success. */
#ifndef CLUSTER_SUPPORT_CORRUPTION_H
#define CLUSTER_SUPPORT_CORRUPTION_H

#include "proto/bytes.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { CORRUPTION_PATH_MAX = 4400, CORRUPTION_FILES_MAX = 512 };

struct replica_files {
    char directory[CORRUPTION_PATH_MAX]; /* Directory of one replica. */
    unsigned count;
    uint64_t base[CORRUPTION_FILES_MAX]; /* Numbers in the segment file names, in ascending order. */
};

/* Lists the segments of the largest replica under "<data>/groups". If the workload's topic has one partition,
 * this is a replica of that partition. */
bool replica_files_find(const char *data, struct replica_files *files);
/* Lists the segments of this Raft group's replica. */
bool replica_files_find_group(const char *data, uint64_t group_id, struct replica_files *files);
/* Writes "<directory>/<base><suffix>" of segment `number` to `out` (CORRUPTION_PATH_MAX bytes). */
void replica_files_path(const struct replica_files *files, unsigned number, const char *suffix, char *out);

uint64_t corruption_file_size(const char *path); /* Returns 0 if the file does not exist. */
/* Returns the file's length without the trailing zeros of its preallocated space. */
uint64_t corruption_used_bytes(const char *path);
/* Returns the used bytes of the replica's segments, including those that were set aside as corrupt. */
uint64_t replica_files_used_bytes(const struct replica_files *files);
/* Reads an entire file. The caller must close `content` even after a failure. */
bool corruption_read(const char *path, struct bytes *content);
bool corruption_write(const char *path, const struct bytes *content);
bool corruption_flip(const char *path, uint64_t position); /* Flips one bit. */
bool corruption_zero(const char *path, uint64_t position, uint64_t size);
bool corruption_truncate(const char *path, uint64_t size);
bool corruption_swap(const char *a, const char *b);
bool corruption_copy(const char *from, const char *to);

#endif
