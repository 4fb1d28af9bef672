/* The output that the commands for users, ACLs and quotas share. */
#ifndef CLI_ACCESS_REPORT_H
#define CLI_ACCESS_REPORT_H

#include "client/cli/util/connect.h"

/* The rules from several results of the library, sorted and without duplicates. Starts zeroed. */
struct rule_set {
    const struct flotilla_acl **rules;
    size_t count;
    size_t omitted; /* Sum of the results' fields of that name. */
    const struct flotilla_acls **results;
    size_t result_count;
};
/* Adds rules that outlive the set. */
void rule_set_add(struct rule_set *set, const struct flotilla_acl *const *rules, size_t count);
/* Adds the rules of a result, and takes ownership of it. NULL is ignored. */
void rule_set_take(struct rule_set *set, const struct flotilla_acls *result);
void rule_set_close(struct rule_set *set);

/* Prints a table with one row for the rules that differ only in their operation. */
void report_rules(const struct rule_set *set);
json_t *report_rules_json(const struct rule_set *set);

/* These two functions report the quotas that name `user`, or all quotas if it is NULL. report_quotas prints
 * nothing and returns false if there are none. */
bool report_quotas(const struct flotilla_quotas *list, const char *user);
json_t *report_quotas_json(const struct flotilla_quotas *list, const char *user);

/* Takes the result of a library call that changes something, and returns it. After success, warns about the
 * nodes that have not confirmed the change. */
int report_change(const struct cli_session *s, int rc);
/* Warns if the cluster has no user of this name with a password, because the name may be mistyped. */
void report_unknown_user(const struct cli_session *s, const char *user);

#endif
