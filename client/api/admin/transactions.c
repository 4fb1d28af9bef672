/* Implements the administration calls for transactions. */
#include "client/api/admin/coordinators.h"
#include "client/include/flotilla_transactions.h"
#include "proto/schema/client_transactions.pb-c.h"

/* Hands `result` to the caller if `rc` is 0, and frees it otherwise. Returns it or NULL. */
static void *keep_if_ok(void *result, int rc)
{
    if (rc == 0)
        return result;
    flotilla_result_free(result);
    return NULL;
}

static int out_of_memory(char *error, size_t error_size)
{
    return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
}

static void info_fill(struct flotilla_transaction_info *info, const Flotilla__Transactions__Transaction *from)
{
    info->transactional_id = from->transactional_id;
    info->state = from->state;
    info->producer_id = from->producer != NULL ? from->producer->id : -1;
    info->producer_epoch = from->producer != NULL ? from->producer->epoch : -1;
    info->timeout_ms = (int32_t)from->timeout_ms;
    info->start_time_ms = from->start_time_ms;
    info->age_ms = from->age_ms;
    info->total_partitions = from->partition_count;
}

/* ---- listing ---- */

/* Orders by id, and puts the latest state of an id first. */
static int compare_transactions(const void *a, const void *b)
{
    const struct flotilla_transaction_info *x = *(const struct flotilla_transaction_info *const *)a;
    const struct flotilla_transaction_info *y = *(const struct flotilla_transaction_info *const *)b;
    int order = strcmp(x->transactional_id, y->transactional_id);

    return order != 0 ? order
                      : (x->producer_epoch < y->producer_epoch) - (x->producer_epoch > y->producer_epoch);
}

static void list_fill(struct flotilla_transactions *list, const struct coordinator_query *query)
{
    Flotilla__Transactions__ListResponse *const *responses = (void *)query->responses;
    size_t total = 0;

    for (size_t i = 0; i < query->count; i++)
        total += responses[i]->n_transactions;
    struct flotilla_transaction_info **all = client_result_alloc(list, (total + 1) * sizeof(*all));
    total = 0;
    for (size_t i = 0; i < query->count; i++) {
        for (size_t j = 0; j < responses[i]->n_transactions; j++) {
            all[total] = client_result_alloc(list, sizeof(**all));
            info_fill(all[total++], responses[i]->transactions[j]);
        }
    }
    qsort(all, total, sizeof(*all), compare_transactions);
    /* While a coordinator moves, two nodes may report the same id. */
    for (size_t i = 0; i < total; i++)
        if (list->count == 0 || strcmp(all[i]->transactional_id, all[list->count - 1]->transactional_id) != 0)
            all[list->count++] = all[i];
    list->transactions = (const struct flotilla_transaction_info *const *)all;
}

int flotilla_transaction_list(struct flotilla_client *client, const char *const *states, size_t state_count,
                              int64_t min_age_ms, int timeout_ms, const struct flotilla_transactions **out,
                              char *error, size_t error_size)
{
    Flotilla__Transactions__ListRequest m = FLOTILLA__TRANSACTIONS__LIST_REQUEST__INIT;
    struct coordinator_query query = {.topic = CORE_TRANSACTIONS_TOPIC,
                                      .is_optional = true,
                                      .type = FRAME_TRANSACTION_LIST,
                                      .request = &m.base,
                                      .response = &flotilla__transactions__list_response__descriptor};
    struct flotilla_transactions *list = client_result_create(sizeof(*list));

    *out = NULL;
    if (list == NULL)
        return out_of_memory(error, error_size);
    m.states = (char **)(uintptr_t)states;
    m.n_states = state_count;
    m.min_age_ms = min_age_ms > 0 ? (uint64_t)min_age_ms : 0;
    int rc = client_query_coordinators(client, &query, list, timeout_ms, error, error_size);
    if (rc == 0)
        list_fill(list, &query);
    *out = keep_if_ok(list, rc);
    return rc;
}

