#include "node/archive/backup/adopter.h"
#include "node/archive/remote/inheritance.h"
#include "node/cluster/cluster.h"
#include "node/remote/copier.h"
#include "proto/error.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* An attempt costs a request for each object of the unfinished logs, so the pauses grow. */
enum { RETRY_INTERVALS_MAX = 128 };

struct pending_log {
    struct list node;
    uint64_t raft_group_id;
    struct remote_log log;
    int64_t checked_offset;
    uint64_t done_bytes; /* By the last attempt. */
};

struct adopter {
    const struct backup_options *options;
    struct remote_copier copier;
    struct remote_buckets archives; /* Open during an attempt. */

    /* The pass. Each *attempt* visits the logs that the earlier ones have not completed. */
    bool has_pass;
    int64_t restarted_ms;
    bool has_one_key; /* No node is known to have had another first key since the pass began. */
    struct list logs; /* Of struct pending_log. The pass is complete when none is left. */
    struct pending_log *current;
    uint64_t done_bytes; /* Of the completed logs. */
    unsigned failed_attempts;
    uint64_t retry_ms;
    struct error failure;
    bool has_failed; /* In this attempt. */
};

static void remove_log(struct pending_log *p)
{
    list_remove(&p->node);
    remote_log_close(&p->log);
    free(p);
}

void adopter_stop(struct adopter *a)
{
    remote_copier_cancel(&a->copier);
    while (!list_empty(&a->logs))
        remove_log(LIST_ITEM(list_first(&a->logs), struct pending_log, node));
    a->current = NULL;
    a->has_pass = false;
    a->done_bytes = a->retry_ms = a->failed_attempts = 0;
    error_clear(&a->failure);
}

/* ---- an attempt ---- */

static void note_failure(struct adopter *a, const struct error *error)
{
    if (!a->has_failed)
        error_copy(&a->failure, error);
    a->has_failed = true;
}

static void end_attempt(struct adopter *a)
{
    char quoted[ERROR_MESSAGE_SIZE];
    inheritance_close(&a->archives);
    a->current = NULL;
    if (!a->has_failed) {
        error_clear(&a->failure);
        return;
    }
    uint64_t interval_ms = a->options->config->interval_ms;
    a->retry_ms = env_now_ms(a->options->env) +
                  backoff_delay(interval_ms, RETRY_INTERVALS_MAX * interval_ms, a->failed_attempts++);
    LOG(a->options->logger, LOG_WARN, "cannot copy all remote objects", "attempts=%u reason=%s",
        a->failed_attempts, logger_quote(quoted, sizeof quoted, a->failure.message));
}

static void on_copied(struct remote_copier *c, int status);

static void copy_log(struct adopter *a, struct list *node)
{
    if (node == &a->logs) {
        end_attempt(a);
        return;
    }
    struct pending_log *p = a->current = LIST_ITEM(node, struct pending_log, node);
    a->copier = (struct remote_copier){.data = a,
                                       .env = a->options->env,
                                       .store = a->options->remote,
                                       .target = a->options->bucket,
                                       .sources = a->archives,
                                       .source_group = p->raft_group_id,
                                       .target_group = p->raft_group_id,
                                       .checked_offset = p->checked_offset};
    remote_copier_start(&a->copier, &p->log, on_copied);
}

static void on_copied(struct remote_copier *c, int status)
{
    struct adopter *a = c->data;
    struct pending_log *p = a->current;
    if (p == NULL) { /* The pass was abandoned. */
        inheritance_close(&a->archives);
        return;
    }
    struct list *next = p->node.next;
    if (status == 0) {
        a->done_bytes += remote_log_bytes(&p->log);
        remove_log(p);
    } else {
        p->checked_offset = c->checked_offset;
        p->done_bytes = c->done_bytes;
        note_failure(a, &c->error);
    }
    copy_log(a, next);
}

/* Retention may have dropped an object that was lost, so each attempt takes the newest logs. */
static void begin_attempt(struct adopter *a, const struct catalog *restore_point,
                          const Flotilla__Remote__Location *l)
{
    struct error error;
    for (struct list *node = a->logs.next, *next; node != &a->logs; node = next) {
        struct pending_log *p = LIST_ITEM(node, struct pending_log, node);
        const struct catalog_group *g = catalog_group(restore_point, p->raft_group_id);
        next = node->next;
        remote_log_close(&p->log);
        if (g != NULL)
            remote_log_copy(&p->log, &g->remote);
        else
            remove_log(p);
    }
    const struct bucket_options own = {.env = a->options->env,
                                       .logger = a->options->logger,
                                       .url = a->options->config->url,
                                       .config = a->options->config};
    a->has_failed = false;
    if (inheritance_open(&a->archives, a->options->bucket, own, l, &error) == 0) {
        copy_log(a, a->logs.next);
    } else {
        note_failure(a, &error);
        end_attempt(a);
    }
}

/* ---- the pass ---- */

static void begin_pass(struct adopter *a, const struct catalog *restore_point, bool adopts)
{
    LIST_FOR_EACH (node, &restore_point->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (remote_log_is_empty(&g->remote))
            continue;
        /* An earlier controller may have failed between writing an inherited object and reading it back. */
        struct pending_log *p = memory_alloc(sizeof *p);
        *p = (struct pending_log){.raft_group_id = g->id, .checked_offset = adopts ? 0 : INT64_MAX};
        list_push(&a->logs, &p->node);
    }
    a->has_pass = true;
}

