/* A run is an immutable hash table in a file, with the ids of consecutive chunks (recent_ids.h). Each bucket
 * has a Bloom filter, so a search for new ids reads only the table of buckets, which takes 2.5 bytes per id.
 * Nothing of a run stays in the node's memory. See docs/reference/disk-format.md.
 *
 * All functions block, so they run on a worker. They return 0, ERR_CORRUPT or the error of a file operation.
 * Lists of ids are arrays of struct recent_id. */
#ifndef QUEUE_DEDUP_ID_RUN_H
#define QUEUE_DEDUP_ID_RUN_H

#include "node/queue/dedup/id_ring.h"

enum { ID_RUN_FAN_IN = 4, ID_RUN_CHUNKS_MAX = 256 };

struct id_directory {
    struct env *env;
    char *path;
    const char *suffix;
    uint32_t buckets_per_chunk; /* A multiple of ID_RUN_FAN_IN. */
};

/* The name of the file has all of these fields. */
struct id_run {
    uint64_t first, count; /* Chunk numbers. `count` is a power of ID_RUN_FAN_IN, and divides `first`. */
    uint64_t secret;       /* That of the chunks. */
    uint64_t tag;          /* That of the last chunk. */
};

/* A run is written in one part for each of its chunks. The parts have equally many buckets. */
struct id_writer {
    struct id_run run;
    uint32_t parts, ids; /* Written so far. The run exists and is durable once it has all parts. */
};

/* Appends the directory's runs to `runs`, and removes unfinished ones. */
int id_run_list(const struct id_directory *d, struct bytes *runs);
void id_run_remove(const struct id_directory *d, const struct id_run *run); /* It may be unfinished. */
/* Writes the next part, to whose buckets all `ids` must belong. */
int id_run_write(const struct id_directory *d, struct id_writer *w, const struct bytes *ids);
/* Divides the buckets into `parts`, and appends the ids of one of them to `ids`. */
int id_run_read(const struct id_directory *d, const struct id_run *run, uint64_t part, uint64_t parts,
                struct bytes *ids);
/* Replaces each of `ids` with an equal id of the runs that has a higher offset. There is at least one run,
 * and all have the same secret. After an error, `failed` is the run that has caused it. */
int id_runs_search(const struct id_directory *d, const struct id_run *runs, size_t count, struct bytes *ids,
                   struct id_run *failed);

#endif
