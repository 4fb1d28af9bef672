/* The operations on transactional ids. Those on one id run on its coordinator. */
#include "node/service/transactions/transactions.h"
#include "node/frontend/http/api/gather.h"
#include "node/frontend/http/api/operations.h"
#include "node/frontend/http/api/values.h"
#include "node/service/metadata_view.h"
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
    static const struct coordinated_list list = {TRANSACTIONS_TOPIC, "id", list_local_transactions};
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
     .parameters = id_parameter, .run = abort_transaction},
    {0},
};
