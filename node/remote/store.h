/* A node's access to the objects of remote logs: the archives that have them, a cache with a fixed budget,
 * verified writes, and the list of damaged objects.
 *
 * The caller owns each request, which starts out zeroed and stays in place while it is pending. A request
 * calls its callback exactly once unless it is stopped, and never from inside the submitting call. Every
 * failure is ERR_REMOTE_UNAVAILABLE, whether the bucket is down or an object is damaged, so that no caller
 * can take it for a deleted offset or a corrupt replica. `error` then names the object and the cause.
 *
 * All functions and callbacks run on the event loop. */
#ifndef REMOTE_STORE_H
#define REMOTE_STORE_H

#include "node/remote/remote_log.h"

struct remote_store;

struct remote_store_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    const struct archive_config *config; /* For inherited archives. Must outlive the store. */
    struct bucket *bucket;               /* That of the setting `archive`, or NULL. Must outlive the store. */
    uint64_t cache_bytes;                /* Includes the reads in flight. */
};

/* Every node has a store, also without a bucket. */
struct remote_store *remote_store_create(const struct remote_store_options *options);
void remote_store_destroy(struct remote_store *s); /* No request may be pending. */

/* Sets the archives in which reads look, in order, for an object that the node's own bucket lacks or cannot
 * deliver. The URLs are copied. */
void remote_store_set_inherited(struct remote_store *s, const char *const *urls, size_t count);
/* Allows writes for as long as the node's bucket has the object `name`, which proves that the bucket is the
 * cluster's archive and that a directory is mounted. NULL forbids writes, as at first. `name` is copied. */
void remote_store_set_anchor(struct remote_store *s, const char *name);
bool remote_store_is_writable(const struct remote_store *s);

/* What the operator needs to know. The texts are valid until the next loop iteration. */
struct remote_store_health {
    const char *damage;  /* Names an object that is corrupt or missing, or is NULL. */
    const char *failure; /* Why reads or writes have been failing for any other reason, or NULL. */
};
struct remote_store_health remote_store_health(const struct remote_store *s);
typedef void (*remote_damage_cb)(void *data, const char *name, const struct remote_part *part,
                                 const struct error *error);
/* Makes each read that finds a part corrupt or missing call `cb`. NULL ends that. */
void remote_store_watch(struct remote_store *s, remote_damage_cb cb, void *data);
/* Ends the reports of damage in the group's records below `offset`, which this node no longer serves. */
void remote_store_forget(struct remote_store *s, uint64_t raft_group_id, int64_t offset);

/* ---- writing ---- */

struct remote_put {
    void *data;
    struct error error;
    struct remote_put_operation *operation; /* private */
};
/* Stores the object in the node's bucket, reads it back, compares it, and checks the anchor. Takes over the
 * reference. A failed attempt may leave an object, which the sweep deletes. */
void remote_put(struct remote_store *s, struct remote_put *req, uint64_t raft_group_id,
                struct remote_object object, struct slice content,
                void (*cb)(struct remote_put *req, int status));
void remote_put_named(struct remote_store *s, struct remote_put *req, const char *name, struct slice content,
                      void (*cb)(struct remote_put *req, int status)); /* Works likewise, for a spare. */
void remote_put_stop(struct remote_put *req);                          /* Has no effect on an idle request. */

#endif
