/* Converts ACLs and credentials to and from JSON; see access_json.h. */
#include "proto/security/access_json.h"
#include "proto/security/base64.h"
#include <stdint.h>
#include <string.h>

const struct acl acl_blank = {.name = "", .principal = "", .host = ""};

json_t *acl_to_json(const struct acl *acl)
{
    return json_pack("{ss* ss ss ss ss* ss ss*}", "principal", acl->principal, "permission",
                     acl_permission_name(acl->permission), "operation", acl_operation_name(acl->operation),
                     "resource", acl_resource_name(acl->resource), "name", acl->name, "pattern",
                     acl_pattern_name(acl->pattern), "host", acl->host);
}

static const char *text_of(const json_t *object, const char *member, const char *fallback)
{
    const char *text = json_string_value(json_object_get(object, member));
    return text != NULL ? text : fallback;
}

static bool is_same(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) == 0;
}

struct acl acl_from_json(const json_t *object, const struct acl *defaults)
{
    const char *resource = text_of(object, "resource", acl_resource_name(defaults->resource));
    const char *pattern = text_of(object, "pattern", acl_pattern_name(defaults->pattern));
    const char *operation = text_of(object, "operation", acl_operation_name(defaults->operation));
    const char *permission = text_of(object, "permission", acl_permission_name(defaults->permission));
    struct acl acl = {.name = text_of(object, "name", defaults->name),
                      .principal = text_of(object, "principal", defaults->principal),
                      .host = text_of(object, "host", defaults->host)};
    /* Kafka's protocol has a signed byte for each of the enums. */
    for (unsigned value = 1; value <= INT8_MAX; value++) {
        if (is_same(resource, acl_resource_name(value)))
            acl.resource = value;
        if (is_same(pattern, acl_pattern_name(value)))
            acl.pattern = value;
        if (is_same(operation, acl_operation_name(value)))
            acl.operation = value;
        if (is_same(permission, acl_permission_name(value)))
            acl.permission = value;
    }
    return acl;
}

json_t *credential_to_json(const struct scram_verifier *verifier, const uint8_t *salted_password)
{
    char salt[BASE64_TEXT_SIZE(SCRAM_SALT_MAX)], salted[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)];
    base64_encode(verifier->salt, verifier->salt_size, salt);
    base64_encode(salted_password, scram_key_size(verifier->mechanism), salted);
    json_t *item =
        json_pack("{ss si ss ss}", "mechanism", scram_mechanism_name(verifier->mechanism), "iterations",
                  (int)verifier->iterations, "salt_base64", salt, "salted_password_base64", salted);
    explicit_bzero(salted, sizeof(salted));
    return item;
}
