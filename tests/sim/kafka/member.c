/* Implements a model Kafka consumer: its coordinator, its offsets, and the classic group protocol. */
#include "tests/sim/kafka/member.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/kafka/member_internal.h"

enum {
    SESSION_TIMEOUT_MS = 6000, /* This is the minimum that a broker accepts. */
    HEARTBEAT_INTERVAL_MS = 200,
    COMMIT_INTERVAL_MS = 100,
    METADATA_MAX_AGE_MS = 1000,
    LEAVE_TIMEOUT_MS = 3000,
    POLL_WORK_MS = 100, /* A slow application sets max.poll.records to this much work. */
};

void model_member_send(struct model_member *m, int16_t api_key, const void *request, uint64_t wait_ms,
                       model_response_cb cb)
{
    m->in_flight = true;
    model_connection_send(&m->client.coordinator, api_key, request, wait_ms, cb, m);
}

static void revoke_partitions(struct model_member *m)
{
    model_fetcher_unassign_all(&m->fetcher);
    memset(m->partitions, 0, sizeof(m->partitions));
    if (m->polls) {
        memset(m->stray_commits, 0, sizeof(m->stray_commits));
        m->assignment = (struct model_assignment){.partitions = {0}};
    }
    m->state = MEMBER_JOINING;
    m->needs_rejoin = m->final_commit_sent = false;
}

/* ---- errors ---- */

static void reset_coordinator(struct model_member *m)
{
    m->coordinator = COORDINATOR_UNKNOWN;
    model_connection_close(&m->client.coordinator);
}

bool model_member_end_request(struct model_member *m, int16_t api_key, int16_t error)
{
    bool is_rebalancing = api_key == KAFKA_API_JOIN_GROUP || api_key == KAFKA_API_SYNC_GROUP;
    m->in_flight = false;
    model_count_error(&m->client, api_key, error);
    switch (error) {
    case KAFKA_ERR_NONE:
        return true;
    case KAFKA_ERR_MEMBER_ID_REQUIRED:
        return false;
    case KAFKA_ERR_REBALANCE_IN_PROGRESS:
        m->needs_rejoin = true;
        break;
    case KAFKA_ERR_UNKNOWN_MEMBER_ID:
        if (!m->polls)
            m->id[0] = '\0';
        revoke_partitions(m);
        break;
    case KAFKA_ERR_STALE_MEMBER_EPOCH:
        m->heartbeat_ms = 0;
        break;
    case KAFKA_ERR_ILLEGAL_GENERATION:
    case KAFKA_ERR_FENCED_MEMBER_EPOCH:
        revoke_partitions(m);
        break;
    /* A delayed JoinGroup of this instance has replaced the member. */
    case KAFKA_ERR_FENCED_INSTANCE_ID:
    case KAFKA_ERR_UNRELEASED_INSTANCE_ID: /* The session of the previous process has not ended. */
        revoke_partitions(m);
        m->state = MEMBER_FENCED;
        break;
    case KAFKA_ERR_NOT_COORDINATOR:
    case KAFKA_ERR_COORDINATOR_NOT_AVAILABLE:
        reset_coordinator(m);
        break;
    case KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS:
        if (api_key == KAFKA_API_SYNC_GROUP)
            model_fail_on_error(&m->client, api_key, error);
        break;
    case KAFKA_ERR_REQUEST_TIMED_OUT:
        if (is_rebalancing)
            model_fail_on_error(&m->client, api_key, error);
        reset_coordinator(m);
        break;
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION: /* The coordinator does not know a new partition yet. */
        if (api_key != KAFKA_API_OFFSET_COMMIT)
            model_fail_on_error(&m->client, api_key, error);
        break;
    default:
        model_fail_on_error(&m->client, api_key, error);
        break;
    }
    m->retry_ms = model_backoff_deadline_ms(&m->client);
    return false;
}

bool model_member_end_if_lost(struct model_member *m, const void *response)
{
    if (response != NULL)
        return false;
    m->in_flight = false;
    m->has_lost_request = true;
    m->coordinator = COORDINATOR_UNKNOWN;
    return true;
}

/* ---- the coordinator ---- */

