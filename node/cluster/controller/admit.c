/* The controller's decisions about nodes that join. */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/nodes/encrypted_disks.h"
#include "node/cluster/peers/liveness.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/rpc/join.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A node counts as lost after this time, so that a broken connection or a new controller's missing link does
 * not pass for a lost node. */
static const uint64_t lost_after_ns = 2000 * NS_PER_MS;

/* The nodes that a request concerns. Each may be NULL. */
struct matches {
    const struct cluster *cluster;
    const Flotilla__JoinRequest *join;
    const Flotilla__NodeRecord *same_directory;
    const Flotilla__NodeRecord *same_address; /* Only a node that is up. */
    const Flotilla__NodeRecord *down_at_address;
    uint32_t highest_id;
};

static void match_node(void *data, const Flotilla__NodeRecord *node)
{
    struct matches *m = data;
    bool is_host = core_of_node(node->id) == 0;
    if (is_host)
        m->highest_id = node->id;
    if (node->directory_id == m->join->directory_id)
        m->same_directory = node;
    if (strcasecmp(node->peer_address, m->join->peer_address) != 0)
        return;
    if (cluster_node_alive(m->cluster, node->id))
        m->same_address = node;
    else if (is_host)
        m->down_at_address = node;
}

/* ---- checks, which return 0 or reject the request ---- */

/* An upgrade that has begun to prepare cannot be undone, so its level applies already. */
static int check_feature_level(struct controller_request *r, const Flotilla__JoinRequest *join)
{
    const struct cluster *c = r->cluster;
    uint32_t current = metadata_feature_level(cluster_metadata(c));
    uint32_t level = prepared_of(c)->wanted > current ? prepared_of(c)->wanted : current;
    r->reply.joined_feature_level = level;
    if (join->min_feature_level <= current && join->max_feature_level >= level)
        return 0;
    return controller_reject(r, ERR_UNSUPPORTED_VERSION,
                             "the cluster needs feature level %" PRIu32
                             ", and this flotillad supports levels "
                             "%" PRIu32 " to %" PRIu32 ": install the version that the other nodes run",
                             level, join->min_feature_level, join->max_feature_level);
}

static int check_encryption(struct controller_request *r, const Flotilla__JoinRequest *join)
{
    const char *queue = join->disks_encrypted ? NULL : encrypted_disks_user(cluster_metadata(r->cluster));
    if (queue == NULL)
        return 0;
    return controller_reject(
        r, ERR_INVALID_CONFIG,
        "queue '%.80s' has require-encryption: encrypt this node's disks, and set disks-encrypted", queue);
}

static int check_lost(struct controller_request *r, uint32_t id, const char *advice)
{
    if (cluster_host_alive(r->cluster, id))
        return controller_reject(r, ERR_NODE_MISMATCH, "node %" PRIu32 " is running at %.100s: %s", id,
                                 metadata_node(cluster_metadata(r->cluster), id)->peer_address, advice);
    if (!cluster_node_down_for(r->cluster, id, lost_after_ns))
        return controller_reject(r, ERR_INTERRUPTED,
                                 "the controller waits to be sure that node %" PRIu32 " is down", id);
    return 0;
}

static int check_address(struct controller_request *r, const Flotilla__NodeRecord *owner)
{
    if (owner == NULL)
        return 0;
    return controller_reject(r, ERR_ADDRESS_IN_USE,
                             "node %" PRIu32 " has the peer address %.100s already: give this node its own "
                             "advertise-host or peer-port",
                             host_of_node(owner->id), owner->peer_address);
}

/* Retiring a node that is down cannot cost the metadata log its majority: the voters that commit the command
 * are a majority without that node. */
static int check_replaced(struct controller_request *r, uint32_t id)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    if (id == 0 || metadata_node_is_retired(m, id))
        return 0;
    if (metadata_host(m, id) == NULL)
        return controller_reject(r, ERR_NOT_FOUND,
                                 "replaces names node %" PRIu32 ", which the cluster never had", id);
    return check_lost(r, id, "only a node that is down can be replaced; use flotilla cluster decommission");
}

