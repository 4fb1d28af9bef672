/* An operation seals its content, calls the store until that succeeds or the patience ends, and opens what it
 * has read. It waits for one thing at a time: a job, a call, a timer or a probe. */
#include "node/bucket/bucket.h"
#include "node/base/assert.h"
#include "node/bucket/bucket_keys.h"
#include "node/bucket/envelope.h"
#include "node/bucket/probe.h"
#include "node/bucket/store.h"
#include "node/env/compute.h"
#include "proto/crc32c.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    INLINE_MAX_BYTES = 16 * 1024, /* Passing less to a thread would take longer than the cipher. */
    BACKOFF_MIN_MS = 50,
    BACKOFF_MAX_MS = 2000,
    PERMISSION_ATTEMPTS = 2, /* The second has new credentials. */
    METRICS = STORE_VERBS + 3,
    CAUSE_MAX = BUCKET_MESSAGE_MAX - BUCKET_NAME_SIZE - 32, /* The rest names the action and the object. */
};

struct bucket {
    struct env *env;
    struct store *store;
    struct envelope_keys keys;
    size_t pending;
    bool is_probed;
    bucket_guard guard;
    void *guard_data;
    uint64_t requests[STORE_VERBS], failures, sent_bytes, received_bytes;
    bool has_metrics;
    struct metric metrics[METRICS];
};

struct bucket_operation {
    struct bucket *bucket;  /* Invalid once the operation is canceled. */
    struct bucket_req *req; /* NULL once it is canceled. */
    bucket_cb cb;
    enum store_verb verb;
    struct store_call call; /* It reads an object that STORE_CREATE has found. */
    unsigned attempts;
    uint64_t first_attempt_ms;
    struct env_timer timer;
    struct probe *probe;
    size_t skipped, size; /* The part of the frames' content that a read of a range returns. */

    /* A job may outlive the bucket, and uses only the request in `call` and the following fields. */
    struct env_work job;
    bool has_job;
    struct envelope_keys keys;
    uint8_t salt[ENVELOPE_SALT_SIZE];
    struct slice content; /* To write. */
    struct store_result result;
    struct envelope_result opened;
};

/* ---- the life of an operation ---- */

static struct bucket_operation *begin(struct bucket *b, struct bucket_req *req, enum store_verb verb,
                                      const char *name, bucket_cb cb)
{
    struct bucket_operation *op = memory_zalloc(sizeof *op);
    ASSERT(req->operation == NULL && strlen(name) < BUCKET_NAME_SIZE);
    op->bucket = b;
    op->req = req;
    op->cb = cb;
    op->verb = op->call.request.verb = verb;
    op->keys = b->keys;
    strcpy(op->call.request.name, name);
    req->operation = op;
    b->pending++;
    return op;
}

static void free_operation(struct bucket_operation *op)
{
    if (op->probe != NULL)
        probe_destroy(op->probe);
    slice_unref(&op->content);
    slice_unref(&op->call.request.body);
    store_result_close(&op->result);
    explicit_bzero(&op->keys, sizeof op->keys);
    free(op);
}

/* Passes the result to the callback, which may free the request and close the bucket. */
static void complete(struct bucket_operation *op, struct slice content)
{
    struct bucket_req *req = op->req;
    int status = op->result.error.code;
    op->bucket->pending--;
    req->operation = NULL;
    req->content = content;
    req->has_old_key = op->opened.has_old_key;
    req->names = (const char(*)[BUCKET_NAME_SIZE])op->result.names.data;
    req->name_count = status == 0 ? op->result.names.size / BUCKET_NAME_SIZE : 0;
    req->has_more = status == 0 && op->result.has_more;
    if (status == 0)
        error_clear(&req->error);
    op->cb(req, status);
    free_operation(op);
}

static void finish(struct bucket_operation *op)
{
    static const char *const actions[] = {[STORE_PUT] = "write the object",
                                          [STORE_CREATE] = "create the object",
                                          [STORE_GET] = "read the object",
                                          [STORE_LIST] = "list the folder",
                                          [STORE_DELETE] = "delete the object"};
    const struct error *cause = &op->result.error;
    if (cause->code != 0)
        error_set(&op->req->error, cause->code, "cannot %s %s: %.*s", actions[op->verb],
                  op->call.request.name, CAUSE_MAX, cause->message);

    complete(op, slice_none());
}

void bucket_req_stop(struct bucket_req *req)
{
    struct bucket_operation *op = req->operation;
    if (op == NULL)
        return;
    struct bucket *b = op->bucket;
    b->pending--;
    req->operation = NULL;
    op->req = NULL;
    env_timer_stop(b->env, &op->timer);
    if (op->call.attempt != NULL)
        b->store->stop(b->store, &op->call);
    if (!op->has_job)
        free_operation(op);
}

