/* Starts consumer group members, injects faults into them, and checks that their groups converge. */
#include "tests/sim/clients/members.h"
#include "client/core/base/state.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* The members of the second group subscribe to all topics by pattern. */
enum { GROUP_BY_PATTERN = 1 };
enum { MS = 1000000, SESSION_MS = 1500, POLL_INTERVAL_MS = 2000, ZOMBIE_CALL_MS = 3000 };

static const char *const member_options[] = {"metadata.refresh.ms",
                                             "1000",
                                             "request.timeout.ms",
                                             "500",
                                             "connect.timeout.ms",
                                             "300",
                                             "prefetch.bytes",
                                             "65536",
                                             "session.timeout.ms",
                                             "1500",
                                             "grace.ms",
                                             "300",
                                             "revocation.timeout.ms",
                                             "1000",
                                             "max.poll.interval.ms",
                                             "2000",
                                             "group.instance.id",
                                             "",
                                             NULL};

static void count(struct members *m, const char *name)
{
    counters_add(m->history->counters, name, 1);
}

static uint64_t now_ns(const struct members *m)
{
    return sim_now_ns(m->sim);
}

/* ---- members of either protocol ---- */

static void slot_hang_for(struct member_slot *slot, uint64_t duration_ns)
{
    if (slot->kafka != NULL)
        model_member_hang(slot->kafka, duration_ns);
    else
        member_hang(slot->member, duration_ns);
}

static bool slot_has_left(const struct member_slot *slot)
{
    return slot->kafka != NULL ? model_member_has_left(slot->kafka) : member_has_left(slot->member);
}

static bool slot_is_broken(const struct member_slot *slot)
{
    return slot->kafka != NULL ? model_member_is_fenced(slot->kafka) : member_is_broken(slot->member);
}

static bool slot_is_stable(const struct member_slot *slot)
{
    return slot->kafka != NULL ? model_member_is_stable(slot->kafka) : member_is_stable(slot->member);
}

static bool slot_owns(const struct member_slot *slot, unsigned topic, unsigned partition)
{
    return slot->kafka != NULL ? model_member_owns(slot->kafka, topic, partition)
                               : member_owns(slot->member, topic, partition);
}

/* ---- starting members ---- */

static void start_kafka_member(struct members *m, struct member_slot *slot)
{
    const struct model_options options = workload_kafka_options(m->workload, slot->host, ACCOUNT_MEMBER);
    const struct model_profile *profile = model_profile_at((unsigned)sim_random(m->sim, MODEL_PROFILES));
    slot->kafka = model_member_create(&options, profile, &m->groups[slot->group], slot->is_static);
    count(m, slot->is_static ? "model_members_static" : "model_members");
}

static void start_polling_member(struct members *m, struct member_slot *slot)
{
    const struct model_options options = workload_kafka_options(m->workload, slot->host, ACCOUNT_MEMBER);
    const struct model_profile *profile =
        model_profile_at(MODEL_FIRST_POLLING_PROFILE +
                         (unsigned)sim_random(m->sim, MODEL_PROFILES - MODEL_FIRST_POLLING_PROFILE));
    slot->kafka = model_member_create(&options, profile, &m->groups[slot->group], slot->is_static);
    model_member_use_polling(slot->kafka, slot->group == GROUP_BY_PATTERN);
    count(m, "model_members_polling");
}

static void start_native_member(struct members *m, struct member_slot *slot)
{
    const char *options[sizeof(member_options) / sizeof(member_options[0])];
    memcpy(options, member_options, sizeof(options));
    if (slot->is_static) /* The host name serves as the instance id. */
        options[sizeof(options) / sizeof(options[0]) - 2] = sim_host_name(slot->host);
    slot->client = workload_create_client(m->workload, slot->host, options, ACCOUNT_MEMBER);
    bool by_pattern = slot->group == GROUP_BY_PATTERN;
    slot->member =
        member_create(slot->client, &m->groups[slot->group], sim_host_name(slot->host), by_pattern);
    count(m, by_pattern ? "member_joins_by_pattern" : "member_joins_by_list");
    count(m, slot->is_static ? "member_joins_static" : "member_joins");
}

static void slot_start(struct members *m, struct member_slot *slot)
{
    if (sim_host_env(slot->host) == NULL)
        sim_host_restart(slot->host);
    slot->kafka = NULL;
    if (slot->group == MEMBERS_KAFKA_GROUP && m->converts && sim_random(m->sim, 2) == 0)
        start_polling_member(m, slot);
    else if (slot->group == MEMBERS_KAFKA_GROUP)
        start_kafka_member(m, slot);
    /* Pauses are judged by protocol, so a partition must not move from a member of one to a member of
     * another. */
    else if (m->workload->kafka &&
             (m->history->pauses != NULL ? slot->group == GROUP_BY_PATTERN : sim_random(m->sim, 2) == 0))
        start_polling_member(m, slot);
    else
        start_native_member(m, slot);
    slot->state = SLOT_RUNNING;
}