static bool has_foreign_url(const struct adopter *a, const Flotilla__Remote__Location *l)
{
    for (size_t i = 0; i < l->n_inherited_urls; i++)
        if (strcmp(l->inherited_urls[i], a->options->config->url) != 0)
            return true;
    return false;
}

/* `key_id` is NULL if the old keys are still needed. Returns true. */
static bool release(struct adopter *a, Flotilla__Remote__Location l, uint32_t *key_id, int64_t restarted_ms,
                    struct bytes *out)
{
    if (has_foreign_url(a, &l))
        LOG(a->options->logger, LOG_INFO, "the archive has all inherited objects", "bytes=%" PRIu64,
            a->done_bytes);
    if (key_id != NULL && l.n_key_ids > 1)
        LOG(a->options->logger, LOG_INFO, "all remote objects have the current key", "bytes=%" PRIu64,
            a->done_bytes);
    l.n_inherited_urls = 0;
    if (key_id != NULL) {
        l.key_ids = key_id;
        l.n_key_ids = 1;
        l.rewritten_ms = restarted_ms;
    }
    size_t size = flotilla__remote__location__get_packed_size(&l);
    flotilla__remote__location__pack(&l, bytes_extend(out, size));
    return true;
}

/* A node with another first key could add objects that the pass does not visit, so the keys are dropped only
 * if all nodes have had the same one from the pass's restore point on. */
static bool review(struct adopter *a, const struct catalog *restore_point, enum key_agreement keys,
                   const Flotilla__Remote__Location *l, int64_t restarted_ms, struct bytes *out)
{
    uint32_t key_id = bucket_key_ids(a->options->bucket).items[0];
    bool adopts = has_foreign_url(a, l), rewrites = l->rewritten_ms != restarted_ms;
    bool has_old_keys = l->n_key_ids != 1 || l->key_ids[0] != key_id;
    if (!adopts && (!rewrites || !has_old_keys || !a->has_one_key))
        adopter_stop(a);
    if (!adopts && (l->n_inherited_urls > 0 || (rewrites && !has_old_keys)))
        return release(a, *l, has_old_keys ? NULL : &key_id, restarted_ms, out);
    if ((!adopts && !rewrites) || a->copier.copy != NULL || env_now_ms(a->options->env) < a->retry_ms)
        return false;
    bool is_complete = a->has_pass && list_empty(&a->logs), drops_keys = a->has_one_key && keys == KEYS_AGREE;
    if (is_complete && (adopts || drops_keys))
        return release(a, *l, drops_keys ? &key_id : NULL, restarted_ms, out);
    if (!adopts && keys != KEYS_AGREE) {
        error_set(&a->failure, ERR_CONFLICT,
                  "it needs all nodes up with the same first key in archive-key-file, and no running restore "
                  "of a topic");
        return false;
    }
    if (!a->has_pass) {
        a->restarted_ms = restarted_ms;
        a->has_one_key = keys == KEYS_AGREE;
        error_clear(&a->failure);
        begin_pass(a, restore_point, adopts);
    }
    begin_attempt(a, restore_point, l);
    return false;
}

/* A paused cluster may be a rehearsal, which should not pay for a copy. */
bool adopter_review(struct adopter *a, const struct catalog *restore_point, enum key_agreement keys,
                    struct bytes *out)
{
    const struct archive_meta *meta = metadata_archive(cluster_metadata(a->options->cluster));
    Flotilla__Remote__Location *l = location_unpack(meta->remote);
    bool is_changed = false;
    a->has_one_key &= keys != KEYS_DIFFER && a->restarted_ms == meta->restarted_ms;
    if (!archive_is_active(meta) || l->url[0] == '\0')
        adopter_stop(a);
    else if (remote_store_is_writable(a->options->remote))
        is_changed = review(a, restore_point, keys, l, meta->restarted_ms, out);
    location_free(l);
    return is_changed;
}

bool adopter_is_copying(const struct adopter *a)
{
    return a->copier.copy != NULL;
}

void adopter_describe(const struct adopter *a, Flotilla__Archive__Status *status)
{
    bool has_obstacle = a->current != NULL && a->copier.error.code != 0;
    status->copied_bytes = status->copy_bytes = a->done_bytes;
    LIST_FOR_EACH (node, &a->logs) {
        const struct pending_log *p = LIST_ITEM(node, struct pending_log, node);
        uint64_t bytes = remote_log_bytes(&p->log);
        status->copied_bytes +=
            min_u64(max_u64(p->done_bytes, p == a->current ? a->copier.done_bytes : 0), bytes);
        status->copy_bytes += bytes;
    }
    status->copy_failure = (char *)(uintptr_t)(has_obstacle ? a->copier.error.message : a->failure.message);
}

/* ---- life cycle ---- */

struct adopter *adopter_create(const struct backup_options *options)
{
    struct adopter *a = memory_zalloc(sizeof *a);
    a->options = options;
    list_init(&a->logs);
    return a;
}

void adopter_destroy(struct adopter *a)
{
    adopter_stop(a);
    remote_copier_stop(&a->copier);
    inheritance_close(&a->archives);
    free(a);
}
