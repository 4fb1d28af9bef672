/* The records of a host's further cores (docs/internals/membership.md).
 *
 * They are a function of core 0's record, which is evaluated whenever a command changes a node. The cores of
 * a host therefore change together, and no sequence of commands can be interrupted halfway.
 *
 * Invariant: the cores with a record are those from 0 up, without a gap. */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"

const Flotilla__NodeRecord *metadata_host(const struct metadata *m, uint32_t host_id)
{
    return core_of_node(host_id) == 0 ? tables_node(m, host_id) : NULL;
}

size_t metadata_host_count(const struct metadata *m)
{
    return tables_node_position(m, CORE_ID_STRIDE);
}

void metadata_each_host(const struct metadata *m, void (*each)(void *data, const Flotilla__NodeRecord *n),
                        void *data)
{
    for (size_t i = 0, count = metadata_host_count(m); i < count; i++)
        each(data, m->nodes[i]);
}

uint32_t metadata_core_count(const struct metadata *m, uint32_t host_id)
{
    uint32_t count = 0;
    while (core_of_node(host_id) == 0 && tables_node(m, node_id_of(host_id, count)) != NULL)
        count++;
    return count;
}

bool metadata_host_is_complete(const struct metadata *m, uint32_t host_id)
{
    const Flotilla__NodeRecord *host = metadata_host(m, host_id);
    for (uint32_t core = 0; host != NULL && core < host->cores; core++) {
        const Flotilla__NodeRecord *node = tables_node(m, node_id_of(host_id, core));
        if (node != NULL && !node_has_registered(node))
            return false;
    }
    return host != NULL;
}

bool hosts_are_valid(const struct metadata *m)
{
    for (size_t i = metadata_host_count(m); i < m->node_count; i++)
        if (tables_node(m, m->nodes[i]->id - CORE_ID_STRIDE) == NULL)
            return false;
    return m->node_count <= CLUSTER_NODES_MAX;
}

/* ---- adding and removing ---- */

/* Adds records until the host has `count` cores or the cluster is full. Returns the number that it has. */
static uint32_t add_cores(struct metadata *m, const Flotilla__NodeRecord *host, uint32_t count)
{
    Flotilla__NodeRecord record = FLOTILLA__NODE_RECORD__INIT;
    uint32_t listed = metadata_core_count(m, host->id);
    record.rack = host->rack;
    record.disks_encrypted = host->disks_encrypted;
    for (; listed < count && m->node_count < CLUSTER_NODES_MAX; listed++) {
        record.id = node_id_of(host->id, listed);
        (void)tables_put_node(m, &record);
    }
    return listed;
}

bool hosts_restore_core(struct metadata *m, uint32_t node_id)
{
    uint32_t count = core_of_node(node_id) + 1;
    return count <= HOST_CORES_MAX && add_cores(m, tables_node(m, host_of_node(node_id)), count) == count;
}

static bool is_removable(const struct metadata *m, uint32_t node_id)
{
    return core_of_node(node_id) >= tables_node(m, host_of_node(node_id))->cores &&
           tables_node(m, node_id + CORE_ID_STRIDE) == NULL && metadata_node_is_vacated(m, node_id);
}

static void remove_core(struct metadata *m, uint32_t node_id)
{
    tables_remove_node(m, node_id);
    clone_note_retired(m, node_id);
}

int command_remove_core(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    uint32_t node_id = message->remove_core->node_id;
    if (tables_node(m, node_id) == NULL)
        return ERR_NOT_FOUND;
    if (!is_removable(m, node_id))
        return ERR_CONFLICT;
    remove_core(m, node_id);
    hosts_derive_cores(m);
    return 0;
}

/* ---- deriving ---- */

static void derive_core(Flotilla__NodeRecord *node, const Flotilla__NodeRecord *host)
{
    if (core_of_node(node->id) >= host->cores)
        node->state = NODE_LEAVING;
    else
        node->state = host->state == NODE_ACTIVE && !node_has_registered(node) ? NODE_JOINING : host->state;
    node->may_shrink = host->may_shrink;
    node->draining = host->draining;
    node->replaces = host->replaces;
}

/* A surplus core that has never registered is removed without its consent, because it may be unable to start.
 */
static void derive_host(struct metadata *m, const Flotilla__NodeRecord *host)
{
    uint32_t count = add_cores(m, host, host->cores);
    for (uint32_t core = count - 1; core > 0; core--) {
        Flotilla__NodeRecord *node = tables_node(m, node_id_of(host->id, core));
        derive_core(node, host);
        if (!node_has_registered(node) && is_removable(m, node->id))
            remove_core(m, node->id);
    }
}

/* A host's index never changes here, because all further cores follow the last host. */
void hosts_derive_cores(struct metadata *m)
{
    for (size_t i = 0, count = metadata_host_count(m); i < count; i++)
        derive_host(m, m->nodes[i]);
}
