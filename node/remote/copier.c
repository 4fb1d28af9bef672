/* Each object takes these steps, and leaves them as soon as the target has it intact with the current key:
 *
 *   check the key -> read the target -> read each source, then its spares -> write and read back
 *
 * If the target has the only copy, a spare is written and read back before it, and deleted afterwards. */
#include "node/remote/copier.h"
#include "node/env/compute.h"
#include "node/remote/spare.h"
#include "proto/error.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RETRY_MIN_MS = 100, RETRY_MAX_MS = 5000, WRITE_ATTEMPTS = 3 };

struct remote_copy {
    struct remote_copier *copier; /* NULL once it is canceled. */
    void (*cb)(struct remote_copier *c, int status);
    bool is_stopping;
    uint64_t first_byte;
    struct error first_loss;
    struct remote_walk walk;
    struct bucket_req get;
    struct remote_put put;
    struct env_timer timer;

    /* The current object. */
    size_t next_source; /* 0 while the target is read. It counts the sources again for their spares. */
    int failure;        /* The most significant error so far, which the copier's error explains. */
    bool has_old_key;
    unsigned writes;
    bool lacks_children;          /* The walk could not read this page. */
    char spare[BUCKET_NAME_SIZE]; /* The one that is written, or the last one that was read. */
    bool has_spare;               /* It has been verified. */

    /* A verification can outlive the copier, and uses only these fields. */
    struct env_work job;
    bool has_job;
    struct remote_part part;
    struct slice content;
    int verdict;
};

static void on_walked(struct remote_walk *w, int status);
static void read_source(struct remote_copy *k);

static bool is_loss(int status)
{
    return status == ERR_NOT_FOUND || status == ERR_CORRUPT || status == ERR_WRONG_KEY;
}

static void destroy(struct remote_copy *k)
{
    slice_unref(&k->content);
    free(k);
}

void remote_copier_stop(struct remote_copier *c)
{
    struct remote_copy *k = c->copy;
    if (k == NULL)
        return;
    remote_walk_close(&k->walk);
    bucket_req_stop(&k->get);
    remote_put_stop(&k->put);
    env_timer_stop(c->env, &k->timer);
    c->copy = NULL;
    k->copier = NULL;
    if (!k->has_job)
        destroy(k);
}

static void finish(struct remote_copy *k, int status)
{
    struct remote_copier *c = k->copier;
    void (*cb)(struct remote_copier * c, int status) = k->cb;
    c->error.code = status;
    remote_copier_stop(c);
    cb(c, status);
}

/* Ends the copy at an obstacle that can end by itself. */
static void interrupt(struct remote_copy *k, const char *reason)
{
    finish(k, error_set(&k->copier->error, ERR_UNREACHABLE, "%s", reason));
}

static void next_object(struct remote_copy *k)
{
    struct remote_copier *c = k->copier;
    if (k->part.level == REMOTE_CHUNK) {
        c->checked_offset = max_i64(c->checked_offset, k->part.end_offset);
        c->done_bytes = k->part.end_byte - k->first_byte;
    }
    slice_unref(&k->content);
    error_copy(&c->error, &k->first_loss);
    if (k->is_stopping)
        finish(k, ERR_CANCELED);
    else
        remote_walk_next(&k->walk, on_walked);
}

/* The copier's error explains the status. */
static void fail_object(struct remote_copy *k, int status)
{
    if (!is_loss(status)) {
        finish(k, status);
        return;
    }
    if (k->copier->lost_objects++ == 0)
        error_copy(&k->first_loss, &k->copier->error);
    next_object(k);
}

/* ---- writing ---- */

static void write_object(struct env_timer *timer);

static bool needs_spare(const struct remote_copy *k)
{
    return k->next_source == 0 && !k->has_spare;
}

/* After a failure, the spare is left to the keeper. */
static void on_spare_deleted(struct bucket_req *req, int status)
{
    (void)status;
    next_object(req->data);
}

