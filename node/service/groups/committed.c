/* Commits, fetches and deletes the offsets of consumer groups. The requests to lower layers are allocated
 * here, so that committed.h does not expose those layers to the frontends. */
#include "node/service/groups/committed.h"
#include "node/partition/transactions.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/share_groups.h"
#include "node/service/groups/share_offsets.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/session/creators.h"
#include "node/transaction/transaction_view.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Checks a right on the topic with this id. The offsets of a deleted topic need no right, but a topic that is
 * missing from stale metadata may exist. */
static int authorize_topic(const struct group_req *req, enum acl_operation operation, const uint8_t *id)
{
    const struct topic_meta *topic;
    int denial = view_topic_by_id(req->session, operation, id, &topic);
    if (denial == 0 && topic == NULL && authorize_is_enforced(&req->service->sessions))
        return view_missing_error(req->service, 0);
    return denial;
}

/* ---- commit ---- */

static int authorize_commit(struct group_req *base)
{
    const struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    int status = 0;
    for (size_t i = 0; i < req->count && status == 0; i++)
        if (i == 0 || memcmp(req->offsets[i].topic_id, req->offsets[i - 1].topic_id, TOPIC_ID_SIZE) != 0)
            status = authorize_topic(base, ACL_READ, req->offsets[i].topic_id);
    return status;
}

static bool is_transactional(const struct group_commit_req *req)
{
    return req->transaction.transactional_id != NULL;
}

static struct offsets_commit_req *create_commit(struct group_req *base)
{
    struct offsets_commit_req *commit = memory_zalloc(sizeof(*commit));
    const struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    commit->data = base;
    commit->creator = base->creator;
    commit->transaction = is_transactional(req) ? &req->transaction : NULL;
    return commit;
}

/* Returns Kafka's error code if the status rejects a Kafka client of a native group, and otherwise none. */
static int16_t poller_error(const struct group_commit_req *req, int status)
{
    if (status == ERR_UNKNOWN_MEMBER || status == ERR_GROUP_NOT_EMPTY)
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    if (status != ERR_FENCED_MEMBER && status != ERR_FENCED_EPOCH)
        return KAFKA_ERR_NONE;
    /* Producers know only the errors of classic groups. */
    return is_transactional(req) || req->has_generation ? KAFKA_ERR_ILLEGAL_GENERATION
                                                        : KAFKA_ERR_STALE_MEMBER_EPOCH;
}

static void on_committed(struct offsets_commit_req *commit, int status)
{
    struct group_req *base = commit->data;
    struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    async_explain_text(&base->async, commit->error.message);
    if (req->classic_member != NULL && poller_error(req, status) != KAFKA_ERR_NONE) {
        req->classic_member->error = poller_error(req, status);
        req->accepted = false;
        status = 0;
    }
    group_req_finish(base, status);
    free(commit);
}

static void run_native_commit(struct group_req *base, struct partition *partition,
                              struct group_coordinator *coordinator)
{
    struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    bool is_checked = !is_transactional(req) || req->member_id[0] != '\0';
    if (is_checked &&
        classic_has_members(classic_coordinator_groups(coordinator_classic(coordinator)), base->group))
        group_req_finish(base, ERR_GROUP_NOT_EMPTY);
    else
        offsets_commit_as(partition, create_commit(base), base->group, req->member_id, req->member_epoch,
                          req->offsets, req->count, on_committed);
}

static int16_t check_kafka_member(const struct group_commit_req *req, struct group_coordinator *coordinator,
                                  bool is_native)
{
    const struct classic_member_ref *m = req->classic_member;
    if (m->member_id == NULL)
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    if (is_transactional(req) && m->generation < 0 && m->member_id[0] == '\0' && m->instance_id == NULL)
        return KAFKA_ERR_NONE;
    if (is_native && !req->has_generation && (m->generation >= 0 || m->member_id[0] != '\0'))
        return poller_error(
            req, coordinator_check_poller(coordinator, req->base.group, m->member_id, m->generation));
    int16_t error = classic_coordinator_check_commit(coordinator_classic(coordinator), req->base.group,
                                                     m->member_id, m->instance_id, m->generation);
    /* A producer cannot rejoin the group. The next owner waits for the outcome of the transaction. */
    return is_transactional(req) && error == KAFKA_ERR_REBALANCE_IN_PROGRESS ? KAFKA_ERR_NONE : error;
}

