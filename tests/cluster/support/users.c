/* Creates users and their ACLs through libflotilla. */
#include "tests/cluster/support/users.h"

#include "client/cli/util/operation.h"
#include "proto/security/access_json.h"
#include "proto/security/base64.h"
#include <string.h>
#include <sys/random.h>

enum { TIMEOUT_MS = 60000, RANDOM_BYTES = 18 };

static bool fail_with(struct local_cluster *cluster, const struct error *error)
{
    snprintf(cluster->error, sizeof(cluster->error), "%s", error_describe(error));
    return false;
}

static bool call(struct local_cluster *cluster, struct flotilla_client *admin, const char *operation,
                 json_t *arguments)
{
    struct error error;
    return cli_client_call(admin, operation, arguments, false, TIMEOUT_MS, NULL, &error) == 0 ||
           fail_with(cluster, &error);
}

bool user_allow(struct local_cluster *cluster, struct flotilla_client *admin, const char *user,
                enum acl_operation operation, enum acl_resource resource, const char *name)
{
    char principal[128];
    snprintf(principal, sizeof(principal), "User:%s", user);
    const struct acl rule = {.resource = resource,
                             .pattern = resource == ACL_GROUP ? ACL_LITERAL : ACL_PREFIXED,
                             .name = name,
                             .principal = principal,
                             .host = "*",
                             .operation = operation,
                             .permission = ACL_ALLOW};
    return call(cluster, admin, "createAcls", json_pack("{s[o]}", "rules", acl_to_json(&rule)));
}

bool user_create(struct local_cluster *cluster, struct flotilla_client *admin, const char *name,
                 const char *topic_prefix, const char *const *groups, size_t group_count,
                 struct client_profile *profile)
{
    unsigned char bytes[RANDOM_BYTES];
    char password[BASE64_TEXT_SIZE(RANDOM_BYTES)], file[128];
    if (getentropy(bytes, sizeof(bytes)) != 0) {
        snprintf(cluster->error, sizeof(cluster->error), "cannot get random bytes");
        return false;
    }
    base64_encode(bytes, sizeof(bytes), password);
    bool ok = local_admin_profile(cluster, profile);
    snprintf(profile->user, sizeof(profile->user), "%s", name);
    snprintf(file, sizeof(file), "%s.password", name);
    local_security_path(cluster, file, profile->password_file, sizeof(profile->password_file));
    struct error error;
    ok =
        ok &&
        (client_write_private_file(profile->password_file, password, &error) || fail_with(cluster, &error)) &&
        call(cluster, admin, "createUser", json_pack("{ss ss}", "name", name, "password", password));
    if (ok && topic_prefix != NULL) {
        ok = user_allow(cluster, admin, name, ACL_READ, ACL_TOPIC, topic_prefix) &&
             user_allow(cluster, admin, name, ACL_WRITE, ACL_TOPIC, topic_prefix);
    }
    for (size_t i = 0; ok && i < group_count; i++) {
        ok = user_allow(cluster, admin, name, ACL_READ, ACL_GROUP, groups[i]);
    }
    return ok;
}

bool user_read_password(const struct client_profile *profile, char password[USER_PASSWORD_SIZE])
{
    FILE *file = fopen(profile->password_file, "re");
    if (file == NULL) {
        return false;
    }
    bool ok = fgets(password, USER_PASSWORD_SIZE, file) != NULL;
    fclose(file);
    if (ok) {
        password[strcspn(password, "\n")] = 0;
    }
    return ok;
}
