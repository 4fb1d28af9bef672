/* The place that holds a bucket's objects: a directory or an S3 server. A call is a single attempt, and
 * transfers the bytes as they are. All functions and callbacks run on the event loop. */
#ifndef BUCKET_STORE_H
#define BUCKET_STORE_H

#include "node/bucket/bucket.h"

enum store_verb { STORE_PUT, STORE_CREATE, STORE_GET, STORE_LIST, STORE_DELETE, STORE_VERBS };

struct store_request {
    enum store_verb verb;
    char name[BUCKET_NAME_SIZE];  /* Of the object, or of the folder to list. */
    char after[BUCKET_NAME_SIZE]; /* For a list. */
    struct slice body;            /* The bytes to write. The store takes its own reference. */
    uint32_t body_crc;
    uint64_t position;
    size_t size;   /* The most bytes to read. A read past the object's end succeeds with fewer. */
    bool is_whole; /* The read must not stop before the object's end. */
};

struct store_result {
    /* Its code is one of those in bucket.h. STORE_CREATE gives ERR_EXISTS for any existing object. */
    struct error error;
    bool is_transient;  /* Another attempt may succeed. */
    struct slice body;  /* No one else uses these bytes. */
    struct bytes names; /* Of BUCKET_NAME_SIZE bytes each. */
    bool has_more;
};
void store_result_close(struct store_result *result);

/* Appends folder + file to the names, unless the bucket cannot have written it. */
void store_add_name(struct store_result *result, const char *folder, const char *file);

struct store_call {
    struct store_request request;
    /* Runs once unless the call is stopped, and never from inside `start`. It takes over the result. */
    void (*done)(struct store_call *call, struct store_result *result);
    void *attempt; /* Belongs to the store. It is NULL unless the call is pending. */
};

/* The first member of an implementation. */
struct store {
    void (*start)(struct store *store, struct store_call *call);
    void (*stop)(struct store *store, struct store_call *call);
    void (*destroy)(struct store *store); /* No call may be pending. It may run inside `done`. */
};

/* These take the URL without its scheme. They return NULL, or a static text that explains its fault. */
const char *file_store_create(struct env *env, const char *path, struct store **store);
const char *s3_store_create(const struct bucket_options *options, const char *location, struct store **store);

#endif