static void run_kafka_commit(struct group_req *base, struct partition *partition,
                             struct group_coordinator *coordinator)
{
    struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    struct classic_member_ref *member = req->classic_member;
    bool is_native = coordinator_is_native(coordinator, base->group);
    req->has_generation = member->member_id != NULL &&
                          coordinator_has_classic_member(coordinator, base->group, member->member_id);
    member->error = check_kafka_member(req, coordinator, is_native);
    req->accepted = member->error == KAFKA_ERR_NONE;
    if (!req->accepted || req->count == 0)
        group_req_finish(base, 0);
    else if (req->count > OFFSETS_COMMIT_MAX)
        group_req_finish(base, ERR_TOO_LARGE);
    else
        offsets_commit_as(partition, create_commit(base), base->group, is_native ? member->member_id : "",
                          member->generation, req->offsets, req->count, on_committed);
}

static void check_and_commit(struct group_req *base, struct partition *partition)
{
    if (container_of(base, struct group_commit_req, base)->classic_member != NULL)
        run_kafka_commit(base, partition, coordinator_of(partition));
    else
        run_native_commit(base, partition, coordinator_of(partition));
}

static void on_transaction_joined(struct transaction_join_req *join, int status)
{
    struct group_req *base = join->data;
    struct partition *partition = group_req_partition(base);
    if (join->message != NULL)
        async_explain_text(&base->async, join->message);
    free((char *)join->user);
    free(join);
    if (status == 0)
        status = partition != NULL ? group_req_authorize(base) : ERR_NOT_LEADER;
    if (status == 0 && coordinator_is_converting(coordinator_of(partition), base->group))
        status = ERR_COORDINATOR_LOADING;
    if (status == 0)
        check_and_commit(base, partition);
    else
        group_req_finish(base, status);
}

/* A migration tool that was paused during the cutover could otherwise move a group back. */
static bool is_late_copy(const struct group_commit_req *req)
{
    for (const struct offset_commit *o = req->offsets; o < req->offsets + req->count; o++) {
        const struct topic_meta *topic = o->leader_epoch == MIGRATION_COMMIT_EPOCH
                                             ? view_visible_topic_by_id(req->base.session, o->topic_id)
                                             : NULL;
        if (topic != NULL && !topic->config.is_migrating)
            return true;
    }
    return false;
}

static bool moves_back(const struct group_commit_req *req, struct partition *partition)
{
    struct offset_commit stored;
    for (const struct offset_commit *o = req->offsets; o < req->offsets + req->count; o++)
        if (offsets_find(partition, req->base.group, o->topic_id, o->partition, &stored) &&
            o->offset < stored.offset)
            return true;
    return false;
}

/* A client that has disconnected may have committed again through another connection, so only a connected one
 * can move an offset back. Returns false if the call has been queued or has failed. */
static bool admit_move_back(struct group_req *base)
{
    enum { END_OF_INPUT_WAIT_MS = 2 }; /* The end of the input is reported by the read after the request. */
    if (!base->session->is_leaving)
        return !partition_router_delay(&base->call, END_OF_INPUT_WAIT_MS);
    async_explain_text(&base->async, "a commit cannot move an offset back after its client has disconnected");
    group_req_finish(base, ERR_CANCELED);
    return false;
}

/* A transaction is verified before the member is checked. Otherwise the group could give the partitions to
 * another member while the batch waits for the verification, and that member would not find the pending
 * offsets. For the same reason, a commit that then has to wait for the group fails with a retriable error. */
static void run_commit(struct group_req *base, struct partition *partition,
                       struct group_coordinator *coordinator)
{
    const struct group_commit_req *req = container_of(base, struct group_commit_req, base);
    if (is_late_copy(req)) {
        async_explain_text(&base->async, "a copied offset is rejected after the topic's cutover");
        group_req_finish(base, ERR_INVALID_CONFIG);
        return;
    }
    if (moves_back(req, partition) && !admit_move_back(base))
        return;
    if (!group_req_may_grow(base, coordinator, SPACE_OFFSETS,
                            coordinator_commit_growth(coordinator, base->group, req->offsets, req->count)))
        return;
    if (!is_transactional(req) || req->count == 0) {
        check_and_commit(base, partition);
        return;
    }
    if (!group_req_may_add_pending(base, coordinator, req->transaction.producer_id, req->offsets, req->count))
        return;
    struct transaction_join_req *join = memory_zalloc(sizeof(*join));
    join->data = base;
    join->claim = req->transaction;
    /* A canceled request outlives its session. */
    join->user = creators_apply(base->session) ? memory_strdup(base->session->user) : NULL;
    partition_join_transaction(partition, join, on_transaction_joined);
}

