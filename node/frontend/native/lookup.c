#include "node/frontend/native/lookup.h"
#include "node/coordinator/offsets/offsets.h"
#include "proto/error.h"

static bool concerns_leadership(int error)
{
    return error == ERR_NOT_LEADER || error == ERR_LEADER_NOT_AVAILABLE || error == ERR_NOT_REPLICA ||
           error == ERR_OUTCOME_UNKNOWN;
}

Flotilla__Status lookup_status(struct server *s, int error, const char *message, uint64_t group_id)
{
    Flotilla__Status status = status_make(error, message);
    if (concerns_leadership(error))
        status.leader_id = cluster_leader(s->cluster, group_id, &status.leader_epoch);
    return status;
}

const struct topic_meta *lookup_topic(const struct server *s, const char *name)
{
    return cluster_metadata_loaded(s->cluster) ? metadata_topic(cluster_metadata(s->cluster), name) : NULL;
}

int lookup_missing(const struct server *s, int error)
{
    bool is_certain = cluster_metadata_loaded(s->cluster) && cluster_tables_current(s->cluster);
    return is_certain ? error : ERR_LEADER_NOT_AVAILABLE;
}

void lookup_fail(struct request *r, int error, const char *message, uint64_t group_id)
{
    Flotilla__Status status = lookup_status(r->server, error, message, group_id);
    request_fail_status(r, &status);
}

bool lookup_may_wait(const struct request *r, int error, uint64_t group_id)
{
    return r->connection != NULL && parking_may_help(r->server, &r->parked, error, group_id);
}

static struct partition *find_leader(struct request *r, uint64_t group_id)
{
    uint32_t leader_id;
    int32_t epoch;
    struct partition *p = broker_partition(r->server->broker, group_id);
    int rv = p == NULL ? ERR_NOT_LEADER : partition_check_leader(p, &leader_id, &epoch);
    bool follow = parking_must_follow(r->server, &r->parked, group_id);
    if (rv == 0 && !follow)
        return p;
    if (p != NULL && (follow || lookup_may_wait(r, rv, group_id)))
        request_park(r, group_id);
    else
        lookup_fail(r, rv, NULL, group_id);
    return NULL;
}

struct partition *lookup_coordinator(struct request *r, const char *group)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(r->server->cluster), OFFSETS_TOPIC);
    if (topic == NULL || topic->partition_count == 0) {
        request_fail(r, ERR_LEADER_NOT_AVAILABLE, "the cluster has not created " OFFSETS_TOPIC " yet");
        return NULL;
    }
    return find_leader(r,
                       topic->partitions[offsets_partition_for(group, topic->partition_count)].raft_group_id);
}
