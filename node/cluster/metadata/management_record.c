#include "node/cluster/metadata/management_record.h"
#include "proto/util/memory.h"
#include <stdlib.h>

Flotilla__Management *management_encode(const struct management *m)
{
    if (management_is_empty(m))
        return NULL;
    Flotilla__Management *r =
        memory_alloc(sizeof *r + m->attribute_count * (sizeof *r->attributes + sizeof **r->attributes));
    flotilla__management__init(r);
    r->manager = (char *)(m->manager != NULL ? m->manager : "");
    r->rules = m->rules;
    r->n_attributes = m->attribute_count;
    r->attributes = (void *)(r + 1);
    Flotilla__QueueSettingRecord *a = (void *)(r->attributes + r->n_attributes);
    for (size_t i = 0; i < r->n_attributes; i++, a++) {
        flotilla__queue_setting_record__init(r->attributes[i] = a);
        a->name = (char *)m->attributes[i].name;
        a->is_reset = m->attributes[i].value == NULL;
        a->value = (char *)(a->is_reset ? "" : m->attributes[i].value);
    }
    return r;
}

struct management management_decode(const Flotilla__Management *r)
{
    if (r == NULL)
        return (struct management){0};
    struct queue_setting *attributes = memory_alloc(r->n_attributes * sizeof *attributes + 1);
    for (size_t i = 0; i < r->n_attributes; i++) {
        const Flotilla__QueueSettingRecord *a = r->attributes[i];
        attributes[i] = (struct queue_setting){a->name, a->is_reset ? NULL : a->value};
    }
    return (struct management){r->manager[0] != '\0' ? r->manager : NULL, r->rules, attributes,
                               r->n_attributes};
}

void management_release(struct management *m)
{
    free((void *)m->attributes);
    *m = (struct management){0};
}

int management_merge_record(struct merged_management *result, const struct management *stored,
                            const Flotilla__Management *change, uint32_t allowed, struct error *error)
{
    struct management decoded = management_decode(change);
    int rc = management_merge(result, stored, &decoded, allowed, error);
    management_release(&decoded);
    return rc;
}