static void on_written(struct remote_put *req, int status)
{
    struct remote_copy *k = req->data;
    if (status == 0) {
        if (needs_spare(k)) {
            k->has_spare = true;
            write_object(&k->timer);
        } else if (k->has_spare) {
            bucket_delete(k->copier->target, &k->get, k->spare, on_spare_deleted);
        } else if (k->lacks_children) {
            interrupt(k, "a page has been restored from its spare; the next attempt copies what it lists");
        } else {
            next_object(k);
        }
        return;
    }
    error_copy(&k->copier->error, &req->error);
    if (k->has_spare || k->writes < WRITE_ATTEMPTS) {
        uint64_t pause_ms = backoff_delay(RETRY_MIN_MS, RETRY_MAX_MS, k->writes);
        env_timer_start(k->copier->env, &k->timer, pause_ms * NS_PER_MS, write_object);
        return;
    }
    /* The target may now have a damaged object, which the next attempt must not trust. */
    k->copier->checked_offset = min_i64(k->copier->checked_offset, k->part.first_offset);
    finish(k, ERR_UNREACHABLE);
}

static void write_object(struct env_timer *timer)
{
    struct remote_copy *k = container_of(timer, struct remote_copy, timer);
    struct remote_copier *c = k->copier;
    if (k->writes++ == 0 && !remote_store_is_writable(c->store)) {
        interrupt(k, "the node may not write to the archive yet; see `flotilla backup status`");
        return;
    }
    /* Another cluster may lack the new key. Once the spare exists, the replacement must be completed. */
    char name[BUCKET_NAME_SIZE];
    const char *protection =
        bucket_protection(c->target, remote_object_name(c->target_group, k->part.object, name));
    if (needs_spare(k) && protection != NULL) {
        interrupt(k, protection);
        return;
    }
    if (needs_spare(k) && k->writes == 1)
        spare_name(c->env, c->target_group, k->part.object, k->spare);
    if (needs_spare(k))
        remote_put_named(c->store, &k->put, k->spare, slice_ref(k->content), on_written);
    else
        remote_put(c->store, &k->put, c->target_group, k->part.object, slice_ref(k->content), on_written);
}

/* ---- reading ---- */

/* An object is lost only if no archive may still deliver it. That the target lacks it explains nothing. */
static void note_failure(struct remote_copy *k, const struct error *error)
{
    const int status = error->code;
    slice_unref(&k->content);
    if (k->failure == 0 || (is_loss(k->failure) && !is_loss(status)) || k->failure == ERR_NOT_FOUND) {
        k->failure = status;
        error_copy(&k->copier->error, error);
    }
    if (k->next_source == 0 && !is_loss(status))
        finish(k, status);
    else
        read_source(k);
}

static void verify(struct env_work *job)
{
    struct remote_copy *k = container_of(job, struct remote_copy, job);
    k->verdict = remote_object_verify(&k->part, k->content.data, k->content.size);
}

static void on_verified(struct env_work *job)
{
    struct remote_copy *k = container_of(job, struct remote_copy, job);
    char name[BUCKET_NAME_SIZE];
    struct error error;
    k->has_job = false;
    if (k->copier == NULL) {
        destroy(k);
    } else if (k->verdict != 0) {
        error_set(&error, ERR_CORRUPT, "the object %s is corrupt",
                  remote_object_name(k->copier->source_group, k->part.object, name));
        note_failure(k, &error);
    } else if (k->next_source == 0 && !k->has_old_key) {
        next_object(k);
    } else {
        write_object(&k->timer);
    }
}

static void on_read(struct bucket_req *req, int status)
{
    struct remote_copy *k = req->data;
    if (status != 0) {
        note_failure(k, &req->error);
        return;
    }
    k->content = req->content;
    k->has_old_key = req->has_old_key;
    k->has_job = true;
    env_compute(k->copier->env, &k->job, verify, on_verified);
}

