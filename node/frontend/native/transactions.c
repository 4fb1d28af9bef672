/* Handles TRANSACTION_INIT, _END, _LIST, _DESCRIBE and _ABORT. */
#include "node/service/transactions/transactions.h"
#include "node/frontend/native/dispatch.h"
#include "proto/error.h"
#include "proto/schema/client_transactions.pb-c.h"
#include <string.h>
#include <strings.h>

typedef Flotilla__Transactions__Producer Producer;
typedef Flotilla__Transactions__Transaction Transaction;

/* ---- calls ---- */

static void cancel_call(struct request *r)
{
    transaction_req_cancel(r->state);
}

/* Creates the service request in the request's state. `producer` may be NULL. Returns NULL if the request has
 * been rejected. */
static struct transaction_req *call_create(struct request *r, const char *id, const Producer *producer)
{
    if (producer != NULL && (producer->id < 0 || producer->epoch < 0 || producer->epoch > INT16_MAX)) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a producer needs an id >= 0 and an epoch from 0 to 32767");
        return NULL;
    }
    struct transaction_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->transactional_id = id;
    req->producer_id = producer != NULL ? producer->id : -1;
    req->producer_epoch = (int16_t)(producer != NULL ? producer->epoch : -1);
    r->cancel = cancel_call;
    return req;
}

static bool check_producer(struct request *r, const Producer *producer)
{
    if (producer == NULL)
        request_fail(r, ERR_INVALID_ARGUMENT, "the request names no producer");
    return producer != NULL;
}

static void respond_status(struct transaction_req *req, int error)
{
    request_fail_routed(req->data, error, req->message, &req->route);
}

static Producer producer_of(int64_t id, int16_t epoch)
{
    Producer producer = FLOTILLA__TRANSACTIONS__PRODUCER__INIT;
    producer.id = id;
    producer.epoch = epoch;
    return producer;
}

/* ---- init and end ---- */

