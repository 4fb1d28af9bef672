/* The objects under one archive URL: `s3://bucket/prefix` or `file:///directory`.
 *
 * This module hides the store, the credentials, retries, checksums and encryption. Callers see only the
 * plain content of objects, whose names are relative to the URL, such as "cuts/00000000000000000007". It
 * knows nothing about that content. A name is a folder and a file name, of letters, digits and "-._".
 *
 * A request calls its callback exactly once unless it is stopped, and never from inside the submitting call.
 * It retries transient failures, and gives up after about BUCKET_PATIENCE_MS without progress. The status is
 * 0 or one of these errors, and `error` then names the object, the cause and the remedy:
 *
 *   ERR_NOT_FOUND    The object does not exist.
 *   ERR_EXISTS       bucket_create found an object with other content.
 *   ERR_CORRUPT      The object is damaged, truncated, or was stored under another name.
 *   ERR_WRONG_KEY    The object's key is missing, or the object is not encrypted although keys are required.
 *   ERR_PERMISSION   The store rejects the credentials, or there are none.
 *   ERR_UNSUPPORTED  The store ignores the condition of a write, or does not sort its listings.
 *   ERR_UNSUPPORTED_VERSION  The object has the format of another version. That is no damage.
 *   ERR_UNREACHABLE  Any other failure. A write or a deletion may have taken effect, or may do so later.
 *
 * All functions and callbacks run on the event loop. */
#ifndef BUCKET_BUCKET_H
#define BUCKET_BUCKET_H

#include "node/base/buf.h"
#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/env/env.h"
#include "proto/error.h"

enum {
    BUCKET_NAME_SIZE = 64,
    /* No error of a request has a longer message, so callers may send and store it. */
    BUCKET_MESSAGE_MAX = 399,

    BUCKET_OBJECT_MAX_BYTES = 256 << 20,
    BUCKET_PATIENCE_MS = 20000,
};

struct bucket;

struct bucket_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics; /* May be NULL. At most one open bucket of a node registers metrics. */
    const char *url;         /* Copied. */
    const struct archive_config *config; /* The keys and credentials. Must outlive the bucket. */
};

/* Checks the URL and reads the key file, blocking, but sends no request. Returns 0 or ERR_INVALID_CONFIG. */
int bucket_open(const struct bucket_options *options, struct bucket **bucket, struct error *error);
/* No request may be pending. Accepts NULL. */
void bucket_close(struct bucket *b);
struct env *bucket_env(const struct bucket *b);

/* Sets the function that decides whether an object may be deleted or replaced now. It returns NULL, or a
 * static text that explains why not. Without a guard, only the objects of a probe may be. The backup sets the
 * only guard of a node (archive/backup/ownership.c), which tests/style/test_entry_points.py checks. */
typedef const char *(*bucket_guard)(void *data, const char *name);
void bucket_set_guard(struct bucket *b, bucket_guard guard, void *data);
/* Returns the guard's result. Each attempt of a deletion checks it, and fails with ERR_UNREACHABLE. A caller
 * that replaces an intact object must check it first. */
const char *bucket_protection(const struct bucket *b, const char *name);

/* The caller owns the request, and keeps it in place until the callback or bucket_req_stop. A zeroed request
 * is idle, and so is one whose callback has begun. */
struct bucket_req {
    void *data;
    struct slice content; /* Result of bucket_get. The callback takes over the reference. */
    bool has_old_key;     /* Result of bucket_get: a write would now use another key. */
    /* Results of bucket_list. They are valid during the callback, until the request is submitted again. */
    const char (*names)[BUCKET_NAME_SIZE];
    size_t name_count;
    bool has_more;
    struct error error;
    struct bucket_operation *operation; /* private */
};
typedef void (*bucket_cb)(struct bucket_req *req, int status);

/* Stores an object under a name that is never used for other content. Takes over the reference. */
void bucket_put(struct bucket *b, struct bucket_req *req, const char *name, struct slice content,
                bucket_cb cb);
/* Works like bucket_put, but at most one of the concurrent writers of a name succeeds. After a lost response
 * it reads the object, so ERR_EXISTS proves that another writer has won. */
void bucket_create(struct bucket *b, struct bucket_req *req, const char *name, struct slice content,
                   bucket_cb cb);
enum { BUCKET_WHOLE = 0 }; /* As `size`, with position 0, selects the entire object. */
/* Reads and verifies exactly `size` bytes. A shorter object is corrupt. */
void bucket_get(struct bucket *b, struct bucket_req *req, const char *name, uint64_t position, uint64_t size,
                bucket_cb cb);
/* Lists, in byte order, some of the names in `folder` (such as "cuts/") that follow `after`, which may be "".
 * Both `after` and the results include the folder. With `has_more`, there is at least one result. Names that
 * do not fit BUCKET_NAME_SIZE are omitted. */
void bucket_list(struct bucket *b, struct bucket_req *req, const char *folder, const char *after,
                 bucket_cb cb);
/* Needs the consent of the guard. Succeeds also if the object does not exist. */
void bucket_delete(struct bucket *b, struct bucket_req *req, const char *name, bucket_cb cb);
/* Checks with objects in the folder "probe/" that bucket_create can be relied on. After one success, it
 * completes without a request. */
void bucket_probe(struct bucket *b, struct bucket_req *req, bucket_cb cb);
/* Makes the request idle without a callback, so it may be freed. Has no effect on an idle request. */
void bucket_req_stop(struct bucket_req *req);

static inline bool bucket_req_is_pending(const struct bucket_req *req)
{
    return req->operation != NULL;
}

#endif