static int check_new_id(struct controller_request *r, uint32_t id, uint32_t replaces)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    if (metadata_node_is_retired(m, id))
        return controller_reject(r, ERR_NODE_RETIRED,
                                 "node %" PRIu32
                                 " has been removed from the cluster, and its id is never used "
                                 "again: omit node-id, or use a certificate for an unused id",
                                 id);
    if (id == 0 || id > HOST_ID_MAX)
        return controller_reject(r, ERR_INVALID_ARGUMENT,
                                 "node ids end at %d: set node-id to a lower one that was never used",
                                 HOST_ID_MAX);
    if (metadata_host(m, replaces) != NULL)
        return 0;
    if (metadata_host_count(m) >= CLUSTER_HOSTS_MAX)
        return controller_reject_at_limit(r, ERR_TOO_LARGE, LIMIT_NODES);
    if (metadata_node_count(m) >= CLUSTER_NODES_MAX)
        return controller_reject_at_limit(r, ERR_TOO_LARGE, LIMIT_CORES);
    return 0;
}

/* An empty directory at another address is more often a new machine with a mistaken id than a replaced one.
 * Readmitting it would empty the partitions whose only replica is on the absent node. */
static int check_readmission(struct controller_request *r, const Flotilla__JoinRequest *join,
                             const Flotilla__NodeRecord *node)
{
    if (join->replaces == node->id || join->directory_id == node->directory_id ||
        strcasecmp(join->peer_address, node->peer_address) == 0)
        return 0;
    return controller_reject(r, ERR_CONFLICT,
                             "node %" PRIu32 " exists at %.100s and is down: choose an unused id, or add "
                             "--replaces %" PRIu32 " if its data directory is lost for good",
                             node->id, node->peer_address, node->id);
}

/* ---- commands ---- */

static bool respond(struct controller_request *r)
{
    controller_respond(r);
    return false;
}

static bool add_node(struct controller_request *r, const struct matches *found)
{
    const Flotilla__JoinRequest *join = found->join;
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__AddNode body = FLOTILLA__ADD_NODE__INIT;
    const struct metadata *m = cluster_metadata(r->cluster);
    if (env_sabotaged(cluster_env(r->cluster), SABOTAGE_NODE_ID_REUSED) && join->node_id == 0 &&
        metadata_node_is_retired(m, found->highest_id + 1)) {
        r->reply.joined_node_id = found->highest_id + 1;
        return respond(r);
    }
    node.id = join->node_id != 0 ? join->node_id : metadata_next_node_id(m);
    if (check_new_id(r, node.id, join->replaces) != 0 || check_replaced(r, join->replaces) != 0 ||
        check_address(r, found->same_address) != 0)
        return respond(r);
    node.directory_id = join->directory_id;
    node.peer_address = join->peer_address;
    node.address_version = 1;
    node.replaces = join->replaces;
    node.disks_encrypted = join->disks_encrypted;
    node.min_feature_level = join->min_feature_level;
    node.max_feature_level = join->max_feature_level;
    body.node = &node;
    r->reply.joined_node_id = node.id;
    r->reply.joined_address_version = node.address_version;
    (void)snprintf(r->summary, sizeof r->summary,
                   "change=join node_id=%" PRIu32 " replaces=%" PRIu32 " peer_address=%.260s", node.id,
                   node.replaces, node.peer_address);
    return controller_propose(r, METADATA_COMMAND(ADD_NODE, .add_node = &body));
}

/* All cores of the host keep their states and their replicas, which they refill as wiped ones (decision 9).
 */
