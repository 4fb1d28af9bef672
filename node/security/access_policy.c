/* Checks policies, and compiles them; see access_policy.h. */
#include "node/security/access_policy.h"
#include "proto/bytes.h"
#include "proto/queue/pattern.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ARN_PARTS = 6, REDRIVE_SOURCES_MAX = 10 };
enum { NAME_COST = 200, GLOB_BYTE_COST = 5 }; /* In nanoseconds. */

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

/* The names that the patterns of one policy are matched with. */
struct reading {
    const struct access_policy *policy;
    const struct action *actions;
    bool has_variables;
    struct pattern_name arn, sqs, sns, resource;
    struct pattern_name action_names[sizeof queue_actions / sizeof queue_actions[0]];
};
_Static_assert(sizeof topic_actions <= sizeof queue_actions, "action_names must fit both tables");

/* The caller frees the result. */
static struct reading *reading_create(const struct access_policy *policy)
{
    struct reading *r = memory_alloc(sizeof *r);
    r->policy = policy;
    r->has_variables = strstr(policy->text, "${") != NULL;
    r->actions = policy->kind == ACCESS_POLICY_QUEUE ? queue_actions : topic_actions;
    pattern_name_init(&r->arn, "arn");
    pattern_name_init(&r->sqs, "sqs");
    pattern_name_init(&r->sns, "sns");
    pattern_name_init(&r->resource, policy->name);
    for (size_t i = 0; r->actions[i].name != NULL; i++)
        pattern_name_init(&r->action_names[i], r->actions[i].name);
    return r;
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

/* Returns the glob for the names that an ARN covers in a service, or NULL if it covers none. An ARN has the
 * form arn:PARTITION:SERVICE:REGION:ACCOUNT:NAME, and a star at its end covers missing parts. */
static const char *names_of_arn(const struct reading *r, const char *arn, const struct pattern_name *service)
{
    for (unsigned part = 0; part < ARN_PARTS - 1; part++) {
        size_t size = strcspn(arn, ":");
        if ((part == 0 && !pattern_glob_matches(arn, size, &r->arn, false)) ||
            (part == 2 && !pattern_glob_matches(arn, size, service, false)))
            return NULL;
        if (arn[size] == '\0')
            return size > 0 && arn[size - 1] == '*' ? "*" : NULL;
        arn += size + 1;
    }
    return arn;
}

static bool names_resource(const struct reading *r, json_t *arns)
{
    for (size_t i = 0; i < count_of(arns); i++) {
        const char *glob =
            names_of_arn(r, text_at(arns, i), r->policy->kind == ACCESS_POLICY_QUEUE ? &r->sqs : &r->sns);
        if (glob != NULL && pattern_glob_matches(glob, strlen(glob), &r->resource, false))
            return true;
    }
    return false;
}

/* ---- the compiled form ---- */

/* The statements that depend on the source of a message are a sequence of these codes. A statement has any
 * number of conditions, and applies if all of them hold. */
enum source_code {
    SOURCE_GLOB,    /* The glob and a zero follow. */
    SOURCE_MATCHED, /* Ends a condition, which holds if one of its globs matches. */
    SOURCE_UNMATCHED,
    SOURCE_ALLOWED, /* Ends a statement. */
    SOURCE_DENIED,
};

struct policy_rules {
    uint32_t denied[2]; /* To a client, by aws:SecureTransport. */
    bool needs_allow;   /* A source is admitted only if a statement allows it. */
    struct bytes sources;
};

static void add_source_condition(const struct reading *r, struct bytes *sources, json_t *arns,
                                 const struct pattern_name *service, bool is_negated)
{
    for (size_t i = 0; i < count_of(arns); i++) {
        const char *glob = names_of_arn(r, text_at(arns, i), service);
        if (glob == NULL)
            continue;
        bytes_put_u8(sources, SOURCE_GLOB);
        bytes_append(sources, glob, strlen(glob) + 1);
    }
    bytes_put_u8(sources, is_negated ? SOURCE_UNMATCHED : SOURCE_MATCHED);
}

uint32_t policy_rules_denied(const struct policy_rules *rules, bool is_encrypted)
{
    return rules != NULL ? rules->denied[is_encrypted] : 0;
}

uint64_t policy_rules_cost(const struct policy_rules *rules)
{
    return rules != NULL && rules->sources.size > 0 ? NAME_COST + GLOB_BYTE_COST * rules->sources.size : 0;
}

bool policy_rules_admit(const struct policy_rules *rules, const char *source)
{
    if (rules == NULL || rules->sources.size == 0)
        return rules == NULL || !rules->needs_allow;
    struct pattern_name name;
    pattern_name_init(&name, source);
    bool is_allowed = !rules->needs_allow, applies = true, has_match = false;
    for (const char *at = (const char *)rules->sources.data, *end = at + rules->sources.size; at < end;) {
        const enum source_code code = (enum source_code) * at++;
        if (code == SOURCE_GLOB) {
            const size_t size = strlen(at);
            has_match = has_match || pattern_glob_matches(at, size, &name, false);
            at += size + 1;
        } else if (code == SOURCE_MATCHED || code == SOURCE_UNMATCHED) {
            applies &= has_match == (code == SOURCE_MATCHED);
            has_match = false;
        } else if (code == SOURCE_DENIED && applies) {
            return false;
        } else {
            is_allowed |= applies;
            applies = true;
        }
    }
    return is_allowed;
}

void policy_rules_destroy(struct policy_rules *rules)
{
    if (rules != NULL)
        bytes_close(&rules->sources);
    free(rules);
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

enum caller { PLAINTEXT_CLIENT, ENCRYPTED_CLIENT, SNS_TOPIC, CALLERS };

/* For an SNS topic, a comparison of its ARN is left to policy_rules_admit. */
static bool may_hold(struct comparison c, enum condition_key key, json_t *values, enum caller caller)
{
    const bool is_topic = caller == SNS_TOPIC;
    if (c.kind == COMPARE_BOOL)
        return has_text(values,
                        (key == KEY_IS_SERVICE ? is_topic : caller != PLAINTEXT_CLIENT) ? "true" : "false");
    if (c.kind == COMPARE_NULL)
        return has_text(values, is_topic ? "false" : "true");
    return is_topic || c.if_absent;
}

struct conditions {
    bool may_hold[CALLERS];
    bool name_source;
};

/* Adds the comparisons of aws:SourceArn to `sources`. The conditions that are not evaluated name an account,
 * and a cluster is every account. */
static struct conditions compile_conditions(const struct reading *r, json_t *statement, struct bytes *sources)
{
    const char *operation, *name;
    json_t *tests, *values;
    struct conditions result = {.may_hold = {true, true, true}};
    json_object_foreach (json_object_get(statement, "Condition"), operation, tests) {
        const struct comparison c = comparison_of(operation);
        json_object_foreach (tests, name, values) {
            const enum condition_key key = key_of(name);
            result.name_source |= key == KEY_SOURCE_ARN;
            if (!is_evaluated(c, key))
                continue;
            for (enum caller caller = 0; caller < CALLERS; caller++)
                result.may_hold[caller] &= may_hold(c, key, values, caller);
            if (c.kind == COMPARE_ARN)
                add_source_condition(r, sources, values, &r->sns, c.is_negated);
        }
    }
    return result;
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

static bool action_matches(const struct reading *r, const char *glob, const struct action *action)
{
    return pattern_glob_matches(glob, strlen(glob), &r->action_names[action - r->actions], true);
}

static bool covers(const struct reading *r, json_t *statement, const struct action *action)
{
    json_t *excluded = json_object_get(statement, "NotAction");
    json_t *patterns = excluded != NULL ? excluded : json_object_get(statement, "Action");
    bool is_named = false;
    for (size_t i = 0; i < count_of(patterns) && !is_named; i++)
        is_named = action_matches(r, text_at(patterns, i), action);
    return is_named == (excluded == NULL);
}

/* Returns the rights on the policy's resource of which the statement covers an action. Of an Allow, only the
 * right to write matters. */
static uint32_t rights_of(const struct reading *r, json_t *statement)
{
    json_t *resources = json_object_get(statement, "Resource");
    const bool denies = is_denial(statement);
    uint32_t rights = 0;
    if (resources != NULL && !names_resource(r, resources))
        return 0;
    for (const struct action *a = r->actions; a->name != NULL; a++)
        if ((denies || a->right == ACL_WRITE) && covers(r, statement, a))
            rights |= 1u << a->right | (strcmp(a->name, "sns:Receive") == 0 ? ACCESS_POLICY_RECEIVE : 0);
    return rights;
}

static void compile_statement(const struct reading *r, json_t *statement, struct policy_rules *rules)
{
    const size_t start = rules->sources.size;
    const uint32_t rights = rights_of(r, statement);
    const struct conditions conditions = compile_conditions(r, statement, &rules->sources);
    const bool denies = is_denial(statement), covers_sending = (rights & 1u << ACL_WRITE) != 0;
    for (enum caller client = PLAINTEXT_CLIENT; denies && client <= ENCRYPTED_CLIENT; client++)
        rules->denied[client == ENCRYPTED_CLIENT] |= conditions.may_hold[client] ? rights : 0;

    /* A topic may not send to a queue whose policy allows only other sources to. */
    rules->needs_allow |= !denies && covers_sending && conditions.name_source;
    json_t *services = json_object_get(json_object_get(statement, "Principal"), "Service");
    if (covers_sending && conditions.may_hold[SNS_TOPIC] &&
        (denies || is_for_everyone(statement) || has_text(services, "sns.amazonaws.com")))
        bytes_put_u8(&rules->sources, denies ? SOURCE_DENIED : SOURCE_ALLOWED);
    else
        rules->sources.size = start;
}

struct policy_rules *access_policy_compile(const struct access_policy *policy)
{
    if (policy->text == NULL)
        return NULL;
    struct policy_rules *rules = memory_zalloc(sizeof *rules);
    struct reading *r = reading_create(policy);
    json_t *document = json_loads(policy->text, 0, NULL),
           *statements = json_object_get(document, "Statement");
    for (size_t i = 0; i < count_of(statements); i++)
        compile_statement(r, item_at(statements, i), rules);
    json_decref(document);
    free(r);
    return rules;
}

/* ---- checking ---- */

static bool is_text_list(json_t *values)
{
    for (size_t i = 0; i < count_of(values); i++)
        if (!json_is_string(item_at(values, i)) && !json_is_boolean(item_at(values, i)))
            return false;
    return count_of(values) > 0;
}

/* In AWS, a star in a shorter pattern can span several parts, which names_of_arn supports only at the end. */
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

static bool check_denial(const struct reading *r, json_t *statement, struct error *error)
{
    if (!is_for_everyone(statement) || json_object_get(statement, "NotPrincipal") != NULL)
        return reject(error, "a Deny needs the Principal \"*\"; deny rights to users with `flotilla acl`");
    if (json_object_get(statement, "NotResource") != NULL || r->has_variables)
        return reject(error, "a Deny cannot be enforced with NotResource or variables");
    if (!check_arns(json_object_get(statement, "Resource"), error))
        return false;
    json_t *patterns = json_object_get(statement, "Action");
    for (size_t i = 0; i < count_of(patterns); i++) {
        const struct action *a = r->actions;
        while (a->name != NULL && !action_matches(r, text_at(patterns, i), a))
            a++;
        if (a->name == NULL)
            return reject(error, "the action %.64s cannot be denied", text_at(patterns, i));
    }
    uint32_t rights = rights_of(r, statement);
    for (const struct action *a = r->actions; a->name != NULL; a++)
        if ((rights & 1u << a->right) && !a->is_implied && !covers(r, statement, a))
            return reject(error, "a Deny takes away the whole right to %s, so it must also name %s",
                          acl_operation_name(a->right), a->name);
    return true;
}

static bool check_statement(const struct reading *r, json_t *statement, struct error *error)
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
    return check_conditions(statement, error) && (!is_denial(statement) || check_denial(r, statement, error));
}

bool access_policy_check(const struct access_policy *policy, struct error *error)
{
    if (policy->text == NULL)
        return true;
    if (strlen(policy->text) > ACCESS_POLICY_BYTES_MAX)
        return reject(error, "a policy may have at most %d bytes", ACCESS_POLICY_BYTES_MAX);
    json_t *document = json_loads(policy->text, JSON_REJECT_DUPLICATES, NULL);
    json_t *statements = json_object_get(document, "Statement");
    struct reading *r = reading_create(policy);
    bool is_valid = statements != NULL || reject(error, "it must be a JSON object with a Statement");
    for (size_t i = 0; is_valid && i < count_of(statements); i++)
        is_valid = check_statement(r, item_at(statements, i), error);
    json_decref(document);
    free(r);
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

struct policy_rules *redrive_policy_compile(const char *text)
{
    if (text == NULL)
        return NULL;
    struct policy_rules *rules = memory_zalloc(sizeof *rules);
    json_t *policy = json_loads(text, 0, NULL), *permission = json_object_get(policy, "redrivePermission");
    rules->needs_allow = has_text(permission, "byQueue") || has_text(permission, "denyAll");
    if (has_text(permission, "byQueue")) {
        struct reading *r = reading_create(&(struct access_policy){ACCESS_POLICY_QUEUE, "", text});
        add_source_condition(r, &rules->sources, json_object_get(policy, "sourceQueueArns"), &r->sqs, false);
        bytes_put_u8(&rules->sources, SOURCE_ALLOWED);
        free(r);
    }
    json_decref(policy);
    return rules;
}