/* ---- one transactional id ---- */

/* Runs a request at the id's coordinator. If `result` is not NULL, its arena receives the response. */
static int ask_coordinator(struct flotilla_client *client, const char *id, uint16_t type,
                           const ProtobufCMessage *m, int timeout_ms, void *result,
                           Flotilla__Transactions__DescribeResponse **response, char *error,
                           size_t error_size)
{
    char why[2 * CORE_MESSAGE_SIZE];
    struct client_request request = {
        .call = {.target = CORE_TRANSACTION_COORDINATOR,
                 .transactional_id = id,
                 .type = type,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = m,
    };

    if (id == NULL || id[0] == '\0' || strlen(id) > CORE_TRANSACTIONAL_ID_MAX)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "a transactional id must have 1 to %d characters", CORE_TRANSACTIONAL_ID_MAX);
    int rc =
        client_request_run(client, &request, result != NULL ? client_result_arena(result) : NULL,
                           result != NULL ? &flotilla__transactions__describe_response__descriptor : NULL,
                           response, NULL, why, sizeof(why));
    if (rc == 0)
        return client_error(error, error_size, 0, "%s", "");
    return client_error(error, error_size, rc, "transaction %s: %s", id, why);
}

static int compare_partitions(const void *a, const void *b)
{
    const struct flotilla_partition *x = *(const struct flotilla_partition *const *)a;
    const struct flotilla_partition *y = *(const struct flotilla_partition *const *)b;
    int order = strcmp(x->topic, y->topic);

    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

static void partitions_fill(struct flotilla_transaction_info *info,
                            const Flotilla__Transactions__Transaction *from)
{
    struct flotilla_partition **all = client_result_alloc(info, (from->n_partitions + 1) * sizeof(*all));

    for (size_t i = 0; i < from->n_partitions; i++) {
        all[i] = client_result_alloc(info, sizeof(**all));
        *all[i] =
            (struct flotilla_partition){from->partitions[i]->topic, (int32_t)from->partitions[i]->index};
    }
    qsort(all, from->n_partitions, sizeof(*all), compare_partitions);
    info->partitions = (const struct flotilla_partition *const *)all;
    info->partition_count = from->n_partitions;
}

int flotilla_transaction_describe(struct flotilla_client *client, const char *id, int timeout_ms,
                                  const struct flotilla_transaction_info **out, char *error,
                                  size_t error_size)
{
    Flotilla__Transactions__DescribeRequest m = FLOTILLA__TRANSACTIONS__DESCRIBE_REQUEST__INIT;
    Flotilla__Transactions__DescribeResponse *response = NULL;
    struct flotilla_transaction_info *info = client_result_create(sizeof(*info));

    *out = NULL;
    if (info == NULL)
        return out_of_memory(error, error_size);
    m.transactional_id = (char *)(uintptr_t)id;
    int rc = ask_coordinator(client, id, FRAME_TRANSACTION_DESCRIBE, &m.base, timeout_ms, info, &response,
                             error, error_size);
    if (rc == 0 && response->transaction == NULL)
        rc = client_error(error, error_size, ERR_PROTOCOL, "malformed description of a transaction");
    if (rc == 0) {
        info_fill(info, response->transaction);
        partitions_fill(info, response->transaction);
    }
    *out = keep_if_ok(info, rc);
    return rc;
}

int flotilla_transaction_terminate(struct flotilla_client *client, const char *id, int timeout_ms,
                                   char *error, size_t error_size)
{
    Flotilla__Transactions__AbortRequest m = FLOTILLA__TRANSACTIONS__ABORT_REQUEST__INIT;

    m.transactional_id = (char *)(uintptr_t)id;
    return ask_coordinator(client, id, FRAME_TRANSACTION_ABORT, &m.base, timeout_ms, NULL, NULL, error,
                           error_size);
}

/* ---- one partition ---- */

/* Addresses `request` to the partition's leader. Returns 0, or an error if the arguments are invalid. */
static int address_leader(struct client_request *request, const char *topic, int32_t partition,
                          int timeout_ms, char *error, size_t error_size)
{
    int rc = client_check_topic(topic, error, error_size);

    if (rc == 0 && partition < 0)
        rc = client_error(error, error_size, ERR_UNKNOWN_PARTITION, "%s has no partition %d", topic,
                          partition);
    request->call.target = CORE_LEADER;
    request->call.topic = topic;
    request->call.partition = (uint32_t)partition;
    request->call.timeout_ns = client_timeout_ns(timeout_ms);
    return rc;
}

static int compare_open(const void *a, const void *b)
{
    int64_t x = (*(const struct flotilla_open_transaction *const *)a)->first_offset;
    int64_t y = (*(const struct flotilla_open_transaction *const *)b)->first_offset;

    return (x > y) - (x < y);
}

static void open_fill(struct flotilla_open_transactions *list,
                      const Flotilla__Transactions__DescribeResponse *from)
{
    struct flotilla_open_transaction **all = client_result_alloc(list, (from->n_open + 1) * sizeof(*all));

    for (size_t i = 0; i < from->n_open; i++) {
        const Flotilla__Transactions__OpenTransaction *open = from->open[i];
        all[i] = client_result_alloc(list, sizeof(**all));
        all[i]->producer_id = open->producer != NULL ? open->producer->id : -1;
        all[i]->producer_epoch = open->producer != NULL ? open->producer->epoch : -1;
        all[i]->first_offset = open->first_offset;
        all[i]->last_timestamp_ms = open->last_timestamp_ms;
    }
    qsort(all, from->n_open, sizeof(*all), compare_open);
    list->transactions = (const struct flotilla_open_transaction *const *)all;
    list->count = from->n_open;
}

int flotilla_partition_transactions(struct flotilla_client *client, const char *topic, int32_t partition,
                                    int timeout_ms, const struct flotilla_open_transactions **out,
                                    char *error, size_t error_size)
{
    Flotilla__Transactions__DescribeRequest m = FLOTILLA__TRANSACTIONS__DESCRIBE_REQUEST__INIT;
    Flotilla__Transactions__DescribeResponse *response = NULL;
    struct client_request request = {
        .call.type = FRAME_TRANSACTION_DESCRIBE, .message = &m.base, .topic_id = &m.topic_id};
    int rc = address_leader(&request, topic, partition, timeout_ms, error, error_size);

    *out = NULL;
    if (rc != 0)
        return rc;
    struct flotilla_open_transactions *list = client_result_create(sizeof(*list));
    if (list == NULL)
        return out_of_memory(error, error_size);
    m.partition = (uint32_t)partition;
    rc = client_request_run(client, &request, client_result_arena(list),
                            &flotilla__transactions__describe_response__descriptor, &response, NULL, error,
                            error_size);
    if (rc == 0)
        open_fill(list, response);
    *out = keep_if_ok(list, rc);
    return rc;
}

int flotilla_partition_force_abort(struct flotilla_client *client, const char *topic, int32_t partition,
                                   int64_t producer_id, int32_t producer_epoch, int timeout_ms, char *error,
                                   size_t error_size)
{
    Flotilla__Transactions__AbortRequest m = FLOTILLA__TRANSACTIONS__ABORT_REQUEST__INIT;
    Flotilla__Transactions__Producer producer = FLOTILLA__TRANSACTIONS__PRODUCER__INIT;
    struct client_request request = {
        .call.type = FRAME_TRANSACTION_ABORT, .message = &m.base, .topic_id = &m.topic_id};
    int rc = address_leader(&request, topic, partition, timeout_ms, error, error_size);

    if (rc != 0)
        return rc;
    producer.id = producer_id;
    producer.epoch = producer_epoch;
    m.partition = (uint32_t)partition;
    m.producer = &producer;
    return client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
}