void members_start(struct members *m)
{
    if (m->count == 0)
        return;
    m->started = true;
    m->zombie_client = workload_create_client(m->workload, sim_host_create(m->sim, "zombie"), member_options,
                                              ACCOUNT_MEMBER);
    if (m->workload->kafka && !m->workload->is_secure && m->history->pauses == NULL)
        m->monitor =
            lag_monitor_create(workload_kafka_options(m->workload, m->zombie_client->host, NO_ACCOUNT),
                               m->groups, MEMBERS_GROUPS);
    m->converts = m->workload->kafka && m->history->pauses == NULL && sim_random(m->sim, 2) == 0;
    for (unsigned i = 0; i < m->count; i++) /* The members start at different times. */
        m->slots[i].until_ns = now_ns(m) + sim_random(m->sim, 1500) * MS;
}

/* ---- late commits of dead members ---- */

static void on_zombie_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct late_commit *late = data;
    struct members *m = late->members;
    const struct member_zombie *g = &late->zombie;
    (void)header, (void)size, (void)maybe_applied;
    late->members = NULL;
    if (status == 0)
        history_fail(m->history,
                     "group %s: a commit of topic%u/%u by the dead member %s (epoch %lld) was accepted when "
                     "a later owner had committed already",
                     g->group, g->topic, g->partition, g->member_id, (long long)g->epoch);
    bool is_fenced = status == ERR_FENCED_MEMBER || status == ERR_UNKNOWN_MEMBER;
    count(m, is_fenced ? "member_commits_fenced" : "member_commits_late_other_result");
}

static void zombie_commit(struct members *m, struct late_commit *late)
{
    struct member_zombie *g = &late->zombie;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT;
    Flotilla__CommitOffset *offsets[] = {&offset};
    offset.topic_id.data = g->topic_id;
    offset.topic_id.len = sizeof(g->topic_id);
    offset.partition = g->partition;
    offset.offset = g->offset;
    offset.leader_epoch = -1;
    request.group = g->group;
    request.member_id = g->member_id;
    request.member_epoch = g->epoch;
    request.offsets = offsets;
    request.n_offsets = 1;
    const struct client_call call = {.target = CORE_COORDINATOR,
                                     .group = g->group,
                                     .type = FRAME_COMMIT_OFFSETS,
                                     .timeout_ns = ZOMBIE_CALL_MS * (uint64_t)MS,
                                     .message = &request.base,
                                     .cb = on_zombie_response,
                                     .data = late};
    late->is_waiting = false;
    client_call(m->zombie_client, &call);
}

static void zombies_step(struct members *m)
{
    for (unsigned i = 0; i < MEMBERS_ZOMBIES; i++) {
        struct late_commit *late = &m->zombies[i];
        const struct member_zombie *g = &late->zombie;
        for (unsigned k = 0; k < MEMBERS_GROUPS && late->is_waiting; k++)
            if (strcmp(m->groups[k].name, g->group) == 0 &&
                group_history_is_superseded(&m->groups[k], g->topic, g->partition, g->tenure))
                zombie_commit(m, late);
    }
}

static void zombie_add(struct members *m, struct sim_member *member)
{
    for (unsigned i = 0; i < MEMBERS_ZOMBIES; i++) {
        struct late_commit *late = &m->zombies[i];
        if (late->members != NULL || !member_zombie(member, &late->zombie))
            continue;
        late->members = m;
        late->is_waiting = true;
        return;
    }
}

/* ---- member faults ---- */

static void slot_end(struct members *m, struct member_slot *slot, uint64_t down_ms)
{
    sim_host_kill(slot->host);
    slot->state = SLOT_DOWN;
    slot->until_ns = now_ns(m) + down_ms * MS;
}

static void slot_kill(struct members *m, struct member_slot *slot)
{
    if (slot->kafka != NULL)
        model_member_start_zombie(slot->kafka, m->zombie_client->host);
    else
        zombie_add(m, slot->member);
    slot_end(m, slot, sim_random(m->sim, 1500));
    count(m, "member_kills");
}