static void on_coordinator(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_find_coordinator_response *r = response;
    if (model_member_end_if_lost(m, response))
        return;
    struct kafka_find_coordinator_response_coordinator found = {
        .host = r->host, .port = r->port, .error_code = r->error_code};
    if (r->coordinators.count > 0)
        found = r->coordinators.items[0];
    if (!model_member_end_request(m, KAFKA_API_FIND_COORDINATOR, found.error_code))
        return;
    model_connection_set_address(&m->client.coordinator, found.host, found.port);
    m->coordinator = COORDINATOR_FOUND;
    m->contact_ms = 0; /* It may be another coordinator. */
}

static void find_coordinator(struct model_member *m)
{
    struct kafka_string key = kafka_string_of(m->group->name);
    const struct kafka_find_coordinator_request request = {.key = key, .coordinator_keys = {&key, 1}};
    struct model_connection *connection = model_client_any_broker(&m->client);
    if (connection == NULL)
        return;
    m->in_flight = true;
    model_connection_send(connection, KAFKA_API_FIND_COORDINATOR, &request, 0, on_coordinator, m);
}

/* Returns true if the connection to the coordinator is ready. After every failure, the coordinator is looked
 * up again. */
static bool ensure_coordinator(struct model_member *m)
{
    struct model_connection *connection = &m->client.coordinator;
    if (m->coordinator == COORDINATOR_CONTACTED && connection->stream == NULL)
        m->coordinator = COORDINATOR_UNKNOWN;
    if (m->coordinator == COORDINATOR_UNKNOWN) {
        find_coordinator(m);
        return false;
    }
    bool is_ready = model_connection_ensure(connection);
    if (connection->stream != NULL)
        m->coordinator = COORDINATOR_CONTACTED;
    return is_ready;
}

/* ---- rebalancing ---- */

static void copy_member_id(char out[MEMBER_ID_SIZE], struct kafka_string id)
{
    snprintf(out, MEMBER_ID_SIZE, "%.*s", (int)id.size, id.data);
}

static void on_join(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_join_group_response *r = response;
    if (model_member_end_if_lost(m, response))
        return;
    if (r->error_code == KAFKA_ERR_NONE || r->error_code == KAFKA_ERR_MEMBER_ID_REQUIRED)
        copy_member_id(m->id, r->member_id);
    if (!model_member_end_request(m, KAFKA_API_JOIN_GROUP, r->error_code))
        return;
    if (r->generation_id != m->generation)
        memset(m->stray_commits, 0, sizeof(m->stray_commits));
    m->generation = r->generation_id;
    m->state = MEMBER_SYNCING;
    m->is_leader = kafka_string_equal(r->leader, r->member_id);
    m->assignee_count = 0;
    if (r->members.count > MAX_MEMBERS)
        model_fail(&m->client, "group %s has %d members", m->group->name, r->members.count);
    else if (m->is_leader && !r->skip_assignment)
        for (int32_t i = 0; i < r->members.count; i++)
            copy_member_id(m->assignees[m->assignee_count++], r->members.items[i].member_id);
    model_trace(&m->client, "joins generation %d as %s%s", m->generation, m->id,
                m->is_leader ? ", leader" : "");
}

static void join_group(struct model_member *m)
{
    struct kafka_join_group_request request = kafka_join_group_request_default;
    struct bytes subscription;
    bytes_init(&subscription);
    model_subscription_encode(m->client.options.topics, &subscription);
    struct kafka_join_group_request_protocol protocol = {kafka_string_of("roundrobin"),
                                                         {subscription.data, (int32_t)subscription.size}};
    request.group_id = kafka_string_of(m->group->name);
    request.session_timeout_ms = SESSION_TIMEOUT_MS;
    request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
    request.member_id = kafka_string_of(m->id);
    request.group_instance_id = m->instance_id;
    request.protocol_type = kafka_string_of("consumer");
    request.protocols.items = &protocol;
    request.protocols.count = 1;
    model_member_send(m, KAFKA_API_JOIN_GROUP, &request, REBALANCE_TIMEOUT_MS, on_join);
    bytes_close(&subscription);
}

static void on_sync(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_sync_group_response *r = response;
    m->state = MEMBER_JOINING;
    if (model_member_end_if_lost(m, response) ||
        !model_member_end_request(m, KAFKA_API_SYNC_GROUP, r->error_code))
        return;
    if (!model_assignment_decode(m->client.options.topics, r->assignment, &m->assignment))
        model_fail(&m->client, "SyncGroup returns an assignment that no leader has sent");
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            if ((m->assignment.partitions[t] >> p & 1) != 0)
                m->partitions[t][p].tenure = group_history_begin_tenure(m->group);
    model_count(&m->client, "model_assignments");
    if (m->assignment.partition_counts[0] == UINT8_MAX)
        model_count(&m->client, "model_assignments_by_coordinator");
    model_trace(&m->client, "is assigned the partitions 0x%x and 0x%x", m->assignment.partitions[0],
                m->assignment.partitions[1]);
    m->state = MEMBER_STABLE;
    m->needs_rejoin = false;
    m->needs_offsets = true;
    m->assigned_ms = model_now_ms(&m->client);
}

