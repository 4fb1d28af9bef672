/* The content of an index: one tree of the messages by offset, and one of the subjects by name. The messages
 * of a subject form a doubly linked list, so removing any of them takes a constant number of searches.
 *
 * Each function is a part of a step (pager.h), and has no effect if it must be repeated. */
#ifndef QUEUE_STREAM_CATALOG_H
#define QUEUE_STREAM_CATALOG_H

#include "node/queue/stream/tree.h"
#include "proto/queue/stream_record.h"

enum { SMALL_PAGE_SUBJECT_MAX = 1024 }; /* A longer subject needs PAGE_SIZE_LARGE. */

struct stream_catalog {
    struct btree by_offset, by_name; /* Private. The other fields are read-only. */
    uint64_t messages, bytes, subjects;
    /* These two describe the first message, after stream_catalog_find_first and until the next change. */
    int64_t first_offset, first_time_us;
    bool knows_first;
    bool has_remnants; /* The pages may have the name of a subject that is gone. */
};

/* The names in these two structs are valid until the step ends or changes the catalog. */
struct indexed_message {
    int64_t offset, time_us;
    int64_t previous, next; /* The subject's neighboring messages, or -1. */
    uint32_t size;
    enum stream_rollup rollup;
    const char *subject;
};
struct indexed_subject {
    const char *name;
    uint64_t count;
    int64_t first, last;
};

void stream_catalog_init(struct stream_catalog *c, struct pager *pager);
void stream_catalog_encode(const struct stream_catalog *c, struct bytes *out);
void stream_catalog_decode(struct stream_catalog *c, struct reader *r);

enum lookup stream_catalog_find_first(struct stream_catalog *c);
enum lookup stream_catalog_message_from(struct stream_catalog *c, int64_t offset, struct indexed_message *m);
enum lookup stream_catalog_message_before(struct stream_catalog *c, int64_t offset,
                                          struct indexed_message *m);
enum lookup stream_catalog_subject(struct stream_catalog *c, const char *name, struct indexed_subject *s);
/* Finds the first subject whose name, with its terminator, is not below `key`. */
enum lookup stream_catalog_subject_from(struct stream_catalog *c, struct tree_key key,
                                        struct indexed_subject *s);

/* Starts to read the pages that a change of the subject's messages needs. */
void stream_catalog_prefetch(struct stream_catalog *c, const char *name);
/* Adds a message above all others, and ignores its neighbors. Returns the number of its subject's messages,
 * or 0 if the step must be repeated. */
uint64_t stream_catalog_add(struct stream_catalog *c, const struct indexed_message *m);
/* Removes a message that exists, and copies its subject to `name`. Returns false if the step must be
 * repeated. */
bool stream_catalog_remove(struct stream_catalog *c, int64_t offset, char name[SUBJECT_MAX + 1]);

#endif