static void slot_leave(struct members *m, struct member_slot *slot)
{
    bool keeps_assignment = slot->is_static && sim_random(m->sim, 2) == 0;
    slot->state = SLOT_LEAVING;
    if (slot->kafka != NULL)
        model_member_leave(slot->kafka, keeps_assignment);
    else
        member_leave(slot->member, keeps_assignment);
    count(m, keeps_assignment ? "member_pauses" : "member_leaves");
}

/* Freezes the member. In about half of the cases the freeze outlasts its session timeout. */
static void slot_freeze(struct members *m, struct member_slot *slot)
{
    slot->state = SLOT_FROZEN;
    slot->until_ns = now_ns(m) + (100 + sim_random(m->sim, 2 * SESSION_MS)) * MS;
    sim_host_freeze(slot->host);
    count(m, "member_freezes");
}

static void slot_hang(struct members *m, struct member_slot *slot)
{
    slot_hang_for(slot, (POLL_INTERVAL_MS / 2 + sim_random(m->sim, POLL_INTERVAL_MS)) * MS);
    count(m, "member_hangs");
}

static void inject_member_fault(struct members *m)
{
    static void (*const faults[])(struct members * m, struct member_slot * slot) = {
        slot_kill, slot_kill, slot_leave, slot_leave, slot_freeze, slot_hang};
    struct member_slot *slot = &m->slots[sim_random(m->sim, m->count)];
    uint64_t fault = sim_random(m->sim, sizeof(faults) / sizeof(faults[0]));
    if (slot->state == SLOT_RUNNING)
        faults[fault](m, slot);
    m->next_ns = now_ns(m) + sim_random(m->sim, 2 * m->gap_ms) * MS;
}

static void slot_step(struct members *m, struct member_slot *slot)
{
    bool is_due = now_ns(m) >= slot->until_ns || m->ended;
    if (slot->state == SLOT_DOWN && is_due) {
        slot_start(m, slot);
    } else if (slot->state == SLOT_FROZEN && is_due) {
        sim_host_thaw(slot->host);
        slot->state = SLOT_RUNNING;
    } else if (slot->state == SLOT_LEAVING && slot_has_left(slot)) {
        slot_end(m, slot, sim_random(m->sim, 1000));
    } else if (slot->state == SLOT_RUNNING && slot_is_broken(slot)) {
        slot_end(m, slot, sim_random(m->sim, 100));
        count(m, "member_restarts");
    }
}

void members_step(struct members *m)
{
    if (!m->started)
        return;
    for (unsigned i = 0; i < m->count; i++)
        slot_step(m, &m->slots[i]);
    zombies_step(m);
    if (!m->ended && m->history->pauses == NULL && now_ns(m) >= m->next_ns)
        inject_member_fault(m);
}

void members_restored(struct members *m)
{
    for (unsigned g = 0; g < MEMBERS_GROUPS && m->history->is_rolled_back; g++)
        group_history_roll_back(&m->groups[g]);
    if (m->monitor != NULL && !m->history->is_rolled_back)
        lag_monitor_restart(m->monitor);
    for (unsigned i = 0; i < m->count; i++)
        if (m->slots[i].state != SLOT_DOWN && m->slots[i].kafka == NULL)
            member_restored(m->slots[i].member);
}

void members_end(struct members *m)
{
    m->ended = true;
    if (m->monitor != NULL &&
        sim_random(m->sim, 2) == 0) /* The first commits may have left the log by now. */
        lag_monitor_restart(m->monitor);
    for (unsigned i = 0; i < m->count; i++)
        if (m->slots[i].state == SLOT_RUNNING)
            slot_hang_for(&m->slots[i], 0);
}

/* ---- convergence ---- */

static unsigned owner_count(const struct members *m, unsigned group, unsigned topic, unsigned partition)
{
    unsigned owners = 0;
    for (unsigned i = 0; i < m->count; i++)
        owners += m->slots[i].group == group && slot_owns(&m->slots[i], topic, partition);
    return owners;
}

static bool topic_is_settled(const struct members *m, unsigned group, unsigned topic, char *why, size_t size)
{
    const char *name = m->groups[group].name;
    for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
        unsigned owners = owner_count(m, group, topic, p);
        int64_t at = group_history_prefix(&m->groups[group], topic, p),
                end = history_end(m->history, topic, p);
        if (owners > 1 || (owners == 0 && p < m->workload->partitions[topic])) {
            snprintf(why, size, "group %s: %u members own topic%u/%u", name, owners, topic, p);
            return false;
        }
        if (at < end) {
            snprintf(why, size, "group %s has processed topic%u/%u up to %lld of %lld", name, topic, p,
                     (long long)at, (long long)end);
            return false;
        }
    }
    return true;
}

