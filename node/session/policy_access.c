/* Evaluates policies through a direct-mapped cache; see policy_access.h. */
#include "node/base/hash.h"
#include "node/cluster/cluster.h"
#include "node/session/authorize.h"
#include "node/session/policy_access.h"
#include "node/session/sessions.h"
#include "proto/util/memory.h"
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CACHE_ENTRIES = 4096 };

/* The address of a text identifies it for as long as the metadata has the same version. After that, the
 * digest shows whether the policy is still the same. */
struct cached_result {
    const char *text;
    uint64_t version;
    unsigned char digest[crypto_generichash_BYTES];
    char *source_topic;
    bool is_encrypted;
    uint32_t denied;
};

struct policy_cache {
    struct cached_result *entries; /* NULL until the first policy. */
};

struct policy_cache *policy_cache_create(void)
{
    return memory_zalloc(sizeof(struct policy_cache));
}

void policy_cache_destroy(struct policy_cache *cache)
{
    for (size_t i = 0; cache->entries != NULL && i < CACHE_ENTRIES; i++)
        free(cache->entries[i].source_topic);
    free(cache->entries);
    free(cache);
}

static void write_digest(const struct access_policy *policy, unsigned char digest[crypto_generichash_BYTES])
{
    crypto_generichash_state state;
    crypto_generichash_init(&state, NULL, 0, crypto_generichash_BYTES);
    crypto_generichash_update(&state, &(unsigned char){(unsigned char)policy->kind}, 1);
    crypto_generichash_update(&state, (const unsigned char *)policy->name, strlen(policy->name) + 1);
    crypto_generichash_update(&state, (const unsigned char *)policy->text, strlen(policy->text));
    crypto_generichash_final(&state, digest, crypto_generichash_BYTES);
}

static uint32_t denied_rights(const struct sessions *s, const struct access_policy *policy,
                              struct access_policy_caller caller)
{
    struct policy_cache *cache = s->policy_cache;
    const char *topic = caller.source_topic != NULL ? caller.source_topic : "";
    uint64_t version = metadata_version(cluster_metadata(s->cluster));
    if (cache->entries == NULL)
        cache->entries = memory_zalloc(CACHE_ENTRIES * sizeof(cache->entries[0]));
    size_t slot =
        hash_bytes(policy->name, strlen(policy->name)) + 2 * (size_t)hash_bytes(topic, strlen(topic));
    struct cached_result *e = &cache->entries[(slot + caller.is_encrypted) % CACHE_ENTRIES];
    bool has_caller =
        e->text != NULL && e->is_encrypted == caller.is_encrypted && strcmp(e->source_topic, topic) == 0;
    if (has_caller && e->text == policy->text && e->version == version)
        return e->denied;
    unsigned char digest[sizeof e->digest];
    write_digest(policy, digest);
    if (!has_caller || memcmp(e->digest, digest, sizeof digest) != 0) {
        free(e->source_topic);
        *e = (struct cached_result){
            .source_topic = memory_strdup(topic), caller.is_encrypted, access_policy_denied(policy, &caller)};
        memcpy(e->digest, digest, sizeof digest);
    }
    e->text = policy->text;
    e->version = version;
    return e->denied;
}

/* Like the root user of an AWS account, a super user can always repair a policy. */
static bool is_exempt(const struct session *session, enum acl_operation operation)
{
    return session->is_internal ||
           ((operation == ACL_ALTER || operation == ACL_DESCRIBE) && session->is_authenticated &&
            authorize_is_super_user(session->sessions, session->user));
}

bool policy_permits(const struct session *session, const struct access_policy *policy,
                    enum acl_operation operation)
{
    const struct access_policy_caller caller = {.is_encrypted = !session->is_plaintext};
    return policy->text == NULL ||
           (denied_rights(session->sessions, policy, caller) & 1u << operation) == 0 ||
           is_exempt(session, operation);
}

bool policy_admits_topic(const struct sessions *s, const struct access_policy *policy, const char *topic)
{
    const struct access_policy_caller caller = {.is_encrypted = true, .source_topic = topic};
    return policy->text == NULL || (denied_rights(s, policy, caller) & 1u << ACL_WRITE) == 0;
}

bool policy_admits_receiver(const struct sessions *s, const struct access_policy *policy, bool is_encrypted)
{
    const struct access_policy_caller caller = {.is_encrypted = is_encrypted};
    uint32_t right = policy->kind == ACCESS_POLICY_QUEUE ? 1u << ACL_READ : ACCESS_POLICY_RECEIVE;
    return policy->text == NULL || (denied_rights(s, policy, caller) & right) == 0;
}

bool policy_check_change(const struct session *session, const struct access_policy *policy,
                         struct error *error)
{
    const struct access_policy_caller caller = {.is_encrypted = !session->is_plaintext};
    if (!access_policy_check(policy, error))
        return false;
    if ((access_policy_denied(policy, &caller) & 1u << ACL_ALTER) == 0 || is_exempt(session, ACL_ALTER))
        return true;
    error_set(error, ERR_INVALID_CONFIG, "it would keep this client from changing it again%s",
              session->is_plaintext ? "; if it demands TLS, set it through a listener with TLS" : "");
    return false;
}