/* Returns one member's share of a round-robin assignment. The generation rotates the partitions, so their
 * owners change in every rebalance. */
static struct model_assignment assign_partitions(const struct model_member *m, unsigned assignee)
{
    struct model_assignment a = {.partitions = {0}};
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        a.partition_counts[t] = (uint8_t)m->client.topics[t].partition_count;
        for (unsigned p = 0; p < a.partition_counts[t]; p++)
            if ((t + p + (unsigned)m->generation) % m->assignee_count == assignee)
                a.partitions[t] |= 1u << p;
    }
    return a;
}

static void sync_group(struct model_member *m)
{
    struct kafka_sync_group_request_assignment assignments[MAX_MEMBERS];
    struct bytes encoded[MAX_MEMBERS];
    for (unsigned i = 0; i < m->assignee_count; i++) {
        const struct model_assignment a = assign_partitions(m, i);
        bytes_init(&encoded[i]);
        model_assignment_encode(m->client.options.topics, &a, &encoded[i]);
        assignments[i] = (struct kafka_sync_group_request_assignment){
            kafka_string_of(m->assignees[i]), {encoded[i].data, (int32_t)encoded[i].size}};
    }
    const struct kafka_sync_group_request request = {
        .group_id = kafka_string_of(m->group->name),
        .generation_id = m->generation,
        .member_id = kafka_string_of(m->id),
        .group_instance_id = m->instance_id,
        .protocol_type = kafka_string_of("consumer"),
        .protocol_name = kafka_string_of("roundrobin"),
        .assignments = {assignments, (int32_t)m->assignee_count}};
    model_member_send(m, KAFKA_API_SYNC_GROUP, &request, REBALANCE_TIMEOUT_MS, on_sync);
    for (unsigned i = 0; i < m->assignee_count; i++)
        bytes_close(&encoded[i]);
}

/* Returns true if a topic has gained partitions and this member must therefore start a rebalance. Normally
 * only the group leader does this. A restarted static member may be the leader without knowing it (KIP-814),
 * so it does the same after a delay. */
static bool must_assign_new_partitions(const struct model_member *m)
{
    bool may_lead = !kafka_string_is_null(m->instance_id) &&
                    model_now_ms(&m->client) >= m->assigned_ms + METADATA_MAX_AGE_MS;
    for (unsigned t = 0; t < GROUP_TOPICS && (m->is_leader || may_lead); t++)
        if (m->client.topics[t].partition_count > m->assignment.partition_counts[t])
            return true;
    return false;
}

static void on_heartbeat(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_heartbeat_response *r = response;
    if (!model_member_end_if_lost(m, response))
        model_member_end_request(m, KAFKA_API_HEARTBEAT, r->error_code);
}

static void send_heartbeat(struct model_member *m)
{
    const struct kafka_heartbeat_request request = {.group_id = kafka_string_of(m->group->name),
                                                    .generation_id = m->generation,
                                                    .member_id = kafka_string_of(m->id),
                                                    .group_instance_id = m->instance_id};
    m->heartbeat_ms = model_now_ms(&m->client) + HEARTBEAT_INTERVAL_MS;
    model_member_send(m, KAFKA_API_HEARTBEAT, &request, 0, on_heartbeat);
}

/* The libraries do not retry LeaveGroup. */
static void on_leave(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_leave_group_response *r = response;
    if (r != NULL && r->error_code == KAFKA_ERR_NONE)
        model_count(&m->client, "model_groups_left");
    m->state = MEMBER_LEFT;
}

static void leave_group(struct model_member *m)
{
    struct kafka_leave_group_request_member member = {kafka_string_of(m->id), m->instance_id,
                                                      kafka_string_null()};
    const struct kafka_leave_group_request request = {
        .group_id = kafka_string_of(m->group->name), .member_id = member.member_id, .members = {&member, 1}};
    if (m->keeps_membership || m->id[0] == '\0')
        m->state = MEMBER_LEFT;
    else
        model_member_send(m, KAFKA_API_LEAVE_GROUP, &request, 0, on_leave);
}

