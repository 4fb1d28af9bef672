/* Implements the cache of nodes, topics and partition leaders, and routes requests with it. */
#include "client/core/base/state.h"
#include "proto/util/memory.h"

enum { MAX_PARTITIONS = 1000000, MAX_CONCURRENT_CONNECTS = 8 };

static void metadata_tick(struct core *core, struct core_timer *timer);

void core_metadata_init(struct core *core)
{
    TAILQ_INIT(&core->metadata.topics);
    core->metadata.timer.cb = metadata_tick;
}

void core_metadata_close(struct core *core)
{
    struct core_topic *topic;

    core_timer_clear(&core->timers, &core->metadata.timer);
    while ((topic = TAILQ_FIRST(&core->metadata.topics)) != NULL) {
        TAILQ_REMOVE(&core->metadata.topics, topic, link);
        free(topic->leaders);
        free(topic);
    }
}

static struct core_topic *topic_find(struct core *core, const char *name)
{
    struct core_topic *topic = TAILQ_FIRST(&core->metadata.topics);

    while (topic != NULL && strcmp(topic->name, name) != 0)
        topic = TAILQ_NEXT(topic, link);
    return topic;
}

/* A denied topic keeps its id, so a group member can resolve its assignment and report the denial. */
static bool topic_has_id(const struct core_topic *topic)
{
    return topic->known || (topic->partition_count > 0 && core_error_is_denial(topic->missing.code));
}

struct core_topic *core_topic_by_id(struct core *core, const uint8_t *id)
{
    struct core_topic *topic = TAILQ_FIRST(&core->metadata.topics);

    while (topic != NULL && (!topic_has_id(topic) || memcmp(topic->id, id, CORE_TOPIC_ID_SIZE) != 0))
        topic = TAILQ_NEXT(topic, link);
    return topic;
}

void core_metadata_need_all(struct core *core)
{
    core->metadata.all_needed = true;
    core->metadata.generation++;
    core_metadata_need(core);
}

struct core_topic *core_topic_get(struct core *core, const char *name)
{
    struct core_topic *topic = topic_find(core, name);

    if (topic != NULL)
        return topic;
    topic = memory_zalloc(sizeof(*topic));
    snprintf(topic->name, sizeof(topic->name), "%s", name);
    TAILQ_INSERT_TAIL(&core->metadata.topics, topic, link);
    core->metadata.topic_count++;
    core_metadata_invalidate(core);
    return topic;
}

int core_topic_missing(const struct core *core, const struct core_topic *topic)
{
    return topic->missing_since_ns != 0 &&
                   core->now - topic->missing_since_ns >= CORE_TOPIC_GRACE_MS * CORE_MS
               ? topic->missing.code
               : 0;
}

int core_partition_missing(struct core *core, const struct core_topic *topic, uint32_t index,
                           uint64_t since_ns)
{
    if (index < topic->partition_count)
        return 0;
    if (topic->refreshed_ns >= since_ns + CORE_TOPIC_GRACE_MS * CORE_MS && !core->metadata.may_be_stale)
        return ERR_UNKNOWN_PARTITION;
    core_metadata_need(core);
    return ERR_INTERRUPTED;
}

/* ---- metadata requests ---- */

static void on_metadata(struct core *core, struct core_request *request, int status,
                        const struct core_frame *frame);

static void metadata_request(struct core *core, struct core_endpoint *e)
{
    Flotilla__MetadataRequest m = FLOTILLA__METADATA_REQUEST__INIT;
    char **names = memory_zalloc((core->metadata.topic_count + 1) * sizeof(char *));

    for (struct core_topic *t = TAILQ_FIRST(&core->metadata.topics); t != NULL; t = TAILQ_NEXT(t, link))
        names[m.n_topics++] = t->name;
    m.topics = names;
    m.create_missing = core->settings.auto_create_topics != 0;
    m.all_topics = core->metadata.all_needed;
    if (e->generation != core->metadata.generation)
        e->view = 0;
    e->generation = core->metadata.generation;
    m.known_view = e->view;
    core->totals.metadata_requests++;
    e->metadata.done = on_metadata;
    core_endpoint_request(e, &e->metadata, FRAME_METADATA, &m.base, NULL);
    free(names);
}

/* Sends a metadata request on every ready connection that has none in flight. Also opens connections to
 * more hosts, because any may become the next leader. */
