/* Creates the engines of a node, and passes frames and cluster events to them. */
#include "node/queue/manager_internal.h"

#include "node/base/assert.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/routing_lease.h"
#include "node/queue/records/record_cache.h"
#include "node/queue/stream/stream_index.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

const struct metadata *manager_metadata(const struct queue_manager *manager)
{
    return manager->cluster != NULL ? cluster_metadata(manager->cluster) : manager->no_metadata;
}

/* ---- engines ---- */

struct managed_engine *manager_find_engine(const struct queue_manager *manager, uint64_t log_id)
{
    struct managed_engine *h;
    HASH_FIND(hh, manager->engines, &log_id, sizeof log_id, h);
    return h;
}

static void add_engine(void *data, struct queue_log *log)
{
    struct queue_manager *manager = data;
    struct managed_engine *h = memory_zalloc(sizeof *h);
    ASSERT(manager_find_engine(manager, log->id) == NULL);
    h->log_id = log->id;
    h->log = log;
    HASH_ADD(hh, manager->engines, log_id, sizeof h->log_id, h);
    h->engine = queue_engine_create(log, &manager->services);
    if (manager->probe.engine_added != NULL)
        manager->probe.engine_added(manager->probe.data, h);
}

static void remove_engine(void *data, struct queue_log *log)
{
    struct queue_manager *manager = data;
    struct managed_engine *h = manager_find_engine(manager, log->id);
    HASH_DEL(manager->engines, h);
    queue_engine_destroy(h->engine);
    free(h);
}

/* ---- transient queues ---- */

static bool is_own_transient_queue(const struct queue_manager *manager, const struct queue_meta *q)
{
    struct queue_peer self = queue_link_self(manager->link);
    return q->storage == QUEUE_TRANSIENT && q->owner.node_id == self.node_id && q->owner.boot == self.boot;
}

static int64_t time_ms(void *data)
{
    return cluster_time_ms(((struct queue_manager *)data)->cluster);
}

static bool clock_trusted(void *data)
{
    return cluster_clock_trusted(((struct queue_manager *)data)->cluster);
}

static void open_transient_log(struct queue_manager *manager, const struct queue_meta *q)
{
    char name[40];
    snprintf(name, sizeof name, "transient.%" PRIu64, q->id);
    const struct memory_log_options options = {.env = manager->options.env,
                                               .id = QUEUE_LOG_TRANSIENT | q->id,
                                               .name = name,
                                               .budget = &manager->transient_budget,
                                               .time_ms = time_ms,
                                               .clock_trusted = clock_trusted,
                                               .data = manager};
    struct queue_log *log = memory_log_create(&options);
    add_engine(manager, log);
    memory_log_start(log);
}

static void close_transient_log(struct queue_manager *manager, struct queue_log *log)
{
    memory_log_stop(log);
    remove_engine(manager, log);
    memory_log_destroy(log);
}

/* ---- definitions ---- */

struct known_queue *manager_find_queue(const struct queue_manager *manager, uint64_t queue_id)
{
    struct known_queue *k;
    HASH_FIND(hh, manager->queues, &queue_id, sizeof queue_id, k);
    return k;
}

/* `q` is NULL if the queue has been deleted. */
static void notify_engines(const struct queue_manager *manager, const struct known_queue *k,
                           const struct queue_meta *q)
{
    for (uint32_t i = 0; i < k->log_count; i++) {
        struct managed_engine *h = manager_find_engine(manager, k->log_ids[i]);
        if (h != NULL && q != NULL) {
            queue_engine_queue_changed(h->engine, q, k->log_count);
        } else if (h != NULL && h->read_generation != manager->generation) {
            h->read_generation = manager->generation;
            queue_engine_definitions_changed(h->engine);
        }
    }
}

static uint32_t count_logs(const struct metadata *m, const struct queue_meta *q)
{
    return queue_partition_count(m, q) + (q->inbox != NULL);
}

