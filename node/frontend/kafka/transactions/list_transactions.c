/* Handles ListTransactions, which lists the transactional ids that this node coordinates. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/transactions/transactions.h"

#include <stdlib.h>

struct listing {
    struct request *request;
    const struct kafka_list_transactions_request *filters; /* Its producer ids are sorted. */
    unsigned states;                                       /* One bit for each selected state. */
    int64_t now_ms;
    struct kafka_list_transactions_response response;
    size_t count;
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

static void count_transaction(void *data, const struct transaction_view *view)
{
    struct listing *l = data;
    l->count += is_selected(l, view);
}

static void add_transaction(void *data, const struct transaction_view *view)
{
    struct listing *l = data;
    if (!is_selected(l, view))
        return;
    l->response.transaction_states.items[l->response.transaction_states.count++] =
        (struct kafka_list_transactions_response_state){
            .transactional_id = kafka_string_of(view->transactional_id),
            .producer_id = view->producer_id,
            .transaction_state = kafka_string_of(transaction_state_name(view->state)),
        };
}

void kafka_list_transactions(struct request *r)
{
    const struct kafka_list_transactions_request *m = r->message;
    struct listing l = {.request = r, .filters = m, .now_ms = env_wall_ms(r->server->env)};
    if (m->producer_id_filters.count > 1)
        qsort(m->producer_id_filters.items, (size_t)m->producer_id_filters.count, sizeof(int64_t), by_value);
    select_states(&l);
    int status = transactions_each(request_session(r), count_transaction, &l);
    l.response.error_code = kafka_transaction_error(r, status);
    l.response.transaction_states.items = KAFKA_NEW(&r->arena, list_transactions_response_state, l.count);
    if (r->arena.ran_out) {
        kafka_reject_too_large(r);
        return;
    }
    if (l.count > 0)
        (void)transactions_each(request_session(r), add_transaction, &l);
    kafka_respond(r, &l.response);
}