static void metadata_request_all(struct core *core)
{
    unsigned connecting = 0;
    uint32_t first = core->endpoint_count > 0 ? core->rotation++ % core->endpoint_count : 0;

    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[(first + i) % core->endpoint_count];
        if (e->state == ENDPOINT_READY && e->metadata.endpoint == NULL) {
            metadata_request(core, e);
        } else if (e->state == ENDPOINT_CONNECTING || e->state == ENDPOINT_HANDSHAKE) {
            connecting += !e->slow;
        } else if (e->state == ENDPOINT_IDLE && e->listed && e->is_contact &&
                   connecting < MAX_CONCURRENT_CONNECTS) {
            core_endpoint_want(e);
            connecting++;
        }
    }
}

/* Refreshes the metadata. The timer fires every metadata.refresh.ms, or sooner after core_metadata_need. */
static void metadata_tick(struct core *core, struct core_timer *timer)
{
    struct core_metadata *m = &core->metadata;

    if (core->stopping)
        return;
    m->needed = false;
    m->requested_ns = core->now;
    core_timer_set(&core->timers, timer, core->now + (uint64_t)core->settings.metadata_refresh_ms * CORE_MS);
    metadata_request_all(core);
}

static void metadata_schedule(struct core *core)
{
    struct core_metadata *m = &core->metadata;
    uint64_t due = m->requested_ns != 0 ? m->requested_ns + core_backoff_ns(core, m->since_ns) : 0;

    core_timer_set(&core->timers, &m->timer, due > core->now ? due : core->now);
}

/* Returns true if core_metadata_need was called within the last 2 * CORE_BACKOFF_MAX_MS. Another call then
 * counts as part of the same outage and does not reset the backoff. */
static bool metadata_was_needed_recently(const struct core *core)
{
    return core->metadata.needed_ns != 0 &&
           core->now - core->metadata.needed_ns < 2 * CORE_BACKOFF_MAX_MS * CORE_MS;
}

void core_metadata_need(struct core *core)
{
    struct core_metadata *m = &core->metadata;

    if (!metadata_was_needed_recently(core))
        m->since_ns = core->now;
    m->needed_ns = core->now;
    if (m->needed)
        return;
    m->needed = true;
    metadata_schedule(core);
}

void core_metadata_invalidate(struct core *core)
{
    core->metadata.generation++;
    core->metadata.since_ns = core->now;
    if (core->metadata.needed)
        metadata_schedule(core);
}

void core_metadata_on_ready(struct core *core, struct core_endpoint *e)
{
    if (metadata_was_needed_recently(core) && e->metadata.endpoint == NULL)
        metadata_request(core, e);
}

/* ---- metadata responses ---- */

static void topic_mark_missing(struct core *core, struct core_topic *topic, const Flotilla__Status *status)
{
    const char *reason = status->message[0] != '\0' ? status->message : error_text(status->error);

    /* The grace starts again, because a node that has just been restored may not know every topic yet. */
    if (topic->missing.code == ERR_NOT_PRIMARY && status->error != ERR_NOT_PRIMARY)
        topic->missing_since_ns = 0;

    /* A node has more to explain only if it was asked to create the topic. */
    if (status->error == ERR_UNKNOWN_TOPIC && !core->settings.auto_create_topics)
        (void)error_set(&topic->missing, status->error, "there is no topic %s", topic->name);
    else
        (void)error_set(&topic->missing, status->error, "topic %s: %s", topic->name, reason);

    topic->known = false;
    if (core_error_is_denial(status->error))
        topic->missing_since_ns = 0;
    else if (topic->missing_since_ns == 0)
        topic->missing_since_ns = core->now;
}

static void topic_resize(struct core_topic *topic, uint32_t count)
{
    if (count <= topic->partition_count)
        return;
    topic->leaders = memory_realloc(topic->leaders, count * sizeof(struct core_leader));
    memset(topic->leaders + topic->partition_count, 0,
           (count - topic->partition_count) * sizeof(struct core_leader));
    topic->partition_count = count;
}

static void leader_apply(struct core_leader *leader, uint32_t node_id, int32_t epoch)
{
    if (epoch < leader->epoch || (epoch == leader->epoch && node_id == 0))
        return;
    leader->node_id = node_id;
    leader->epoch = epoch;
    leader->is_stale = false;
}