static void compare_queue(void *data, const struct queue_meta *q)
{
    struct queue_manager *manager = data;
    const struct metadata *m = manager_metadata(manager);
    struct known_queue *k = manager_find_queue(manager, q->id);
    if (q->storage == QUEUE_STREAM) /* It has no state. */
        return;
    if (k == NULL) {
        k = memory_zalloc(sizeof *k);
        k->id = q->id;
        HASH_ADD(hh, manager->queues, id, sizeof k->id, k);
        if (is_own_transient_queue(manager, q)) {
            k->session_id = q->owner.session_id;
            open_transient_log(manager, q);
        }
    }
    k->generation = manager->generation;
    /* Only an attached queue can gain logs. */
    if (k->log_count > 0 && k->changed == q->changed &&
        (q->storage != QUEUE_ATTACHED || k->log_count == count_logs(m, q)))
        return;
    k->changed = q->changed;
    k->log_count = count_logs(m, q);
    k->log_ids = memory_realloc(k->log_ids, (k->log_count + 1) * sizeof *k->log_ids);
    for (uint32_t i = 0, partitions = queue_partition_count(m, q); i < k->log_count; i++)
        k->log_ids[i] = i < partitions ? queue_log_id(m, q, i) : queue_input_log_id(m, q, 0);
    notify_engines(manager, k, q);
}

static void remove_queue(struct queue_manager *manager, struct known_queue *k)
{
    const struct managed_engine *transient = manager_find_engine(manager, QUEUE_LOG_TRANSIENT | k->id);
    if (transient != NULL)
        close_transient_log(manager, transient->log);
    HASH_DEL(manager->queues, k);
    free(k->log_ids);
    free(k);
}

/* Idle leaders have no timer, so they would not notice that they may continue. */
static void compare_role(struct queue_manager *manager)
{
    const struct archive_meta *archive = metadata_archive(manager_metadata(manager));
    if (archive->role == manager->role && archive->is_paused == manager->is_paused)
        return;
    manager->role = archive->role;
    manager->is_paused = archive->is_paused;
    for (const struct managed_engine *h = manager->engines; h != NULL; h = h->hh.next)
        queue_engine_definitions_changed(h->engine);
}

void queue_manager_definitions_changed(struct queue_manager *manager)
{
    struct known_queue *k, *next;
    if (manager->cluster == NULL)
        return;
    manager->generation++;
    metadata_each_queue(manager_metadata(manager), compare_queue, manager);
    HASH_ITER (hh, manager->queues, k, next) {
        if (k->generation == manager->generation)
            continue;
        uint64_t surprised_session = k->is_ending || k->expects_deletion ? 0 : k->session_id;
        notify_engines(manager, k, NULL);
        remove_queue(manager, k);
        if (surprised_session != 0)
            manager->options.exclusive_queue_lost(manager->options.data, surprised_session);
    }
    compare_role(manager);
    manager_metrics_wake(manager);
}

void queue_manager_end_queue(struct queue_manager *manager, uint64_t queue_id)
{
    struct known_queue *k = manager_find_queue(manager, queue_id);
    if (k != NULL && k->session_id != 0)
        k->is_ending = true;
}

void queue_manager_end_session(struct queue_manager *manager, uint64_t session_id)
{
    for (struct known_queue *k = manager->queues; k != NULL; k = k->hh.next)
        k->is_ending |= k->session_id == session_id;
}

void queue_manager_expect_deletion(struct queue_manager *manager, uint64_t queue_id, bool is_expected)
{
    struct known_queue *k = manager_find_queue(manager, queue_id);
    if (k != NULL)
        k->expects_deletion = is_expected;
}

void queue_manager_note_in_use(struct queue_manager *manager, uint64_t queue_id, uint64_t reported_ns)
{
    struct known_queue *k = manager_find_queue(manager, queue_id);
    if (k != NULL)
        k->found_in_use_ns = reported_ns;
}

