/* The rights of subscribers (docs/reference/permissions.md). Internal to node/frontend/nats/subjects/. */
#ifndef FRONTEND_NATS_SUBJECTS_SUBSCRIBER_ACCESS_H
#define FRONTEND_NATS_SUBJECTS_SUBSCRIBER_ACCESS_H

#include "node/frontend/nats/subjects/interest.h"
#include "node/session/authorize.h"

/* Returns 0 or ERR_SUBJECT_DENIED. `interests` shows which users own which inboxes. */
int subject_authorize_subscribe(const struct session *session, const struct interest_set *interests,
                                const char *pattern);
/* Returns true if the interest's reader may now receive `subject`, which matches its pattern. */
bool subject_is_readable(const struct service *s, const struct interest_key *key, const char *subject);
/* Returns true if the interest's reader may now read the queue, which is named as in ACLs. */
bool subject_queue_is_readable(struct service *s, const struct interest_key *key, const char *queue);

#endif
