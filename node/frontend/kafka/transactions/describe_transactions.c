/* Handles DescribeTransactions. The transactional ids are described one after the other. */
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"
#include "node/service/timestamps.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct describe_call {
    struct transaction_req req;
    struct kafka_describe_transactions_response response; /* Counts the ids that are done. */
};

struct named_partition {
    const char *topic;
    uint32_t index;
};

static int by_topic_and_index(const void *a, const void *b)
{
    const struct named_partition *x = a, *y = b;
    int order = strcmp(x->topic, y->topic);
    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

/* Lists the sorted partitions by topic. The result is incomplete if the arena runs out. */
static void add_topics(struct request *r, const struct named_partition *partitions, size_t count,
                       struct kafka_describe_transactions_response_state *state)
{
    int32_t *indexes = request_array(r, count, sizeof(*indexes));
    struct kafka_describe_transactions_response_topic *topic = NULL;
    state->topics.items = KAFKA_NEW(&r->arena, describe_transactions_response_topic, count);
    for (size_t i = 0; i < count && !r->arena.ran_out; i++) {
        const char *name = partitions[i].topic;
        if (i == 0 || strcmp(name, partitions[i - 1].topic) != 0) {
            topic = &state->topics.items[state->topics.count++];
            /* Copy the name, because the topic may be deleted while other ids are described. */
            topic->topic =
                (struct kafka_string){arena_strndup(&r->arena, name, strlen(name)), (int32_t)strlen(name)};
            topic->partitions.items = &indexes[i];
        }
        indexes[i] = (int32_t)partitions[i].index;
        topic->partitions.count++;
    }
}

static void describe(struct request *r, const struct transaction_view *view,
                     struct kafka_describe_transactions_response_state *state)
{
    state->transaction_state = kafka_string_of(transaction_state_name(view->state));
    state->transaction_timeout_ms = view->timeout_ms;
    state->transaction_start_time_ms = service_timestamp_of(r->server->service, view->start_time_ms);
    state->producer_id = view->producer_id;
    state->producer_epoch = view->producer_epoch;
    struct named_partition *partitions = request_array(r, view->partition_count, sizeof(*partitions));
    if (partitions == NULL)
        return;
    size_t count = 0;
    for (size_t i = 0; i < view->partition_count; i++) {
        struct named_partition *p = &partitions[count];
        p->topic = transaction_partition_name(request_session(r), view->partitions[i], &p->index);
        count += p->topic != NULL;
    }
    qsort(partitions, count, sizeof(*partitions), by_topic_and_index);
    add_topics(r, partitions, count, state);
}

static void describe_next(struct describe_call *call);

static void on_described(struct transaction_req *req, int status)
{
    struct describe_call *call = container_of(req, struct describe_call, req);
    struct request *r = req->data;
    if (r->connection == NULL) {
        kafka_finish_silently(r);
        return;
    }
    struct kafka_describe_transactions_response_state *state =
        &call->response.transaction_states.items[call->response.transaction_states.count++];
    state->error_code = kafka_transaction_error(r, status);
    if (status == 0)
        describe(r, req->view, state);
    describe_next(call);
}

static void describe_next(struct describe_call *call)
{
    struct request *r = call->req.data;
    const struct kafka_describe_transactions_request *m = r->message;
    int32_t next = call->response.transaction_states.count;
    if (r->arena.ran_out) {
        kafka_reject_too_large(r);
    } else if (next == m->transactional_ids.count) {
        kafka_respond(r, &call->response);
    } else {
        struct kafka_string id = m->transactional_ids.items[next];
        call->response.transaction_states.items[next].transactional_id = id;
        call->req = (struct transaction_req){.data = r, .transactional_id = kafka_request_text(r, id)};
        transaction_describe(request_session(r), &call->req, on_described);
    }
}

void kafka_describe_transactions(struct request *r)
{
    const struct kafka_describe_transactions_request *m = r->message;
    struct describe_call *call = kafka_transaction_call(r, sizeof(*call), kafka_string_of(""), -1, -1);
    call->response.transaction_states.items =
        KAFKA_NEW(&r->arena, describe_transactions_response_state, (size_t)m->transactional_ids.count);
    describe_next(call);
}
