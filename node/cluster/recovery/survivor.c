/* A survivor's part in a recovery: describes and freezes its replicas, and lets them take over. */
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/recovery/poll.h"
#include "node/cluster/recovery/recovery.h"
#include "proto/node_id.h"
#include <stdlib.h>

/* Each request renews the freeze, so it must outlast one round. */
enum { FREEZE_MS = 2 * ATTEMPT_TIMEOUT_MS };

static struct raft_group *group_of(const struct cluster *c, uint64_t raft_group_id)
{
    return raft_group_id == METADATA_GROUP_ID
               ? cluster_metadata_log(c)->group
               : cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, raft_group_id);
}

/* ---- taking over ---- */

static bool learners_are_valid(const struct cluster *c, const Flotilla__Recovery__Takeover *t)
{
    if (t->n_learners >= CLUSTER_NODES_MAX)
        return false;
    for (size_t i = 0; i < t->n_learners; i++) {
        if (t->learners[i] == 0 || t->learners[i] == cluster_self(c))
            return false;
        for (size_t k = 0; k < i; k++)
            if (t->learners[k] == t->learners[i])
                return false;
    }
    return true;
}

/* The command precedes the new configuration in the log. No controller can therefore serve a request, or
 * accept a lost node, without having applied it. */
static struct slice first_command(const struct cluster *c, const Flotilla__Recovery__PeerRequest *request,
                                  const Flotilla__Recovery__Takeover *t)
{
    Flotilla__Recover body = FLOTILLA__RECOVER__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.lost = request->lost;
    body.n_lost = request->n_lost;
    Flotilla__Loss loss = loss_describe(c, 0, 0);
    body.loss = &loss;
    body.spares_intact_logs = t->spares_intact_logs;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RECOVER;
    command.recover = &body;
    return metadata_log_command_batch(cluster_env(c), METADATA_ENTRY(&command));
}

/* Has no effect if the replica has changed since it was chosen. The next round then chooses again. */
static void take_over(struct cluster *c, const Flotilla__Recovery__PeerRequest *request,
                      const Flotilla__Recovery__Takeover *t)
{
    struct raft_group *group = group_of(c, t->raft_group_id);
    struct raft_group_position position;
    struct raft_group_takeover takeover = {
        .term = t->term, .learners = t->learners, .learner_count = (unsigned)t->n_learners};
    if (group == NULL || !raft_group_position(group, &position) || position.last_term != t->last_term ||
        position.last_index != t->last_index || !learners_are_valid(c, t))
        return;
    if (t->raft_group_id == METADATA_GROUP_ID) {
        struct slice batch = first_command(c, request, t);
        takeover.batch = &batch;
        (void)raft_group_take_over(group, &takeover);
        known_loss_report_recovery(c, request->n_lost > 0 ? request->lost[0] : 0);
        slice_unref(&batch);
    } else if (metadata_version(cluster_metadata(c)) >= request->metadata_version) {
        (void)raft_group_take_over(group, &takeover);
    }
}

/* ---- describing ---- */

/* Returns false if this node has nothing of the Raft group. */
static bool describe(const struct cluster *c, uint64_t raft_group_id, Flotilla__Recovery__Replica *replica)
{
    const struct raft_group *group = group_of(c, raft_group_id);
    struct raft_group_position position;
    struct journal_group state;
    unsigned voter_count;
    flotilla__recovery__replica__init(replica);
    replica->raft_group_id = raft_group_id;
    if (group == NULL || !raft_group_position(group, &position)) {
        journal_get(cluster_options(c)->journal, raft_group_id, &state);
        return state.term != 0;
    }
    replica->is_running = true;
    replica->term = raft_group_term(group);
    replica->last_term = position.last_term;
    replica->last_index = position.last_index;
    replica->end_offset = position.end_offset;
    replica->is_intact = position.is_intact;
    replica->is_frozen = position.is_frozen;
    replica->voters = (uint32_t *)raft_group_voters(group, &voter_count);
    replica->n_voters = voter_count;
    return true;
}

