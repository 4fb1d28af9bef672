/* Implements the administration calls for queues. */
#include "client/api/queues/admin.h"
#include "proto/queue/wire_limits.h"

enum {
    /* How long a node waits for leaders. A queue without one must not use up the time of the whole call. */
    STATS_TIMEOUT_MS = 2000,
    QUEUES_PER_STATS = QUEUE_STATS_MAX_QUEUES / 2, /* Each queue may need its dead-letter queue, too. */
};

/* ---- changes ---- */

static int change_settings(const struct queue_admin *call, Flotilla__Queues__Action action, const char *queue,
                           const char *const *pairs, size_t count, int *created)
{
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("queue", queue, call->error, call->error_size);

    if (rc != 0)
        return rc;
    Flotilla__Queues__Setting *settings = core_alloc((count + 1) * sizeof(*settings));
    m.action = action;
    m.name = wire_text(queue);
    m.settings = core_alloc((count + 1) * sizeof(m.settings[0]));
    m.n_settings = count;
    for (size_t i = 0; i < count; i++) {
        flotilla__queues__setting__init(m.settings[i] = &settings[i]);
        settings[i].name = wire_text(pairs[2 * i]);
        settings[i].value = wire_text(pairs[2 * i + 1]);
        settings[i].is_default = pairs[2 * i + 1] == NULL;
    }
    rc = queue_admin_change(call, &m, 0, created, NULL);
    free(m.settings);
    free(settings);
    return rc;
}

int flotilla_queue_create(struct flotilla_client *client, const char *queue, const char *const *settings,
                          size_t setting_count, int timeout_ms, int *created, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);

    return change_settings(&call, FLOTILLA__QUEUES__ACTION__CREATE_QUEUE, queue, settings, setting_count,
                           created);
}

int flotilla_queue_alter(struct flotilla_client *client, const char *queue, const char *const *settings,
                         size_t setting_count, int timeout_ms, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);

    return change_settings(&call, FLOTILLA__QUEUES__ACTION__ALTER_QUEUE, queue, settings, setting_count,
                           NULL);
}

int flotilla_queue_purge(struct flotilla_client *client, const char *queue, int timeout_ms, uint64_t *count,
                         char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("queue", queue, error, error_size);

    m.action = FLOTILLA__QUEUES__ACTION__PURGE_QUEUE;
    m.name = wire_text(queue);
    return rc != 0 ? rc : queue_admin_change(&call, &m, 0, NULL, count);
}

int flotilla_queue_seek(struct flotilla_client *client, const char *queue, uint32_t partition,
                        int64_t *offset, int timeout_ms, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    uint64_t reached;
    int rc = queue_admin_check_name("queue", queue, error, error_size);

    m.action = FLOTILLA__QUEUES__ACTION__SEEK_QUEUE;
    m.name = wire_text(queue);
    m.partition = partition;
    m.offset = *offset;
    if (rc == 0 && (rc = queue_admin_change(&call, &m, 0, NULL, &reached)) == 0)
        *offset = (int64_t)reached;
    return rc;
}

int flotilla_queue_delete(struct flotilla_client *client, const char *queue, unsigned conditions,
                          int timeout_ms, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    Flotilla__Queues__ChangeRequest m = FLOTILLA__QUEUES__CHANGE_REQUEST__INIT;
    int rc = queue_admin_check_name("queue", queue, error, error_size);

    if ((conditions & ~(unsigned)(FLOTILLA_IF_UNUSED | FLOTILLA_IF_EMPTY)) != 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "unknown condition for a deletion");
    m.action = FLOTILLA__QUEUES__ACTION__DELETE_QUEUE;
    m.name = wire_text(queue);
    m.if_unused = (conditions & FLOTILLA_IF_UNUSED) != 0;
    m.if_empty = (conditions & FLOTILLA_IF_EMPTY) != 0;
    return rc != 0 ? rc : queue_admin_change(&call, &m, ERR_UNKNOWN_QUEUE, NULL, NULL);
}

