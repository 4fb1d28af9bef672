/* Operations on sets of node ids. */
#include "node/base/node_set.h"
#include "node/base/assert.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>

bool node_set_parse(struct node_set *set, const uint32_t *ids, size_t count)
{
    *set = (struct node_set){0};
    if (count > NODE_SET_MAX)
        return false;
    for (size_t i = 0; i < count; i++) {
        if (ids[i] == 0 || node_set_has(set, ids[i]))
            return false;
        node_set_add(set, ids[i]);
    }
    return true;
}

bool node_set_has(const struct node_set *set, uint32_t id)
{
    for (unsigned i = 0; i < set->count; i++)
        if (set->ids[i] == id)
            return true;
    return false;
}

void node_set_add(struct node_set *set, uint32_t id)
{
    if (node_set_has(set, id))
        return;
    ASSERT(set->count < NODE_SET_MAX);
    set->ids[set->count++] = id;
}

void node_set_remove(struct node_set *set, uint32_t id)
{
    *set = node_set_minus(set, &(struct node_set){.ids = {id}, .count = 1});
}

struct node_set node_set_minus(const struct node_set *a, const struct node_set *b)
{
    struct node_set rest = {0};
    for (unsigned i = 0; i < a->count; i++)
        if (!node_set_has(b, a->ids[i]))
            rest.ids[rest.count++] = a->ids[i];
    return rest;
}

bool node_set_equal(const struct node_set *a, const struct node_set *b)
{
    return a->count == b->count && node_set_minus(a, b).count == 0;
}

uint32_t node_set_on_host(const struct node_set *set, uint32_t id)
{
    for (unsigned i = 0; i < set->count; i++)
        if (nodes_share_host(set->ids[i], id))
            return set->ids[i];
    return 0;
}

struct node_set node_set_hosts(const struct node_set *set)
{
    struct node_set hosts = {0};
    for (unsigned i = 0; i < set->count; i++)
        node_set_add(&hosts, host_of_node(set->ids[i]));
    return hosts;
}

unsigned node_set_host_count(const struct node_set *set)
{
    return node_set_hosts(set).count;
}

bool node_set_is_majority(const struct node_set *part, const struct node_set *voters)
{
    return 2 * part->count > voters->count && 2 * node_set_host_count(part) > node_set_host_count(voters);
}

const char *node_set_format(const struct node_set *set, char text[NODE_SET_TEXT_SIZE])
{
    size_t size = 0;
    text[0] = '\0';
    for (unsigned i = 0; i < set->count; i++)
        size += (size_t)snprintf(text + size, NODE_SET_TEXT_SIZE - size, "%s%" PRIu32, i > 0 ? "," : "",
                                 set->ids[i]);
    return text;
}