static void run_job(struct bucket_operation *op, size_t size, void (*work)(struct env_work *job),
                    void (*done)(struct env_work *job))
{
    op->has_job = true;
    if (size > INLINE_MAX_BYTES) {
        env_compute(op->bucket->env, &op->job, work, done);
    } else {
        work(&op->job);
        done(&op->job);
    }
}

/* Returns the job's operation, or NULL after it has freed a canceled one. */
static struct bucket_operation *end_job(struct env_work *job)
{
    struct bucket_operation *op = container_of(job, struct bucket_operation, job);
    op->has_job = false;
    if (op->req != NULL)
        return op;
    free_operation(op);
    return NULL;
}

/* ---- reading ---- */

static void open_frames(struct env_work *job)
{
    struct bucket_operation *op = container_of(job, struct bucket_operation, job);
    const struct store_request *r = &op->call.request;
    int rv =
        envelope_open(&op->keys, r->name, r->position / ENVELOPE_FRAME_BYTES, op->result.body, &op->opened);
    if (rv != 0)
        error_set(&op->result.error, rv, "%s", op->opened.reason);
    else if (r->is_whole ? !op->opened.has_end : op->opened.size < op->skipped + op->size)
        error_set(&op->result.error, ERR_CORRUPT, "it is truncated");
    /* An earlier attempt, whose response was lost, may have created the object that a writer has found. */
    if (op->verb == STORE_CREATE &&
        (rv == ERR_WRONG_KEY || rv == ERR_UNSUPPORTED_VERSION ||
         (op->result.error.code == 0 &&
          (op->opened.size != op->content.size ||
           (op->content.size > 0 && memcmp(op->result.body.data, op->content.data, op->content.size) != 0)))))
        error_set(&op->result.error, ERR_EXISTS, "another writer has created it");
}

static void on_opened(struct env_work *job)
{
    struct bucket_operation *op = end_job(job);
    if (op == NULL)
        return;
    if (op->result.error.code != 0 || op->verb != STORE_GET)
        finish(op);
    else
        complete(op, slice_retain(op->result.body, op->skipped,
                                  op->call.request.is_whole ? op->opened.size : op->size));
}

static void select_whole(struct store_request *r)
{
    r->verb = STORE_GET;
    r->is_whole = true;
    r->size = envelope_size(BUCKET_OBJECT_MAX_BYTES);
}

/* ---- calls ---- */

static void on_called(struct store_call *call, struct store_result *result);

static void on_rejected(struct env_timer *timer)
{
    finish(container_of(timer, struct bucket_operation, timer));
}

struct env *bucket_env(const struct bucket *b)
{
    return b->env;
}

void bucket_set_guard(struct bucket *b, bucket_guard guard, void *data)
{
    b->guard = guard;
    b->guard_data = data;
}

const char *bucket_protection(const struct bucket *b, const char *name)
{
    if (strncmp(name, PROBE_FOLDER, strlen(PROBE_FOLDER)) == 0)
        return NULL;
    return b->guard != NULL ? b->guard(b->guard_data, name)
                            : "only the backup of the archive's owner may do that";
}

static void call_store(struct bucket_operation *op)
{
    struct bucket *b = op->bucket;
    const char *protection = op->verb == STORE_DELETE ? bucket_protection(b, op->call.request.name) : NULL;
    if (protection != NULL) {
        error_set(&op->result.error, ERR_UNREACHABLE, "%s", protection);
        env_timer_start(b->env, &op->timer, 0, on_rejected);
        return;
    }
    if (op->attempts++ == 0)
        op->first_attempt_ms = env_now_ms(b->env);
    b->requests[op->call.request.verb]++;
    store_result_close(&op->result);
    op->result = (struct store_result){0};
    op->call.done = on_called;
    b->store->start(b->store, &op->call);
}

static void on_backoff_end(struct env_timer *timer)
{
    call_store(container_of(timer, struct bucket_operation, timer));
}

/* The first attempt may have made progress for long, so it is always repeated. */
static bool retry(struct bucket_operation *op)
{
    struct env *env = op->bucket->env;
    if (!op->result.is_transient ||
        (op->result.error.code == ERR_PERMISSION && op->attempts >= PERMISSION_ATTEMPTS) ||
        (op->attempts > 1 && env_now_ms(env) - op->first_attempt_ms >= BUCKET_PATIENCE_MS))
        return false;
    uint64_t limit_ms = backoff_delay(BACKOFF_MIN_MS, BACKOFF_MAX_MS, op->attempts);
    env_timer_start(env, &op->timer, (limit_ms / 2 + env_random(env) % (limit_ms / 2)) * NS_PER_MS,
                    on_backoff_end);
    return true;
}