void queue_manager_each_of_session(const struct queue_manager *manager, uint64_t session_id,
                                   void (*each)(void *data, uint64_t queue_id,
                                                const struct queue_stats *stats),
                                   void *data)
{
    for (const struct known_queue *k = manager->queues; k != NULL; k = k->hh.next)
        if (k->session_id == session_id)
            queue_engine_each_stats(manager_find_engine(manager, QUEUE_LOG_TRANSIENT | k->id)->engine, each,
                                    data);
}

void queue_manager_drain(struct queue_manager *manager)
{
    manager->is_draining = true;
}

/* ---- the engines' services ---- */

static const struct metadata *get_metadata(void *data)
{
    return manager_metadata(data);
}

static bool may_route(void *data)
{
    const struct queue_manager *manager = data;
    return manager->cluster != NULL && cluster_may_route(manager->cluster);
}

static struct served_time served_time(void *data)
{
    const struct queue_manager *manager = data;
    return manager->cluster != NULL ? cluster_served_time(manager->cluster) : (struct served_time){0};
}

struct queue_visit {
    void (*each)(void *data, const struct queue_meta *q, uint32_t partitions);
    void *data;
    const struct metadata *metadata;
};

static void visit_queue(void *data, const struct queue_meta *q)
{
    const struct queue_visit *visit = data;
    visit->each(visit->data, q, count_logs(visit->metadata, q));
}

static void each_queue(void *data, uint64_t log_id,
                       void (*each)(void *each_data, const struct queue_meta *q, uint32_t partitions),
                       void *each_data)
{
    const struct metadata *m = manager_metadata(data);
    if (log_id & QUEUE_LOG_TRANSIENT) {
        const struct queue_meta *q = metadata_queue_by_id(m, log_id & ~QUEUE_LOG_TRANSIENT);
        if (q != NULL)
            each(each_data, q, 1);
        return;
    }
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log_id, &partition);
    if (topic != NULL)
        metadata_each_queue_of_topic(m, topic->id, visit_queue, &(struct queue_visit){each, each_data, m});
}

static bool queue_was_deleted(void *data, uint64_t queue_id)
{
    return metadata_queue_was_deleted(manager_metadata(data), queue_id);
}

static int admit_move(void *data, uint64_t log_id, size_t size)
{
    const struct queue_manager_options *o = &((struct queue_manager *)data)->options;
    return o->admit != NULL ? o->admit(o->admit_data, log_id, BATCH_MOVES, size, NULL, 0) : 0;
}

struct queue_log_leader queue_manager_leader(const struct queue_manager *manager, uint64_t log_id)
{
    int32_t epoch;
    if (manager->cluster == NULL)
        return (struct queue_log_leader){0};
    if (log_id & QUEUE_LOG_TRANSIENT) {
        const struct queue_meta *q =
            metadata_queue_by_id(manager_metadata(manager), log_id & ~QUEUE_LOG_TRANSIENT);
        return (struct queue_log_leader){q != NULL ? q->owner.node_id : 0, 1};
    }
    uint32_t node_id = cluster_leader(manager->cluster, log_id, &epoch);
    return (struct queue_log_leader){node_id, (uint64_t)epoch};
}

struct message_fate queue_manager_fate(const struct queue_manager *manager, uint64_t log_id,
                                       uint64_t queue_id, const struct record *record)
{
    const struct managed_engine *managed = manager_find_engine(manager, log_id);
    return managed != NULL ? queue_engine_fate(managed->engine, queue_id, record) : (struct message_fate){0};
}

struct queue_log *queue_manager_transient_log(const struct queue_manager *manager, uint64_t log_id)
{
    const struct managed_engine *managed =
        log_id & QUEUE_LOG_TRANSIENT ? manager_find_engine(manager, log_id) : NULL;
    return managed != NULL ? managed->log : NULL;
}

static struct queue_log_leader get_leader(void *data, uint64_t log_id)
{
    return queue_manager_leader(data, log_id);
}

