/* Checks and evaluates policies directly on their JSON; see access_policy.h. */
#include "node/security/access_policy.h"
#include "schema/json_text.h"
#include <ctype.h>
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { ARN_PARTS = 6, REDRIVE_SOURCES_MAX = 10 };

/* Other protocols have rights and no actions, so a statement can deny only entire rights. */
struct action {
    const char *name;
    enum acl_operation right;
    bool is_implied; /* A statement that denies the right need not name it. */
};

static const struct action queue_actions[] = {
    {"sqs:SendMessage", ACL_WRITE, false},
    {"sqs:SendMessageBatch", ACL_WRITE, true},
    {"sqs:ReceiveMessage", ACL_READ, false},
    {"sqs:DeleteMessage", ACL_READ, false},
    {"sqs:DeleteMessageBatch", ACL_READ, true},
    {"sqs:ChangeMessageVisibility", ACL_READ, true},
    {"sqs:ChangeMessageVisibilityBatch", ACL_READ, true},
    {"sqs:StartMessageMoveTask", ACL_READ, true},
    {"sqs:CancelMessageMoveTask", ACL_READ, true},
    {"sqs:DeleteQueue", ACL_DELETE, false},
    {"sqs:PurgeQueue", ACL_DELETE, false},
    {"sqs:SetQueueAttributes", ACL_ALTER, false},
    {"sqs:AddPermission", ACL_ALTER, false},
    {"sqs:RemovePermission", ACL_ALTER, false},
    {"sqs:TagQueue", ACL_ALTER, false},
    {"sqs:UntagQueue", ACL_ALTER, false},
    {"sqs:GetQueueAttributes", ACL_DESCRIBE, false},
    {"sqs:GetQueueUrl", ACL_DESCRIBE, false},
    {"sqs:ListQueueTags", ACL_DESCRIBE, false},
    {"sqs:ListDeadLetterSourceQueues", ACL_DESCRIBE, false},
    {"sqs:ListMessageMoveTasks", ACL_DESCRIBE, true},
    {0},
};

static const struct action topic_actions[] = {
    {"sns:Publish", ACL_WRITE, false},
    {"sns:Subscribe", ACL_READ, false},
    {"sns:Receive", ACL_READ, true},
    {"sns:DeleteTopic", ACL_DELETE, false},
    {"sns:SetTopicAttributes", ACL_ALTER, false},
    {"sns:AddPermission", ACL_ALTER, false},
    {"sns:RemovePermission", ACL_ALTER, false},
    {"sns:TagResource", ACL_ALTER, true},
    {"sns:UntagResource", ACL_ALTER, true},
    {"sns:GetTopicAttributes", ACL_DESCRIBE, false},
    {"sns:ListSubscriptionsByTopic", ACL_DESCRIBE, false},
    {"sns:ListTagsForResource", ACL_DESCRIBE, true},
    {0},
};

static const struct action *actions_of(const struct access_policy *policy)
{
    return policy->kind == ACCESS_POLICY_QUEUE ? queue_actions : topic_actions;
}

__attribute__((format(printf, 2, 3))) static bool reject(struct error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    error_vset(error, ERR_INVALID_CONFIG, format, arguments);
    va_end(arguments);
    return false;
}

static bool is_listed(const char *const *list, const char *name)
{
    while (*list != NULL && strcasecmp(*list, name) != 0)
        list++;
    return *list != NULL;
}

/* ---- values and patterns. Wherever a list may stand, a single value may too. ---- */

static size_t count_of(json_t *values)
{
    return json_is_array(values) ? json_array_size(values) : values != NULL;
}

static json_t *item_at(json_t *values, size_t index)
{
    return json_is_array(values) ? json_array_get(values, index) : values;
}

static const char *text_at(json_t *values, size_t index)
{
    json_t *item = item_at(values, index);
    return json_is_string(item)  ? json_string_value(item)
           : json_is_true(item)  ? "true"
           : json_is_false(item) ? "false"
                                 : "";
}

static bool has_text(json_t *values, const char *text)
{
    for (size_t i = 0; i < count_of(values); i++)
        if (strcasecmp(text_at(values, i), text) == 0)
            return true;
    return false;
}

/* Matches the wildcards * and ?. Returning only to the last star keeps the time quadratic in the text. */
static bool matches(const char *pattern, size_t size, const char *text, bool ignores_case)
{
    const char *end = pattern + size, *after_star = NULL, *retry = NULL;
    while (*text != '\0') {
        if (pattern < end && *pattern == '*') {
            after_star = ++pattern;
            retry = text;
        } else if (pattern < end &&
                   (*pattern == '?' || *pattern == *text ||
                    (ignores_case && tolower((unsigned char)*pattern) == tolower((unsigned char)*text)))) {
            pattern++;
            text++;
        } else if (after_star != NULL) {
            pattern = after_star;
            text = ++retry;
        } else {
            return false;
        }
    }
    while (pattern < end && *pattern == '*')
        pattern++;
    return pattern == end;
}

