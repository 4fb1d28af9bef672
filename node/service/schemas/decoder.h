/* Converts a page of keys and values that have a schema prefix (proto/contract.h) to JSON.
 *
 * A page never fails as a whole. Each item gets either its JSON or the reason why it has none, so neither a
 * bad message nor a busy node keeps a client from reading. One page at a time uses a worker thread.
 *
 * The JSON reveals the schema, so the session needs the right to read some subject that has it. An id counts
 * as unknown only after this node has caught up with the metadata. */
#ifndef SERVICE_SCHEMAS_DECODER_H
#define SERVICE_SCHEMAS_DECODER_H

#include "node/env/async.h"
#include "node/service/service.h"

enum {
    DECODER_OUTPUT_MAX = 4 << 20, /* Limit in bytes on the JSON of one page. */
    DECODER_PAGES_MAX = 1024,     /* Limit on the pages in progress on a node. */
};

struct decoder_item {
    /* Set by the caller, who zeroes the rest. */
    const unsigned char *data; /* Includes the prefix. */
    size_t size;
    bool is_truncated;             /* If true, the schema is only looked up. */
    const char *preferred_subject; /* Is reported if several subjects have the schema. May be empty. */

    /* Results. The strings are valid only during the callback. */
    int32_t id;
    const char *format, *subject; /* NULL unless the schema was found and may be read. */
    int32_t version;
    const char *json, *error; /* Exactly one is set. */
};

enum { DECODER_SUBJECT_SIZE = 512 };

/* Stores the subject that the settings of a topic or queue name, or else the one that serializers use by
 * default. `vhost` is NULL for a topic. `part` is "key" or "value". */
void decoder_preferred_subject(const struct service *s, const char *vhost, const char *name, const char *part,
                               char subject[DECODER_SUBJECT_SIZE]);

/* It always succeeds, because the items have the errors. Canceling it skips the work that has not begun. */
struct decoder_req {
    ASYNC_HEADER;
    void (*cb)(struct decoder_req *req, int status); /* Private. */
};

/* Starts a page. The session, the items and what they point to must stay in place until the callback. If the
 * node is overloaded or has stopped, submits nothing and returns false: every item has a constant error. */
bool decoder_start(const struct session *session, struct decoder_req *req, struct decoder_item *items,
                   size_t count, void (*cb)(struct decoder_req *req, int status));

/* The service owns the decoder, and destroys it after the cluster has closed. */
struct decoder *decoder_create(struct service *s);
/* Cancels all pages, and calls `stopped`, possibly before it returns, once they have completed. */
void decoder_stop(struct decoder *decoder, void (*stopped)(void *data), void *data);
void decoder_destroy(struct decoder *decoder);

#endif
