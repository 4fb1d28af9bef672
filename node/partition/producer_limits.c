/* Limits the memory of the producer tables (decision 29).
 *
 * Only a partition's leader enforces the limits. It rejects new producers while a limit is reached, and it
 * proposes the expiry of idle producers to the partition's log. Followers apply the committed commands, so
 * all replicas have identical tables regardless of their clocks and settings.
 *
 * The nodes' own producers are part of a replica's memory, and have only a limit for each partition. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/producers/own_id.h"
#include "node/partition/producers/producer_users.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <string.h>

enum {
    SPARE_OWN_PRODUCERS = 8, /* A partition keeps these, and two for each core of the cluster. */
    LARGE_USER_DIVISOR = 16, /* For these two, see remove_revoked_users. */
    FEW_PRODUCERS = 64,
    OVERDRAFT_DIVISOR = 16, /* The part of a limit by which markers may exceed a user's share. */
};

static size_t partition_limit(const struct partition *p)
{
    return limit_value(p->broker->env, LIMIT_PARTITION_PRODUCERS);
}

/* LIMIT_PRODUCERS excludes the reserved quarter, because the first rejections begin there. */
static size_t node_limit(const struct broker *b)
{
    size_t all = b->options.producer_state_bytes / PRODUCER_ENTRY_BYTES, shared = all - all / 4;
    size_t in_force = limit_configure(b->env, LIMIT_PRODUCERS, shared);
    return in_force < shared ? in_force + in_force / 3 : all;
}

/* Returns true if a partition with `count` producers may add another. A quarter of the node's limit is
 * reserved and divided evenly among its replicas, so that one topic with many short-lived producers cannot
 * lock new producers out of all other topics. */
static bool fits_node_limit(const struct partition *p, size_t count)
{
    const struct broker *b = p->broker;
    size_t limit = node_limit(b), reserved = limit / 4;
    if (b->producer_count < limit - reserved)
        return true;
    return b->producer_count < limit && count * b->by_group.count < reserved;
}

/* Counts the partition's producers of the nodes, or those of the clients. */
static size_t count_of(const struct partition *p, bool is_own)
{
    size_t own = producer_table_own_count(p->producers);
    return is_own ? own : producer_table_count(p->producers) - own;
}

void producers_report(const struct partition *p)
{
    const struct broker *b = p->broker;
    (void)node_limit(b); /* Supplies the value of the gauge. */
    limit_report(b->env, LIMIT_PRODUCERS, b, b->producer_count);
    limit_report(b->env, LIMIT_PARTITION_PRODUCERS, p, max_u64(count_of(p, false), count_of(p, true)));
}

static uint64_t count_of_markers(struct env *env, enum limit_id limit, const void *table, const char *user)
{
    char tag[USER_TAG_TEXT_SIZE];
    struct fair_hold probe = {0};
    fair_table_open(&probe, env, limit, table, user_tag_format(user_tag(limit_account_of(env, user)), tag));
    uint64_t count = fair_hold_user_total(&probe);
    fair_hold_close(&probe);
    return count;
}

/* Other leaders, and producers without a user, can fill a table beyond its limit. A user with few producers
 * may then still add some, as in a pool with back-pressure. */
static bool fits_share(struct env *env, enum limit_id limit, const void *table, const char *user,
                       size_t total)
{
    struct fair_hold probe = {0};
    fair_table_open(&probe, env, limit, table, user);
    uint64_t capacity = limit_value(env, limit);
    /* The pool takes the user's tag for another user, which costs three quarters of the tag's count. */
    uint64_t more = 1 + (count_of_markers(env, limit, table, user) + 3) / 4;
    bool fits = !fair_hold_must_wait(&probe, more, total >= capacity);
    /* A tag does not lead to the name, so all other producers may be those of the same user. */
    if (strncmp(user, USER_TAG_PREFIX, strlen(USER_TAG_PREFIX)) == 0 &&
        total >= fair_share(capacity, 0, true))
        fits &= fair_hold_user_total(&probe) <= capacity / OVERDRAFT_DIVISOR;
    if (!fits)
        fair_hold_deny(&probe);
    fair_hold_close(&probe);
    return fits;
}