static bool has_ended(void *data, struct queue_peer process)
{
    return rpc_session_has_ended(((struct queue_manager *)data)->options.rpc, process.node_id, process.boot);
}

static void send_frame(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                       const struct slice *payload, unsigned payload_count)
{
    queue_link_send(((struct queue_manager *)data)->link, to, frame, payload, payload_count);
}

static void create_dead_letter_queue(void *data, uint64_t queue_id)
{
    manager_request(data, REQUEST_DEAD_LETTER_QUEUE, queue_id);
}

static void create_inbox(void *data, uint64_t queue_id)
{
    manager_request(data, REQUEST_INBOX, queue_id);
}

static void trip_breaker(void *data, uint64_t queue_id)
{
    manager_request(data, REQUEST_BREAKER, queue_id);
}

static bool is_ending(void *data, uint64_t queue_id)
{
    const struct queue_manager *manager = data;
    const struct known_queue *k = manager_find_queue(manager, queue_id);
    return k != NULL &&
           (k->is_ending ||
            (manager->is_draining && manager_find_engine(manager, QUEUE_LOG_TRANSIENT | queue_id) != NULL));
}

static void delete_unused(void *data, uint64_t queue_id, uint64_t cause_version)
{
    struct queue_manager *manager = data;
    queue_manager_end_queue(manager, queue_id); /* An exclusive queue has one log, so its end is certain. */
    manager->options.queue_unused(manager->options.data, queue_id, cause_version);
}

static uint64_t found_in_use_ns(void *data, uint64_t queue_id)
{
    const struct known_queue *k = manager_find_queue(data, queue_id);
    return k != NULL ? k->found_in_use_ns : 0;
}

/* ---- frames and peers ---- */

/* Responds to a request for a log whose replica on this node is not ready yet, or is gone. */
static void reject(struct queue_manager *manager, struct queue_peer from, const Flotilla__QueueFrame *request)
{
    Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
    Flotilla__QueueFrame frame = *request;
    if (request->request_id == 0)
        return;
    result.error = queue_was_deleted(manager, request->queue_id) ? ERR_UNKNOWN_QUEUE : ERR_NOT_LEADER;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_RESULT;
    frame.result = &result;
    queue_link_send(manager->link, from, &frame, NULL, 0);
}

static void note_attached(void *found, const struct queue_meta *q)
{
    *(bool *)found |= q->storage == QUEUE_ATTACHED;
}

/* Returns true if a node can know a queue of this log without knowing the log. Only an attached queue gains
 * logs, and it has had its topic's first partition from the start. */
static bool may_be_added_log(const struct metadata *m, uint64_t log_id)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log_id, &partition);
    bool found = false;
    if (topic != NULL && (topic->queue_id != 0 || partition->index > 0))
        metadata_each_queue_of_topic(m, topic->id, note_attached, &found);
    return found;
}

bool queue_manager_takes_messages(struct queue_manager *manager, uint64_t log_id)
{
    struct managed_engine *h = manager_find_engine(manager, log_id);
    if (h == NULL || h->takes_messages)
        return true;
    /* A log with a message has passed this check, possibly on another node. */
    h->takes_messages = !may_be_added_log(manager_metadata(manager), log_id) ||
                        h->log->ops->high_watermark(h->log) > 0 ||
                        cluster_definitions_are_complete(manager->cluster);
    if (!h->takes_messages)
        manager_request(manager, REQUEST_LOG_COMPLETION, log_id);
    return h->takes_messages;
}

static void on_frame(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *payload)
{
    const struct managed_engine *h = manager_find_engine(data, frame->log_id);
    const bool adds = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND ||
                      frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    if (h != NULL && (!adds || queue_manager_takes_messages(data, frame->log_id)))
        queue_engine_receive(h->engine, from, frame, payload);
    else
        reject(data, from, frame);
}

static void on_reset(void *data, uint32_t node_id)
{
    const struct queue_manager *manager = data;
    for (const struct managed_engine *h = manager->engines; h != NULL; h = h->hh.next)
        queue_engine_link_reset(h->engine, node_id);
}

