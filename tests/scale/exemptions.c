/* The growth that the scale test accepts. Add a row only if the operation must touch what grows. */
#include "tests/scale/scale.h"

enum {
    CPU = 1 << COUNT_ALLOCATIONS | 1 << COUNT_BLOCKS,
    READS = 1 << COUNT_READ_BYTES,
    SYNCS = 1 << COUNT_SYNCS,
};

const struct exemption exemptions[] = {
    {"idle scrape", "queues groups", CPU, "monitoring reports every queue and group"},
    {"idle", "bindings", CPU | PERIODIC, "changes cause one paced search for stopped routes in a minute"},
    {"restart_leader", "queues bindings groups users acls quotas", CPU | READS | SYNCS,
     "a start loads every object"},
    {"quota_create", "queues", CPU,
     "a new storage quota must find the logs of its user, which have no index"},
    {"restart_leader", "keys ids", CPU | READS,
     "a start loads the journal of snapshots, and replays what follows them"},
    {"kill_leader", "queues", CPU | SYNCS, "each partition that the node led elects a leader"},
    {"kill_leader restart_leader", "connections", CPU, "each connection of the node ends"},
    {"elect_coordinator kill_leader", "groups", CPU, "a new coordinator resumes the sessions of its groups"},
    {"elect_queue kill_leader restart_leader", "unacknowledged", CPU | READS,
     "a new leader resumes every lease; the limit on open messages bounds them"},
    {"queue_purge", "backlog", CPU, "it frees the memory and the files of the messages that it removes"},
    {"queue_prioritize", "backlog", CPU | READS | SYNCS,
     "it builds the side index, because any record may have the highest priority"},
    {"route_headers", "bindings", CPU,
     "each binding is a condition to evaluate; their total cost is limited"},
    {0},
};
