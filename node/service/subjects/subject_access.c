/* The authorizer lets every user read an inbox that it can name. This file restricts that right to the first
 * user who subscribes, because every responder learns the name. */
#include "node/service/subjects/subject_access.h"
#include "node/base/memory.h"
#include "node/service/access/authorize.h"
#include "proto/subject.h"
#include <stdio.h>

/* This is not the name of an inbox, so only a rule can allow it. */
#define ALL_INBOXES INBOX_PREFIX ">"

enum { INBOX_TOKENS = 2 };

static bool is_foreign_inbox(const struct session *session, const struct subject_trie *interests,
                             const char *pattern)
{
    struct subject_trie_entry *entry =
        authorize_is_inbox(pattern) ? subject_trie_find_below(interests, pattern, INBOX_TOKENS) : NULL;
    const char *owner = entry != NULL ? container_of(entry, struct interest, entry)->key.user : "";
    return owner[0] != '\0' && strcmp(owner, session->user) != 0;
}

/* Returns true if the pattern has a wildcard, and the session may read a subject that begins like it. */
static bool is_partly_readable(const struct session *session, const char *pattern)
{
    for (const char *rest = pattern; rest != NULL;) {
        struct subject_token token = subject_token_next(&rest);
        if (token.wildcard != 0) {
            char prefix[SUBJECT_MAX];
            snprintf(prefix, sizeof prefix, "%.*s", (int)(token.text - pattern), pattern);
            return authorize_permits_some_subject(session, ACL_READ, prefix);
        }
    }
    return false;
}

int subject_authorize_subscribe(const struct session *session, const struct subject_trie *interests,
                                const char *pattern)
{
    if (is_foreign_inbox(session, interests, pattern))
        return authorize(session, ACL_READ, ACL_SUBJECT, ALL_INBOXES);
    if (!authorize_permits(session, ACL_READ, ACL_SUBJECT, pattern) && is_partly_readable(session, pattern))
        return 0;
    return authorize(session, ACL_READ, ACL_SUBJECT, pattern);
}

static bool may_read(const struct service *s, const struct interest_key *key, const char *name)
{
    return key->user[0] == '\0' ||
           authorize_permits_user(s, key->user, key->host, ACL_READ, ACL_SUBJECT, name);
}

bool subject_is_readable(const struct service *s, const struct interest_key *key, const char *subject)
{
    bool is_unnamed_inbox = authorize_is_inbox(subject) && !authorize_is_inbox(key->pattern);
    return may_read(s, key, subject) && (!is_unnamed_inbox || may_read(s, key, ALL_INBOXES));
}

int subject_authorize_publish(const struct session *session, const char *subject, const char *reply)
{
    int rv = subject != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, subject) : 0;
    return rv == 0 && reply != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, reply) : rv;
}
