#include "node/cluster/metadata/queues/deleted_names.h"
#include "node/base/feature_level.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/env/sabotage.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <string.h>

static_assert(DELETED_NAMES_BYTES * 8 == UINT16_MAX + 1, "each half of a hash selects one bit");

static uint32_t hash_of(const char *vhost, const char *name)
{
    return crc32c(crc32c(0, vhost, strlen(vhost) + 1), name, strlen(name));
}

static void set_bit(uint8_t *filter, uint16_t bit)
{
    filter[bit / 8] |= (uint8_t)(1u << bit % 8);
}

static bool has_bit(const uint8_t *filter, uint16_t bit)
{
    return (filter[bit / 8] >> bit % 8 & 1) != 0;
}

/* No other client can see the messages of an exclusive queue, and their random names would fill the filter.
 */
void deleted_names_add(struct metadata *m, const struct queue_meta *q)
{
    struct queue_tables *t = m->queues;
    if (metadata_feature_level(m) < FEATURE_LEVEL_1_1 || q->owner.session_id != 0 ||
        SABOTAGED(t->reuses_positions))
        return;
    if (t->deleted_names == NULL)
        t->deleted_names = memory_zalloc(DELETED_NAMES_BYTES);
    const uint32_t hash = hash_of(q->vhost, q->name);
    set_bit(t->deleted_names, (uint16_t)hash);
    set_bit(t->deleted_names, (uint16_t)(hash >> 16));
}

bool deleted_names_has(const struct metadata *m, const char *vhost, const char *name)
{
    const uint8_t *filter = m->queues->deleted_names;
    const uint32_t hash = hash_of(vhost, name);
    return filter != NULL && has_bit(filter, (uint16_t)hash) && has_bit(filter, (uint16_t)(hash >> 16));
}
