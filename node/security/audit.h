/* The audit log: one JSON object for each login, denial and change (docs/reference/audit-log.md).
 *
 *                                        +--> queue --> audit_file.h
 *    audit_record --> rate --> daily ----+--> queue --> audit_syslog.h
 *                     shares   shares    +--> queue --> service/audit_topic.h
 *
 * An event never delays a request. Each stage divides its capacity among the clients (audit_shares.h). An
 * event beyond its client's share of the rate or of a queue is dropped, and a later event reports their
 * number for that client. An event beyond the daily share goes to the destination's overflow log, so that a
 * busy client does not push the history of the others out of the main log.
 *
 * Each core has its own audit log. All functions run on the event loop. */
#ifndef SECURITY_AUDIT_H
#define SECURITY_AUDIT_H

#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/env/env.h"

enum audit_kind {
    AUDIT_LOGIN,  /* A login, a re-authentication, or the end of a session by expiry or revocation. */
    AUDIT_ACCESS, /* An authorization decision. */
    AUDIT_CHANGE, /* The outcome of an administrative change. */
};

/* The strings may contain any bytes; they are escaped and truncated. NULL or "" omits the field. They must
 * not contain secrets. */
struct audit_event {
    enum audit_kind kind;
    /* The verified user whose shares the event uses. With NULL, it uses those of the client's host, because
     * `user` can be any name that the client has claimed. */
    const char *charged_user;
    const char *user;
    const char *roles;         /* The user's roles, separated by commas. */
    const char *deciding_role; /* The role whose rule has allowed or denied an access. */
    const char *address;       /* The client's host:port. */
    const char *frontend;      /* "native", "kafka" or "http". */
    const char *listener;
    const char *client_id;
    const char *operation; /* A login method, an ACL operation, or a change such as "create-acl". */
    const char *resource;  /* The type of the resource, such as "topic" or "user". */
    const char *name;      /* The name of the resource. */
    bool allowed;          /* For a login or a change: whether it succeeded. */
    const char *detail;    /* The reason for a failure, or the content of a change. */
};

struct audit;

/* Opens the destinations that `config` names, and reads the events that the last stop has left. Sets `*audit`
 * to NULL if the node keeps no audit log. Returns 0, or an error and a message. `config` must outlive it. */
int audit_open(struct env *env, struct logger *logger, struct metrics *metrics,
               const struct node_config *config, struct audit **audit, struct error *error);
/* Records an event. Returns false if no destination will get it, or if `audit` is NULL. */
bool audit_record(struct audit *audit, const struct audit_event *event);
/* Returns the queue of a destination (audit_queue.h), or NULL if it is not selected or `audit` is NULL. */
struct audit_queue *audit_queue_of(struct audit *audit, enum audit_destination destination);
/* Writes the remaining events, and saves for the next start those that a destination does not take. Then
 * frees `audit` and calls `closed`, possibly before it returns. Accepts NULL. */
void audit_close(struct audit *audit, void (*closed)(void *data), void *data);

#endif
