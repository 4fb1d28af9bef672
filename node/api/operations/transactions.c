/* The operations on transactions. They run on the coordinator of an id, or on the leader of a partition. */
#include "node/api/gather.h"
#include "node/api/operations/topics.h"
#include "node/api/values.h"
#include "node/service/metadata_view.h"
#include "node/service/transactions/transactions.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#define STATES "Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort"

#define SUMMARY_FIELDS                                                                                       \
    STRING("id", REQUIRED, "The transactional id."), STRING("state", REQUIRED, STATES "."),                  \
        INTEGER("producer_id", REQUIRED, "The id of its producer."),                                         \
        INTEGER("producer_epoch", REQUIRED, "The epoch of its producer."),                                   \
        INTEGER("timeout_ms", REQUIRED, "The time after which an ongoing transaction is aborted."),          \
        INTEGER("start_time_ms", OPTIONAL | CLUSTER_TIME, "The start of the current or last transaction."),  \
        INTEGER("age_ms", OPTIONAL, "The time since the start of an unfinished transaction."),               \
        INTEGER("time_left_ms", OPTIONAL, "The time until an ongoing transaction is aborted."),              \
        INTEGER("partition_count", REQUIRED,                                                                 \
                "The number of its partitions, including deleted and hidden ones.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, NAMED("TransactionSummary")};

static const struct field transaction_fields[] = {
    SUMMARY_FIELDS,
    OBJECT("partitions", REQUIRED | LIST, ((const struct field[]){ROW_FIELDS, {0}}),
           "The partitions of a transaction that is not complete."),
    NAMED("Transaction"),
};

/* Returns -1 unless the transaction is unfinished. */
static int64_t age_ms(const struct api_call *call, const struct transaction_view *view)
{
    if (view->state != TRANSACTION_ONGOING && view->state != TRANSACTION_PREPARE_COMMIT &&
        view->state != TRANSACTION_PREPARE_ABORT)
        return -1;
    return MAX(service_time_ms(call->service) - view->start_time_ms, 0);
}

static json_t *summarize(const struct api_call *call, const struct transaction_view *view)
{
    int64_t age = age_ms(call, view);
    json_t *summary =
        json_pack("{so ss sI si si sI}", "id", value_of_text(view->transactional_id), "state",
                  transaction_state_name(view->state), "producer_id", (json_int_t)view->producer_id,
                  "producer_epoch", (int)view->producer_epoch, "timeout_ms", (int)view->timeout_ms,
                  "partition_count", (json_int_t)view->partition_count);
    if (view->start_time_ms >= 0)
        row_set_integer(summary, "start_time_ms", view->start_time_ms);
    if (age >= 0)
        row_set_integer(summary, "age_ms", age);
    if (view->state == TRANSACTION_ONGOING)
        row_set_integer(summary, "time_left_ms", MAX(view->timeout_ms - age, 0));
    return summary;
}

/* ---- listing ---- */

struct listing {
    const struct api_call *call;
    unsigned states;
    json_t *items;
};

/* Returns a bit for each selected state, or 0 if a name is not that of a state. */
static unsigned select_states(const struct api_call *call)
{
    const char *name = api_string(call, "state", NULL);
    unsigned states = 0;
    if (name == NULL)
        return ~0u;
    do {
        size_t size = strcspn(name, ",");
        enum transaction_state s = 0;
        while (s < TRANSACTION_STATES && (strlen(transaction_state_name(s)) != size ||
                                          strncasecmp(name, transaction_state_name(s), size) != 0))
            s++;
        if (s == TRANSACTION_STATES)
            return 0;
        states |= 1u << s;
        name += size;
    } while (*name++ == ',');
    return states;
}

static bool selects_producer(const struct api_call *call, int64_t producer_id)
{
    const char *ids = api_string(call, "producer_ids", NULL);
    if (ids == NULL)
        return true;
    for (char *end;; ids = end + 1) {
        if (strtoll(ids, &end, 10) == producer_id && end != ids)
            return true;
        if (*end != ',')
            return false;
    }
}

static void add_transaction(void *data, const struct transaction_view *view)
{
    const struct listing *l = data;
    if ((l->states >> view->state & 1) && age_ms(l->call, view) >= api_integer(l->call, "min_age_ms", -1) &&
        selects_producer(l->call, view->producer_id))
        json_array_append_new(l->items, summarize(l->call, view));
}

static int list_local_transactions(struct api_call *call, json_t *items)
{
    return transactions_each(call->session, add_transaction,
                             &(struct listing){call, select_states(call), items});
}

static void list_transactions(struct api_call *call)
{
    static const struct coordinated_list list = {TRANSACTIONS_TOPIC, "id", list_local_transactions, NULL};
    const char *ids = api_string(call, "producer_ids", "");
    if (select_states(call) == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "state must be " STATES);
    else if (ids[strspn(ids, "0123456789,")] != '\0')
        api_fail(call, ERR_INVALID_ARGUMENT, "producer_ids must be numbers, separated by commas");
    else
        gather_list(call, &list);
}

/* ---- one transactional id ---- */

static struct transaction_req *create_request(struct api_call *call)
{
    struct transaction_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    req->transactional_id = api_string(call, "id", NULL);
    return req;
}

static void finish_or_forward(struct transaction_req *req, int status)
{
    const char *reason = error_describe(req->error);
    char detail[1024];
    if (req->transactional_id != NULL)
        snprintf(detail, sizeof(detail), "transaction %s: %s", req->transactional_id, reason);
    if (status == ERR_NOT_LEADER)
        api_forward_to_leader(req->data, req->route.leader_id);
    else
        api_finish(req->data, status, req->transactional_id != NULL ? detail : reason);
}

static void on_described(struct transaction_req *req, int status)
{
    if (status != 0) {
        finish_or_forward(req, status);
        return;
    }
    struct api_call *call = req->data;
    json_t *result = summarize(call, req->view), *rows = json_array();
    for (size_t i = 0; i < req->view->partition_count; i++) {
        uint32_t index;
        const char *topic = transaction_partition_name(call->session, req->view->partitions[i], &index);
        if (topic != NULL)
            json_array_append_new(rows, row_create(topic, index));
    }
    rows_sort(rows);
    json_object_set_new(result, "partitions", rows);
    api_respond(call, result);
}

static void get_transaction(struct api_call *call)
{
    transaction_describe(call->session, create_request(call), on_described);
}

static void abort_transaction(struct api_call *call)
{
    transaction_abort(call->session, create_request(call), finish_or_forward);
}

/* ---- the open transactions of a partition ---- */

#define PARTITION_PARAMETERS                                                                                 \
    TOPIC_PARAMETER, INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The partition's number.")
#define PRODUCER_FIELDS                                                                                      \
    INTEGER_IN("producer_id", REQUIRED, 0, INT64_MAX, "The id of the transaction's producer."),              \
        INTEGER_IN("producer_epoch", REQUIRED, 0, INT16_MAX, "The epoch of that producer.")

static const struct field open_fields[] = {
    PRODUCER_FIELDS,
    INTEGER("first_offset", REQUIRED, "The offset at which readers of committed records wait."),
    INTEGER("last_timestamp_ms", REQUIRED, "The timestamp of the producer's last record."),
    NAMED("OpenTransaction"),
};

static void add_open(void *views, const struct producer_view *view)
{
    if (view->first_offset >= 0)
        bytes_append(views, view, sizeof(*view));
}

static int compare_open(const void *a, const void *b)
{
    const struct producer_view *x = a, *y = b;
    return (x->first_offset > y->first_offset) - (x->first_offset < y->first_offset);
}

static void respond_with_open(struct api_call *call, struct producer_view *views, size_t count)
{
    struct api_page page = api_page_start(call);
    if (count > 0)
        qsort(views, count, sizeof(*views), compare_open);
    for (size_t i = 0; i < count; i++)
        if (api_page_includes_next(&page))
            json_array_append_new(page.items,
                                  json_pack("{sI si sI sI}", "producer_id", (json_int_t)views[i].producer_id,
                                            "producer_epoch", (int)views[i].epoch, "first_offset",
                                            (json_int_t)views[i].first_offset, "last_timestamp_ms",
                                            (json_int_t)views[i].last_timestamp_ms));
    api_respond_page(call, &page);
}

static void list_open(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL)
        return;
    const struct partition_id id = partition_id_of(topic->id, (uint32_t)api_integer(call, "partition", 0));
    struct bytes open = {0};
    int error = transaction_each_producer(call->session, &id, add_open, &open);
    if (error == 0)
        respond_with_open(call, (struct producer_view *)(void *)open.data,
                          open.size / sizeof(struct producer_view));
    else if (error == ERR_NOT_LEADER && id.index < topic->partition_count)
        api_forward_to_leader(call, view_live_leader(call->service, &topic->partitions[id.index]));
    else
        api_fail(call, error, NULL);
    bytes_close(&open);
}

