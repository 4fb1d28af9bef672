/* The consumer group workload. `struct members` has one slot per member. It makes the members join, leave,
 * hang, freeze and die, and it sends late commits on behalf of dead members ("zombies"), which the
 * coordinator must reject. In runs without members it draws no random numbers. */
#ifndef SIM_CLIENTS_MEMBERS_H
#define SIM_CLIENTS_MEMBERS_H

#include "tests/sim/clients/member.h"
#include "tests/sim/clients/workload.h"
#include "tests/sim/kafka/lag_monitor.h"
#include "tests/sim/kafka/member.h"

/* There are up to two groups of native members, followed by one classic group of Kafka members. In a run with
 * Kafka clients, a member of a native group uses the protocol of KIP-848 in half of its starts. In half of
 * those runs, so does a member of the classic group, which then converts back and forth. */
enum { MEMBERS_MAX = 6, MEMBERS_KAFKA_MAX = 3, MEMBERS_SLOTS = MEMBERS_MAX + MEMBERS_KAFKA_MAX };
enum { MEMBERS_NATIVE_GROUPS = 2, MEMBERS_KAFKA_GROUP = 2, MEMBERS_GROUPS = 3, MEMBERS_ZOMBIES = 4 };

enum slot_state { SLOT_DOWN, SLOT_RUNNING, SLOT_FROZEN, SLOT_LEAVING };

struct member_slot {
    struct sim_host *host; /* NULL if this run does not use the slot. */
    struct sim_client *client;
    struct sim_member *member;  /* Valid if `kafka` is NULL. */
    struct model_member *kafka; /* Set if the member uses a Kafka protocol. */
    unsigned group;
    bool is_static;
    enum slot_state state;
    uint64_t until_ns; /* Time at which SLOT_DOWN or SLOT_FROZEN ends. */
};

struct members {
    struct sim *sim;
    struct history *history;
    struct workload *workload;
    unsigned nodes;
    unsigned count; /* Number of slots that this run uses. */
    struct group_history groups[MEMBERS_GROUPS];
    struct member_slot slots[MEMBERS_SLOTS];
    unsigned gap_ms; /* Average interval between member faults. */
    uint64_t next_ns;
    struct sim_client *zombie_client;
    struct late_commit {
        struct members *members;
        struct member_zombie zombie;
        bool is_waiting; /* True while the commit waits for a later owner to commit first. */
    } zombies[MEMBERS_ZOMBIES];
    struct lag_monitor *monitor; /* NULL in runs without Kafka clients, and with access control. */
    bool converts;
    bool started;
    bool ended;
};

/* Initializes `count` native members. If the workload has Kafka clients, it adds a group of Kafka members. */
void members_set_up(struct members *m, struct workload *workload, unsigned count);
/* Returns the default number of native members for a seed. */
unsigned members_of_seed(uint64_t seed);
void members_start(struct members *m);
/* Restarts members and injects member faults that are due. Call it between events. */
void members_step(struct members *m);
/* Call this after a restore or a promotion, before the members continue. */
void members_restored(struct members *m);
/* Stops injecting member faults. The next step resumes or restarts all members. */
void members_end(struct members *m);
/* Returns true if every group is stable and balanced, each partition has exactly one owner, and all records
 * before history_end are processed. Otherwise `why` describes the unmet condition. */
bool members_are_settled(const struct members *m, char *why, size_t why_size);
/* Returns true if every group has processed all records before `ends`. */
bool members_have_processed(const struct members *m, int64_t ends[HISTORY_TOPICS][HISTORY_PARTITIONS]);
/* Returns the sum of the offsets up to which the groups have processed their partitions. */
int64_t members_processed_count(const struct members *m);

#endif
