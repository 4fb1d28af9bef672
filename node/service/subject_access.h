/* The rights on subjects, which are the same in every protocol (docs/reference/permissions.md). */
#ifndef SERVICE_SUBJECT_ACCESS_H
#define SERVICE_SUBJECT_ACCESS_H

#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/session/authorize.h"
#include "proto/subject.h"

/* This is not the name of an inbox, so only a rule can allow it. */
#define ALL_INBOXES INBOX_PREFIX ">"

/* Returns 0 or ERR_SUBJECT_DENIED. The session must also be allowed to publish to `reply`, because the
 * responder does so on its behalf. Either may be NULL. */
int subject_authorize_publish(const struct session *session, const char *subject, const char *reply);
/* Returns 0 if the session has the right on every subject that matches the pattern, or ERR_SUBJECT_DENIED. */
int subject_authorize_all(const struct session *session, enum acl_operation operation, const char *pattern);
/* Returns true if the pattern has a wildcard, and the session may read a subject that begins like it. */
bool subject_is_partly_readable(const struct session *session, const char *pattern);

/* Returns 0 if the session may read every subject that this value of TOPIC_SUBJECTS captures, and otherwise
 * ERR_SUBJECT_DENIED with a message. */
int captures_authorize(const struct session *session, const char *setting, struct error *error);
/* Checks a value of TOPIC_REPUBLISH, which needs the rights to read the topic and to write every
 * destination. */
int captures_authorize_republish(const struct session *session, const char *topic, const char *setting,
                                 struct error *error);

#endif
