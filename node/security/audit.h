/* The audit log: one JSON object per line for each login, denial and change
 * (docs/reference/authentication.md).
 *
 * Events are encoded on the event loop into a buffer of limited size, and a worker thread appends them to the
 * file. An event never blocks a request: if the buffer is full, the event is dropped and counted, and a later
 * line reports the gap. Events that clients can cause without any right may use only part of the buffer, so
 * they cannot displace the record of a change. All functions run on the event loop. */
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
    const char *user;
    const char *roles;         /* The user's roles, separated by commas. */
    const char *deciding_role; /* The role whose rule has allowed or denied an access. */
    const char *address;  /* The client's host:port. */
    const char *frontend; /* "native", "kafka" or "http". */
    const char *listener;
    const char *client_id;
    const char *operation; /* A login method, an ACL operation, or a change such as "create-acl". */
    const char *resource;  /* The type of the resource, such as "topic" or "user". */
    const char *name;      /* The name of the resource. */
    bool allowed;          /* For a login or a change: whether it succeeded. */
    const char *detail;    /* The reason for a failure, or the content of a change. */
};

struct audit;

/* The file of a host, to which all its cores append in batches. It has its own lock, which only workers take.
 * `config` is that of core 0. */
struct audit_file *audit_file_create(const struct node_config *config);
void audit_file_destroy(struct audit_file *file);

/* Opens the file that `config` names. Sets `*audit` to NULL if the node keeps no audit log. Returns 0, or an
 * error and a message. */
int audit_open(struct env *env, struct logger *logger, struct metrics *metrics,
               const struct node_config *config, struct audit **audit, struct error *error);
/* Records an event. Returns false if the event was dropped, or if `audit` is NULL. */
bool audit_record(struct audit *audit, const struct audit_event *event);
/* Writes the remaining events, frees `audit` and calls `closed`, possibly before it returns. Accepts NULL. */
void audit_close(struct audit *audit, void (*closed)(void *data), void *data);

#endif
