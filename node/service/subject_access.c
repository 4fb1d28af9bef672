#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/service/metadata_view.h"
#include "node/service/subject_access.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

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

bool subject_is_partly_readable(const struct session *session, const char *pattern)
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

int subject_authorize_publish(const struct session *session, const char *subject, const char *reply)
{
    int rv = subject != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, subject) : 0;
    return rv == 0 && reply != NULL ? authorize(session, ACL_WRITE, ACL_SUBJECT, reply) : rv;
}

int captures_authorize(const struct session *session, const char *setting, struct error *error)
{
    struct subject_list list;
    subject_list_parse(&list, setting); /* The controller rejects an invalid setting. */
    for (size_t i = 0; i < list.count; i++) {
        int denial = subject_authorize_all(session, ACL_READ, list.patterns[i]);
        if (denial != 0)
            return error_set(error, denial, "user %.100s lacks the right to read all subjects of %.100s",
                             session->user, list.patterns[i]);
    }
    return 0;
}

int captures_authorize_republish(const struct session *session, const char *topic, const char *setting,
                                 struct error *error)
{
    char pattern[SUBJECT_MAX + 1];
    if (!republish_pattern(setting, pattern))
        return error_set(error, ERR_INVALID_CONFIG, "the destination of republish is invalid");

    int denial = authorize(session, ACL_READ, ACL_TOPIC, topic);
    if (denial == 0)
        denial = subject_authorize_all(session, ACL_WRITE, pattern);
    if (denial != 0)
        (void)error_set(error, denial,
                        "user %.64s needs the rights to read the topic and to write all subjects of %.100s",
                        session->user, pattern);
    return denial;
}