static void topic_apply(struct core *core, struct core_topic *topic, const Flotilla__TopicInfo *info)
{
    if (info->id.len != CORE_TOPIC_ID_SIZE || info->n_partitions > MAX_PARTITIONS)
        return;
    if (memcmp(topic->id, info->id.data, CORE_TOPIC_ID_SIZE) != 0) {
        memcpy(topic->id, info->id.data, CORE_TOPIC_ID_SIZE);
        topic->partition_count = 0;
    }
    topic_resize(topic, (uint32_t)info->n_partitions);
    for (size_t i = 0; i < info->n_partitions; i++) {
        const Flotilla__PartitionInfo *p = info->partitions[i];
        if (p->index >= topic->partition_count)
            continue;
        uint32_t before = topic->leaders[p->index].node_id;
        leader_apply(&topic->leaders[p->index], p->leader_id, p->leader_epoch);
        core->totals.leader_changes += before != 0 && before != topic->leaders[p->index].node_id;
    }
    topic->known = topic->partition_count > 0;
    topic->missing_since_ns = 0;
    error_clear(&topic->missing);

    for (const struct core_feature *const *feature = core->features; *feature != NULL; feature++)
        if ((*feature)->on_topic != NULL)
            (*feature)->on_topic(core, topic);
}

/* Returns true if a node with outdated metadata reports a different topic id. Applying it could revert a
 * re-created topic to its deleted predecessor. */
static bool topic_is_outdated(const struct core_topic *topic, const Flotilla__TopicInfo *info, bool is_old)
{
    return is_old && topic->known && info->id.len == CORE_TOPIC_ID_SIZE &&
           memcmp(topic->id, info->id.data, CORE_TOPIC_ID_SIZE) != 0;
}

static bool is_wanted_by_feature(struct core *core, const ProtobufCBinaryData *id)
{
    if (id->len != CORE_TOPIC_ID_SIZE)
        return false;

    for (const struct core_feature *const *feature = core->features; *feature != NULL; feature++)
        if ((*feature)->wants_topic != NULL && (*feature)->wants_topic(core, id->data))
            return true;
    return false;
}

static void topics_apply(struct core *core, const Flotilla__MetadataResponse *m, bool is_old)
{
    for (size_t i = 0; i < m->n_topics; i++) {
        const Flotilla__TopicInfo *info = m->topics[i];
        struct core_topic *topic = topic_find(core, info->name);
        if (topic == NULL && is_wanted_by_feature(core, &info->id) && strlen(info->name) < CORE_TOPIC_SIZE)
            topic = core_topic_get(core, info->name);
        if (topic == NULL)
            continue;
        int error = info->status != NULL ? info->status->error : 0;
        if (!is_old)
            topic->refreshed_ns = core->now;
        if (error == 0 && !topic_is_outdated(topic, info, is_old))
            topic_apply(core, topic, info);
        else if (error != 0 && !core_error_is_retriable(error) && !is_old)
            topic_mark_missing(core, topic, info->status);
    }
}

static void topics_mark_refreshed(struct core *core)
{
    for (struct core_topic *t = TAILQ_FIRST(&core->metadata.topics); t != NULL; t = TAILQ_NEXT(t, link))
        t->refreshed_ns = core->now;
}

/* Returns a node's endpoint, or NULL. If a bootstrap endpoint has the node's address, it is reused for the
 * node. */
static struct core_endpoint *node_find(struct core *core, const Flotilla__NodeInfo *info)
{
    struct core_endpoint *e = core_node_endpoint(core, info->id);

    for (uint32_t i = 0; e == NULL && i < core->endpoint_count; i++) {
        struct core_endpoint *b = core->endpoints[i];
        if (b->node_id != 0 || b->port != info->port || strcmp(b->host, info->host) != 0)
            continue;
        e = b;
        e->node_id = info->id;
    }
    return e;
}

static void endpoint_set_address(struct core_endpoint *e, const Flotilla__NodeInfo *info)
{
    snprintf(e->host, sizeof(e->host), "%s", info->host);
    e->port = (uint16_t)info->port;
    e->node_id = info->id;
    e->retry_ns = 0;
    e->rejection = 0;
}

/* Returns an endpoint for a new node, or NULL. Once the table is large, it prefers one whose node has left.
 */
static struct core_endpoint *node_add(struct core *core, const Flotilla__NodeInfo *info)
{
    enum { LARGE_TABLE = 128 };