static void force_abort(struct api_call *call)
{
    const char *topic = api_string(call, "topic", NULL);
    struct partition_id *id = api_allocate(call, sizeof(*id));
    *id = partition_id_by_name(call->session, ACL_DESCRIBE, topic, strlen(topic),
                               (uint32_t)api_integer(call, "partition", 0));
    struct transaction_req *req = create_request(call);
    req->producer_id = api_integer(call, "producer_id", -1);
    req->producer_epoch = (int16_t)api_integer(call, "producer_epoch", -1);
    transaction_force_abort(call->session, req, id, finish_or_forward);
}

static const struct field id_parameter[] = {
    STRING_IN("id", REQUIRED, 1, TRANSACTIONAL_ID_MAX, "The transactional id."), {0}};

const struct api_operation transaction_operations[] = {
    {"listTransactions", "GET", "/v1/transactions", "List the transactional ids, by name",
     "describe on each listed transactional id",
     .parameters = (const struct field[]){STRING("state", OPTIONAL,
                                                 "Only these states, separated by commas: " STATES "."),
                                          INTEGER_IN("min_age_ms", OPTIONAL, 0, INT64_MAX,
                                                     "Only unfinished transactions with at least this age."),
                                          STRING_IN("producer_ids", OPTIONAL, 1, 2048,
                                                    "Only the ids of these producers, separated by commas."),
                                          PAGE_PARAMETERS,
                                          {0}},
     .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}}, .run = list_transactions},
    {"getTransaction", "GET", "/v1/transactions/{id}", "Describe a transaction and its partitions",
     "describe on the transactional id", .parameters = id_parameter, .result = transaction_fields,
     .run = get_transaction},
    {"abortTransaction", "POST", "/v1/transactions/{id}/abort",
     "Abort an ongoing transaction, and fence its producer", "write on the transactional id",
     .parameters = id_parameter, .is_idempotent = true, .gate = API_GATE_PARTITION, .run = abort_transaction},
    {"listOpenTransactions", "GET", "/v1/topics/{topic}/partitions/{partition}/transactions",
     "List the transactions that are open in a partition, oldest first", "read on the topic",
     .parameters = (const struct field[]){PARTITION_PARAMETERS, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(open_fields), {0}}, .run = list_open},
    {"forceAbortTransaction", "POST", "/v1/topics/{topic}/partitions/{partition}/transactions/abort",
     "Abort a transaction in one partition without its coordinator, as a last resort",
     "operate on the cluster, and describe on the topic",
     .parameters = (const struct field[]){PARTITION_PARAMETERS, {0}},
     .body = (const struct field[]){PRODUCER_FIELDS, {0}}, .is_idempotent = true, .gate = API_GATE_PARTITION,
     .run = force_abort},
    {0},
};
