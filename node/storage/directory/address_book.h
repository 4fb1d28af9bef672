/* The address book: the file "addresses" of a data directory. It lists the nodes of the cluster, so that a
 * node can reach the others before it has loaded any metadata. It is human-readable text with a CRC
 * (docs/reference/disk-format.md). */
#ifndef STORAGE_DIRECTORY_ADDRESS_BOOK_H
#define STORAGE_DIRECTORY_ADDRESS_BOOK_H

#include "node/base/id_set.h"
#include "node/env/env.h"
#include "proto/generation.h"

enum { ADDRESS_BOOK_HOST_SIZE = 256 };

struct address_entry {
    uint32_t id;
    char host[ADDRESS_BOOK_HOST_SIZE];
    uint16_t port;
    uint64_t version; /* Of two addresses of one node, the one with the higher version is the newer. */
    struct generation seen; /* The newest that the node has reported to this one, or a zeroed struct. */
};

enum { WALL_STEPS_MAX = 32 };

/* The latest steps of the majority's wall time, oldest first (cluster/clock/wall_steps.h). */
struct wall_steps {
    unsigned count;
    struct wall_step {
        int64_t from_ms, to_ms;
    } items[WALL_STEPS_MAX];
};

/* The times at which the book was written (cluster/clock/timekeeper.h); all zeros if they are unknown. */
struct saved_time {
    int64_t time_ms, wall_ms, clock_ms, uptime_ms;
};

/* Returns true for the years 1970 to 9999, whose sums and differences cannot overflow. */
static inline bool saved_time_is_in_range(int64_t ms)
{
    return ms >= 0 && ms < INT64_C(253402300800000);
}

/* A zeroed struct is an empty book. */
struct address_book {
    struct address_entry *nodes; /* Includes the directory's own node. */
    size_t node_count;
    struct id_set retired;        /* Includes the directory's own node once that is retired. */
    struct generation generation; /* That of the directory which contains the book. */
    uint64_t founding_id;         /* That of its cluster (rpc/founding.h), or 0 if it is unknown. */
    struct saved_time time;
    struct wall_steps steps;
};

/* The book must not list the node yet. `host` is copied. Returns the entry, which is valid until the next
 * addition. */
struct address_entry *address_book_add(struct address_book *book, uint32_t id, const char *host,
                                       uint16_t port, uint64_t version);
/* Returns the node's entry, or NULL. */
const struct address_entry *address_book_find(const struct address_book *book, uint32_t id);
/* Frees the contents, and leaves the book empty. */
void address_book_close(struct address_book *book);

/* Reads "<directory>/addresses", blocking. Returns 0, or ERR_NOT_FOUND, ERR_CORRUPT, ERR_UNSUPPORTED_VERSION
 * or an I/O error and an empty book. */
int address_book_read(struct env *env, const char *directory, struct address_book *book);
/* Writes the file atomically and durably, blocking. A running node uses data_dir_save_addresses. */
int address_book_write(struct env *env, const char *directory, const struct address_book *book);

#endif