static void get(struct remote_copy *k, struct bucket *bucket, uint64_t raft_group_id, uint64_t size,
                bucket_cb cb)
{
    char name[BUCKET_NAME_SIZE];
    bucket_get(bucket, &k->get, remote_object_name(raft_group_id, k->part.object, name), 0, size, cb);
}

static void on_spares_listed(struct bucket_req *req, int status)
{
    struct remote_copy *k = req->data;
    struct remote_copier *c = k->copier;
    char prefix[BUCKET_NAME_SIZE];
    spare_prefix(c->source_group, k->part.object, prefix);
    if (req->name_count > 0 && strncmp(req->names[0], prefix, strlen(prefix)) == 0) {
        strcpy(k->spare, req->names[0]);
        bucket_get(c->sources.items[k->next_source - c->sources.count], req, k->spare, 0, BUCKET_WHOLE,
                   on_read);
        return;
    }
    k->next_source++;
    k->spare[0] = '\0';
    if (status == ERR_UNREACHABLE)
        note_failure(k, &req->error);
    else
        read_source(k);
}

/* The site of a source may have been lost while it was overwriting the object. */
static void read_spare(struct remote_copy *k)
{
    struct remote_copier *c = k->copier;
    if (k->spare[0] == '\0')
        spare_prefix(c->source_group, k->part.object, k->spare);
    bucket_list(c->sources.items[k->next_source - c->sources.count], &k->get, SPARE_FOLDER, k->spare,
                on_spares_listed);
}

static void read_source(struct remote_copy *k)
{
    struct remote_copier *c = k->copier;
    while (k->next_source < c->sources.count) {
        struct bucket *source = c->sources.items[k->next_source++];
        if (source != c->target || c->source_group != c->target_group) {
            get(k, source, c->source_group, BUCKET_WHOLE, on_read);
            return;
        }
    }
    if (is_loss(k->failure) && k->next_source < 2 * c->sources.count)
        read_spare(k);
    else
        fail_object(k, k->failure);
}

static void on_key_checked(struct bucket_req *req, int status)
{
    struct remote_copy *k = req->data;
    slice_unref(&req->content);
    if (status == 0 && !req->has_old_key)
        next_object(k);
    else if (status == 0)
        get(k, k->copier->target, k->copier->target_group, BUCKET_WHOLE, on_read);
    else
        note_failure(k, &req->error);
}

/* ---- the walk ---- */

static void on_walked(struct remote_walk *w, int status)
{
    struct remote_copy *k = w->data;
    struct remote_copier *c = k->copier;
    if (status == 0 && w->is_done) {
        finish(k, c->lost_objects > 0 ? ERR_CORRUPT : 0);
        return;
    }
    k->part = w->part;
    k->next_source = k->writes = 0;
    k->failure = status;
    k->has_spare = false;
    k->lacks_children = status != 0;
    k->spare[0] = '\0';
    if (status != 0) {
        /* The next walk would not find a restored page under another Raft group's id. */
        k->next_source = c->sources.count * (c->source_group == c->target_group ? 1 : 2);
        error_copy(&c->error, &w->error);
        read_source(k);
    } else if (k->part.end_offset <= c->checked_offset) {
        get(k, c->target, c->target_group, 1, on_key_checked);
    } else {
        get(k, c->target, c->target_group, BUCKET_WHOLE, on_read);
    }
}

void remote_copier_start(struct remote_copier *c, const struct remote_log *log,
                         void (*cb)(struct remote_copier *c, int status))
{
    struct remote_copy *k = c->copy = memory_zalloc(sizeof *k);
    k->copier = c;
    k->cb = cb;
    k->first_byte = log->first_byte;
    c->done_bytes = c->lost_objects = 0;
    error_clear(&c->error);
    remote_walk_start(&k->walk, c->env, c->sources, c->source_group, log);
    k->walk.data = k->get.data = k->put.data = k;
    remote_walk_next(&k->walk, on_walked);
}

void remote_copier_cancel(struct remote_copier *c)
{
    if (c->copy != NULL)
        c->copy->is_stopping = true;
}
