/* A check takes these steps for each spare. The bucket's checksums cover the name and all of the content, so
 * it needs no remote log, and also serves an object that only an earlier restore point has.
 *
 *   read the object -> if it is damaged: read the spare, write the object, and read that again
 *
 * The write of a crashed node can arrive late, so a spare is deleted only by the second check that finds it.
 */
#include "node/remote/spare.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PERIOD_MS = 5 * 60 * 1000,
    RETRY_MS = 5000,
    SPARES_MAX = 32, /* For each check. A crash leaves at most one. */
    SUFFIX_LENGTH = 6,
};

struct names {
    char items[SPARES_MAX][BUCKET_NAME_SIZE];
    size_t count;
};

struct spare_keeper {
    struct env *env;
    struct logger *logger;
    struct bucket *bucket;
    struct bucket_req request;
    uint64_t due_ms;
    struct names earlier; /* Those of the last complete check. */

    /* The current check. */
    bool is_running, may_delete, has_failed;
    struct names found;
    size_t next;
    const char *spare;
    char object[BUCKET_NAME_SIZE];
    bool is_restored;
};

const char *spare_prefix(uint64_t raft_group_id, struct remote_object object, char prefix[BUCKET_NAME_SIZE])
{
    char name[BUCKET_NAME_SIZE];
    snprintf(prefix, BUCKET_NAME_SIZE, SPARE_FOLDER "%.51s.",
             remote_object_name(raft_group_id, object, name) + strlen(REMOTE_FOLDER));
    return prefix;
}

void spare_name(struct env *env, uint64_t raft_group_id, struct remote_object object,
                char name[BUCKET_NAME_SIZE])
{
    size_t length = strlen(spare_prefix(raft_group_id, object, name));
    snprintf(name + length, BUCKET_NAME_SIZE - length, "%05" PRIx32, (uint32_t)env_random(env) & 0xfffff);
}

/* Returns false if the name is not that of a spare. */
static bool name_object(const char *spare, char name[BUCKET_NAME_SIZE])
{
    uint64_t raft_group_id;
    struct remote_object object;
    snprintf(name, BUCKET_NAME_SIZE, REMOTE_FOLDER "%.51s", spare + strlen(SPARE_FOLDER));
    return strlen(spare) == strlen(SPARE_FOLDER) + strlen(name) - strlen(REMOTE_FOLDER) + SUFFIX_LENGTH &&
           remote_parse_name(name, &raft_group_id, &object);
}

static void on_object(struct bucket_req *req, int status);

static void check_next(struct spare_keeper *k)
{
    if (k->next < k->found.count) {
        k->spare = k->found.items[k->next++];
        k->is_restored = false;
        name_object(k->spare, k->object);
        bucket_get(k->bucket, &k->request, k->object, 0, BUCKET_WHOLE, on_object);
        return;
    }
    if (!k->has_failed)
        k->earlier = k->found;
    k->due_ms = env_now_ms(k->env) + (k->has_failed ? RETRY_MS : PERIOD_MS);
    k->is_running = false;
}

static void end_spare(struct bucket_req *req, int status)
{
    struct spare_keeper *k = req->data;
    char quoted[ERROR_MESSAGE_SIZE];
    if (status != 0)
        LOG(k->logger, LOG_WARN, "cannot check the spares of remote objects", "reason=%s",
            logger_quote(quoted, sizeof quoted, req->error.message));
    k->has_failed |= status == ERR_UNREACHABLE;
    check_next(k);
}

static void on_restored(struct bucket_req *req, int status)
{
    struct spare_keeper *k = req->data;
    k->is_restored = true;
    if (status == 0)
        bucket_get(k->bucket, req, k->object, 0, BUCKET_WHOLE, on_object);
    else
        end_spare(req, status);
}

/* A claim can last for weeks, so the spare waits for a later check instead of failing this one. */
static void retire_spare(struct spare_keeper *k)
{
    const bool may_delete = k->may_delete && bucket_protection(k->bucket, k->spare) == NULL;
    for (size_t i = 0; may_delete && i < k->earlier.count; i++) {
        if (strcmp(k->earlier.items[i], k->spare) == 0) {
            bucket_delete(k->bucket, &k->request, k->spare, end_spare);
            return;
        }
    }
    check_next(k);
}

/* No object is overwritten before its spare is verified, so a corrupt spare protects nothing. */
static void on_spare(struct bucket_req *req, int status)
{
    struct spare_keeper *k = req->data;
    if (status == 0)
        bucket_put(k->bucket, req, k->object, req->content, on_restored);
    else if (status == ERR_CORRUPT || status == ERR_NOT_FOUND)
        retire_spare(k);
    else
        end_spare(req, status);
}

/* A missing object may have expired. The sweep then deletes it again. */
static void on_object(struct bucket_req *req, int status)
{
    struct spare_keeper *k = req->data;
    slice_unref(&req->content);
    if (status == 0 && k->is_restored)
        LOG(k->logger, LOG_WARN, "restored a remote object from its spare", "object=%s", k->object);
    if (status == 0)
        retire_spare(k);
    else if (k->is_restored)
        end_spare(req, ERR_UNREACHABLE);
    else if (status == ERR_NOT_FOUND || status == ERR_CORRUPT || status == ERR_WRONG_KEY)
        bucket_get(k->bucket, req, k->spare, 0, BUCKET_WHOLE, on_spare);
    else
        end_spare(req, status);
}

static void on_listed(struct bucket_req *req, int status)
{
    struct spare_keeper *k = req->data;
    for (size_t i = 0; i < req->name_count && k->found.count < SPARES_MAX; i++)
        if (name_object(req->names[i], k->object))
            strcpy(k->found.items[k->found.count++], req->names[i]);
    end_spare(req, status);
}

void spare_keeper_poll(struct spare_keeper *k, bool is_writing)
{
    if (k->is_running || env_now_ms(k->env) < k->due_ms)
        return;
    k->is_running = true;
    k->may_delete = !is_writing;
    k->has_failed = false;
    k->found.count = k->next = 0;
    bucket_list(k->bucket, &k->request, SPARE_FOLDER, "", on_listed);
}

struct spare_keeper *spare_keeper_create(struct env *env, struct logger *logger, struct bucket *bucket)
{
    struct spare_keeper *k = memory_alloc(sizeof *k);
    *k = (struct spare_keeper){.env = env, .logger = logger, .bucket = bucket, .request.data = k};
    return k;
}

void spare_keeper_destroy(struct spare_keeper *k)
{
    if (k == NULL)
        return;
    bucket_req_stop(&k->request);
    free(k);
}