void group_commit_offsets(const struct session *session, struct group_commit_req *req, group_cb cb)
{
    static const struct group_op native = {.operation = ACL_READ,
                                           .authorize_topics = authorize_commit,
                                           .creates_group = true,
                                           .run = run_commit};
    static const struct group_op classic = {.operation = ACL_READ,
                                            .authorize_topics = authorize_commit,
                                            .name_rule = GROUP_NAME_MAY_BE_EMPTY,
                                            .creates_group = true,
                                            .run = run_commit};
    int denial = is_transactional(req)
                     ? authorize(session, ACL_WRITE, ACL_TRANSACTIONAL_ID, req->transaction.transactional_id)
                     : 0;
    if (is_transactional(req) && transactional_id_is_own(req->transaction.transactional_id))
        denial = ERR_TRANSACTIONAL_ID_DENIED;
    if (denial != 0)
        group_req_reject(session, &req->base, denial, NULL, cb);
    else
        group_req_start(session, &req->base, req->classic_member != NULL ? &classic : &native, cb);
}

/* ---- fetch ---- */

/* The replica is looked up again, because it may have been closed while ReadIndex was in flight. */
static void on_read_confirmed(struct read_index_req *read_index, int status)
{
    struct group_read_req *req = read_index->data;
    free(read_index);
    if (status == 0)
        status = group_req_authorize(&req->base);
    if (status == 0 && (req->partition = group_req_partition(&req->base)) == NULL)
        status = ERR_NOT_LEADER;
    if (status == 0)
        req->read(req);
    else
        group_req_finish(&req->base, status);
}

void group_confirm_read(struct group_req *base, struct partition *partition,
                        struct group_coordinator *coordinator)
{
    struct read_index_req *read_index = memory_zalloc(sizeof(*read_index));
    (void)coordinator;
    read_index->data = container_of(base, struct group_read_req, base);
    int status = raft_group_read_index(partition_group(partition), read_index, on_read_confirmed);
    if (status != 0) {
        free(read_index);
        group_req_finish(base, status);
    }
}

static bool is_hidden(const struct group_read_req *req, const uint8_t *topic_id)
{
    const struct service *s = req->base.service;
    const struct topic_meta *topic =
        authorize_is_enforced(&s->sessions) ? metadata_public_topic_by_id(view_metadata(s), topic_id) : NULL;
    return topic != NULL && !authorize_permits(req->base.session, ACL_DESCRIBE, ACL_TOPIC, topic->name);
}

static void read_offsets(struct group_read_req *req)
{
    const struct group_coordinator *coordinator = coordinator_of(req->partition);
    int status = 0;
    if (req->member_id != NULL && coordinator_is_native(coordinator, req->base.group))
        status = coordinator_check_poller(coordinator, req->base.group, req->member_id, req->member_epoch);
    group_req_finish(&req->base, status);
}

static int authorize_read(struct group_req *base)
{
    const uint8_t *topic_id = container_of(base, struct group_read_req, base)->topic_id;
    return topic_id != NULL ? authorize_topic(base, ACL_DESCRIBE, topic_id) : 0;
}

void group_fetch_offsets(const struct session *session, struct group_read_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_DESCRIBE,
                                       .authorize_topics = authorize_read,
                                       .name_rule = GROUP_NAME_UNCHECKED,
                                       .run = group_confirm_read};
    req->read = read_offsets;
    group_req_start(session, &req->base, &op, cb);
}

struct offset_filter {
    const struct group_read_req *req;
    void (*each)(void *data, const struct offset_commit *offset);
    void *data;
};

static void filter_offset(void *data, const struct offset_commit *offset)
{
    const struct offset_filter *f = data;
    if (!is_hidden(f->req, offset->topic_id))
        f->each(f->data, offset);
}