/* An ARN has the form arn:PARTITION:SERVICE:REGION:ACCOUNT:NAME, and a star at its end covers missing parts.
 */
static bool arn_matches(const char *arn, const char *service, const char *name)
{
    for (unsigned part = 0; part < ARN_PARTS - 1; part++) {
        size_t size = strcspn(arn, ":");
        if ((part == 0 && !matches(arn, size, "arn", false)) ||
            (part == 2 && !matches(arn, size, service, false)))
            return false;
        if (arn[size] == '\0')
            return size > 0 && arn[size - 1] == '*';
        arn += size + 1;
    }
    return matches(arn, strlen(arn), name, false);
}

static bool has_arn(json_t *arns, const char *service, const char *name)
{
    for (size_t i = 0; i < count_of(arns); i++)
        if (arn_matches(text_at(arns, i), service, name))
            return true;
    return false;
}

/* ---- conditions ---- */

enum condition_key { KEY_SECURE_TRANSPORT, KEY_IS_SERVICE, KEY_SOURCE_ARN, KEY_OTHER };

static enum condition_key key_of(const char *name)
{
    static const char *const names[] = {"aws:SecureTransport", "aws:PrincipalIsAWSService", "aws:SourceArn"};
    enum condition_key key = 0;
    while (key < KEY_OTHER && strcasecmp(names[key], name) != 0)
        key++;
    return key;
}

struct comparison {
    enum { COMPARE_UNKNOWN, COMPARE_BOOL, COMPARE_NULL, COMPARE_ARN } kind;
    bool is_negated;
    bool if_absent; /* The result for a request without the key. */
};

static bool skip(const char **text, const char *prefix)
{
    bool has_prefix = strncmp(*text, prefix, strlen(prefix)) == 0;
    *text += has_prefix ? strlen(prefix) : 0;
    return has_prefix;
}

static struct comparison comparison_of(const char *name)
{
    struct comparison c = {COMPARE_UNKNOWN, false, false};
    bool is_for_all = skip(&name, "ForAllValues:"), is_for_any = skip(&name, "ForAnyValue:");
    if (skip(&name, "Bool")) {
        c.kind = COMPARE_BOOL;
    } else if (skip(&name, "Null")) {
        c.kind = COMPARE_NULL;
    } else if (skip(&name, "Arn") || skip(&name, "String")) {
        c.is_negated = skip(&name, "Not");
        c.kind = skip(&name, "Equals") || skip(&name, "Like") ? COMPARE_ARN : COMPARE_UNKNOWN;
    }
    c.if_absent = skip(&name, "IfExists") || is_for_all || (c.is_negated && !is_for_any);
    c.kind = *name == '\0' ? c.kind : COMPARE_UNKNOWN;
    return c;
}

static bool is_evaluated(struct comparison c, enum condition_key key)
{
    return key == KEY_SOURCE_ARN ? c.kind == COMPARE_ARN || c.kind == COMPARE_NULL
                                 : key != KEY_OTHER && c.kind == COMPARE_BOOL;
}

static bool holds(struct comparison c, enum condition_key key, json_t *values,
                  const struct access_policy_caller *caller)
{
    bool is_topic = caller->source_topic != NULL;
    if (c.kind == COMPARE_BOOL)
        return has_text(values, (key == KEY_IS_SERVICE ? is_topic : caller->is_encrypted) ? "true" : "false");
    if (c.kind == COMPARE_NULL)
        return has_text(values, is_topic ? "false" : "true");
    return is_topic ? has_arn(values, "sns", caller->source_topic) != c.is_negated : c.if_absent;
}

/* The conditions that are not evaluated name an account, and a cluster is every account. */
static bool conditions_hold(json_t *statement, const struct access_policy_caller *caller, bool *names_source)
{
    const char *operation, *name;
    json_t *tests, *values;
    bool all_hold = true;
    json_object_foreach (json_object_get(statement, "Condition"), operation, tests) {
        struct comparison c = comparison_of(operation);
        json_object_foreach (tests, name, values) {
            *names_source |= key_of(name) == KEY_SOURCE_ARN;
            all_hold &= !is_evaluated(c, key_of(name)) || holds(c, key_of(name), values, caller);
        }
    }
    return all_hold;
}

/* ---- statements ---- */

static bool is_denial(json_t *statement)
{
    return has_text(json_object_get(statement, "Effect"), "Deny");
}

static bool is_for_everyone(json_t *statement)
{
    json_t *principal = json_object_get(statement, "Principal");
    return has_text(principal, "*") || has_text(json_object_get(principal, "AWS"), "*");
}

static bool action_matches(const char *pattern, const struct action *action)
{
    return matches(pattern, strlen(pattern), action->name, true);
}