static bool readmit_node(struct controller_request *r, const struct matches *found,
                         const Flotilla__NodeRecord *node)
{
    const Flotilla__JoinRequest *join = found->join;
    Flotilla__ReadmitNode body = FLOTILLA__READMIT_NODE__INIT;
    if (check_lost(r, node->id,
                   "a second node with the same id cannot join; omit node-id or choose another") != 0 ||
        check_readmission(r, join, node) != 0 || check_address(r, found->same_address) != 0)
        return respond(r);
    body.node_id = node->id;
    body.directory_id = join->directory_id;
    body.peer_address = join->peer_address;
    body.address_version = node->address_version + 1;
    body.min_feature_level = join->min_feature_level;
    body.max_feature_level = join->max_feature_level;
    r->reply.joined_node_id = node->id;
    r->reply.joined_address_version = body.address_version;
    (void)snprintf(r->summary, sizeof r->summary, "change=readmit node_id=%" PRIu32 " peer_address=%.260s",
                   node->id, body.peer_address);
    return controller_propose(r, METADATA_COMMAND(READMIT_NODE, .readmit_node = &body));
}

/* Returns true if the request repeats the one that gave the node its record. */
static bool is_retry(const struct cluster *c, const Flotilla__JoinRequest *join,
                     const Flotilla__NodeRecord *node)
{
    return node->directory_id == join->directory_id && strcmp(node->peer_address, join->peer_address) == 0 &&
           !cluster_node_alive(c, node->id);
}

static bool serve_known_node(struct controller_request *r, const struct matches *found,
                             const Flotilla__NodeRecord *node)
{
    const Flotilla__JoinRequest *join = found->join;
    if (join->node_id != 0 && join->node_id != node->id) {
        (void)controller_reject(r, ERR_CONFLICT,
                                "this data directory has begun to join as node %" PRIu32
                                ": use that id, or another data-dir",
                                node->id);
    } else if (join->replaces != 0 && join->replaces != node->replaces && join->replaces != node->id) {
        (void)controller_reject(r, ERR_CONFLICT,
                                "node %" PRIu32
                                " is a member already, and only a new node can replace another: "
                                "omit replaces, or use a new id and another data-dir",
                                node->id);
    } else if (is_retry(r->cluster, join, node)) {
        r->reply.joined_node_id = node->id;
        r->reply.joined_address_version = node->address_version;
    } else {
        return readmit_node(r, found, node);
    }
    return respond(r);
}

/* Returns the member that sent the request, or NULL for a new node. A node that has lost its disk may not
 * know its id, and is then recognized by its address. */
static const Flotilla__NodeRecord *find_sender(const struct metadata *m, const struct matches *found)
{
    if (found->same_directory != NULL)
        return found->same_directory;
    if (found->join->node_id != 0)
        return metadata_host(m, found->join->node_id);
    return found->join->replaces == 0 ? found->down_at_address : NULL;
}

bool admit_propose(struct controller_request *r)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    struct matches found = {.cluster = r->cluster, .join = r->request->join};
    if (check_feature_level(r, found.join) != 0 || check_encryption(r, found.join) != 0)
        return respond(r);
    metadata_each_node(m, match_node, &found);
    const Flotilla__NodeRecord *node = find_sender(m, &found);
    return node != NULL ? serve_known_node(r, &found, node) : add_node(r, &found);
}

/* ---- activation ---- */

struct activation {
    const struct metadata *metadata;
    uint32_t host_id;
};

/* Without its other cores, core 0 would receive all of the host's replicas, only to pass them on. */
static void find_registered(void *data, const Flotilla__NodeRecord *host)
{
    struct activation *a = data;
    if (host->state == NODE_JOINING && metadata_host_is_complete(a->metadata, host->id))
        a->host_id = host->id;
}

void admit_step(struct cluster *c)
{
    Flotilla__SetNodeState body = FLOTILLA__SET_NODE_STATE__INIT;
    struct activation found = {cluster_metadata(c), 0};
    if (!controller_state_of(c)->is_activating)
        metadata_each_host(found.metadata, find_registered, &found);
    if (found.host_id == 0)
        return;
    body.node_id = found.host_id;
    body.state = NODE_ACTIVE;
    body.expected_state = NODE_JOINING;
    controller_propose_task(c, METADATA_COMMAND(SET_NODE_STATE, .set_node_state = &body),
                            &controller_state_of(c)->is_activating);
    if (controller_state_of(c)->is_activating)
        LOG(cluster_logger(c), LOG_INFO, "activating a node that has joined", "node_id=%" PRIu32,
            body.node_id);
}