/* ---- statistics ---- */

static const struct flotilla_move_task *unpack_move_task(void *result, const Flotilla__Queues__MoveTask *m)
{
    if (m == NULL)
        return NULL;
    struct flotilla_move_task *task = client_result_alloc(result, sizeof(*task));
    *task = (struct flotilla_move_task){m->state, m->target, m->started_ms, m->moved, m->total, m->error};
    return task;
}

static void set_stats(void *result, struct flotilla_queue_info *info, const Flotilla__Queues__Stats *m)
{
    if (m->error != 0)
        return;
    struct flotilla_queue_stats *stats = client_result_alloc(result, sizeof(*stats));
    struct flotilla_queue_position *positions =
        client_result_alloc(result, m->n_positions * sizeof(*positions));
    for (size_t i = 0; i < m->n_positions; i++) {
        const Flotilla__Queues__Position *p = m->positions[i];
        positions[i] = (struct flotilla_queue_position){p->ack_floor, p->next_offset, p->end_offset};
    }
    *stats = (struct flotilla_queue_stats){
        .ready = m->ready,
        .in_flight = m->in_flight,
        .delayed = m->delayed,
        .moving = m->moving,
        .is_estimate = m->is_estimate,
        .oldest_age_ms = m->oldest_age_ms,
        .consumers = m->consumers,
        .acknowledged = m->acknowledged,
        .retried = m->retried,
        .dead_lettered = m->dead_lettered,
        .expired = m->expired,
        .dropped = m->dropped,
        .purged = m->purged,
        .lost = m->lost,
        .is_state_full = m->is_state_full,
        .hot_key = m->hot_key,
        .delivered = m->delivered,
        .positions = positions,
        .position_count = m->n_positions,
        .move_task = unpack_move_task(result, m->move_task),
    };
    info->stats = stats;
    info->leader_id = m->leader_id;
}

static int64_t depth_of(const Flotilla__Queues__Stats *m)
{
    if (m->error != 0)
        return m->error == ERR_UNKNOWN_QUEUE ? 0 : -1;
    return (int64_t)(m->ready + m->in_flight + m->delayed + m->moving);
}

/* Fills in the counts of at most QUEUES_PER_STATS queues and of their dead-letter queues. */
static int add_stats(const struct queue_admin *call, void *result, struct flotilla_queue_info **infos,
                     size_t count)
{
    char *names[QUEUE_STATS_MAX_QUEUES];
    Flotilla__Queues__StatsRequest m = FLOTILLA__QUEUES__STATS_REQUEST__INIT;
    Flotilla__Queues__StatsResponse *response;
    struct access_call request = {call->client, FRAME_QUEUE_STATS, &m.base, queue_admin_remaining_ms(call),
                                  call->error,  call->error_size,  false};

    m.vhost = call->client->settings.vhost;
    m.timeout_ms =
        client_node_timeout_ms(request.timeout_ms < STATS_TIMEOUT_MS ? request.timeout_ms : STATS_TIMEOUT_MS);
    m.queues = names;
    for (size_t i = 0; i < count; i++) {
        names[m.n_queues++] = wire_text(infos[i]->name);
        if (infos[i]->dead_letter_queue[0] != '\0')
            names[m.n_queues++] = wire_text(infos[i]->dead_letter_queue);
    }
    int rc = access_call_run(&request, result, &flotilla__queues__stats_response__descriptor, &response);
    if (rc != 0)
        return rc;
    if (response->n_stats != m.n_queues)
        return client_error(call->error, call->error_size, ERR_PROTOCOL, "the response lacks some queues");
    for (size_t i = 0, next = 0; i < count; i++) {
        set_stats(result, infos[i], response->stats[next++]);
        if (infos[i]->dead_letter_queue[0] != '\0')
            infos[i]->dead_letters = depth_of(response->stats[next++]);
    }
    return 0;
}

/* ---- lists ---- */