static void on_called(struct store_call *call, struct store_result *result)
{
    struct bucket_operation *op = container_of(call, struct bucket_operation, call);
    struct bucket *b = op->bucket;
    int status = result->error.code;
    op->result = *result;
    b->failures += status != 0 && status != ERR_EXISTS && status != ERR_NOT_FOUND;
    b->sent_bytes += status == 0 ? call->request.body.size : 0;
    b->received_bytes += result->body.size;
    if (status == ERR_EXISTS) {
        slice_unref(&call->request.body);
        select_whole(&call->request);
        op->attempts = 0;
        call_store(op);
    } else if (status == ERR_NOT_FOUND && op->verb == STORE_CREATE) {
        error_set(&op->result.error, ERR_UNREACHABLE, "it existed, but could not be read");
        finish(op);
    } else if (status == 0 && call->request.verb == STORE_GET) {
        run_job(op, result->body.size, open_frames, on_opened);
    } else if (status == 0 || !retry(op)) {
        finish(op);
    }
}

/* ---- writing ---- */

static void seal(struct env_work *job)
{
    struct bucket_operation *op = container_of(job, struct bucket_operation, job);
    struct store_request *r = &op->call.request;
    envelope_seal(&op->keys, r->name, op->salt, op->content, r->body.data);
    r->body_crc = crc32c(0, r->body.data, r->body.size);
}

static void on_sealed(struct env_work *job)
{
    struct bucket_operation *op = end_job(job);
    if (op == NULL)
        return;
    if (op->verb == STORE_PUT)
        slice_unref(&op->content);
    call_store(op);
}

static void reject(struct bucket_operation *op, int status)
{
    error_set(&op->result.error, status, "it would exceed the limit of %d MiB for an object",
              BUCKET_OBJECT_MAX_BYTES >> 20);
    env_timer_start(op->bucket->env, &op->timer, 0, on_rejected);
}

static void write_object(struct bucket_operation *op, struct slice content)
{
    op->content = content;
    if (content.size > BUCKET_OBJECT_MAX_BYTES) {
        reject(op, ERR_UNREACHABLE);
        return;
    }
    struct buf *sealed = buf_create(envelope_size(content.size));
    op->call.request.body = (struct slice){sealed, sealed->data, sealed->capacity};
    env_random_bytes(op->bucket->env, op->salt, sizeof op->salt);
    run_job(op, content.size, seal, on_sealed);
}

/* ---- requests ---- */

void bucket_put(struct bucket *b, struct bucket_req *req, const char *name, struct slice content,
                bucket_cb cb)
{
    write_object(begin(b, req, STORE_PUT, name, cb), content);
}

void bucket_create(struct bucket *b, struct bucket_req *req, const char *name, struct slice content,
                   bucket_cb cb)
{
    write_object(begin(b, req, STORE_CREATE, name, cb), content);
}

void bucket_get(struct bucket *b, struct bucket_req *req, const char *name, uint64_t position, uint64_t size,
                bucket_cb cb)
{
    struct bucket_operation *op = begin(b, req, STORE_GET, name, cb);
    struct store_request *r = &op->call.request;
    if (size > BUCKET_OBJECT_MAX_BYTES || position > BUCKET_OBJECT_MAX_BYTES - size) {
        reject(op, ERR_CORRUPT);
        return;
    }
    if (position == 0 && size == BUCKET_WHOLE) {
        select_whole(r);
    } else {
        uint64_t first = (size > 0 ? position : position - 1) / ENVELOPE_CONTENT_BYTES;
        uint64_t last = (position + size - 1) / ENVELOPE_CONTENT_BYTES;
        op->skipped = position - first * ENVELOPE_CONTENT_BYTES;
        op->size = size;
        r->position = first * ENVELOPE_FRAME_BYTES;
        r->size = (last - first + 1) * ENVELOPE_FRAME_BYTES;
    }
    call_store(op);
}

void bucket_list(struct bucket *b, struct bucket_req *req, const char *folder, const char *after,
                 bucket_cb cb)
{
    struct bucket_operation *op = begin(b, req, STORE_LIST, folder, cb);
    ASSERT(strlen(after) < BUCKET_NAME_SIZE);
    strcpy(op->call.request.after, after);
    call_store(op);
}

void bucket_delete(struct bucket *b, struct bucket_req *req, const char *name, bucket_cb cb)
{
    call_store(begin(b, req, STORE_DELETE, name, cb));
}

