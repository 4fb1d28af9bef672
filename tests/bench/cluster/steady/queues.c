/* An open-loop load over many queues. The calling thread sends, and another one serves all receivers. */
#include "tests/bench/cluster/steady/steady.h"

#include "flotilla_queues.h"
#include "proto/util/memory.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { POLL_MS = 10, EVENTS_MAX = 64 };

struct loaded_queue {
    char name[64];
    struct flotilla_sender *sender;
    struct flotilla_receiver *receiver;
};

struct queue_load {
    const struct bench_load *load;
    struct bench_load_result *result;
    int epoll;
    _Atomic uint64_t received;
    _Atomic bool has_ended; /* The thread that sets it writes the result's error. */
    unsigned count;
    struct loaded_queue queues[];
};

/* Returns false if the load had already ended, which means that it has failed. */
static bool end_load(struct queue_load *q, const char *error)
{
    if (atomic_exchange(&q->has_ended, true)) {
        return false;
    }
    snprintf(q->result->error, sizeof(q->result->error), "%s", error);
    return true;
}

static void add_sample(const struct queue_load *q, struct samples *samples, uint64_t due_ns)
{
    if (due_ns >= *q->load->from_ns) {
        samples_add(samples, cli_now_ns() - due_ns);
    }
}

/* Runs on the client's background thread. */
static void on_confirmation(void *data, const struct flotilla_confirmation *c)
{
    struct queue_load *q = data;
    if (c->status == 0) {
        add_sample(q, &q->result->acknowledged, (uintptr_t)c->opaque);
    } else {
        end_load(q, c->message);
    }
}

static void receive_one(struct queue_load *q, struct flotilla_receiver *receiver)
{
    const struct flotilla_message *m;
    char error[512];
    uint64_t due_ns;
    int status = flotilla_receive(receiver, 0, &m, error, sizeof(error));
    if (status == 0) {
        memcpy(&due_ns, m->body, sizeof(due_ns));
        add_sample(q, &q->result->received, due_ns);
        flotilla_ack(m, NULL, 0);
        q->received++;
    } else if (status != FLOTILLA_ERR_TIMED_OUT) {
        end_load(q, error);
    }
}

static void *receive_all(void *data)
{
    struct queue_load *q = data;
    struct epoll_event events[EVENTS_MAX];
    while (!q->has_ended) {
        int count = epoll_wait(q->epoll, events, EVENTS_MAX, POLL_MS);
        for (int i = 0; i < count; i++) {
            receive_one(q, events[i].data.ptr);
        }
    }
    return NULL;
}

/* Returns the number of messages. */
static uint64_t send_all(struct queue_load *q)
{
    char body[STEADY_RECORD_BYTES] = "", error[512];
    const struct flotilla_outgoing message = FLOTILLA_OUTGOING(.body = body, .body_size = sizeof(body));
    uint64_t sent = 0;
    for (uint64_t start_ns = cli_now_ns(); !*q->load->until && !q->has_ended; sent++) {
        const struct loaded_queue *to = &q->queues[sent % q->count];
        uint64_t due_ns = start_ns + (uint64_t)((double)sent * 1e9 / (double)q->load->rate);
        bench_wait_until(due_ns);
        memcpy(body, &due_ns, sizeof(due_ns));
        if (flotilla_send_async(to->sender, to->name, &message, (void *)(uintptr_t)due_ns, error,
                                sizeof(error)) != 0) {
            end_load(q, error);
        }
    }
    /* The senders' delivery timeout limits this wait. */
    for (unsigned i = 0; i < q->count; i++) {
        flotilla_sender_flush(q->queues[i].sender, -1, NULL, 0);
    }
    return sent;
}

bool queue_load_run(struct queue_load *q, const struct bench_load *load, struct bench_load_result *result)
{
    pthread_t thread;
    *result = (struct bench_load_result){0};
    q->load = load;
    q->result = result;
    if (pthread_create(&thread, NULL, receive_all, q) != 0) {
        abort();
    }
    uint64_t sent = send_all(q);
    for (int ms = 0; q->received < sent && !q->has_ended; ms += POLL_MS) {
        if (ms >= STEADY_TIMEOUT_MS) {
            end_load(q, "not all confirmed messages were delivered in time");
        }
        cli_sleep_ms(POLL_MS);
    }
    bool ok = end_load(q, "");
    pthread_join(thread, NULL);
    return ok;
}

static bool open_queue(struct queue_load *q, struct bench_cluster *b, struct loaded_queue *queue)
{
    char error[512];
    if (!bench_create_unique_queue(b, queue->name, sizeof(queue->name))) {
        return false;
    }
    if (flotilla_sender_create(&queue->sender, b->client, NULL, on_confirmation, q, error, sizeof(error)) !=
            0 ||
        flotilla_receiver_create(&queue->receiver, b->client, queue->name, NULL, (int)b->target.timeout_ms,
                                 error, sizeof(error)) != 0) {
        cli_error(b->command, "cannot use %s: %s", queue->name, error);
        return false;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = queue->receiver};
    if (epoll_ctl(q->epoll, EPOLL_CTL_ADD, flotilla_receiver_fd(queue->receiver, NULL, 0), &event) != 0) {
        cli_error(b->command, "cannot poll %u receivers; raise the limit on open files", q->count);
        return false;
    }
    return true;
}

struct queue_load *queue_load_create(struct bench_cluster *b, unsigned count)
{
    struct queue_load *q = memory_zalloc(sizeof(*q) + count * sizeof(q->queues[0]));
    q->epoll = epoll_create1(EPOLL_CLOEXEC);
    while (q->count < count) {
        if (!open_queue(q, b, &q->queues[q->count++])) {
            queue_load_destroy(q);
            return NULL;
        }
    }
    return q;
}

void queue_load_destroy(struct queue_load *q)
{
    if (q == NULL) {
        return;
    }
    for (unsigned i = 0; i < q->count; i++) {
        flotilla_sender_destroy(q->queues[i].sender);
        flotilla_receiver_destroy(q->queues[i].receiver);
    }
    close(q->epoll);
    free(q);
}