    for (uint32_t i = 0; core->endpoint_count >= LARGE_TABLE && i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[i];
        if (!e->listed && e->state == ENDPOINT_IDLE) {
            endpoint_set_address(e, info);
            return e;
        }
    }
    if (core->endpoint_count == CORE_MAX_CONNECTIONS)
        return NULL;
    struct core_endpoint *e = memory_zalloc(sizeof(*e));
    core_endpoint_init(core, e, info->host, (uint16_t)info->port, info->id);
    return e;
}

/* A connection to every core would multiply the connections of each host. The choice is random, so that the
 * clients together use all cores. */
static void contacts_choose(struct core *core)
{
    for (uint32_t i = 0; i < core->endpoint_count; i++)
        core->endpoints[i]->is_contact = core->endpoints[i]->is_bootstrap;
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        struct core_endpoint *cores[HOST_CORES_MAX] = {core->endpoints[i]}, *e;
        uint32_t host_id = cores[0]->node_id, count = 1;
        if (host_id == 0 || core_of_node(host_id) != 0)
            continue;
        while (count < HOST_CORES_MAX && (e = core_node_endpoint(core, node_id_of(host_id, count))) != NULL &&
               e->listed)
            cores[count++] = e;
        if (count > 1 && core->contact_seed == 0)
            core->contact_seed = core_random(core) >> 32 | UINT64_C(1) << 32;
        cores[(core->contact_seed + host_id) % count]->is_contact = true;
    }
}

static void node_apply(struct core *core, const Flotilla__NodeInfo *info)
{
    struct core_endpoint *e = node_find(core, info);

    if (info->id == 0 || info->port == 0 || info->port > UINT16_MAX || info->host[0] == '\0' ||
        strlen(info->host) >= sizeof(e->host))
        return;
    if (e != NULL && (strcmp(e->host, info->host) != 0 || e->port != info->port)) {
        core_endpoint_fail(e, ERR_CONNECTION_LOST, "node %s moved to %s:%u", NODE_LABEL(info->id), info->host,
                           info->port);
        if (e->is_bootstrap) {
            e->node_id = 0;
            e = node_find(core, info);
        } else {
            endpoint_set_address(e, info);
        }
    }
    if (e == NULL && (e = node_add(core, info)) == NULL)
        return;
    e->listed = true;
    e->alive = info->alive;
}

static bool lists_node(const Flotilla__MetadataResponse *m, uint32_t node_id)
{
    for (size_t i = 0; i < m->n_nodes; i++)
        if (m->nodes[i]->id == node_id)
            return m->nodes[i]->port != 0;
    return false;
}

static void nodes_apply(struct core *core, const Flotilla__MetadataResponse *m)
{
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[i];
        if (e->node_id == 0 || lists_node(m, e->node_id))
            continue;
        if (e->is_bootstrap)
            e->node_id = 0;
        else
            e->listed = false;
    }
    for (size_t i = 0; i < m->n_nodes; i++)
        node_apply(core, m->nodes[i]);
    contacts_choose(core);
}

static bool ids_differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

static bool reject_learned(struct core_endpoint *e, const char *cluster_id)
{
    core_endpoint_fail(e, ERR_CLUSTER_MISMATCH,
                       "belongs to another cluster (%.64s) than the node that advertises this address; check "
                       "the advertised addresses",
                       cluster_id);
    return false;
}

bool core_metadata_check_learned(struct core_endpoint *e, const char *cluster_id, uint64_t founding_id)
{
    const struct core_metadata *known = &e->core->metadata;
    const bool differs = strncmp(known->cluster_id, cluster_id, sizeof(known->cluster_id) - 1) != 0 ||
                         ids_differ(known->founding_id, founding_id);
    return e->is_bootstrap || !differs || reject_learned(e, cluster_id);
}

/* Returns true if the known cluster is out of reach, and `m` is from one that was restored from it. A
 * restore raises the version, so the client never moves back. */
static bool is_successor(struct core *core, const Flotilla__MetadataResponse *m)
{
    for (uint32_t i = 0; i < core->endpoint_count; i++)
        if (core->endpoints[i]->state == ENDPOINT_READY && core->endpoints[i]->is_in_cluster)
            return false;
    return m->lineage != 0 && m->lineage == core->metadata.lineage && m->version > core->metadata.version;
}

