/* The races run concurrently and have two writers each, because some servers make every further writer of an
 * object wait for a second. */
#include "node/bucket/probe.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { RACES = 4, WRITERS = 2 };

struct race {
    struct probe *probe;
    char name[BUCKET_NAME_SIZE];
    struct bucket_req requests[WRITERS];
    unsigned pending, winners, losers;
};

struct probe {
    struct bucket *bucket;
    void (*done)(void *data, const struct error *error);
    void *data;
    struct race races[RACES];
    unsigned pending;
    struct error error;
};

static void end_race(struct probe *p)
{
    if (--p->pending == 0)
        p->done(p->data, &p->error);
}

/* A failed deletion only leaves a few bytes behind, and does not affect the result. */
static void on_deleted(struct bucket_req *req, int status)
{
    const struct race *r = req->data;
    (void)status;
    end_race(r->probe);
}

static void on_created(struct bucket_req *req, int status)
{
    struct race *r = req->data;
    struct probe *p = r->probe;
    r->winners += status == 0;
    r->losers += status == ERR_EXISTS;
    if (status != 0 && status != ERR_EXISTS && p->error.code == 0)
        error_copy(&p->error, &req->error);
    if (--r->pending > 0)
        return;
    if (r->winners > 1 || r->losers == WRITERS) {

        error_set(
            &p->error, ERR_UNSUPPORTED,
            "%u of %d concurrent writers have created the same object, so the store's conditional writes "
            "(If-None-Match) are unreliable; upgrade the server, or use another",
            r->winners, WRITERS);
    }
    if (r->winners + r->losers > 0)
        bucket_delete(p->bucket, req, r->name, on_deleted);
    else
        end_race(p);
}

struct probe *probe_create(struct bucket *b, struct env *env,
                           void (*done)(void *data, const struct error *error), void *data)
{
    struct probe *p = memory_alloc(sizeof *p);
    *p = (struct probe){.bucket = b, .done = done, .data = data, .pending = RACES};
    for (struct race *r = p->races; r < p->races + RACES; r++) {
        uint64_t id;
        env_random_bytes(env, &id, sizeof id);
        snprintf(r->name, sizeof r->name, PROBE_FOLDER "%016" PRIx64, id);
        r->probe = p;
        r->pending = WRITERS;
        for (uint8_t i = 0; i < WRITERS; i++) {
            r->requests[i].data = r;
            bucket_create(b, &r->requests[i], r->name, slice_copy(&i, sizeof i), on_created);
        }
    }
    return p;
}

void probe_destroy(struct probe *p)
{
    for (size_t i = 0; i < RACES * WRITERS; i++)
        bucket_req_stop(&p->races[i / WRITERS].requests[i % WRITERS]);
    free(p);
}
