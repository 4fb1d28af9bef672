/* The authorizer lets every user read an inbox that it can name. This file restricts that right to the first
 * user who subscribes, because every responder learns the name. */
#include "node/frontend/nats/subjects/subscriber_access.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include <stdio.h>

/* This is not the name of an inbox, so only a rule can allow it. */
#define ALL_INBOXES INBOX_PREFIX ">"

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

/* Writes the text before the pattern's first wildcard. Returns false if it has none. */
static bool prefix_of(const char *pattern, char prefix[SUBJECT_MAX])
{
    for (const char *rest = pattern; rest != NULL;) {
        struct subject_token token = subject_token_next(&rest);
        if (token.wildcard != 0) {
            snprintf(prefix, SUBJECT_MAX, "%.*s", (int)(token.text - pattern), pattern);
            return true;
        }
    }
    return false;
}

/* Returns true if the pattern has a wildcard, and the session may read a subject that begins like it. */
static bool is_partly_readable(const struct session *session, const char *pattern)
{
    char prefix[SUBJECT_MAX];
    return prefix_of(pattern, prefix) && authorize_permits_some_subject(session, ACL_READ, prefix);
}

struct prefix_check {
    const struct session *session;
    enum acl_operation operation;
    char prefix[SUBJECT_MAX];
    int status;
};

static void check_denied_name(void *data, const struct acl *rule)
{
    struct prefix_check *check = data;
    if (check->status == 0 && rule->resource == ACL_SUBJECT && rule->permission == ACL_DENY &&
        strncmp(rule->name, check->prefix, strlen(check->prefix)) == 0)
        check->status = authorize(check->session, check->operation, ACL_SUBJECT, rule->name);
}

int subject_authorize_all(const struct session *session, enum acl_operation operation, const char *pattern)
{
    struct prefix_check check = {.session = session, .operation = operation};
    check.status = authorize(session, operation, ACL_SUBJECT, pattern);
    if (check.status == 0 && subject_patterns_overlap(pattern, ALL_INBOXES))
        check.status = authorize(session, operation, ACL_SUBJECT, ALL_INBOXES);
    if (check.status != 0 || !prefix_of(pattern, check.prefix))
        return check.status;
    /* A rule must allow the entire prefix, and no rule may deny this session a name below it. */
    check.status = authorize(session, operation, ACL_SUBJECT, check.prefix);
    acl_table_each(metadata_acls(view_metadata(session->service)), NULL, check_denied_name, &check);
    return check.status;
}

int subject_authorize_subscribe(const struct session *session, const struct interest_set *interests,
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

bool subject_queue_is_readable(const struct service *s, const struct interest_key *key, const char *queue)
{
    return key->user[0] == '\0' ||
           authorize_permits_user(s, key->user, key->host, ACL_READ, ACL_QUEUE, queue);
}

int subject_authorize_publish(const struct session *session, const char *subject, const char *reply)
{
    int rv = subject != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, subject) : 0;
    return rv == 0 && reply != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, reply) : rv;
}