/* Returns true if the node belongs to the known cluster or to its successor. Otherwise closes the connection,
 * which protects against a bootstrap list that mixes clusters. Only a bootstrap address leads to a successor.
 */
static bool cluster_accepts(struct core *core, struct core_endpoint *e, const Flotilla__MetadataResponse *m)
{
    const char *cluster_id = m->cluster_id;
    char *known = core->metadata.cluster_id;

    if (!core_metadata_check_learned(e, cluster_id, m->founding_id))
        return false;
    /* A node of version 1.0 reports no founding id. */
    if (!e->is_bootstrap && m->founding_id == 0 && ids_differ(core->metadata.lineage, m->lineage))
        return reject_learned(e, cluster_id);
    if (known[0] == '\0' || is_successor(core, m))
        snprintf(known, sizeof(core->metadata.cluster_id), "%s", cluster_id);
    if (strncmp(known, cluster_id, sizeof(core->metadata.cluster_id) - 1) == 0)
        return true;
    core_endpoint_fail(e, ERR_CLUSTER_MISMATCH,
                       "belongs to cluster %.64s, but the other nodes belong to %.64s", cluster_id, known);
    return false;
}

static void metadata_apply(struct core *core, struct core_endpoint *e, const Flotilla__MetadataResponse *m)
{
    bool is_old = m->version < core->metadata.version;

    if (!is_old)
        core->metadata.may_be_stale = m->may_be_stale;
    if (m->unchanged) {
        if (!is_old)
            topics_mark_refreshed(core);
        return;
    }
    if (!cluster_accepts(core, e, m))
        return;
    e->is_in_cluster = true;
    if (m->founding_id != 0)
        core->metadata.founding_id = m->founding_id;
    if (!is_old)
        core->metadata.lineage = m->lineage;
    if (!is_old && m->n_nodes > 0)
        nodes_apply(core, m);
    if (!is_old)
        core->metadata.version = m->version;
    topics_apply(core, m, is_old);
    core->metadata.all_needed = false;
    e->view = m->view;
}

static void on_metadata(struct core *core, struct core_request *request, int status,
                        const struct core_frame *frame)
{
    struct core_endpoint *e = container_of(request, struct core_endpoint, metadata);

    if (status != 0)
        return;
    Flotilla__MetadataResponse *m = flotilla__metadata_response__unpack(
        arena_allocator(&core->arena), frame->head.header_length, frame->header);
    if (m == NULL) {
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed metadata");
        return;
    }
    if (m->status == NULL || m->status->error == 0)
        metadata_apply(core, e, m);
    core_wake_all(core);
}

/* ---- routing ---- */

struct core_endpoint *core_node_endpoint(struct core *core, uint32_t node_id)
{
    enum { SMALL_TABLE = 32, HINTS = sizeof(core->endpoint_hints) / sizeof(core->endpoint_hints[0]) };
    uint16_t *hint = &core->endpoint_hints[(host_of_node(node_id) * 17 + core_of_node(node_id)) % HINTS];

    if (core->endpoint_count > SMALL_TABLE && core->endpoints[*hint]->node_id == node_id)
        return core->endpoints[*hint];
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        if (core->endpoints[i]->node_id == node_id) {
            *hint = (uint16_t)i;
            return core->endpoints[i];
        }
    }
    return NULL;
}

struct core_endpoint *core_leader_endpoint(struct core *core, struct core_topic *topic, uint32_t partition)
{
    struct core_endpoint *e = NULL;

    if (topic->known && partition < topic->partition_count) {
        const struct core_leader *leader = &topic->leaders[partition];
        if (leader->node_id != 0 && !leader->is_stale)
            e = core_node_endpoint(core, leader->node_id);
    }
    if (e != NULL && e->state == ENDPOINT_READY)
        return e;
    if (e != NULL)
        core_endpoint_want(e);
    if (e == NULL || !core_endpoint_may_be_reachable(e))
        core_metadata_need(core);
    return NULL;
}

struct core_endpoint *core_coordinator_endpoint(struct core *core, const char *internal_topic,
                                                const char *key, unsigned rotation, struct core_topic **topic,
                                                uint32_t *partition)
{
    struct core_topic *t = core_topic_get(core, internal_topic);

    *topic = t->known ? t : NULL;
    if (t->known) {
        *partition = (uint32_t)flotilla_group_partition(key, (int32_t)t->partition_count);
        return core_leader_endpoint(core, t, *partition);
    }
    core_metadata_need(core);
    /* Only a request creates the transactions' topic. The offsets' topic is about to appear, and a member
     * that joined without it could not follow its coordinator. */
    bool asks_any_node = strcmp(internal_topic, CORE_TRANSACTIONS_TOPIC) == 0
                             ? t->missing_since_ns != 0
                             : core_topic_missing(core, t) != 0;
    return asks_any_node ? core_any_endpoint(core, rotation) : NULL;
}