/* ---- offsets ---- */

/* Returns the partition if the member owns it; otherwise reports the response as a violation. */
static struct member_partition *owned_partition(struct model_member *m, struct kafka_string name,
                                                int32_t index, unsigned *topic)
{
    *topic = (unsigned)model_client_find_topic(&m->client, name, (struct kafka_uuid){{0}});
    if (*topic < GROUP_TOPICS && index >= 0 && index < HISTORY_PARTITIONS &&
        m->partitions[*topic][index].tenure != 0)
        return &m->partitions[*topic][index];
    model_fail(&m->client, "the coordinator returns a partition that was not requested");
    return NULL;
}

static void start_fetching(struct model_member *m, const struct kafka_offset_fetch_response_topic *t)
{
    for (int32_t i = 0; i < t->partitions.count; i++) {
        const struct kafka_offset_fetch_response_partition *p = &t->partitions.items[i];
        unsigned topic;
        if (p->error_code == KAFKA_ERR_UNSTABLE_OFFSET_COMMIT && m->transaction != NULL) {
            m->needs_offsets = true;
            m->retry_ms = model_backoff_deadline_ms(&m->client);
        } else if (p->error_code != KAFKA_ERR_NONE) {
            model_fail_on_error(&m->client, KAFKA_API_OFFSET_FETCH, p->error_code);
        } else if (owned_partition(m, t->name, p->partition_index, &topic) != NULL) {
            model_fetcher_assign(&m->fetcher, topic, (unsigned)p->partition_index,
                                 p->committed_offset >= 0 ? p->committed_offset : MODEL_EARLIEST,
                                 p->committed_leader_epoch);
        }
    }
}

static void on_offsets(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_offset_fetch_response *r = response;
    if (model_member_end_if_lost(m, response))
        return;
    struct kafka_offset_fetch_response_group group = {.topics = {r->topics.items, r->topics.count},
                                                      .error_code = r->error_code};
    if (r->groups.count > 0)
        group = r->groups.items[0];
    if (!model_member_end_request(m, KAFKA_API_OFFSET_FETCH, group.error_code))
        return;
    m->needs_offsets = false;
    for (int32_t i = 0; i < group.topics.count; i++)
        start_fetching(m, &group.topics.items[i]);
}

void model_member_fetch_offsets(struct model_member *m)
{
    struct kafka_offset_fetch_request_topic topics[GROUP_TOPICS];
    int32_t indexes[GROUP_TOPICS][HISTORY_PARTITIONS], count = 0;
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        int32_t owned = 0;
        for (int32_t p = 0; p < HISTORY_PARTITIONS; p++) {
            if (m->partitions[t][p].tenure == 0 || m->fetcher.positions[t][p].is_assigned)
                continue;
            m->partitions[t][p].known_commits = m->group->commits;
            indexes[t][owned++] = p;
        }
        if (owned > 0)
            topics[count++] = (struct kafka_offset_fetch_request_topic){
                kafka_string_of(m->client.topics[t].name), {indexes[t], owned}};
    }
    struct kafka_offset_fetch_request_group group = {.group_id = kafka_string_of(m->group->name),
                                                     .member_id = kafka_string_of(m->polls ? m->id : NULL),
                                                     .member_epoch = m->polls ? m->generation : -1,
                                                     .topics = {topics, count}};
    const struct kafka_offset_fetch_request request = {
        .group_id = group.group_id, .topics = {topics, count}, .groups = {&group, 1}, .require_stable = true};
    model_member_send(m, KAFKA_API_OFFSET_FETCH, &request, 0, on_offsets);
}

static void on_record(void *data, unsigned topic, unsigned partition, int64_t offset)
{
    struct model_member *m = data;
    struct member_partition *p = &m->partitions[topic][partition];
    if (p->processed == 0)
        group_history_first(m->group, m->fetcher.name, topic, partition, offset, p->known_commits);
    group_history_processed(m->group, sim_host_name(m->client.options.host), topic, partition, offset);
    p->processed = offset + 1;
    m->busy_until_ms = max_u64(m->busy_until_ms, model_now_ms(&m->client)) + m->record_ms;
}