static int admit_for_user(struct partition *p, const char *user, struct error *error)
{
    const struct broker *b = p->broker;
    enum limit_id limit = LIMIT_PARTITION_PRODUCERS;
    if (fits_share(b->env, limit, p->producers, user, count_of(p, false)) &&
        fits_share(b->env, limit = LIMIT_PRODUCERS, NULL, user, b->producer_count))
        return 0;
    return error_set(error, ERR_LIMIT_REACHED, "the user has its share of the limit %s; %s",
                     limit_spec(limit)->name, limit_spec(limit)->remedy);
}

int producers_admit(struct partition *p, int64_t id, const char *user, struct error *error)
{
    struct broker *b = p->broker;
    size_t count = count_of(p, producer_is_own(id));
    bool fits_partition = count < partition_limit(p);
    producers_report(p);
    if (user != NULL && limit_has_shares(b->env) && count < 2 * partition_limit(p))
        return admit_for_user(p, user, error);
    if (fits_partition && (producer_is_own(id) || fits_node_limit(p, count)))
        return 0;
    enum limit_id limit = fits_partition ? LIMIT_PRODUCERS : LIMIT_PARTITION_PRODUCERS;
    limit_reached(b->env, limit);
    error_set(error, ERR_LIMIT_REACHED, "%s", limit_message(b->env, limit));
    LOG_LIMITED(&b->producer_log_limit, env_now_ns(b->env) / NS_PER_MS, p->topic, b->options.logger, LOG_WARN,
                "rejected a new idempotent producer: too many producers",
                "group=%s partition_producers=%zu node_producers=%zu node_limit=%zu", p->name, count,
                b->producer_count, node_limit(b));
    return ERR_LIMIT_REACHED;
}

/* A producer whose batch was rejected must still be able to abort. A user's tag therefore has a small
 * overdraft, and markers without a user may exceed the limits by a quarter. */
bool producers_admit_marker(struct partition *p, int64_t id, const char *user)
{
    if (user != NULL && limit_has_shares(p->broker->env))
        return producers_admit(p, id, user, NULL) == 0;
    size_t limit = node_limit(p->broker);
    return count_of(p, producer_is_own(id)) < partition_limit(p) + partition_limit(p) / 4 &&
           (producer_is_own(id) || p->broker->producer_count < limit + limit / 4);
}

/* Returns the idle time after which producers expire. Once half of a limit is used, they expire as early as
 * is safe, to free memory before it runs out. */
static uint64_t max_idle_ms(const struct partition *p)
{
    const struct broker *b = p->broker;
    if (env_sabotaged(b->env, SABOTAGE_PRODUCERS_EXPIRE_EARLY))
        return 0;
    bool pressure = b->producer_count >= node_limit(b) / 2 ||
                    producer_table_count(p->producers) >= partition_limit(p) / 2;
    uint64_t configured_ms = b->options.producer_expiry_ms;
    return pressure && configured_ms > PRODUCER_RETRY_WINDOW_MS ? PRODUCER_RETRY_WINDOW_MS : configured_ms;
}

static void on_expiry_proposed(struct proposal *proposal, int status)
{
    (void)status; /* After a failure, the next retention check proposes the expiry again. */
    container_of(proposal, struct partition, expiry_proposal)->expiry_is_proposed = false;
}

static struct bytes user_entry(enum user_entry_kind kind, int64_t id, const char *user)
{
    struct bytes entry = {0};
    bytes_put_u8(&entry, BATCH_STATE_USER);
    bytes_put_u8(&entry, (uint8_t)kind);
    bytes_put_u64(&entry, (uint64_t)id);
    bytes_append(&entry, user, strlen(user) + 1);
    return entry;
}

