#include "proto/error.h"
#include "proto/management.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

const char *management_attribute(const struct management *m, const char *name)
{
    return queue_setting_value(m->attributes, m->attribute_count, name);
}

bool management_is_by(const struct management *m, const char *manager)
{
    return m->manager != NULL && strcmp(m->manager, manager) == 0;
}

bool management_is_empty(const struct management *m)
{
    return m->manager == NULL && m->rules == 0 && m->attribute_count == 0;
}

size_t management_bytes(const struct management *m)
{
    return queue_settings_bytes(m->attributes, m->attribute_count);
}

bool management_differs(const struct management *stored, const struct management *change)
{
    if (change->manager != NULL ? !management_is_by(stored, change->manager) || change->rules != stored->rules
                                : change->rules != 0)
        return true;
    return queue_settings_difference(stored->attributes, stored->attribute_count, change->attributes,
                                     change->attribute_count) != NULL;
}

static void append_pair(char *text, size_t size, const char *name, const char *value)
{
    size_t used = strlen(text);
    snprintf(text + used, size - used, "%s%s=%s", used > 0 ? " " : "", name,
             value != NULL ? value : "default");
}

void management_describe(const struct management *change, char *text, size_t size)
{
    char names[RULES_TEXT_SIZE];
    if (change->manager != NULL)
        append_pair(text, size, "managed-by", change->manager);
    for (size_t i = 0; i < change->attribute_count; i++)
        append_pair(text, size, change->attributes[i].name, change->attributes[i].value);
    if (change->rules != 0)
        append_pair(text, size, "rules", rules_format(change->rules, names));
}

/* ---- changes ---- */

static __attribute__((format(printf, 2, 3))) int reject(struct error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    error_vset(error, ERR_INVALID_CONFIG, format, arguments);
    va_end(arguments);
    return ERR_INVALID_CONFIG;
}

static bool is_manager_name(const char *name)
{
    size_t length = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-");
    return length > 0 && length <= MANAGER_NAME_MAX && name[length] == '\0';
}

static int check_change(const struct management *stored, const struct management *change, uint32_t allowed,
                        struct error *error)
{
    char names[RULES_TEXT_SIZE];
    if (change->manager != NULL && !is_manager_name(change->manager))
        return reject(error, "the manager '%.64s' is invalid; allowed: 1 to %d of a-z 0-9 -", change->manager,
                      MANAGER_NAME_MAX);
    if ((change->rules & ~allowed) != 0)
        return reject(error, "the rules '%s' are for another kind of object; remove them",
                      rules_format(change->rules & ~allowed, names));
    if (change->attribute_count > 2 * ATTRIBUTES_MAX) /* One change can replace all. */
        return reject(error, "too many attributes; allowed: %d", ATTRIBUTES_MAX);
    for (size_t i = 0; i < change->attribute_count; i++) {
        const struct queue_setting *a = &change->attributes[i];
        if (a->name[0] == '\0' || strlen(a->name) > ATTRIBUTE_NAME_MAX ||
            (a->value != NULL && strlen(a->value) > ATTRIBUTE_VALUE_MAX))
            return reject(
                error,
                "the attribute %.64s is invalid; allowed: a name of 1 to %d bytes and a value of up to %d",
                a->name, ATTRIBUTE_NAME_MAX, ATTRIBUTE_VALUE_MAX);
    }
    if (stored == NULL || (change->manager == NULL && change->rules == 0))
        return 0;
    if (change->manager == NULL)
        return reject(error, "only a manager can change the rules; name it too");
    if (stored->manager != NULL && !management_is_by(stored, change->manager))
        return reject(error, "it is managed by %s; delete it first, or use another name", stored->manager);
    return 0;
}

static bool is_named(const struct management *change, size_t from, const char *name)
{
    while (from < change->attribute_count && strcmp(change->attributes[from].name, name) != 0)
        from++;
    return from < change->attribute_count;
}

/* Returns false if the list is full. */
static bool insert(struct merged_management *m, struct queue_setting attribute)
{
    if (m->value.attribute_count == ATTRIBUTES_MAX)
        return false;
    size_t at = m->value.attribute_count++;
    for (; at > 0 && strcmp(m->attributes[at - 1].name, attribute.name) > 0; at--)
        m->attributes[at] = m->attributes[at - 1];
    m->attributes[at] = attribute;
    return true;
}