void group_each_offset(const struct group_read_req *req,
                       void (*each)(void *data, const struct offset_commit *offset), void *data)
{
    struct offset_filter filter = {req, each, data};
    if (req->positions != NULL)
        share_offsets_each(req, filter_offset, &filter);
    else
        (void)offsets_each(req->partition, req->base.group, req->topic_id, filter_offset, &filter);
}

bool group_find_offset(const struct group_read_req *req, const uint8_t *topic_id, uint32_t partition,
                       struct offset_commit *offset)
{
    return !is_hidden(req, topic_id) &&
           offsets_find(req->partition, req->base.group, topic_id, partition, offset);
}

bool group_offset_is_pending(const struct group_read_req *req, const uint8_t *topic_id, uint32_t partition)
{
    return !is_hidden(req, topic_id) &&
           offsets_is_pending(req->partition, req->base.group, topic_id, partition);
}

/* ---- delete ---- */

static struct coordinator_delete_req *create_deletion(struct group_delete_req *req)
{
    struct coordinator_delete_req *deletion = memory_zalloc(sizeof(*deletion));
    deletion->data = req;
    return deletion;
}

static void on_deleted(struct coordinator_delete_req *deletion, int status)
{
    struct group_delete_req *req = deletion->data;
    free(deletion);
    /* A member subscribed after the first check. */
    if (status == ERR_GROUP_NOT_EMPTY && req->skip_subscribed) {
        partition_set_add(&req->skipped, &req->partitions);
        status = 0;
    }
    group_req_finish(&req->base, status);
}

/* Moves the partitions of subscribed topics to `skipped`. Returns false if the members are not consumers. */
static bool skip_subscribed(struct group_delete_req *req, const struct group_coordinator *coordinator)
{
    const struct metadata *metadata = view_metadata(req->base.service);
    struct group_subscriptions members;
    struct partition_set rest = {0};
    coordinator_subscriptions(coordinator, req->base.group, &members);
    for (size_t i = 0; i < req->partitions.count; i++) {
        const struct topic_partition *p = &req->partitions.items[i];
        const struct topic_meta *topic = metadata_public_topic_by_id(metadata, p->topic_id);
        bool subscribed = topic != NULL && subscriptions_include(&members.topics, topic->name);
        partition_set_append(subscribed ? &req->skipped : &rest, p->topic_id, p->partition);
    }
    subscriptions_close(&members.topics);
    partition_set_move(&req->partitions, &rest);
    return !members.not_consumers;
}

static void run_delete_offsets(struct group_req *base, struct partition *partition,
                               struct group_coordinator *coordinator)
{
    struct group_delete_req *req = container_of(base, struct group_delete_req, base);
    (void)partition;
    if (req->skip_subscribed && !skip_subscribed(req, coordinator))
        group_req_finish(base, ERR_GROUP_NOT_EMPTY);
    else
        coordinator_delete(coordinator, base->group, &req->partitions, create_deletion(req), on_deleted);
}

static int authorize_offset_deletion(struct group_req *base)
{
    const struct partition_set *set = &container_of(base, struct group_delete_req, base)->partitions;
    int status = 0;
    for (size_t i = 0; i < set->count && status == 0; i++)
        if (i == 0 || memcmp(set->items[i].topic_id, set->items[i - 1].topic_id, TOPIC_ID_SIZE) != 0)
            status = authorize_topic(base, ACL_READ, set->items[i].topic_id);
    return status;
}

void group_delete_offsets(const struct session *session, struct group_delete_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_DELETE,
                                       .authorize_topics = authorize_offset_deletion,
                                       .change = "delete-offsets",
                                       .run = run_delete_offsets};
    group_req_start(session, &req->base, &op, cb);
}

static void run_delete(struct group_req *base, struct partition *partition,
                       struct group_coordinator *coordinator)
{
    struct group_delete_req *req = container_of(base, struct group_delete_req, base);
    (void)partition;
    if (share_group_exists(base->service, base->group))
        share_offsets_delete_all(base);
    else
        coordinator_delete(coordinator, base->group, NULL, create_deletion(req), on_deleted);
}

void group_delete(const struct session *session, struct group_delete_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_DELETE,
                                       .change = "delete-group",
                                       .name_rule = GROUP_NAME_MAY_BE_EMPTY,
                                       .run = run_delete};
    group_req_start(session, &req->base, &op, cb);
}