void model_member_record_commit(struct model_member *m, struct kafka_string name, int32_t index)
{
    unsigned topic;
    struct member_partition *p = owned_partition(m, name, index, &topic);
    if (p == NULL)
        return;
    int64_t stray = m->stray_commits[topic][index];
    model_count(&m->client, "model_commits");
    model_trace(&m->client, "has committed offset %lld of topic%u/%d", (long long)p->committing, topic,
                index);
    p->committed = p->committing;
    pauses_progress(m->group->history->pauses, CLIENT_KAFKA_COMMITS, "%s, topic%u/%d", m->group->name, topic,
                    index);
    group_history_committed(m->group, m->fetcher.name, topic, (unsigned)index, p->tenure,
                            stray != 0 ? stray : p->committed, p->was_superseded);
}

void model_member_schedule_commit(struct model_member *m)
{
    m->commit_ms = model_now_ms(&m->client) + 1 + model_random(&m->client, 2 * COMMIT_INTERVAL_MS);
}

static void on_commit(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_offset_commit_response *r = response;
    int16_t error = KAFKA_ERR_NONE;
    model_member_schedule_commit(m);
    if (model_member_end_if_lost(m, response)) {
        for (unsigned t = 0; t < GROUP_TOPICS; t++)
            for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
                if (m->stray_commits[t][p] == 0)
                    m->stray_commits[t][p] = m->partitions[t][p].committing;
        return;
    }
    for (int32_t i = 0; i < r->topics.count; i++) {
        const struct kafka_offset_commit_response_topic *t = &r->topics.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++) {
            if (t->partitions.items[k].error_code == KAFKA_ERR_NONE)
                model_member_record_commit(m, t->name, t->partitions.items[k].partition_index);
            else
                error = t->partitions.items[k].error_code;
        }
    }
    model_member_end_request(m, KAFKA_API_OFFSET_COMMIT, error);
}

bool model_member_commit(struct model_member *m)
{
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_request_topic topics[GROUP_TOPICS];
    struct kafka_offset_commit_request_partition offsets[GROUP_TOPICS][HISTORY_PARTITIONS];
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        int32_t count = 0;
        for (unsigned i = 0; i < HISTORY_PARTITIONS; i++) {
            struct member_partition *p = &m->partitions[t][i];
            p->committing = p->processed > p->committed ? p->processed : 0;
            if (p->committing == 0)
                continue;
            p->was_superseded = group_history_is_superseded(m->group, t, i, p->tenure);
            offsets[t][count++] = (struct kafka_offset_commit_request_partition){
                (int32_t)i, p->committing, m->fetcher.positions[t][i].last_epoch, kafka_string_of("")};
        }
        if (count > 0)
            topics[request.topics.count++] = (struct kafka_offset_commit_request_topic){
                kafka_string_of(m->client.topics[t].name), {offsets[t], count}};
    }
    if (request.topics.count == 0)
        return false;
    if (m->transaction != NULL) {
        member_transaction_begin(m);
        return true;
    }
    request.group_id = kafka_string_of(m->group->name);
    request.generation_id = m->generation;
    request.member_id = kafka_string_of(m->id);
    request.group_instance_id = m->instance_id;
    request.topics.items = topics;
    model_member_send(m, KAFKA_API_OFFSET_COMMIT, &request, 0, on_commit);
    return true;
}

/* ---- the poll loop ---- */

bool model_member_is_hanging(const struct model_member *m)
{
    return model_now_ms(&m->client) < m->hangs_until_ms && m->leave_deadline_ms == 0;
}

static bool must_revoke(const struct model_member *m)
{
    if (m->polls)
        return m->leave_deadline_ms != 0 || m->final_commit_sent;
    return m->needs_rejoin || m->leave_deadline_ms != 0 || must_assign_new_partitions(m);
}

/* The libraries return no records between the final commit and the revocation. */
static bool wants_record(void *data)
{
    const struct model_member *m = data;
    return m->busy_until_ms < model_now_ms(&m->client) + POLL_WORK_MS && !must_revoke(m) &&
           !m->final_commit_sent && (!m->polls || polling_member_is_reconciled(m));
}

static void poll_stable(struct model_member *m)
{
    uint64_t now_ms = model_now_ms(&m->client);
    bool polls = !model_member_is_hanging(m);
    if (polls && must_revoke(m)) {
        if (m->final_commit_sent || !model_member_commit(m))
            revoke_partitions(m);
        else
            m->final_commit_sent = true;
    } else if (m->transaction != NULL && now_ms >= m->heartbeat_ms) {
        send_heartbeat(m); /* Transactions and unstable offsets could otherwise take every turn. */
    } else if (polls && m->needs_offsets) {
        model_member_fetch_offsets(m);
    } else if (polls && now_ms >= m->commit_ms && model_member_commit(m)) {
        return;
    } else if (now_ms >= m->heartbeat_ms) {
        send_heartbeat(m);
    }
}