int management_merge(struct merged_management *result, const struct management *stored,
                     const struct management *change, uint32_t allowed, struct error *error)
{
    const struct management *source = stored == NULL || change->manager != NULL ? change : stored;
    result->value = (struct management){source->manager, source->rules, result->attributes, 0};
    int rc = check_change(stored, change, allowed, error);
    if (rc != 0)
        return rc;
    bool fits = true;
    for (size_t i = 0; stored != NULL && i < stored->attribute_count; i++)
        if (!is_named(change, 0, stored->attributes[i].name))
            fits &= insert(result, stored->attributes[i]);
    for (size_t i = 0; i < change->attribute_count; i++)
        if (change->attributes[i].value != NULL && !is_named(change, i + 1, change->attributes[i].name))
            fits &= insert(result, change->attributes[i]);
    if (fits && management_bytes(&result->value) <= ATTRIBUTES_BYTES_MAX)
        return 0;
    return reject(error, "too many attributes; allowed: %d, with %d bytes in total; remove some first",
                  ATTRIBUTES_MAX, ATTRIBUTES_BYTES_MAX);
}

/* ---- rules ---- */

static const struct rule_name {
    uint32_t rule;
    const char *name;
} rule_names[] = {
    {RULE_NUMBERS_DELIVERIES, "numbers-deliveries"},
    {RULE_REDELIVERS_IN_ORDER, "redelivers-in-order"},
    {RULE_LIMITS_UNSETTLED, "limits-unsettled"},
    {RULE_RECHECKS_ATTEMPTS, "rechecks-attempts"},
    {RULE_ALLOWS_LONG_LEASES, "allows-long-leases"},
    {RULE_CLAIMS_SUBJECTS, "claims-subjects"},
    {RULE_ADVISES_DEATHS, "advises-deaths"},
    {RULE_REJECTS_REMOVED, "rejects-removed"},
    {RULE_KEEPS_ORIGINAL_PACE, "keeps-original-pace"},
    {RULE_FORGIVES_DISCONNECTS, "forgives-disconnects"},
    {RULE_KEEPS_OVERDUE_IN_PLACE, "keeps-overdue-in-place"},
    {RULE_AWAITS_BEST_CONSUMER, "awaits-best-consumer"},
    {RULE_ENDS_WHEN_STALLED, "ends-when-stalled"},
    {RULE_KEEPS_BATCHES, "keeps-batches"},
    {RULE_REAPPLIES_DELAY, "reapplies-delay"},
    {RULE_RESETS_FAILURES, "resets-failures"},
    {RULE_COUNTS_MEMORY_SIZE, "counts-memory-size"},
    {RULE_CREATED_FOR_STREAM, "created-for-stream"},
    {0},
};

const char *rules_format(uint32_t rules, char text[RULES_TEXT_SIZE])
{
    char *end = stpcpy(text, "");
    for (const struct rule_name *r = rule_names; r->name != NULL; r++)
        if ((rules & r->rule) != 0)
            end = stpcpy(stpcpy(end, end > text ? " " : ""), r->name);
    return text;
}

bool rules_parse(const char *text, uint32_t *rules)
{
    while (*(text += strspn(text, " ")) != '\0') {
        size_t length = strcspn(text, " ");
        const struct rule_name *r = rule_names;
        while (r->name != NULL && (strlen(r->name) != length || memcmp(r->name, text, length) != 0))
            r++;
        if (r->name == NULL)
            return false;
        *rules |= r->rule;
        text += length;
    }
    return true;
}

const char *rules_conflict(uint32_t rules, const struct queue_settings *s)
{
    if ((rules & RULE_REAPPLIES_DELAY) != 0 && (!s->ordered_by_key || s->topic != NULL))
        return "the rule reapplies-delay needs order=key, and excludes topic; remove it";
    if ((rules & ~(uint32_t)(RULE_ENDS_WHEN_STALLED | RULE_REAPPLIES_DELAY)) != 0 &&
        (s->topic == NULL || s->is_stream))
        return "rules apply only to an attached queue; remove them";
    if ((rules & RULE_REDELIVERS_IN_ORDER) != 0 && s->key_affinity != KEY_AFFINITY_NONE)
        return "key-affinity excludes the rule redelivers-in-order; use order=key instead";
    if ((rules & RULE_NUMBERS_DELIVERIES) == 0 && s->deliver_subject != NULL)
        return "deliver-subject needs the rule numbers-deliveries; create a push consumer instead";
    return NULL;
}

/* ---- the treatment by tools ---- */

bool management_keeps_setting(const char *manager, const char *name)
{
    /* Every object keeps its protections, and the values that the cluster or a migration has recorded. */
    static const char *const prefixes[] = {SETTING_ACCESS_POLICY, SETTING_REDRIVE_ALLOW, SETTING_ENCRYPTION,
                                           "migration.", "saved."};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++)
        if (strncmp(name, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return manager != NULL && label_key(name) == NULL;
}

struct management management_of_clone(const struct management *source)
{
    return (struct management){NULL, 0, source->attributes, source->attribute_count};
}