static bool reaches_host(const struct cluster *c, uint32_t host_id)
{
    for (uint32_t core = 0; core < HOST_CORES_MAX && host_id <= HOST_ID_MAX; core++)
        if (cluster_node_alive(c, node_id_of(host_id, core)))
            return true;
    return false;
}

static void pack_response(const struct cluster *c, const Flotilla__Recovery__PeerRequest *request,
                          struct bytes *out)
{
    Flotilla__Recovery__PeerResponse response = FLOTILLA__RECOVERY__PEER_RESPONSE__INIT;
    Flotilla__Recovery__Replica *replicas = memory_alloc((request->n_describe + 1) * sizeof *replicas);
    uint32_t reachable[CLUSTER_HOSTS_MAX];
    response.offset_jump = loss_offset_jump(c);
    response.reachable = reachable;
    for (size_t i = 0; i < request->n_lost; i++)
        if (reaches_host(c, request->lost[i]))
            reachable[response.n_reachable++] = request->lost[i];
    response.replicas = memory_alloc((request->n_describe + 1) * sizeof *response.replicas);
    for (size_t i = 0; i < request->n_describe; i++) {
        response.replicas[response.n_replicas] = &replicas[response.n_replicas];
        response.n_replicas += describe(c, request->describe[i], &replicas[response.n_replicas]);
    }
    flotilla__recovery__peer_response__pack(
        &response, bytes_extend(out, flotilla__recovery__peer_response__get_packed_size(&response)));
    free(response.replicas);
    free(replicas);
}

static struct slice pack_metadata(const struct cluster *c)
{
    struct metadata *m = metadata_log_preview(cluster_metadata_log(c));
    struct bytes packed;
    bytes_init(&packed);
    metadata_snapshot(m, &packed);
    struct slice slice = slice_copy(packed.data, packed.size);
    bytes_close(&packed);
    metadata_destroy(m);
    return slice;
}

/* ---- serving ---- */

static bool reaches_lost_node(const struct cluster *c, const Flotilla__Recovery__PeerRequest *request)
{
    for (size_t i = 0; i < request->n_lost; i++)
        if (reaches_host(c, request->lost[i]))
            return true;
    return false;
}

static void change_replicas(struct cluster *c, const Flotilla__Recovery__PeerRequest *request)
{
    for (size_t i = 0; i < request->n_freeze; i++) {
        struct raft_group *group = group_of(c, request->freeze[i]);
        if (group != NULL)
            raft_group_freeze(group, FREEZE_MS);
    }
    for (size_t i = 0; i < request->n_takeovers; i++)
        take_over(c, request, request->takeovers[i]);
}

int survivor_serve(struct cluster *c, const Flotilla__Recovery__PeerRequest *request, struct bytes *header,
                   struct slice *metadata)
{
    if (cluster_phase(c) != CLUSTER_RUNNING)
        return ERR_NOT_READY;
    if (request->n_lost > CLUSTER_HOSTS_MAX || request->n_describe > CLUSTER_PARTITIONS_MAX + 1)
        return ERR_TOO_LARGE;
    if (!reaches_lost_node(c, request))
        change_replicas(c, request);
    pack_response(c, request, header);
    if (request->wants_metadata)
        *metadata = pack_metadata(c);
    return 0;
}

void recovery_handle_request(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    Flotilla__Recovery__PeerRequest *request =
        flotilla__recovery__peer_request__unpack(NULL, received->header_size, received->header);
    struct bytes header;
    struct slice metadata = {0};
    bytes_init(&header);
    int status = request != NULL ? survivor_serve(data, request, &header, &metadata) : ERR_PROTOCOL;
    rpc_respond(call, status,
                &(struct rpc_body){.packed_header = header.data,
                                   .packed_header_size = header.size,
                                   .payload = &metadata,
                                   .payload_count = metadata.size > 0});
    bytes_close(&header);
    flotilla__recovery__peer_request__free_unpacked(request, NULL);
}
