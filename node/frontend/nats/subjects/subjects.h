/* Subjects: publish and subscribe across the cluster, at most once and without the log, as in core NATS.
 *
 * A subject consists of tokens that dots separate. In a pattern, the token `*` matches one token, and a final
 * `>` matches one or more. Each node tells the others its patterns, and sends a message only to the nodes
 * that want it. A subscriber gets the messages of one publisher in order. A subscription reaches another node
 * before any message that its own node publishes later, so a reply always finds the inbox of its request.
 *
 * A node returns a message for a queue group whose last member there has left, and the publisher's node
 * selects another. Only such a message can arrive after later ones. */
#ifndef FRONTEND_NATS_SUBJECTS_SUBJECTS_H
#define FRONTEND_NATS_SUBJECTS_SUBJECTS_H

#include "node/service/service.h"
#include "node/service/subject_access.h"
#include "proto/subject.h"

enum { SUBJECT_MESSAGE_MAX_BYTES = 1024 * 1024 };

/* No function keeps these pointers. */
struct subject_message {
    const char *subject;
    const char *reply;         /* NULL if no reply is expected. */
    const unsigned char *data; /* The encoded headers, which this module does not read, and then the body. */
    size_t headers_size;
    size_t size; /* Includes the headers. */
};

/* The node opens the module before its first loop iteration, and closes it before the RPC layer. Every
 * subscription and wait must have ended by then. Afterwards, no subject has subscribers. */
void subjects_open(struct service *s);
void subjects_close(struct service *s);

struct subject_subscription;

struct subject_subscription_options {
    const char *pattern; /* Copied, like `group`. */
    /* If not NULL, one subscription of this queue group gets each message, preferably on the publisher's
     * host. */
    const char *group;
    bool skips_own_session; /* Leaves out the messages that the same session publishes. */
    void *data;
    /* May run from inside subject_publish and subject_respond. It may end any subscription, but must not
     * publish or subscribe. */
    void (*deliver)(void *data, const struct subject_message *message);
    /* Returns true while the messages of push consumers must wait (push_interests.h). The subscription then
     * counts as full until subject_resume. May be NULL. */
    bool (*is_full)(void *data);
    /* Returns true while the publishers on this host should slow down for the subscriber. May be NULL. */
    bool (*is_lagging)(void *data);
    /* Reports the deletion of a push consumer that has delivered to the subscription (push_interests.h). It
     * must not end a subscription. May be NULL. */
    void (*consumer_deleted)(void *data);
};

/* Returns 0, ERR_INVALID_ARGUMENT, ERR_SUBJECT_DENIED, ERR_OVERLOADED at the limit on subscriptions, or
 * ERR_TOO_LARGE at the user's limit in overlaps.h. The session must remain valid until subject_unsubscribe.
 * It gets only messages that it may read at the time. */
int subject_subscribe(const struct session *session, const struct subject_subscription_options *options,
                      struct subject_subscription **subscription);
void subject_unsubscribe(struct subject_subscription *subscription);
/* Starts to end a subscription. It then gets only the messages that other nodes sent before they knew, which
 * have all arrived at the end of a subject_wait_for_interest. Returns false, and changes nothing, if too many
 * are ending. subject_unsubscribe must follow in either case. */
bool subject_withdraw(struct subject_subscription *subscription);
/* Reports that the session's subscriptions are no longer full. */
void subject_resume(const struct session *session);

/* Checks the rights, charges the quota, and sends. Returns 0, ERR_NO_ROUTE if no subscription is known,
 * ERR_INVALID_ARGUMENT or ERR_SUBJECT_DENIED. */
int subject_publish(const struct session *session, const struct subject_message *message);
/* Returns true if a message since the last call went to a lagging subscriber on any core of this host. */
bool subject_take_lag(struct service *s);
/* Sends the node's own message to the subscribers of `inbox`, who see it under its own subject. Returns false
 * if none is known. */
bool subject_respond(struct service *s, const char *inbox, const struct subject_message *message);
/* Sends a client's request, which the node executes itself, to the subscribers of `address` too. They need
 * the right to read it, but the client needs none to write it. */
void subject_show(const struct session *session, const char *address, const struct subject_message *request);
bool subject_has_subscribers(const struct service *s, const char *subject);

/* The caller keeps this in place until the callback or subject_wait_stop. The callback never runs from
 * inside a call to this module. */
struct subject_wait {
    void *data;
    void (*cb)(struct subject_wait *wait);
    struct list node; /* This field and the following ones are private. */
    uint64_t version, deadline_ns;
};
/* These return false, and do not call back, if there is nothing to wait for. Both waits have a time limit.
 * The first ends when the reachable nodes know this node's present subscriptions. The second ends when the
 * links to the other nodes can take more messages; a frontend stops reading from a publisher until then. It
 * waits only if a message since the previous call has met a congested link, so call it right after
 * publishing. */
bool subject_wait_for_interest(struct service *s, struct subject_wait *wait);
bool subject_wait_for_space(struct service *s, struct subject_wait *wait);
/* Has no effect on a wait that is zeroed or has ended. */
void subject_wait_stop(struct subject_wait *wait);

#endif