static bool covers(json_t *statement, const struct action *action)
{
    json_t *excluded = json_object_get(statement, "NotAction");
    json_t *patterns = excluded != NULL ? excluded : json_object_get(statement, "Action");
    bool is_named = false;
    for (size_t i = 0; i < count_of(patterns) && !is_named; i++)
        is_named = action_matches(text_at(patterns, i), action);
    return is_named == (excluded == NULL);
}

/* Returns the rights on the policy's resource of which the statement covers an action. */
static uint32_t rights_of(const struct access_policy *policy, json_t *statement)
{
    json_t *resources = json_object_get(statement, "Resource");
    uint32_t rights = 0;
    if (resources != NULL &&
        !has_arn(resources, policy->kind == ACCESS_POLICY_QUEUE ? "sqs" : "sns", policy->name))
        return 0;
    for (const struct action *a = actions_of(policy); a->name != NULL; a++)
        if (covers(statement, a))
            rights |= 1u << a->right | (strcmp(a->name, "sns:Receive") == 0 ? ACCESS_POLICY_RECEIVE : 0);
    return rights;
}

uint32_t access_policy_denied(const struct access_policy *policy, const struct access_policy_caller *caller)
{
    json_t *document = policy->text != NULL ? json_loads(policy->text, 0, NULL) : NULL;
    json_t *statements = json_object_get(document, "Statement");
    uint32_t denied = 0;
    bool selects_sources = false, is_selected = false;
    for (size_t i = 0; i < count_of(statements); i++) {
        json_t *s = item_at(statements, i);
        uint32_t rights = rights_of(policy, s);
        bool names_source = false, applies = conditions_hold(s, caller, &names_source);
        if (is_denial(s)) {
            denied |= applies ? rights : 0;
        } else if (rights & 1u << ACL_WRITE) {
            json_t *services = json_object_get(json_object_get(s, "Principal"), "Service");
            selects_sources |= names_source;
            is_selected |= applies && (is_for_everyone(s) || has_text(services, "sns.amazonaws.com"));
        }
    }
    json_decref(document);
    return caller->source_topic != NULL && selects_sources && !is_selected ? denied | 1u << ACL_WRITE
                                                                           : denied;
}

/* ---- checking ---- */

static bool is_text_list(json_t *values)
{
    for (size_t i = 0; i < count_of(values); i++)
        if (!json_is_string(item_at(values, i)) && !json_is_boolean(item_at(values, i)))
            return false;
    return count_of(values) > 0;
}

/* In AWS, a star in a shorter pattern can span several parts, which arn_matches supports only at the end. */
static bool check_arns(json_t *arns, struct error *error)
{
    for (size_t i = 0; i < count_of(arns); i++) {
        const char *last = text_at(arns, i);
        unsigned parts = 1;
        for (const char *colon; (colon = strchr(last, ':')) != NULL; last = colon + 1)
            parts++;
        if (parts < ARN_PARTS && strcmp(last, "*") != 0)
            return reject(error, "the ARN %.80s must have six parts, or end with the part *",
                          text_at(arns, i));
    }
    return true;
}

static bool check_values(struct comparison c, json_t *values, struct error *error)
{
    if (c.kind == COMPARE_ARN)
        return check_arns(values, error);
    for (size_t i = 0; i < count_of(values); i++)
        if (!has_text(item_at(values, i), "true") && !has_text(item_at(values, i), "false"))
            return reject(error, "the value %.40s must be true or false", text_at(values, i));
    return true;
}

/* An Allow may name the accounts and callers that it is for, because it grants them nothing. With any other
 * condition, its author expects a protection. */
static bool check_conditions(json_t *statement, struct error *error)
{
    static const char *const identities[] = {
        "aws:SourceAccount",  "aws:SourceOwner",  "aws:SourceOrgID",     "aws:PrincipalAccount",
        "aws:PrincipalOrgID", "aws:PrincipalArn", "aws:ResourceAccount", NULL};
    const char *operation, *name;
    json_t *conditions = json_object_get(statement, "Condition"), *tests, *values;
    if (conditions != NULL && !json_is_object(conditions))
        return reject(error, "Condition must be an object");
    json_object_foreach (conditions, operation, tests) {
        if (!json_is_object(tests))
            return reject(error, "the operator %.40s must have an object", operation);
        json_object_foreach (tests, name, values) {
            if (!is_denial(statement) && is_listed(identities, name))
                continue;
            if (!is_evaluated(comparison_of(operation), key_of(name)) || !is_text_list(values))
                return reject(error, "the condition %.40s on %.40s cannot be enforced; use `flotilla acl`",
                              operation, name);
            if (!check_values(comparison_of(operation), values, error))
                return false;
            if (!is_denial(statement) && key_of(name) == KEY_SECURE_TRANSPORT)
                return reject(error, "an Allow does not restrict clients; use a Deny for %s false", name);
        }
    }
    return true;
}

