/* Derives the terms of contracts from the metadata, and caches them. */
#include "node/service/schemas/contract_terms.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { CACHE_BYTES_MAX = 16 << 20 };

static int compare_ids(const void *a, const void *b)
{
    const struct allowed_schema *x = a, *y = b;
    return x->id != y->id ? x->id - y->id : y->version - x->version;
}

static void list_versions(struct contract_rule *rule, const struct schema_subject *subject)
{
    const struct schema_version *latest = schema_subject_latest(subject, false);
    if (latest == NULL)
        return;
    rule->allowed = memory_alloc(subject->version_count * sizeof *rule->allowed);
    for (const struct schema_version *v = subject->versions; v <= latest; v++)
        if (!v->is_deleted)
            rule->allowed[rule->count++] =
                (struct allowed_schema){v->schema->id, v->version, schema_meta_ref(v->schema), v == latest};
    qsort(rule->allowed, rule->count, sizeof *rule->allowed, compare_ids);
    rule->latest = rule->allowed;
    while (rule->latest->version != latest->version)
        rule->latest++;
}

static void set_rule(struct contract_terms *terms, const struct metadata *m, enum record_part part,
                     enum contract_level level, const char *subject)
{
    struct contract_rule *rule = &terms->rules[part];
    if (level == CONTRACT_NONE)
        return;
    rule->level = level;
    contract_subject(terms->owner_name, part == PART_KEY ? "key" : "value", subject, rule->subject);
    rule->revision = metadata_schema_revision(m, rule->subject);
    list_versions(rule, metadata_schema_subject(m, rule->subject));
}

static enum contract_level level_of(enum contract_level level, bool checks_ids)
{
    return level == CONTRACT_NONE && checks_ids ? CONTRACT_ID : level;
}

static struct contract_terms *create_terms(const struct metadata *m, const struct contract_owner *owner)
{
    const struct queue_meta *queue = owner->queue_id != 0 ? metadata_queue_by_id(m, owner->queue_id) : NULL;
    const struct topic_meta *topic = owner->queue_id == 0 ? metadata_topic_by_id(m, owner->topic_id) : NULL;
    struct contract_terms *terms = memory_zalloc(sizeof *terms);
    terms->refs = 1;
    terms->owner = *owner;
    if (queue != NULL) {
        terms->owner_name = memory_strdup(queue->name);
        set_rule(terms, m, PART_VALUE, queue->settings.schema_validation, queue->settings.schema_subject);
    } else if (topic != NULL) {
        const struct topic_config *config = &topic->config;
        terms->owner_name = memory_strdup(topic->name);
        set_rule(terms, m, PART_KEY, level_of(config->key_validation, config->checks_key_ids),
                 settings_get(&topic->settings, "key.schema.subject"));
        set_rule(terms, m, PART_VALUE, level_of(config->value_validation, config->checks_value_ids),
                 settings_get(&topic->settings, "value.schema.subject"));
    }
    return terms;
}

void contract_terms_unref(struct contract_terms *terms)
{
    if (--terms->refs > 0)
        return;
    for (struct contract_rule *rule = terms->rules; rule < terms->rules + RECORD_PARTS; rule++) {
        for (size_t i = 0; i < rule->count; i++)
            schema_meta_unref(rule->allowed[i].schema);
        free(rule->allowed);
    }
    free(terms->owner_name);
    free(terms);
}

bool contract_terms_equal(const struct contract_terms *a, const struct contract_terms *b)
{
    for (enum record_part part = 0; part < RECORD_PARTS; part++) {
        const struct contract_rule *x = &a->rules[part], *y = &b->rules[part];
        if (x->level != y->level || x->revision != y->revision || strcmp(x->subject, y->subject) != 0)
            return false;
    }
    return true;
}

void terms_cache_clear(struct terms_cache *cache)
{
    while (cache->by_owner != NULL) {
        struct contract_terms *terms = cache->by_owner;
        HASH_DEL(cache->by_owner, terms);
        contract_terms_unref(terms);
    }
    cache->bytes = 0;
}

struct contract_terms *terms_cache_get(struct terms_cache *cache, const struct metadata *m,
                                       const struct contract_owner *owner)
{
    if (cache->version != metadata_version(m) || cache->queues_version != metadata_queues_version(m) ||
        cache->bytes > CACHE_BYTES_MAX)
        terms_cache_clear(cache);
    cache->version = metadata_version(m);
    cache->queues_version = metadata_queues_version(m);
    struct contract_terms *terms;
    HASH_FIND(hh, cache->by_owner, owner, sizeof *owner, terms);
    if (terms == NULL) {
        terms = create_terms(m, owner);
        HASH_ADD(hh, cache->by_owner, owner, sizeof *owner, terms);
        cache->bytes += sizeof *terms + (terms->rules[PART_KEY].count + terms->rules[PART_VALUE].count) *
                                            sizeof(struct allowed_schema);
    }
    terms->refs++;
    return terms;
}
