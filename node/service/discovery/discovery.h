/* Delays responses that direct a client to a node, until the metadata or the leaders are known.
 *
 * A client treats such a response as a fact and backs off if it is unusable, so a short wait on the node is
 * cheaper than a retry. After the callback, the frontend builds its response from the metadata view.
 *
 * The caller owns the `struct discovery`, and keeps it, the session and the arguments valid until the
 * callback. The callback runs exactly once and never from inside the submitting call, unless discovery_stop
 * comes first. */
#ifndef SERVICE_DISCOVERY_DISCOVERY_H
#define SERVICE_DISCOVERY_DISCOVERY_H

#include "node/service/discovery/auto_create.h"
#include "node/service/discovery/leader_wait.h"

/* A request that names more topics or groups than this does not wait for elections. */
enum { DISCOVERY_NAMES_MAX = 100 };

struct topic_ref {
    const uint8_t *id; /* Topic id, or NULL to look up the topic by name. */
    const char *name;  /* NULL if the client sent an invalid name. */
};

struct discovery;
typedef void (*discovery_cb)(struct discovery *d);

struct discovery {
    void *data;

    /* Private. */
    struct service *service;
    const struct session *session;
    discovery_cb cb;
    bool awaits_leaders;
    struct leader_wait wait;
    const struct topic_ref *topics;
    const char *const *names; /* Groups or transactional ids. */
    size_t count;
    const struct auto_create_req *creation;
    struct env_timer timer;
    uint64_t deadline_ns;
};

/* Waits up to 3 s for view_is_loaded, which the callback must check. */
void discovery_await_metadata(const struct session *session, struct discovery *d, discovery_cb cb);
/* Waits until all partitions of the topics have live leaders (see leader_wait.h). Also waits until the topics
 * that `creation` found at the controller appear in the local metadata. `creation` must have completed. */
void discovery_await_leaders(const struct session *session, struct discovery *d,
                             const struct topic_ref *topics, size_t count,
                             const struct auto_create_req *creation, discovery_cb cb);
/* Waits, as leader_wait.h describes, until the consumer groups have live coordinators. Ignores names that are
 * NULL. */
void discovery_await_coordinators(const struct session *session, struct discovery *d,
                                  const char *const *groups, size_t count, discovery_cb cb);
/* Works like discovery_await_coordinators for transactional ids. If __transaction_state does not exist, it
 * first has the topic created and waits up to 3 s for that. */
void discovery_await_transaction_coordinators(const struct session *session, struct discovery *d,
                                              const char *const *transactional_ids, size_t count,
                                              discovery_cb cb);
/* Stops a wait whose callback has not run. The callback will not run. */
void discovery_stop(struct discovery *d);

#endif