/* Returns true if no owner of a tracked partition has two partitions more than another member, since all
 * members subscribe to those. The classic members' own assignor spreads each topic instead. */
static bool group_is_balanced(const struct members *m, unsigned group, char *why, size_t size)
{
    unsigned low = UINT32_MAX, high = 0, allowed = group == MEMBERS_KAFKA_GROUP ? GROUP_TOPICS : 1;
    for (unsigned i = 0; i < m->count; i++) {
        const struct member_slot *slot = &m->slots[i];
        unsigned tracked = 0;
        if (slot->group != group)
            continue;
        for (unsigned t = 0; t < GROUP_TOPICS; t++)
            for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
                tracked += slot_owns(slot, t, p);
        unsigned total = slot->kafka != NULL ? tracked : member_owned_count(slot->member);
        low = total < low ? total : low;
        high = tracked > 0 && total > high ? total : high;
    }
    if (low == UINT32_MAX || high <= low + allowed)
        return true;
    snprintf(why, size, "group %s: one member has %u partitions, another %u", m->groups[group].name, high,
             low);
    return false;
}

static bool has_members(const struct members *m, unsigned group)
{
    for (unsigned i = 0; i < m->count; i++)
        if (m->slots[i].group == group)
            return true;
    return false;
}

bool members_are_settled(const struct members *m, char *why, size_t why_size)
{
    for (unsigned i = 0; i < m->count; i++) {
        const struct member_slot *slot = &m->slots[i];
        if (slot->state == SLOT_RUNNING && slot_is_stable(slot))
            continue;
        snprintf(why, why_size, "member %s of group %s is not stable", sim_host_name(slot->host),
                 m->groups[slot->group].name);
        return false;
    }
    for (unsigned g = 0; g < MEMBERS_GROUPS; g++)
        for (unsigned t = 0; t < GROUP_TOPICS && has_members(m, g); t++)
            if (!topic_is_settled(m, g, t, why, why_size))
                return false;
    for (unsigned g = 0; g < MEMBERS_GROUPS; g++)
        if (!group_is_balanced(m, g, why, why_size))
            return false;
    return m->monitor == NULL || lag_monitor_is_current(m->monitor, why, why_size);
}

bool members_have_processed(const struct members *m, int64_t ends[HISTORY_TOPICS][HISTORY_PARTITIONS])
{
    for (unsigned g = 0; g < MEMBERS_GROUPS; g++)
        for (unsigned t = 0; t < GROUP_TOPICS && has_members(m, g); t++)
            for (unsigned p = 0; p < m->workload->partitions[t]; p++)
                if (group_history_prefix(&m->groups[g], t, p) < ends[t][p])
                    return false;
    return true;
}

int64_t members_processed_count(const struct members *m)
{
    int64_t count = 0;
    for (unsigned g = 0; g < MEMBERS_GROUPS; g++)
        for (unsigned t = 0; t < GROUP_TOPICS && has_members(m, g); t++)
            for (unsigned p = 0; p < m->workload->partitions[t]; p++)
                count += group_history_prefix(&m->groups[g], t, p);
    return count;
}

/* ---- initialization ---- */

unsigned members_of_seed(uint64_t seed)
{
    return seed % 3 == 1 ? 2 + (unsigned)(seed / 3 % (MEMBERS_MAX - 1)) : 0;
}

void members_set_up(struct members *m, struct workload *workload, unsigned count)
{
    memset(m, 0, sizeof(*m));
    m->sim = workload->sim;
    m->history = workload->history;
    m->workload = workload;
    m->nodes = workload->nodes;
    m->count = count;
    for (unsigned g = 0; g < MEMBERS_GROUPS; g++) {
        char name[16];
        snprintf(name, sizeof(name), "group%u", g + 1);
        group_history_init(&m->groups[g], name, m->history);
    }
    if (workload->kafka)
        m->count += 1 + (unsigned)sim_random(m->sim, MEMBERS_KAFKA_MAX);
    if (m->count == 0)
        return;
    m->gap_ms = 100 + (unsigned)sim_random(m->sim, 1000);
    unsigned groups = 1 + (unsigned)sim_random(m->sim, count > 3 ? MEMBERS_NATIVE_GROUPS : 1);
    for (unsigned i = 0; i < m->count; i++) {
        char name[16];
        snprintf(name, sizeof(name), "m%u", i + 1);
        m->slots[i].host = sim_host_create(m->sim, name);
        m->slots[i].group = i < count ? i % groups : MEMBERS_KAFKA_GROUP;
        m->slots[i].is_static = sim_random(m->sim, 3) == 0;
    }
}
