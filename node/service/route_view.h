/* Describes the routes: the definitions that pass messages on to a queue, an exchange, a subject or a URL.
 * The module has no state. It reads the definitions, and asks forwarding.h, which makes the decision for
 * each message, whether a route is stopped.
 *
 * A `struct route_view` and its strings are valid during the callback. Only route_view_show checks rights. */
#ifndef SERVICE_ROUTE_VIEW_H
#define SERVICE_ROUTE_VIEW_H

#include "node/cluster/metadata/queues/definition_walk.h"
#include "node/service/forwarding.h"

/* X(NAME, "name") */
#define ROUTE_TYPE_TABLE(X)                                                                                  \
    X(GROUP, "group")                                                                                        \
    X(QUEUE, "queue")                                                                                        \
    X(STREAM, "stream")                                                                                      \
    X(WEBHOOK, "webhook")                                                                                    \
    X(PUSH, "push")                                                                                          \
    X(DEAD_LETTERS, "dead_letters")                                                                          \
    X(REDRIVE, "redrive")                                                                                    \
    X(BINDING, "binding")                                                                                    \
    X(ALTERNATE, "alternate")                                                                                \
    X(SUBSCRIPTION, "subscription")                                                                          \
    X(REPUBLISH, "republish")                                                                                \
    X(CAPTURE, "capture")

enum route_type {
#define X(name, text) ROUTE_TYPE_##name,
    ROUTE_TYPE_TABLE(X)
#undef X
};

enum route_end_kind { END_TOPIC, END_GROUP, END_QUEUE, END_EXCHANGE, END_SUBJECT, END_URL };

struct route_end {
    enum route_end_kind kind;
    const char *name; /* A URL has only its scheme, host and port, because the rest may be a secret. */
};

enum route_state {
    ROUTE_RUNNING,
    ROUTE_PAUSED,     /* Its users have chosen that. */
    ROUTE_RESTRICTED, /* Its owner may not receive the messages, but other users may. */
    ROUTE_STOPPED,
};

struct route_view {
    enum route_type type;
    struct route_end from, to;
    const char *vhost;    /* NULL unless an end is a queue or an exchange. */
    const char *filter;   /* A selector or a routing key, or NULL. */
    const char *protocol; /* The manager of the queue, or NULL. */
    const char *owner;    /* NULL if it is unknown. */
    enum route_state state;
    const char *reason; /* A static text that explains the state, or NULL for a running route. */
};
typedef void (*route_visitor)(void *data, const struct route_view *route);

const char *route_type_name(enum route_type type);
const char *route_end_kind_name(enum route_end_kind kind);
const char *route_state_name(enum route_state state);
enum { ROUTE_NAME_SIZE = 256 };
/* Writes and returns a text such as "webhook of queue mail", which long names may not fit. */
const char *route_view_name(const struct route_view *route, char name[ROUTE_NAME_SIZE]);

/* Returns false if the session may not describe both ends. Otherwise copies the route to `shown`, without the
 * owner if that is hidden from the session. */
bool route_view_show(const struct session *session, const struct route_view *route, struct route_view *shown);

/* Visits every route on which records of the topic can travel, directly or after other routes, nearest
 * first. It does not evaluate filters, and omits the consumer groups. Returns false if they are too many. */
bool route_view_each_from_topic(struct service *s, const struct topic_meta *topic, route_visitor each,
                                void *data);
/* Returns the route from a topic to a group. `owner` is a user, the account of a scope, or NULL. */
struct route_view route_view_of_group(struct service *s, const char *topic, const char *group,
                                      const char *owner);
/* Visits the routes that stop with the deletion of the user whose record has this `created`. */
void route_view_each_of_account(struct service *s, const char *user, uint64_t created, route_visitor each,
                                void *data);
/* Does the same for the present user of this name, if there is one. */
void route_view_each_of_user(struct service *s, const char *user, route_visitor each, void *data);

/* A zeroed struct starts a scan of all routes except those to groups. */
struct route_scan {
    struct definition_cursor cursor;
};
enum { ROUTE_SCAN_STEP_COST = 1000 * 1000 }; /* As in env/pace.h. */
/* Visits the next few routes. Returns false once it has visited all. */
bool route_scan_step(struct service *s, struct route_scan *scan, route_visitor each, void *data);

#endif
