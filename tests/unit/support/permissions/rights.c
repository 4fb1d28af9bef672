/* Builds the rules with which the tests of permissions run; see rights.h. */
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/permissions/rights.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { RULES_MAX = 96 };

struct acl rule_for(const struct resource_names *names, struct right right)
{
    if (right.resource == ACL_QUEUE && names->share_queue[0] != '\0')
        return alice_may(right.operation, ACL_QUEUE, names->share_queue);
    const char *name = right.resource == ACL_CLUSTER ? ACL_CLUSTER_NAME
                       : right.resource == ACL_GROUP ? names->group
                                                     : names->topic;
    return alice_may(right.operation, right.resource, name);
}

static bool implies(struct right granted, struct right needed)
{
    enum acl_operation op = granted.operation;
    if (granted.resource != needed.resource)
        return false;
    if (needed.operation == ACL_OPERATE && op == ACL_ALTER)
        return true;
    if (needed.operation == ACL_MONITOR &&
        (op == ACL_OPERATE || implies(granted, (struct right)CLUSTER(DESCRIBE))))
        return true;
    if (needed.operation == ACL_DESCRIBE &&
        (op == ACL_READ || op == ACL_WRITE || op == ACL_DELETE || op == ACL_ALTER))
        return true;
    return op == needed.operation || (needed.operation == ACL_DESCRIBE_CONFIGS && op == ACL_ALTER_CONFIGS);
}

void grant_all_but(struct access_node *node, const struct resource_names *names, struct right missing,
                   struct right alternative)
{
    static const enum acl_resource resources[] = {ACL_TOPIC, ACL_GROUP,    ACL_CLUSTER, ACL_TRANSACTIONAL_ID,
                                                  ACL_QUEUE, ACL_EXCHANGE, ACL_SUBJECT, ACL_SCHEMA};
    struct acl rules[RULES_MAX];
    size_t count = 0;
    for (size_t i = 0; i < COUNT(resources); i++)
        for (struct right r = {ACL_READ, resources[i]};
             r.operation <= (r.resource == ACL_CLUSTER ? ACL_OPERATE : ACL_IDEMPOTENT_WRITE); r.operation++)
            if (!implies(r, missing) && !implies(r, alternative))
                rules[count++] = rule_for(names, r);
    rules[count] = rule_for(names, missing);
    rules[count++].principal = "User:bob";
    if (missing.resource != ACL_CLUSTER)
        rules[count++] = alice_may(missing.operation, missing.resource, "other");
    access_node_add_rules(node, rules, count);
}

void check_is_documented(const char *name)
{
    static char page[64 * 1024];
    char quoted[64];
    if (page[0] == '\0') {
        FILE *file = fopen(PERMISSIONS_PAGE, "r");
        assert_non_null(file);
        assert_true(fread(page, 1, sizeof(page) - 1, file) > 0);
        fclose(file);
    }
    snprintf(quoted, sizeof(quoted), "`%s`", name);
    if (strcasestr(page, quoted) == NULL)
        fail_msg("docs/reference/permissions.md does not list %s", quoted);
}

static void adjust(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    config->auto_create_topics = true;
    config->group_initial_delay_ms = 0;
}

int rights_set_up(void **state)
{
    static struct access_node node;
    access_node_open(*state = &node, unit_seed(), adjust);
    return 0;
}

int rights_tear_down(void **state)
{
    access_node_close(*state);
    return 0;
}