static bool knows_topics(const struct model_member *m)
{
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        if (m->client.topics[t].partition_count == 0)
            return false;
    return true;
}

static bool is_superseded(const struct model_member *m)
{
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            if (m->partitions[t][p].processed > 0 &&
                group_history_is_superseded(m->group, t, p, m->partitions[t][p].tenure))
                return true;
    return false;
}

static void on_zombie_poll(void *data)
{
    struct model_member *m = data;
    if (m->state != MEMBER_STABLE || m->in_flight || model_now_ms(&m->client) < m->retry_ms ||
        !is_superseded(m) || !ensure_coordinator(m))
        return;
    model_count(&m->client, "model_zombie_commits");
    model_member_commit(m);
}

static void on_poll(void *data)
{
    struct model_member *m = data;
    uint64_t now_ms = model_now_ms(&m->client);
    if (m->leave_deadline_ms != 0 && now_ms >= m->leave_deadline_ms)
        m->state = MEMBER_LEFT;
    if (m->state == MEMBER_LEFT || m->state == MEMBER_FENCED || !knows_topics(m))
        return;
    if (m->state == MEMBER_STABLE && !model_member_is_hanging(m) && !must_revoke(m) &&
        (m->record_ms == 0 || (now_ms >= m->busy_until_ms && wants_record(m))))
        model_fetcher_poll(&m->fetcher);
    if (m->transaction != NULL && member_transaction_step(m))
        return;
    if (m->in_flight || now_ms < m->retry_ms || !ensure_coordinator(m))
        return;
    if (m->polls)
        polling_member_step(m);
    else if (m->state == MEMBER_STABLE)
        poll_stable(m);
    else if (m->leave_deadline_ms != 0)
        leave_group(m);
    else if (m->state == MEMBER_SYNCING)
        sync_group(m);
    else if (!model_member_is_hanging(m))
        join_group(m);
}

struct model_member *model_member_create(const struct model_options *options,
                                         const struct model_profile *profile, struct group_history *group,
                                         bool is_static)
{
    struct model_member *m = memory_zalloc(sizeof(*m));
    model_client_init(&m->client, options, profile, on_poll, m);
    model_fetcher_init(&m->fetcher, &m->client, on_record, m);
    m->client.metadata_max_age_ms = METADATA_MAX_AGE_MS;
    m->group = group;
    m->instance_id = kafka_string_of(is_static ? sim_host_name(options->host) : NULL);
    m->generation = -1;
    return m;
}

void model_member_start_zombie(const struct model_member *dead, struct sim_host *host)
{
    struct model_options options = dead->client.options;
    if (dead->state != MEMBER_STABLE)
        return;
    struct model_member *m = memory_alloc(sizeof(*m));
    *m = *dead;
    options.host = host;
    model_client_init(&m->client, &options, dead->client.profile, on_zombie_poll, m);
    m->coordinator = COORDINATOR_UNKNOWN;
    m->in_flight = false;
    m->retry_ms = 0;
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            m->partitions[t][p].committed = 0;
}

void model_member_slow_down(struct model_member *m, unsigned record_ms)
{
    m->record_ms = record_ms;
    m->fetcher.wants_record = wants_record;
}

void model_member_hang(struct model_member *m, uint64_t duration_ns)
{
    m->hangs_until_ms = model_now_ms(&m->client) + duration_ns / NS_PER_MS;
}

void model_member_leave(struct model_member *m, bool keeps_membership)
{
    m->keeps_membership = keeps_membership;
    m->leave_deadline_ms = model_now_ms(&m->client) + LEAVE_TIMEOUT_MS;
}

bool model_member_has_left(const struct model_member *m)
{
    return m->state == MEMBER_LEFT;
}

bool model_member_has_lost_request(const struct model_member *m)
{
    return m->has_lost_request;
}

bool model_member_is_fenced(const struct model_member *m)
{
    return m->state == MEMBER_FENCED;
}

bool model_member_is_stable(const struct model_member *m)
{
    return m->state == MEMBER_STABLE && !m->needs_offsets && !must_revoke(m) &&
           (!m->polls || polling_member_is_reconciled(m));
}

bool model_member_owns(const struct model_member *m, unsigned topic, unsigned partition)
{
    return m->partitions[topic][partition].tenure != 0;
}
