/* Serves a joining node on the member that it has connected to. */
#include "node/cluster/nodes/join.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/peers/peers.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    JOIN_TIMEOUT_MS = 3000,
};

struct join {
    struct cluster *cluster;
    struct rpc_join_call *call;
    char sender[ADDRESS_TEXT_SIZE];
    Flotilla__JoinResponse response;
    struct error rejection; /* Storage for response.message. */
};

__attribute__((format(printf, 3, 4))) static int reject(struct join *j, int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    j->response.error = error_vset(&j->rejection, code, format, arguments);
    va_end(arguments);
    j->response.message = j->rejection.message;
    return code;
}

static void finish(struct join *j)
{
    struct cluster *c = j->cluster;
    char quoted[512];
    if (j->response.error != 0)
        LOG_LIMITED(&joins_of(c)->log_limit, env_now_ms(cluster_env(c)), j->sender, cluster_logger(c),
                    LOG_WARN, "rejected a join", "from=%s reason=%s", j->sender,
                    logger_quote(quoted, sizeof quoted, j->rejection.message));
    rpc_join_respond(j->call, &j->response.base);
    free(j);
}

/* ---- the controller's response ---- */

struct member_list {
    Flotilla__JoinMember *pointers[CLUSTER_HOSTS_MAX];
    Flotilla__JoinMember records[CLUSTER_HOSTS_MAX];
    char addresses[CLUSTER_HOSTS_MAX][ADDRESS_TEXT_SIZE];
};

/* The peer table may lag behind the controller. That does no harm, because the other nodes connect to the new
 * one as well. For the same reason, the further cores are left out. */
static void accept_node(struct join *j, const Flotilla__ControllerResponse *reply)
{
    const struct cluster *c = j->cluster;
    struct member_list *list = memory_alloc(sizeof *list);
    Flotilla__JoinResponse *response = &j->response;
    response->version = PEER_PROTOCOL_VERSION;
    response->node_id = reply->joined_node_id;
    response->cluster_id = (char *)cluster_id(c);
    response->feature_level = reply->joined_feature_level;
    response->address_version = reply->joined_address_version;
    response->members = list->pointers;
    for (const struct peer_state *peer = peers_of(c)->entries;
         peer < peers_of(c)->entries + peers_host_count(c); peer++) {
        if (peer->id == response->node_id || response->n_members == CLUSTER_HOSTS_MAX)
            continue;
        size_t i = response->n_members++;
        Flotilla__JoinMember *member = list->pointers[i] = &list->records[i];
        flotilla__join_member__init(member);
        address_format(peer->host, peer->port, list->addresses[i]);
        member->node_id = peer->id;
        member->peer_address = list->addresses[i];
        member->address_version = peer->address_version;
    }
    finish(j);
    free(list);
}

static void on_decided(void *data, int status, const Flotilla__ControllerResponse *reply, bool uncertain)
{
    (void)uncertain; /* The joining node repeats its request in any case. */
    struct join *j = data;
    joins_of(j->cluster)->pending--;
    if (status == 0 && reply->error == 0) {
        accept_node(j, reply);
        return;
    }
    if (status == 0)
        (void)reject(j, reply->error, "%s", reply->message);
    else
        (void)reject(j, ERR_LEADER_NOT_AVAILABLE, "%s", controller_failure_text(ERR_LEADER_NOT_AVAILABLE));
    finish(j);
}

/* ---- checks, which return 0 or reject the request ---- */

static int check_sender(struct join *j, const struct rpc_join_sender *sender,
                        const Flotilla__JoinRequest *request)
{
    const struct cluster *c = j->cluster;
    if (!sender->is_encrypted && !cluster_options(c)->accepts_plaintext_joins)
        return reject(
            j, ERR_PERMISSION,
            "the cluster enforces access control, which a node without credentials would bypass: give "
            "all nodes a peer-secret-file or certificates");
    if (sender->certified_id != 0 && request->node_id != sender->certified_id)
        return reject(j, ERR_PERMISSION, "the certificate belongs to node %" PRIu32 ", not to node %" PRIu32,
                      sender->certified_id, request->node_id);
    if (request->cluster_id[0] != '\0' && strcmp(request->cluster_id, cluster_id(c)) != 0)
        return reject(
            j, ERR_CLUSTER_MISMATCH,
            "the node at this address does not belong to cluster \"%.64s\": check join and cluster-id",
            request->cluster_id);
    return 0;
}