static void on_process_ended(void *data, uint32_t node_id)
{
    const struct queue_manager *manager = data;
    for (const struct managed_engine *h = manager->engines; h != NULL; h = h->hh.next)
        queue_engine_node_died(h->engine, node_id);
}

/* ---- lifecycle ---- */

struct queue_manager *queue_manager_create(const struct queue_manager_options *options)
{
    struct queue_manager *manager = memory_zalloc(sizeof *manager);
    manager->options = *options;
    manager->no_metadata = metadata_create();
    snprintf(manager->transient_directory, sizeof manager->transient_directory, "%s/transient",
             options->data_dir);
    manager->transient_budget = (struct memory_log_budget){.env = options->env,
                                                           .logger = options->logger,
                                                           .reserve = options->reserve,
                                                           .directory = manager->transient_directory,
                                                           .limit_bytes = options->transient_bytes,
                                                           .admit = options->admit,
                                                           .admit_data = options->admit_data};
    memory_log_budget_init(&manager->transient_budget);
    manager->services =
        (struct queue_engine_manager){.data = manager,
                                      .logger = options->logger,
                                      .records = record_budget_create(options->cache_bytes),
                                      .relocation = RELOCATION_LIMITS_DEFAULT,
                                      .transaction_max_timeout_ms = options->transaction_max_timeout_ms,
                                      .metadata = get_metadata,
                                      .may_route = may_route,
                                      .served_time = served_time,
                                      .each_queue = each_queue,
                                      .queue_was_deleted = queue_was_deleted,
                                      .leader = get_leader,
                                      .has_ended = has_ended,
                                      .admit_move = admit_move,
                                      .send = send_frame,
                                      .create_dead_letter_queue = create_dead_letter_queue,
                                      .create_inbox = create_inbox,
                                      .trip_breaker = trip_breaker,
                                      .lift_fence = manager_lift_fence,
                                      .delete_unused = delete_unused,
                                      .found_in_use_ns = found_in_use_ns,
                                      .is_ending = is_ending,
                                      .removed = manager_report_removed};
    manager->link = queue_link_create(options->env, options->metrics, options->rpc, options->node_id);
    manager->receiver = (struct queue_link_receiver){.data = manager, .frame = on_frame, .reset = on_reset};
    queue_link_set_receiver(manager->link, QUEUE_LINK_ENGINES, &manager->receiver);
    manager->observer = (struct rpc_observer){
        .data = manager, .peer_dead = on_process_ended, .peer_restarted = on_process_ended};
    rpc_add_observer(options->rpc, &manager->observer);
    manager->log_owner =
        (struct partition_log_owner){.opened = add_engine, .closed = remove_engine, .data = manager};
    manager->log_owner.indexes =
        stream_indexes_create(options->env, options->logger, options->metrics, options->index_bytes,
                              options->republish, options->republish_data);
    partition_logs_register(options->broker, &manager->log_owner);
    manager_metrics_start(manager);
    return manager;
}

void queue_manager_set_cluster(struct queue_manager *manager, struct cluster *cluster)
{
    manager->cluster = cluster;
    queue_manager_definitions_changed(manager);
}

void queue_manager_stop(struct queue_manager *manager)
{
    queue_link_stop(manager->link);
    rpc_remove_observer(&manager->observer);
    while (manager->queues != NULL)
        remove_queue(manager, manager->queues);
    manager->cluster = NULL;
    manager_requests_stop(manager);
    manager_metrics_stop(manager);
}

void queue_manager_destroy(struct queue_manager *manager)
{
    ASSERT(manager->engines == NULL && manager->requests == NULL);
    stream_indexes_destroy(manager->log_owner.indexes);
    queue_link_destroy(manager->link);
    record_budget_destroy(manager->services.records);
    metadata_destroy(manager->no_metadata);
    free(manager);
}

struct queue_link *queue_manager_link(struct queue_manager *manager)
{
    return manager->link;
}