bool core_leader_learn(struct core *core, struct core_topic *topic, uint32_t partition, uint32_t from_node,
                       const Flotilla__Status *status)
{
    if (partition >= topic->partition_count)
        return false;
    struct core_leader *leader = &topic->leaders[partition];
    if (status->leader_id != 0 && status->leader_id != from_node && status->leader_epoch >= leader->epoch &&
        (leader->node_id != status->leader_id || status->leader_epoch > leader->epoch)) {
        leader_apply(leader, status->leader_id, status->leader_epoch);
        core->totals.leader_changes++;
        core_log(core, FLOTILLA_LOG_INFO, "msg=\"leader moved\" partition=%s/%u leader=%u epoch=%d",
                 topic->name, partition, leader->node_id, leader->epoch);
        return true;
    }
    if (leader->node_id == from_node && !leader->is_stale) {
        leader->is_stale = true;
        core_metadata_invalidate(core);
    }
    core_metadata_need(core);
    return false;
}

struct core_endpoint *core_any_endpoint(struct core *core, unsigned rotation)
{
    struct core_endpoint *ready[CORE_MAX_CONNECTIONS];
    unsigned count = 0;

    for (uint32_t i = 0; i < core->endpoint_count; i++)
        if (core->endpoints[i]->state == ENDPOINT_READY)
            ready[count++] = core->endpoints[i];
    if (count > 0)
        return ready[rotation % count];
    core_metadata_need(core);
    return NULL;
}

const struct core_endpoint *core_last_leader(struct core *core, const struct core_topic *topic,
                                             uint32_t partition)
{
    uint32_t leader =
        topic != NULL && partition < topic->partition_count ? topic->leaders[partition].node_id : 0;

    return leader != 0 ? core_node_endpoint(core, leader) : NULL;
}

const char *core_describe_partition(struct core *core, const struct core_topic *topic, uint32_t partition,
                                    char *out, size_t size)
{
    const struct core_endpoint *e = core_last_leader(core, topic, partition);

    if (e != NULL)
        snprintf(out, size, "%s/%u at node %u (%s:%u)", topic->name, partition, host_of_node(e->node_id),
                 e->host, e->port);
    else
        snprintf(out, size, "%s/%u (no leader known)", topic->name, partition);
    return out;
}

int core_describe_unreachable_leader(struct core *core, const struct core_topic *topic, uint32_t partition,
                                     struct error *error)
{
    const struct core_endpoint *e = core_last_leader(core, topic, partition);

    if (e != NULL && e->state != ENDPOINT_READY && e->reason[0] != '\0')
        return error_set(error, ERR_LEADER_NOT_AVAILABLE, "%s:%u: %s", e->host, e->port, e->reason);
    if (core->metadata.version != 0)
        return error_set_code(error, ERR_LEADER_NOT_AVAILABLE);

    struct error cause;
    (void)core_describe_unreachable(core, &cause);
    return error_set(error, ERR_LEADER_NOT_AVAILABLE, "%s", error_describe(&cause));
}

int core_describe_unreachable(const struct core *core, struct error *error)
{
    (void)error_set(error, ERR_UNREACHABLE, "no node responded");
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        const struct core_endpoint *e = core->endpoints[i];
        if (e->state == ENDPOINT_READY)
            continue;
        /* A node that runs explains more than the nodes that are down. */
        if (e->authenticate.endpoint != NULL || e->was_login_unfinished)
            return error_set(
                error, ERR_NOT_READY,
                "%s:%u responds, but has not completed the login. After a restart, a node cannot check "
                "credentials until it reaches a majority of the cluster%s",
                e->host, e->port,
                core->security.mechanism == MECHANISM_OAUTHBEARER ? " and the token's issuer" : "");
        if (e->reason[0] != '\0')
            (void)error_set(error, ERR_UNREACHABLE, "%s:%u: %s", e->host, e->port, e->reason);
    }
    return ERR_UNREACHABLE;
}
