/* Reports changes of topics as soon as this node has applied them, for clients that do not poll the metadata.
 * Callbacks never run from inside a call to this module, and may end any watch. */
#ifndef SERVICE_DISCOVERY_TOPIC_WATCH_H
#define SERVICE_DISCOVERY_TOPIC_WATCH_H

#include "node/service/service.h"
#include "proto/error.h"

/* The node calls this after each change of the metadata. */
void topic_watches_review(struct service *s);

/* ---- one topic ---- */

/* All fields are private. A zeroed struct is stopped. */
struct topic_watch {
    struct service *service;
    struct list node;
    struct env_task task;
    uint64_t key;
    uint32_t partitions;
    void (*cb)(struct topic_watch *w);
};

/* Calls back when the topic has more than `partitions`, and may do so again until the watch is stopped. It
 * ignores a topic that is missing or created again. The caller must have checked the rights. */
void topic_watch_growth(struct service *s, struct topic_watch *w, const char *topic, uint32_t partitions,
                        void (*cb)(struct topic_watch *w));
void topic_watch_stop(struct topic_watch *w);

/* ---- the topics that match a pattern, and that the session may describe ---- */

struct pattern_watch;

struct pattern_watch_owner {
    void *data;
    /* Returns the text that the pattern must match, or NULL to omit the topic. It must have no effects. */
    const char *(*translate)(void *data, const char *topic);
    /* Reports that the first list is complete, and later that it may have changed. */
    void (*changed)(void *data);
    /* Reports that the names exceed the user's share of client state, or that the pattern is too complex for
     * one of them. The owner must close the watch. */
    void (*failed)(void *data, const char *message);
};

/* The pattern has RE2's syntax, and the session must outlive the watch. Returns 0, or ERR_INVALID_ARGUMENT or
 * ERR_OVERLOADED. */
int pattern_watch_open(const struct session *session, const char *pattern, struct pattern_watch_owner owner,
                       struct pattern_watch **watch, struct error *error);
void pattern_watch_close(struct pattern_watch *w);
/* Calls `each` for the topics whose number of partitions has changed since the last call. A topic that is not
 * in the list has 0, and one that was created again is reported twice. */
void pattern_watch_read(struct pattern_watch *w,
                        void (*each)(void *data, const char *topic, uint32_t before, uint32_t after),
                        void *data);
/* Repeats `changed` for an owner that has not read the changes. */
void pattern_watch_resume(struct pattern_watch *w);

#endif
