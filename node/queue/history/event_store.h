/* Keeps the message events that this core's replicas have applied, in the files <data>/history/. They outlast
 * their messages and the trimming of the log, up to an age and a total size.
 *
 * Each user whose queues have events has its own files. At the size limit, the user with the most loses its
 * oldest file, so no user can displace one that has less. The files are never synced: a crash may lose the
 * latest events, which the other replicas have too. A restart can store some twice.
 *
 * All functions run on the event loop, and one worker job at a time does the I/O. */
#ifndef QUEUE_HISTORY_EVENT_STORE_H
#define QUEUE_HISTORY_EVENT_STORE_H

#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/queue/history/event.h"

struct disk_reserve;
struct event_search;
struct event_store;

struct event_store_options {
    struct env *env;
    struct metrics *metrics;
    struct disk_reserve *reserve; /* May be NULL. */
    const char *data_dir;
    uint64_t limit_bytes; /* 0 keeps nothing. */
    int64_t retention_ms;
    int64_t (*time_ms)(void *data); /* Returns the cluster's time, or 0 while that is unknown. */
    void *data;
};

/* Lists the existing files, blocking. */
struct event_store *event_store_open(const struct event_store_options *options);
/* Writes the buffered events and frees the store. All searches must have ended or been stopped. `closed` may
 * run before this returns. */
void event_store_close(struct event_store *s, void (*closed)(void *data), void *data);

/* Copies the event, or drops and counts it if the disk is full or too slow. `owner` is a user_tag. */
void event_store_add(struct event_store *s, uint64_t owner, const struct stored_event *event);

struct event_key {
    uint64_t log_id;
    int64_t offset;
};

struct event_query {
    /* Selects the events of these messages. Without keys, it selects the MESSAGE_IDENTIFIED of `id_hash`. */
    const struct event_key *keys;
    size_t key_count;
    uint64_t id_hash;
    /* Receives events in no particular order. It must not stop the search, but returns false to end it. */
    bool (*found)(void *data, const struct stored_event *stored);
    void (*done)(void *data); /* The search is already freed. */
    void *data;
};

/* Searches the events that were added before this call. It copies the query. Returns NULL if there are none,
 * and then calls nothing. No callback runs from inside this call. */
struct event_search *event_search_start(struct event_store *s, const struct event_query *query);
void event_search_stop(struct event_search *search); /* Prevents further callbacks. */

#endif