static bool check_denial(const struct access_policy *policy, json_t *statement, struct error *error)
{
    if (!is_for_everyone(statement) || json_object_get(statement, "NotPrincipal") != NULL)
        return reject(error, "a Deny needs the Principal \"*\"; deny rights to users with `flotilla acl`");
    if (json_object_get(statement, "NotResource") != NULL || strstr(policy->text, "${") != NULL)
        return reject(error, "a Deny cannot be enforced with NotResource or variables");
    if (!check_arns(json_object_get(statement, "Resource"), error))
        return false;
    json_t *patterns = json_object_get(statement, "Action");
    for (size_t i = 0; i < count_of(patterns); i++) {
        const struct action *a = actions_of(policy);
        while (a->name != NULL && !action_matches(text_at(patterns, i), a))
            a++;
        if (a->name == NULL)
            return reject(error, "the action %.64s cannot be denied", text_at(patterns, i));
    }
    uint32_t rights = rights_of(policy, statement);
    for (const struct action *a = actions_of(policy); a->name != NULL; a++)
        if ((rights & 1u << a->right) && !a->is_implied && !covers(statement, a))
            return reject(error, "a Deny takes away the whole right to %s, so it must also name %s",
                          acl_operation_name(a->right), a->name);
    return true;
}

static bool check_statement(const struct access_policy *policy, json_t *statement, struct error *error)
{
    static const char *const members[] = {"Sid",       "Effect",   "Principal",   "NotPrincipal", "Action",
                                          "NotAction", "Resource", "NotResource", "Condition",    NULL};
    const char *name;
    json_t *value;
    json_object_foreach (statement, name, value) {
        const char *const *member = members;
        while (*member != NULL && strcmp(*member, name) != 0)
            member++;
        if (*member == NULL)
            return reject(error, "a statement has the unknown element %.40s", name);
        if ((strstr(name, "Action") != NULL || strstr(name, "Resource") != NULL) && !is_text_list(value))
            return reject(error, "%s must be a string or a list of strings", name);
    }
    if (!is_denial(statement) && !has_text(json_object_get(statement, "Effect"), "Allow"))
        return reject(error, "a statement needs the Effect Allow or Deny");
    if ((json_object_get(statement, "Action") == NULL) == (json_object_get(statement, "NotAction") == NULL))
        return reject(error, "a statement needs either Action or NotAction");
    return check_conditions(statement, error) &&
           (!is_denial(statement) || check_denial(policy, statement, error));
}

bool access_policy_check(const struct access_policy *policy, struct error *error)
{
    if (policy->text == NULL)
        return true;
    if (strlen(policy->text) > ACCESS_POLICY_BYTES_MAX)
        return reject(error, "a policy may have at most %d bytes", ACCESS_POLICY_BYTES_MAX);
    json_t *document = json_loads(policy->text, JSON_REJECT_DUPLICATES, NULL);
    json_t *statements = json_object_get(document, "Statement");
    bool is_valid = statements != NULL || reject(error, "it must be a JSON object with a Statement");
    for (size_t i = 0; is_valid && i < count_of(statements); i++)
        is_valid = check_statement(policy, item_at(statements, i), error);
    json_decref(document);
    return is_valid;
}

/* ---- the sources of dead letters ---- */

bool redrive_policy_check(const char *text, struct error *error)
{
    const char *permission = "";
    json_t *policy = json_text_load_small(text, JSON_REJECT_DUPLICATES), *sources = NULL;
    bool is_valid =
        json_unpack(policy, "{ss s?o !}", "redrivePermission", &permission, "sourceQueueArns", &sources) == 0;
    if (strcmp(permission, "byQueue") == 0)
        is_valid &=
            json_is_array(sources) && is_text_list(sources) && count_of(sources) <= REDRIVE_SOURCES_MAX;
    else
        is_valid &= (strcmp(permission, "allowAll") == 0 || strcmp(permission, "denyAll") == 0) &&
                    (json_is_null(sources) || count_of(sources) == 0);
    json_decref(policy);
    return is_valid ||
           reject(error,
                  "redrivePermission must be allowAll, denyAll, or byQueue with 1 to %d sourceQueueArns",
                  REDRIVE_SOURCES_MAX);
}

bool redrive_policy_allows(const char *text, const char *source)
{
    json_t *policy = text != NULL ? json_loads(text, 0, NULL) : NULL;
    json_t *permission = json_object_get(policy, "redrivePermission");
    bool is_allowed = has_text(permission, "byQueue")
                          ? has_arn(json_object_get(policy, "sourceQueueArns"), "sqs", source)
                          : !has_text(permission, "denyAll");
    json_decref(policy);
    return is_allowed;
}
