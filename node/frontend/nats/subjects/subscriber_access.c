/* The authorizer lets every user read an inbox that it can name. This file restricts that right to the first
 * user who subscribes, because every responder learns the name. */
#include "node/frontend/nats/subjects/subscriber_access.h"
#include "node/service/queue_access.h"
#include "node/session/authorize.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include <stdio.h>

enum { INBOX_TOKENS = 2 };

static bool is_foreign_inbox(const struct session *session, const struct interest_set *interests,
                             const char *pattern)
{
    struct subject_trie_entry *entry =
        authorize_is_inbox(pattern) ? subject_trie_find_below(interests->trie, pattern, INBOX_TOKENS) : NULL;
    if (entry == NULL)
        return inbox_is_reserved_for_others(interests->reservations, pattern, session->user);
    const char *owner = container_of(entry, struct interest, entry)->key.user;
    return owner[0] != '\0' && strcmp(owner, session->user) != 0;
}

int subject_authorize_subscribe(const struct session *session, const struct interest_set *interests,
                                const char *pattern)
{
    if (is_foreign_inbox(session, interests, pattern))
        return authorize(session, ACL_READ, ACL_SUBJECT, ALL_INBOXES);
    if (!authorize_permits(session, ACL_READ, ACL_SUBJECT, pattern) &&
        subject_is_partly_readable(session, pattern))
        return 0;
    return authorize(session, ACL_READ, ACL_SUBJECT, pattern);
}

static bool may_read(const struct service *s, const struct interest_key *key, const char *name)
{
    return key->user[0] == '\0' || authorize_permits_user(&s->sessions, key->user, key->roles, key->host,
                                                          ACL_READ, ACL_SUBJECT, name);
}

bool subject_is_readable(const struct service *s, const struct interest_key *key, const char *subject)
{
    bool is_unnamed_inbox = authorize_is_inbox(subject) && !authorize_is_inbox(key->pattern);
    return may_read(s, key, subject) && (!is_unnamed_inbox || may_read(s, key, ALL_INBOXES));
}

bool subject_queue_is_readable(struct service *s, const struct interest_key *key, const char *queue)
{
    struct session reader;
    char peer[SESSION_PEER_SIZE];
    if (key->user[0] == '\0')
        return true;
    snprintf(peer, sizeof peer, "%.60s:0", key->host);
    session_init_delegated(&reader, &s->sessions, key->user, key->roles, peer);
    return permits_in_vhost(&reader, ACL_READ, ACL_QUEUE, VHOST_DEFAULT, queue);
}
