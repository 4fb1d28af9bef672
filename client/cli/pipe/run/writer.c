#include "client/cli/pipe/run/writer.h"

#include "flotilla_transactions.h"
#include <inttypes.h>
#include <stdlib.h>
#include <sys/random.h>

/* The open transaction of a killed instance delays the readers of its partitions for this long. */
#define TRANSACTION_TIMEOUT_MS "10000"

static bool is_about_content(int status)
{
    return status == FLOTILLA_ERR_TOO_LARGE || status == FLOTILLA_ERR_INVALID_ARGUMENT ||
           status == FLOTILLA_ERR_INVALID_TIMESTAMP || status == FLOTILLA_ERR_CONTRACT_VIOLATED;
}

/* Records the result of a write. A failed transaction is recorded as its cause, if that is permanent. */
static void check_write(struct pipe_writer *w, int status)
{
    if (status == 0 || w->pipe->error.code != 0)
        return;
    int cause = flotilla_transaction_permanent_error(w->producer, NULL, 0);
    pipe_check(w->pipe, status == FLOTILLA_ERR_TRANSACTION_FAILED && cause != 0 ? cause : status);
    w->is_rejected = is_about_content(w->pipe->error.code);
}

static void on_delivery(void *data, const struct flotilla_delivery *delivery)
{
    struct pipe_writer *w = data;
    /* Any other failure also fails the commit, which tells whether it is permanent. */
    if (w->pipe->error.code == 0 && is_about_content(delivery->status)) {
        pipe_fail(w->pipe, delivery->status, "%s", delivery->message);
        w->is_rejected = true;
    }
}

void pipe_writer_open(struct pipe_writer *w, struct pipe_instance *p)
{
    *w = (struct pipe_writer){.pipe = p};
    uint64_t unique;
    if (getentropy(&unique, sizeof(unique)) != 0)
        abort();
    char id[PIPE_NAME_SIZE], batch_bytes[24];
    snprintf(id, sizeof(id), "pipe.%s.%016" PRIx64, p->plan->name, unique);
    snprintf(batch_bytes, sizeof(batch_bytes), "%zu", p->batch_bytes);
    struct flotilla_options *options = pipe_options("transactional.id", id, "transaction.timeout.ms",
                                                    TRANSACTION_TIMEOUT_MS, "batch.bytes", batch_bytes, NULL);
    pipe_check(p, flotilla_producer_create(&w->producer, p->client, options, on_delivery, w, PIPE_ERROR(p)));
    pipe_check(p, flotilla_sender_create(&w->sender, p->client, NULL, NULL, NULL, PIPE_ERROR(p)));
    flotilla_options_destroy(options);
    /* An empty transaction registers the id, which shows a missing right before anything is consumed. */
    pipe_writer_begin(w, NULL);
    pipe_writer_commit(w);
}

void pipe_writer_close(struct pipe_writer *w)
{
    flotilla_sender_destroy(w->sender);
    flotilla_producer_destroy(w->producer);
}

void pipe_writer_begin(struct pipe_writer *w, struct flotilla_consumer *consumer)
{
    struct pipe_instance *p = w->pipe;
    while (p->error.code == 0 &&
           pipe_should_repeat(
               p, flotilla_transaction_begin(w->producer, consumer, p->timeout_ms, PIPE_ERROR(p))))
        continue;
}

void pipe_writer_produce(struct pipe_writer *w, const char *topic, int32_t partition,
                         const struct pipe_message *m)
{
    if (w->pipe->error.code != 0)
        return;
    struct flotilla_new_record outgoing =
        FLOTILLA_NEW_RECORD(.timestamp_ms = m->timestamp_ms != 0 ? m->timestamp_ms : FLOTILLA_TIMESTAMP_ZERO,
                            .key = m->key, .key_size = m->key_size, .value = m->value,
                            .value_size = m->value_size, .headers = m->headers,
                            .header_count = m->header_count);
    int status = flotilla_produce(w->producer, topic, partition, &outgoing, PIPE_ERROR(w->pipe));
    check_write(w, status);
}

static void send_to_queue(struct pipe_writer *w, const char *queue, const struct pipe_message *m)
{
    struct pipe_instance *p = w->pipe;
    struct flotilla_outgoing outgoing =
        FLOTILLA_OUTGOING(.body = m->value, .body_size = m->value_size, .key = m->key,
                          .key_size = m->key_size, .headers = m->headers, .header_count = m->header_count);
    int status;
    do
        status = w->is_careful ? flotilla_send(w->sender, queue, &outgoing, PIPE_ERROR(p))
                               : flotilla_send_async(w->sender, queue, &outgoing, NULL, PIPE_ERROR(p));
    while (pipe_error_is_transient(status) && pipe_should_repeat(p, status));
    check_write(w, status);
}

void pipe_writer_put(struct pipe_writer *w, const struct pipe_endpoint *to, const struct pipe_message *m)
{
    if (to->kind == PIPE_TOPIC)
        pipe_writer_produce(w, to->name, FLOTILLA_PARTITION_ANY, m);
    else if (w->pipe->error.code == 0)
        send_to_queue(w, to->name, m);
}

/* The flushes have no timeout of their own, because it could not be told from the timeout of a message. The
 * library's delivery.timeout.ms limits them. */
static void flush_queues(struct pipe_writer *w)
{
    if (w->pipe->error.code == 0)
        check_write(w, flotilla_sender_flush(w->sender, -1, PIPE_ERROR(w->pipe)));
}

void pipe_writer_flush(struct pipe_writer *w)
{
    flush_queues(w);
    if (w->pipe->error.code == 0)
        flotilla_producer_flush(w->producer, -1, NULL, 0);
}

void pipe_writer_commit(struct pipe_writer *w)
{
    struct pipe_instance *p = w->pipe;
    flush_queues(w);
    if (p->error.code != 0)
        return;
    int status;
    do
        status = flotilla_transaction_commit(w->producer, p->timeout_ms, PIPE_ERROR(p));
    while (pipe_error_is_transient(status) && pipe_should_repeat(p, status));
    flotilla_producer_poll(w->producer, 0, NULL, 0);
    check_write(w, status);
}

void pipe_writer_abort(struct pipe_writer *w)
{
    struct pipe_instance *p = w->pipe;
    int status;
    do
        status = flotilla_transaction_abort(w->producer, p->timeout_ms, PIPE_ERROR(p));
    while (pipe_should_repeat(p, status));
    if (status == 0) {
        /* The remaining failures of this transaction must not count against the next one. */
        flotilla_producer_flush(w->producer, -1, NULL, 0);
        flotilla_sender_flush(w->sender, -1, NULL, 0);
    }
    w->is_rejected = false;
    p->error.code = 0;
    pipe_check(p, status);
}
