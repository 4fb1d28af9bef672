#include "tests/sim/transactions/queue_reader.h"
#include "client/core/queues/lease_buffer.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

#define QUEUE "qtxn"

enum { DELAY_MAX_MS = 2000, RETRY_MS = 100, CALL_MS = 8000, OPEN_MS = 600000 };

struct queue_reader {
    struct workload *workload;
    struct txn_history *history;
    struct sim_client *client;
    struct env_timer timer;
    bool has_priorities;
    struct lease_buffer *leases; /* NULL while the queue is being created. */
    struct core_receiver *receiver;
    bool is_woken;
};

static uint64_t now_ns(void *reader)
{
    return env_now_ns(((struct queue_reader *)reader)->client->env);
}

static void wake(void *reader)
{
    struct queue_reader *r = reader;
    r->is_woken = true;
    client_wake(r->client);
}

static void on_timer(struct env_timer *timer);

static void on_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct queue_reader *r = data;
    (void)header, (void)size, (void)maybe_applied;
    if (status != 0) {
        env_timer_start(r->client->env, &r->timer, RETRY_MS * NS_PER_MS, on_timer);
        return;
    }
    r->leases = lease_buffer_create(QUEUE, &r->client->settings, &(struct queue_hooks){r, wake, now_ns});
    client_advance(r->client);
    r->receiver = core_receiver_create(r->client->core, &r->client->settings, r->leases, OPEN_MS * NS_PER_MS);
    client_wake(r->client);
}

static void on_timer(struct env_timer *timer)
{
    struct queue_reader *r = container_of(timer, struct queue_reader, timer);
    json_t *settings =
        json_pack("{ss ss ss ss ss}", "topic", txn_topic_names[TXN_INPUT_TOPIC], "start", "earliest",
                  "max-attempts", "none", "priorities", r->has_priorities ? "3" : "1", "default-priority",
                  r->has_priorities ? "1" : "0");
    client_call_operation(r->workload->admin, "putQueue",
                          json_pack("{ss so}", "queue", QUEUE, "settings", settings), CALL_MS, on_created, r);
}

static void on_iteration_end(void *data)
{
    struct queue_reader *r = data;
    struct error error;
    const struct flotilla_message *m;
    int status;
    if (r->leases == NULL)
        return;
    while ((status = lease_buffer_take(r->leases, 0, &m, &error)) == 0) {
        txn_history_queued(
            r->history, m->partition,
            &(struct record){.offset = m->offset, .value = m->body, .value_size = m->body_size});
        (void)lease_buffer_settle(m, OUTCOME_DONE, FLOTILLA_QUEUE_DEFAULT, NULL); /* Or it is sent again. */
    }
    if (status == ERR_UNKNOWN_QUEUE && r->history->history->is_rolled_back) {
        r->leases = NULL; /* The queue was newer than the restore point. */
        on_timer(&r->timer);
        return;
    }
    if (status != ERR_TIMED_OUT)
        history_fail(r->history->history, "the receiver of the attached queue has ended: %s",
                     error_describe(&error));
    if (r->is_woken) {
        r->is_woken = false;
        core_receiver_wake(r->receiver);
    }
}

void txn_queue_reader_start(struct workload *workload, struct txn_history *history)
{
    struct queue_reader *r = memory_zalloc(sizeof(*r));
    r->workload = workload;
    r->history = history;
    r->has_priorities = sim_random(workload->sim, 2) == 0;
    r->client = workload_create_client(workload, workload->admin_host, NULL, ACCOUNT_APPLICATION);
    client_add_user(r->client, on_iteration_end, r);
    env_timer_start(r->client->env, &r->timer, sim_random(workload->sim, DELAY_MAX_MS) * NS_PER_MS, on_timer);
}
