#include "node/frontend/sqs/call/permissions.h"
#include <jansson.h>
#include <string.h>

enum { PERMISSION_LABEL_MAX = 80 };

/* Returns a new document whose Statement is a list. `arn` may be NULL. */
static json_t *load_for_change(const struct access_policy *policy, const char *arn)
{
    json_t *document = policy->text != NULL ? json_loads(policy->text, 0, NULL) : NULL;
    json_t *statements = json_object_get(document, "Statement");
    if (statements == NULL) {
        json_decref(document);
        return json_pack("{ss ss+ s[]}", "Version", "2012-10-17", "Id", arn != NULL ? arn : "",
                         policy->kind == ACCESS_POLICY_QUEUE ? "/SQSDefaultPolicy" : "/SNSDefaultPolicy",
                         "Statement");
    }
    if (!json_is_array(statements))
        json_object_set_new(document, "Statement", json_pack("[O]", statements));
    return document;
}

/* Returns the number of statements if none has the label. */
static size_t find_label(json_t *statements, const char *label)
{
    for (size_t i = 0; i < json_array_size(statements); i++) {
        const char *id = json_string_value(json_object_get(json_array_get(statements, i), "Sid"));
        if (strcmp(id != NULL ? id : "", label) == 0)
            return i;
    }
    return json_array_size(statements);
}

/* Returns one string, or a list of several. */
static json_t *affixed(const char *prefix, const char *const *texts, const char *suffix)
{
    json_t *list = json_array();
    for (; *texts != NULL; texts++)
        json_array_append_new(list, json_sprintf("%s%s%s", prefix, *texts, suffix));
    json_t *result = json_incref(json_array_size(list) == 1 ? json_array_get(list, 0) : list);
    json_decref(list);
    return result;
}

static bool check_permission(json_t *statements, const char *label, const char *const *accounts,
                             const char *const *actions, struct error *error)
{
    size_t length = strspn(label, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");
    if (length == 0 || length > PERMISSION_LABEL_MAX || label[length] != '\0')
        error_set(error, ERR_INVALID_ARGUMENT,
                  "A label has 1 to %d letters, digits, hyphens and underscores.", PERMISSION_LABEL_MAX);
    else if (find_label(statements, label) < json_array_size(statements))
        error_set(error, ERR_INVALID_ARGUMENT,
                  "Value %s for parameter Label is invalid. Reason: Already exists.", label);
    else if (accounts[0] == NULL || actions[0] == NULL)
        error_set(error, ERR_INVALID_ARGUMENT, "A permission needs at least one account and one action.");
    else
        return true;
    return false;
}

char *access_policy_add_permission(const struct access_policy *policy, const char *arn, const char *label,
                                   const char *const *accounts, const char *const *actions,
                                   struct error *error)
{
    json_t *document = load_for_change(policy, arn), *statements = json_object_get(document, "Statement");
    char *text = NULL;
    if (check_permission(statements, label, accounts, actions, error)) {
        json_array_append_new(
            statements, json_pack("{ss ss s{so} so ss}", "Sid", label, "Effect", "Allow", "Principal", "AWS",
                                  affixed("arn:aws:iam::", accounts, ":root"), "Action",
                                  affixed(policy->kind == ACCESS_POLICY_QUEUE ? "SQS:" : "SNS:", actions, ""),
                                  "Resource", arn));
        text = json_dumps(document, JSON_COMPACT);
    }
    json_decref(document);
    return text;
}

char *access_policy_remove_permission(const struct access_policy *policy, const char *label,
                                      struct error *error)
{
    json_t *document = load_for_change(policy, NULL), *statements = json_object_get(document, "Statement");
    char *text = NULL;
    if (json_array_remove(statements, find_label(statements, label)) != 0)
        error_set(error, ERR_INVALID_ARGUMENT,
                  "Value %.80s for parameter Label is invalid. Reason: can't find label on existing policy.",
                  label);
    else if ((text = json_dumps(document, JSON_COMPACT)) != NULL && json_array_size(statements) == 0)
        text[0] = '\0';
    json_decref(document);
    return text;
}
