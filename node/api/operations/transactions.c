/* The operations on transactions. They run on the coordinator of an id, or on the leader of a partition. */
#include "node/service/transactions/transactions.h"
#include "node/api/gather.h"
#include "node/api/operations/topics.h"
#include "node/api/values.h"
#include "node/service/metadata_view.h"
#include <string.h>
#include <strings.h>

#define STATES "Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort"

#define SUMMARY_FIELDS                                                                                       \
    STRING("id", REQUIRED, "The transactional id."), STRING("state", REQUIRED, STATES "."),                  \
        INTEGER("producer_id", REQUIRED, "The id of its producer."),                                         \
        INTEGER("producer_epoch", REQUIRED, "The epoch of its producer."),                                   \
        INTEGER("timeout_ms", REQUIRED, "The time after which an ongoing transaction is aborted."),          \
        INTEGER("start_time_ms", OPTIONAL, "The start of the current or last transaction.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, {0}};

static const struct field transaction_fields[] = {
    SUMMARY_FIELDS,
    OBJECT("partitions", REQUIRED | LIST, ((const struct field[]){ROW_FIELDS, {0}}),
           "The partitions of a transaction that is not complete."),
    {0},
};

static json_t *summarize(const struct transaction_view *view)
{
    return json_pack("{so ss sI si si so*}", "id", value_of_text(view->transactional_id), "state",
                     transaction_state_name(view->state), "producer_id", (json_int_t)view->producer_id,
                     "producer_epoch", (int)view->producer_epoch, "timeout_ms", (int)view->timeout_ms,
                     "start_time_ms", view->start_time_ms >= 0 ? json_integer(view->start_time_ms) : NULL);
}

/* ---- listing ---- */

struct listing {
    const char *state; /* NULL selects all states. */
    json_t *items;
};

static void add_transaction(void *data, const struct transaction_view *view)
{
    const struct listing *listing = data;
    if (listing->state == NULL || strcasecmp(listing->state, transaction_state_name(view->state)) == 0)
        json_array_append_new(listing->items, summarize(view));
}

static int list_local_transactions(struct api_call *call, json_t *items)
{
    struct listing listing = {api_string(call, "state", NULL), items};
    return transactions_each(call->session, add_transaction, &listing);
}

static bool is_state(const char *name)
{
    for (enum transaction_state state = 0; state < TRANSACTION_STATES; state++)
        if (strcasecmp(name, transaction_state_name(state)) == 0)
            return true;
    return false;
}

static void list_transactions(struct api_call *call)
{
    static const struct coordinated_list list = {TRANSACTIONS_TOPIC, "id", list_local_transactions, NULL};
    const char *state = api_string(call, "state", NULL);
    if (state != NULL && !is_state(state))
        api_fail(call, ERR_INVALID_ARGUMENT, "state must be " STATES);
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
    if (status == ERR_NOT_LEADER)
        api_forward(req->data, req->route.leader_id);
    else
        api_finish(req->data, status, req->message);
}

static void on_described(struct transaction_req *req, int status)
{
    if (status != 0) {
        finish_or_forward(req, status);
        return;
    }
    struct api_call *call = req->data;
    json_t *result = summarize(req->view), *rows = json_array();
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
    {0},
};

static void add_open(void *page, const struct producer_view *view)
{
    if (view->first_offset >= 0 && api_page_includes_next(page))
        json_array_append_new(((struct api_page *)page)->items,
                              json_pack("{sI si sI sI}", "producer_id", (json_int_t)view->producer_id,
                                        "producer_epoch", (int)view->epoch, "first_offset",
                                        (json_int_t)view->first_offset, "last_timestamp_ms",
                                        (json_int_t)view->last_timestamp_ms));
}

static void list_open(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL)
        return;
    const struct partition_id id = partition_id_of(topic->id, (uint32_t)api_integer(call, "partition", 0));
    struct api_page page = api_page_start(call);
    int error = transaction_each_producer(call->session, &id, add_open, &page);
    if (error == 0) {
        api_respond_page(call, &page);
        return;
    }
    json_decref(page.items);
    if (error == ERR_NOT_LEADER && id.index < topic->partition_count)
        api_forward(call, view_live_leader(call->service, &topic->partitions[id.index]));
    else
        api_fail(call, error, NULL);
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
     .parameters = (const struct field[]){STRING("state", OPTIONAL, "Only this state: " STATES "."),
                                          PAGE_PARAMETERS,
                                          {0}},
     .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}}, .run = list_transactions},
    {"getTransaction", "GET", "/v1/transactions/{id}", "Describe a transaction and its partitions",
     "describe on the transactional id", .parameters = id_parameter, .result = transaction_fields,
     .run = get_transaction},
    {"abortTransaction", "POST", "/v1/transactions/{id}/abort",
     "Abort an ongoing transaction, and fence its producer", "write on the transactional id",
     .parameters = id_parameter, .is_idempotent = true, .run = abort_transaction},
    {"listOpenTransactions", "GET", "/v1/topics/{topic}/partitions/{partition}/transactions",
     "List the transactions that are open in a partition", "read on the topic",
     .parameters = (const struct field[]){PARTITION_PARAMETERS, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(open_fields), {0}}, .run = list_open},
    {"forceAbortTransaction", "POST", "/v1/topics/{topic}/partitions/{partition}/transactions/abort",
     "Abort a transaction in one partition without its coordinator, as a last resort",
     "alter on the cluster, and describe on the topic",
     .parameters = (const struct field[]){PARTITION_PARAMETERS, {0}},
     .body = (const struct field[]){PRODUCER_FIELDS, {0}}, .is_idempotent = true, .run = force_abort},
    {0},
};
