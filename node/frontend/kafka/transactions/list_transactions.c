/* Handles ListTransactions, which lists the transactional ids that this node coordinates. */
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"

#include <stdlib.h>

struct listing {
    struct request *request;
    const struct kafka_list_transactions_request *filters; /* Its producer ids are sorted. */
    unsigned states;                                       /* One bit for each selected state. */
    int64_t now_ms;
    struct kafka_list_transactions_response response;
    struct bytes found; /* The elements of the response. */
    struct transaction_search search;
};

/* Selects the named state. Returns false if Kafka has no state with that name. */
static bool select_state(struct listing *l, struct kafka_string name)
{
    for (enum transaction_state state = 0; state < TRANSACTION_STATES; state++) {
        if (kafka_string_is(name, transaction_state_name(state))) {
            l->states |= 1u << state;
            return true;
        }
    }
    return kafka_string_is(name, "PrepareEpochFence") ||
           kafka_string_is(name, "Dead"); /* These never occur here. */
}

static void select_states(struct listing *l)
{
    int32_t count = l->filters->state_filters.count;
    struct kafka_string *unknown = request_array(l->request, (size_t)count, sizeof(*unknown));
    l->response.unknown_state_filters.items = unknown;
    l->states = count == 0 ? ~0u : 0;
    for (int32_t i = 0; i < count && unknown != NULL; i++)
        if (!select_state(l, l->filters->state_filters.items[i]))
            unknown[l->response.unknown_state_filters.count++] = l->filters->state_filters.items[i];
}

static int by_value(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static bool is_selected(const struct listing *l, const struct transaction_view *view)
{
    const struct kafka_list_transactions_request *f = l->filters;
    if ((l->states >> view->state & 1) == 0 ||
        (f->duration_filter >= 0 && l->now_ms - view->start_time_ms <= f->duration_filter))
        return false;
    return f->producer_id_filters.count == 0 ||
           bsearch(&view->producer_id, f->producer_id_filters.items, (size_t)f->producer_id_filters.count,
                   sizeof(int64_t), by_value) != NULL;
}

static void add_transaction(void *data, const struct transaction_view *view)
{
    struct listing *l = data;
    const struct kafka_list_transactions_response_state state = {
        .transactional_id = kafka_string_of(view->transactional_id),
        .producer_id = view->producer_id,
        .transaction_state = kafka_string_of(transaction_state_name(view->state)),
    };
    if (is_selected(l, view))
        bytes_append(&l->found, &state, sizeof(state));
}

static void respond(void *data)
{
    struct listing *l = data;
    struct request *r = l->request;
    if (l->search.is_incomplete)
        l->response.error_code = KAFKA_ERR_INVALID_REGULAR_EXPRESSION;
    const size_t count = l->response.error_code == KAFKA_ERR_NONE
                             ? l->found.size / sizeof(*l->response.transaction_states.items)
                             : 0;
    r->cancel = NULL;
    l->response.transaction_states.items = KAFKA_NEW(&r->arena, list_transactions_response_state, count);
    l->response.transaction_states.count = (int32_t)count;
    if (count > 0 && !r->arena.ran_out)
        memcpy(l->response.transaction_states.items, l->found.data, l->found.size);
    bytes_close(&l->found);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &l->response);
}

static void cancel(struct request *r)
{
    struct listing *l = r->state;
    transaction_search_stop(&l->search);
    bytes_close(&l->found);
    request_finish(r);
}

static void search(struct listing *l)
{
    struct request *r = l->request;
    const char *pattern = kafka_request_text(r, l->filters->transactional_id_pattern);
    l->search = (struct transaction_search){.each = add_transaction, .done = respond, .data = l};
    int status = pattern != NULL ? transaction_search_open(request_session(r), &l->search, pattern)
                                 : ERR_INVALID_ARGUMENT;
    if (status != 0) {
        l->response.error_code = status == ERR_INVALID_ARGUMENT ? KAFKA_ERR_INVALID_REGULAR_EXPRESSION
                                                                : kafka_transaction_error(r, status);
        respond(l);
        return;
    }
    request_hold(r, l->search.held_bytes);
    r->cancel = cancel;
    transaction_search_run(&l->search);
}

void kafka_list_transactions(struct request *r)
{
    const struct kafka_list_transactions_request *m = r->message;
    struct listing *l = request_state(r, sizeof(*l));
    *l = (struct listing){.request = r, .filters = m, .now_ms = service_time_ms(r->server->service)};
    if (m->producer_id_filters.count > 1)
        qsort(m->producer_id_filters.items, (size_t)m->producer_id_filters.count, sizeof(int64_t), by_value);
    select_states(l);
    if (m->transactional_id_pattern.size > 0) {
        search(l);
        return;
    }
    l->response.error_code =
        kafka_transaction_error(r, transactions_each(request_session(r), add_transaction, l));
    respond(l);
}