static bool parse_peer_address(const char *text, struct address *address)
{
    return address_parse(text, address, NULL) == 0 && address->host[0] != '\0' && address->port != 0;
}

/* Two nodes on different machines cannot reach each other at a loopback address. */
static int check_addresses(struct join *j, const struct rpc_join_sender *sender, const char *peer_address)
{
    const struct cluster *c = j->cluster;
    struct address own, other;
    if (!parse_peer_address(peer_address, &other))
        return reject(j, ERR_INVALID_ARGUMENT, "the peer address is not HOST:PORT");
    if (sender->is_on_loopback)
        return 0;
    if (host_is_loopback(other.host))
        return reject(j, ERR_INVALID_CONFIG,
                      "other machines cannot reach this node at %.100s: set its advertise-host",
                      peer_address);
    if (parse_peer_address(cluster_self_node(c)->peer_address, &own) && host_is_loopback(own.host))
        return reject(j, ERR_INVALID_CONFIG,
                      "other machines cannot reach node %" PRIu32
                      " at %.100s: restart that node with advertise-host "
                      "set to its machine's name or address",
                      host_of_node(cluster_self(c)), cluster_self_node(c)->peer_address);
    return 0;
}

static int check_cluster(struct join *j)
{
    const struct cluster *c = j->cluster;
    if (cluster_phase(c) != CLUSTER_RUNNING || metadata_node(cluster_metadata(c), cluster_self(c)) == NULL)
        return reject(j, ERR_INTERRUPTED,
                      "node %" PRIu32 " is starting or stopping, or waits for the other nodes",
                      host_of_node(cluster_self(c)));
    if (!limit_admits(cluster_env(c), LIMIT_JOINS, joins_of(c)->pending + 1))
        return reject(j, ERR_OVERLOADED, "%s", limit_message(cluster_env(c), LIMIT_JOINS));
    return 0;
}

static int check(struct join *j, const struct rpc_join_sender *sender, const Flotilla__JoinRequest *request)
{
    /* The version comes first, because the meaning of the other fields depends on it. */
    if (request != NULL &&
        (request->min_version > PEER_PROTOCOL_VERSION || request->max_version < PEER_PROTOCOL_VERSION))
        return reject(j, ERR_UNSUPPORTED_VERSION,
                      "the joining node supports peer protocols %" PRIu32 " to %" PRIu32
                      ", and the cluster only %d: install the version that the other nodes run",
                      request->min_version, request->max_version, PEER_PROTOCOL_VERSION);
    if (request == NULL || request->directory_id == 0)
        return reject(j, ERR_PROTOCOL, "the request is malformed");
    int rc = check_sender(j, sender, request);
    if (rc == 0)
        rc = check_addresses(j, sender, request->peer_address);
    return rc != 0 ? rc : check_cluster(j);
}

void join_handle_request(void *data, struct rpc_join_call *call, const struct rpc_join_sender *sender,
                         const struct rpc_received *received)
{
    struct cluster *c = data;
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    struct join *j = memory_alloc(sizeof *j);
    *j = (struct join){.cluster = c, .call = call, .response = FLOTILLA__JOIN_RESPONSE__INIT};
    (void)snprintf(j->sender, sizeof j->sender, "%s", sender->address);
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_JOIN;
    request.join = flotilla__join_request__unpack(NULL, received->header_size, received->header);
    if (check(j, sender, request.join) == 0) {
        joins_of(c)->pending++;
        request_send(c, &request, JOIN_TIMEOUT_MS, on_decided, j);
    } else {
        finish(j);
    }
    flotilla__join_request__free_unpacked(request.join, NULL);
}