static bool is_stored(const struct broker *b, const char *user)
{
    return metadata_user(cluster_metadata(b->cluster), user) != NULL;
}

void producers_note_user(struct partition *p, int64_t id, const char *user)
{
    if (user == NULL || user[0] == '\0' || !limit_has_shares(p->broker->env) ||
        !producer_table_note_user(p->producers, id, user))
        return;
    struct bytes entry =
        user_entry(is_stored(p->broker, user) ? USER_ENTRY_STORED : USER_ENTRY_EXTERNAL, id, user);
    /* If the entry is lost, the next leader proposes it with the producer's next batch. */
    (void)partition_propose_state(p, entry.data, entry.size);
    bytes_close(&entry);
}

/* Metadata that is behind may merely lack a new user. The rules for topics do not apply to offsets. */
static bool is_revoked(const struct partition *p, const struct producer_user *user)
{
    const struct broker *b = p->broker;
    return cluster_metadata_current(b->cluster) &&
           ((user->is_stored && !is_stored(b, user->name)) ||
            (b->options.is_denied != NULL && p->machine == NULL &&
             b->options.is_denied(b->options.admit_data, user->name, p->topic)));
}

/* A user with few producers keeps them, because it may get its access back and retry a batch. */
static void remove_revoked_users(struct partition *p)
{
    if (!raft_group_is_ready_leader(p->group))
        return;
    size_t many = min_u64(node_limit(p->broker), partition_limit(p)) / LARGE_USER_DIVISOR;
    for (const struct producer_user *u = producer_table_users(p->producers); u != NULL; u = u->hh.next) {
        if (fair_hold_user_total(&u->in_core) <= max_u64(many, FEW_PRODUCERS) || !is_revoked(p, u) ||
            !producer_table_can_remove(p->producers, u))
            continue;
        struct bytes entry = user_entry(USER_ENTRY_REMOVAL, 0, u->name);
        (void)partition_propose_state(p, entry.data, entry.size); /* The next retention check retries. */
        bytes_close(&entry);
    }
}

static void on_review(struct env_task *task)
{
    struct broker *b = container_of(task, struct broker, review_users);
    LIST_FOR_EACH (node, &b->partitions) {
        struct partition *p = LIST_ITEM(node, struct partition, node);
        if (partition_is_running(p) && cluster_is_active(b->cluster))
            remove_revoked_users(p);
    }
}

void broker_review_users(struct broker *b)
{
    if (b->producer_count > FEW_PRODUCERS && env_timer_running(&b->retention))
        env_defer(b->env, &b->review_users, on_review);
}

void producers_expire_idle(struct partition *p)
{
    producers_report(p);
    if (p->expiry_is_proposed || !raft_group_is_ready_leader(p->group))
        return;
    int64_t below =
        producer_table_idle_below(p->producers, env_now_ns(p->broker->env), max_idle_ms(p) * NS_PER_MS,
                                  (uint64_t)p->config.dedup_window_ms);
    /* Each start of a core leaves a producer behind, which need not stay for all of producer-expiry. */
    if (count_of(p, true) > SPARE_OWN_PRODUCERS + 2 * cluster_peer_count(p->broker->cluster))
        below = max_i64(below, producer_table_own_idle_below(p->producers, env_now_ns(p->broker->env),
                                                             PRODUCER_RETRY_WINDOW_MS * NS_PER_MS));
    /* In a partition with only one replica, the log may have lost batches that the snapshot still lists. */
    if (below > p->high_watermark)
        below = p->high_watermark;
    if (below > 0) {
        p->expiry_is_proposed =
            raft_group_propose_command(p->group, &p->expiry_proposal, BATCH_CONTROL_EXPIRE_PRODUCERS, below,
                                       on_expiry_proposed) == 0;
    }
    remove_revoked_users(p);
}
