/* The terms of a contract: a snapshot of its owner's settings and of the versions of its subjects, which a
 * worker thread may read while the metadata changes. Private to this folder. */
#ifndef SERVICE_SCHEMAS_CONTRACT_TERMS_H
#define SERVICE_SCHEMAS_CONTRACT_TERMS_H

#include "node/base/hash.h"
#include "node/cluster/schemas/decoding.h"
#include "node/service/schemas/contract.h"

enum record_part { PART_KEY, PART_VALUE, RECORD_PARTS };

struct allowed_schema {
    int32_t id, version;
    const struct schema_meta *schema;
    bool is_in_use; /* A hint that the next check will need it. Only the event loop may access this field. */
};

/* What a contract requires of the key or of the value. */
struct contract_rule {
    enum contract_level level;
    char subject[CONTRACT_SUBJECT_SIZE];
    uint64_t revision;
    struct allowed_schema *allowed; /* The versions that are not deleted, sorted by id. */
    size_t count;
    const struct allowed_schema *latest; /* NULL if `count` is 0. */
};

struct contract_terms {
    struct contract_owner owner;
    char *owner_name;
    struct contract_rule rules[RECORD_PARTS];

    /* Private. */
    unsigned refs;
    UT_hash_handle hh;
};

/* Holds the terms for one version of the metadata. A zeroed struct is empty. */
struct terms_cache {
    struct contract_terms *by_owner;
    uint64_t version, queues_version; /* A policy can reach a queue after its command. */
    size_t bytes;
};

/* Returns a reference to the current terms. */
struct contract_terms *terms_cache_get(struct terms_cache *cache, const struct metadata *m,
                                       const struct contract_owner *owner);
void terms_cache_clear(struct terms_cache *cache);
void contract_terms_unref(struct contract_terms *terms);
bool contract_terms_equal(const struct contract_terms *a, const struct contract_terms *b);

/* Returns NULL if no version has this id. */
static inline const struct allowed_schema *contract_rule_find(const struct contract_rule *rule, int32_t id)
{
    if (rule->latest == NULL || rule->latest->id == id)
        return rule->latest;
    size_t low = 0, high = rule->count - 1;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (rule->allowed[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return rule->allowed[low].id == id ? &rule->allowed[low] : NULL;
}

/* Returns true if a key or value passes without a validation of its payload. */
static inline bool contract_rule_accepts_now(const struct contract_rule *rule, const void *data, size_t size)
{
    return rule->level == CONTRACT_NONE || data == NULL ||
           (rule->level == CONTRACT_ID && contract_rule_find(rule, schema_prefix_id(data, size)) != NULL);
}

#endif
