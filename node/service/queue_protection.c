/* Reads the protections of a queue; see queue_protection.h. */
#include "node/service/metadata_view.h"
#include "node/service/queue_protection.h"
#include "proto/label.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct access_policy queue_access_policy(const struct queue_meta *q)
{
    return (struct access_policy){ACCESS_POLICY_QUEUE, q->name, q->settings.access_policy};
}

uint32_t find_unencrypted_node(const struct service *s)
{
    struct node_view *nodes = memory_alloc(view_max_nodes(s) * sizeof(*nodes));
    uint32_t id = 0;
    for (size_t i = view_nodes(s, nodes); i-- > 0;)
        if (nodes[i].meta == NULL || !nodes[i].meta->disks_encrypted)
            id = nodes[i].id;
    free(nodes);
    return id;
}

bool queue_is_encrypted(const struct service *s, const struct queue_meta *q)
{
    return q->settings.requires_encryption && find_unencrypted_node(s) == 0;
}