static void unpack_queue(void *result, struct flotilla_queue_info *info, const Flotilla__Queues__Queue *m)
{
    struct flotilla_config_entry **settings = client_result_alloc(result, m->n_settings * sizeof(*settings));

    for (size_t i = 0; i < m->n_settings; i++) {
        const Flotilla__Queues__Setting *s = m->settings[i];
        settings[i] = client_result_alloc(result, sizeof(**settings));
        *settings[i] =
            (struct flotilla_config_entry){.name = s->name, .value = s->value, .is_default = s->is_default};
    }
    info->name = m->name;
    info->storage = m->storage;
    info->topic = m->topic;
    info->partition_count = m->partition_count;
    info->paused = m->paused;
    info->dead_letter_queue = m->dead_letter_queue;
    info->dead_letters = -1;
    info->settings = (const struct flotilla_config_entry *const *)settings;
    info->setting_count = m->n_settings;
    info->created_ms = m->created_ms;
    info->changed_ms = m->changed_ms;
}

static int compare_queues(const void *left, const void *right)
{
    const struct flotilla_queue_info *a = *(void *const *)left, *b = *(void *const *)right;

    return strcmp(a->name, b->name);
}

static int list_queues(const struct queue_admin *call, bool with_stats, struct flotilla_queues *result)
{
    Flotilla__Queues__ListRequest m = FLOTILLA__QUEUES__LIST_REQUEST__INIT;
    struct access_page list;

    m.kind = FLOTILLA__QUEUES__LIST_KIND__QUEUES;
    int rc = queue_admin_list(call, &m, result, &list);
    if (rc != 0)
        return rc;
    struct flotilla_queue_info **infos = client_result_alloc(result, list.count * sizeof(*infos));
    for (size_t i = 0; i < list.count; i++) {
        infos[i] = client_result_alloc(result, sizeof(**infos));
        unpack_queue(result, infos[i], list.entries[i]);
    }
    qsort(infos, list.count, sizeof(*infos), compare_queues);
    *result = (struct flotilla_queues){(const struct flotilla_queue_info *const *)infos, list.count};
    for (size_t i = 0; with_stats && rc == 0 && i < list.count; i += QUEUES_PER_STATS)
        rc = add_stats(call, result, infos + i,
                       list.count - i < QUEUES_PER_STATS ? list.count - i : QUEUES_PER_STATS);
    return rc;
}

int flotilla_queue_list(struct flotilla_client *client, int with_stats, int timeout_ms,
                        const struct flotilla_queues **out, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    struct flotilla_queues *result = client_result_create(sizeof(*result));
    int rc = list_queues(&call, with_stats, result);

    *out = queue_admin_result(result, rc);
    return rc;
}

static int describe_queue(const struct queue_admin *call, const char *queue, struct flotilla_queue_info *info)
{
    const struct flotilla_binding *const *bindings;
    Flotilla__Queues__Queue *m;
    size_t binding_count;
    int rc = queue_admin_check_name("queue", queue, call->error, call->error_size);

    if (rc == 0)
        rc = queue_admin_list_bindings(call, NULL, queue, info, &bindings, &binding_count);
    if (rc == 0)
        rc = queue_admin_find(call, FLOTILLA__QUEUES__LIST_KIND__QUEUES, queue, info, &m);
    if (rc != 0)
        return rc;
    unpack_queue(info, info, m);
    info->bindings = bindings;
    info->binding_count = binding_count;
    return add_stats(call, info, &info, 1);
}

int flotilla_queue_describe(struct flotilla_client *client, const char *queue, int timeout_ms,
                            const struct flotilla_queue_info **out, char *error, size_t error_size)
{
    const struct queue_admin call = queue_admin_start(client, timeout_ms, error, error_size);
    struct flotilla_queue_info *info = client_result_create(sizeof(*info));
    int rc = describe_queue(&call, queue, info);

    *out = queue_admin_result(info, rc);
    return rc;
}