static void on_probed(void *data, const struct error *error)
{
    struct bucket_operation *op = data;
    op->bucket->is_probed |= error->code == 0;
    op->result.error.code = error_copy(&op->req->error, error);
    complete(op, slice_none());
}

static void on_probe_skipped(struct env_timer *timer)
{
    complete(container_of(timer, struct bucket_operation, timer), slice_none());
}

void bucket_probe(struct bucket *b, struct bucket_req *req, bucket_cb cb)
{
    struct bucket_operation *op = begin(b, req, STORE_CREATE, "", cb);
    if (b->is_probed)
        env_timer_start(b->env, &op->timer, 0, on_probe_skipped);
    else
        op->probe = probe_create(b, b->env, on_probed, op);
}

/* ---- opening and closing ---- */

static void add_metrics(struct bucket *b, struct metrics *m)
{
    static const char *const labels[] = {[STORE_PUT] = "operation=\"put\"",
                                         [STORE_CREATE] = "operation=\"create\"",
                                         [STORE_GET] = "operation=\"get\"",
                                         [STORE_LIST] = "operation=\"list\"",
                                         [STORE_DELETE] = "operation=\"delete\""};
    struct metric *next = b->metrics;
    for (size_t i = 0; i < STORE_VERBS; i++)
        metrics_add_counter(m, next++, "flotilla_bucket_requests_total",
                            "Requests to the archive's bucket, including retries.", labels[i],
                            &b->requests[i]);
    metrics_add_counter(m, next++, "flotilla_bucket_failures_total",
                        "Requests to the archive's bucket that have failed.", "", &b->failures);
    metrics_add_counter(m, next++, "flotilla_bucket_sent_bytes_total",
                        "Bytes written to the archive's bucket.", "", &b->sent_bytes);
    metrics_add_counter(m, next++, "flotilla_bucket_received_bytes_total",
                        "Bytes read from the archive's bucket.", "", &b->received_bytes);
    b->has_metrics = true;
}

static const char *create_store(const struct bucket_options *o, struct store **store)
{
    if (strncmp(o->url, "s3://", strlen("s3://")) == 0)
        return s3_store_create(o, o->url + strlen("s3://"), store);
    if (strncmp(o->url, "file://", strlen("file://")) == 0)
        return file_store_create(o->env, o->url + strlen("file://"), store);
    return "it must be s3://BUCKET/PREFIX or file:///DIRECTORY";
}

int bucket_open(const struct bucket_options *o, struct bucket **bucket, struct error *error)
{
    const struct archive_config *c = o->config;
    struct bucket *b = memory_zalloc(sizeof *b);
    b->env = o->env;
    b->keys.accepts_unencrypted = c->is_unencrypted;
    if (c->key_file[0] != '\0')
        secret_keys_read(&b->keys.keys, o->env, c->key_file);
    const char *fault = create_store(o, &b->store);
    /* The message omits the URL, into which someone may have put a secret. */
    if (fault != NULL) {
        error_set(error, ERR_INVALID_CONFIG, "the archive's URL is invalid: %s", fault);
    } else if (b->keys.keys.failure != NULL) {
        error_set(error, ERR_INVALID_CONFIG, "cannot use archive-key-file %s: %s", c->key_file,
                  b->keys.keys.failure);
    } else if (b->keys.keys.ids.count == 0 && !c->is_unencrypted) {
        error_set(error, ERR_INVALID_CONFIG,
                  "the archive needs a key: set archive-key-file to a file with the output of `openssl rand "
                  "-hex 32`, or decline encryption with archive-unencrypted");
    } else {
        if (o->metrics != NULL)
            add_metrics(b, o->metrics);
        *bucket = b;
        return 0;
    }
    bucket_close(b);
    return ERR_INVALID_CONFIG;
}

struct bucket_key_ids bucket_key_ids(const struct bucket *b)
{
    struct bucket_key_ids ids = {0};
    if (b == NULL)
        return ids;
    for (; ids.count < b->keys.keys.ids.count; ids.count++)
        ids.items[ids.count] = b->keys.keys.ids.items[ids.count];
    ids.count += b->keys.accepts_unencrypted;
    return ids;
}

void bucket_close(struct bucket *b)
{
    if (b == NULL)
        return;
    ASSERT(b->pending == 0);
    if (b->store != NULL)
        b->store->destroy(b->store);
    for (size_t i = 0; b->has_metrics && i < METRICS; i++)
        metrics_remove(&b->metrics[i]);
    explicit_bzero(&b->keys, sizeof b->keys);
    free(b);
}