static void respond_producer(struct transaction_req *req, int error)
{
    if (error != 0) {
        respond_status(req, error);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Producer producer = producer_of(req->producer_id, req->producer_epoch);
    Flotilla__Transactions__ProducerResponse response = FLOTILLA__TRANSACTIONS__PRODUCER_RESPONSE__INIT;
    response.status = &status;
    response.producer = &producer;
    request_respond(req->data, &response.base);
}

void native_transaction_init(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__InitRequest *m = (const Flotilla__Transactions__InitRequest *)message;
    int32_t timeout_ms =
        m->transaction_timeout_ms < INT32_MAX ? (int32_t)m->transaction_timeout_ms : INT32_MAX;
    struct transaction_req *req = call_create(r, m->transactional_id, m->producer);
    if (req != NULL)
        transaction_init(request_session(r), req, timeout_ms, respond_producer);
}

void native_transaction_end(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__EndRequest *m = (const Flotilla__Transactions__EndRequest *)message;
    if (!check_producer(r, m->producer))
        return;
    struct transaction_req *req = call_create(r, m->transactional_id, m->producer);
    if (req != NULL)
        transaction_end(request_session(r), req, m->commit, TRANSACTION_V2, respond_producer);
}

/* ---- views ---- */

static int64_t age_ms(const struct request *r, const struct transaction_view *view)
{
    int64_t now_ms = env_wall_ms(r->server->env);
    if (view->state != TRANSACTION_ONGOING && view->state != TRANSACTION_PREPARE_COMMIT &&
        view->state != TRANSACTION_PREPARE_ABORT)
        return -1;
    return now_ms > view->start_time_ms ? now_ms - view->start_time_ms : 0;
}

/* Returns the view's message, which borrows its id, or NULL if the request's arena is full. */
static Transaction *encode_view(struct request *r, const struct transaction_view *view)
{
    Transaction *t = request_array(r, 1, sizeof(*t));
    Producer *producer = request_array(r, 1, sizeof(*producer));
    if (t == NULL || producer == NULL)
        return NULL;
    flotilla__transactions__transaction__init(t);
    *producer = producer_of(view->producer_id, view->producer_epoch);
    t->transactional_id = (char *)(uintptr_t)view->transactional_id;
    t->state = (char *)(uintptr_t)transaction_state_name(view->state);
    t->producer = producer;
    t->timeout_ms = (uint32_t)view->timeout_ms;
    t->start_time_ms = view->start_time_ms;
    t->age_ms = age_ms(r, view);
    t->partition_count = (uint32_t)view->partition_count;
    return t;
}

/* A repeated field that grows in the request's arena. */
struct message_array {
    struct request *request;
    void **items;
    size_t count, capacity;
};

/* Does nothing if `item` is NULL or the arena is full; the arena records either case in `ran_out`. */
static void array_push(struct message_array *array, void *item)
{
    if (item != NULL && array->count == array->capacity) {
        size_t capacity = array->capacity == 0 ? 16 : 2 * array->capacity;
        void **items = request_array(array->request, capacity, sizeof(*items));
        if (items == NULL)
            return;
        if (array->count > 0)
            memcpy(items, array->items, array->count * sizeof(*items));
        array->items = items;
        array->capacity = capacity;
    }
    if (item != NULL)
        array->items[array->count++] = item;
}

/* ---- list ---- */

struct listing {
    struct message_array array;
    bool selected[TRANSACTION_STATES];
    uint64_t min_age_ms;
};

/* Returns false if a name is not that of a state. */
static bool select_states(struct listing *listing, char *const *names, size_t count)
{
    for (enum transaction_state state = 0; state < TRANSACTION_STATES; state++)
        listing->selected[state] = count == 0;
    for (size_t i = 0; i < count; i++) {
        enum transaction_state state = 0;
        while (state < TRANSACTION_STATES && strcasecmp(names[i], transaction_state_name(state)) != 0)
            state++;
        if (state == TRANSACTION_STATES)
            return false;
        listing->selected[state] = true;
    }
    return true;
}

static void list_view(void *data, const struct transaction_view *view)
{
    struct listing *listing = data;
    int64_t age = age_ms(listing->array.request, view);
    bool is_old_enough = listing->min_age_ms == 0 || (age >= 0 && (uint64_t)age >= listing->min_age_ms);
    if (listing->selected[view->state] && is_old_enough)
        array_push(&listing->array, encode_view(listing->array.request, view));
}

void native_transaction_list(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__ListRequest *m = (const Flotilla__Transactions__ListRequest *)message;
    struct listing listing = {.array.request = r, .min_age_ms = m->min_age_ms};
    if (!select_states(&listing, m->states, m->n_states)) {
        request_fail(
            r, ERR_INVALID_ARGUMENT,
            "a state is Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort");
        return;
    }
    int error = transactions_each(request_session(r), list_view, &listing);
    if (error != 0) {
        request_fail(r, error, NULL);
        return;
    }
    if (r->arena.ran_out) {
        request_fail(r, ERR_TOO_LARGE,
                     "there are too many transactional ids to list: select a state or an age");
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Transactions__ListResponse response = FLOTILLA__TRANSACTIONS__LIST_RESPONSE__INIT;
    response.status = &status;
    response.transactions = (Transaction **)listing.array.items;
    response.n_transactions = listing.array.count;
    request_respond(r, &response.base);
}

/* ---- describe ---- */

static void respond_description(struct request *r, Transaction *transaction, const struct message_array *open)
{
    Flotilla__Status status = status_make(r->arena.ran_out ? ERR_TOO_LARGE : 0, NULL);
    Flotilla__Transactions__DescribeResponse response = FLOTILLA__TRANSACTIONS__DESCRIBE_RESPONSE__INIT;
    if (status.error != 0) {
        request_fail_status(r, &status);
        return;
    }
    response.status = &status;
    response.transaction = transaction;
    response.open = (Flotilla__Transactions__OpenTransaction **)open->items;
    response.n_open = open->count;
    request_respond(r, &response.base);
}

static void encode_partitions(struct request *r, const struct transaction_view *view, Transaction *t)
{
    struct message_array names = {.request = r};
    for (size_t i = 0; i < view->partition_count; i++) {
        uint32_t index;
        const char *topic = transaction_partition_name(request_session(r), view->partitions[i], &index);
        Flotilla__Transactions__PartitionName *name =
            topic != NULL ? request_array(r, 1, sizeof(*name)) : NULL;
        if (name == NULL)
            continue;
        flotilla__transactions__partition_name__init(name);
        name->topic = (char *)(uintptr_t)topic;
        name->index = index;
        array_push(&names, name);
    }
    t->partitions = (Flotilla__Transactions__PartitionName **)names.items;
    t->n_partitions = names.count;
}

static void on_described(struct transaction_req *req, int error)
{
    struct request *r = req->data;
    if (error == 0)
        error = request_check_output(r);
    if (error != 0) {
        respond_status(req, error);
        return;
    }
    Transaction *t = encode_view(r, req->view);
    if (t != NULL)
        encode_partitions(r, req->view, t);
    respond_description(r, t, &(struct message_array){0});
}

static void add_open(void *data, const struct producer_view *view)
{
    struct message_array *array = data;
    if (view->first_offset < 0)
        return;
    Flotilla__Transactions__OpenTransaction *open = request_array(array->request, 1, sizeof(*open));
    Producer *producer = request_array(array->request, 1, sizeof(*producer));
    if (open == NULL || producer == NULL)
        return;
    flotilla__transactions__open_transaction__init(open);
    *producer = producer_of(view->producer_id, view->epoch);
    open->producer = producer;
    open->first_offset = view->first_offset;
    open->last_timestamp_ms = view->last_timestamp_ms;
    array_push(array, open);
}

static void describe_partition(struct request *r, struct partition_id partition)
{
    struct message_array open = {.request = r};
    int error = transaction_each_producer(request_session(r), &partition, add_open, &open);
    if (error != 0)
        request_fail(r, error, NULL);
    else
        respond_description(r, NULL, &open);
}

void native_transaction_describe(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__DescribeRequest *m =
        (const Flotilla__Transactions__DescribeRequest *)message;
    if (m->topic_id.len == 0)
        transaction_describe(request_session(r), call_create(r, m->transactional_id, NULL), on_described);
    else if (request_check_topic_id(r, &m->topic_id))
        describe_partition(r, partition_id_of(m->topic_id.data, m->partition));
}

/* ---- abort ---- */

static void force_abort(struct request *r, const Flotilla__Transactions__AbortRequest *m)
{
    struct partition_id *partition = request_array(r, 1, sizeof(*partition));
    if (partition == NULL) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    *partition = partition_id_of(m->topic_id.data, m->partition);
    struct transaction_req *req = call_create(r, NULL, m->producer);
    if (req != NULL)
        transaction_force_abort(request_session(r), req, partition, respond_status);
}

void native_transaction_abort(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__AbortRequest *m = (const Flotilla__Transactions__AbortRequest *)message;
    if (m->topic_id.len == 0)
        transaction_abort(request_session(r), call_create(r, m->transactional_id, NULL), respond_status);
    else if (request_check_topic_id(r, &m->topic_id) && check_producer(r, m->producer))
        force_abort(r, m);
}
