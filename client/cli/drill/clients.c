/* The clients of a drill: the producer, the readers of the log, the group's members, the queue's worker, and
 * the reader of the cluster's events. */
#include "client/cli/drill/drill_internal.h"

#include "client/cli/base/connect_profile.h"
#include "client/cli/util/operation.h"
#include "flotilla_queues.h"
#include <endian.h>
#include <string.h>

enum {
    POLL_MS = 50,
    SCRATCH_SIZE = 1024,
    BURST_MS = 100, /* The producer makes up for no longer a delay than this. */
    CALL_TIMEOUT_MS = 2000,
    EVENTS_EVERY_MS = 1000,
    EVENTS_OVERLAP_MS = 120000, /* An event can be much older than the end of the pause that it explains. */
};

#define NUMBER_HEADER "n"
#define MARKER        UINT64_MAX /* The number of the record that ends each partition. */

/* Returns true if a library call has succeeded, and otherwise fails the drill. */
static bool succeeds(struct drill *d, struct error *error, int status)
{
    if (library_result(error, status) != 0)
        drill_fail(d, error);
    return status == 0;
}

static void set(struct flotilla_options *options, const char *name, const char *value)
{
    flotilla_options_set(options, name, value, NULL, 0);
}

static void await_phase(const struct drill *d, enum drill_phase phase)
{
    while (d->phase < phase)
        cli_sleep_ms(POLL_MS / 5);
}

static bool is_traced(const struct drill *d, uint64_t number)
{
    return d->plan.traced_id != NULL && number == d->plan.traced;
}

/* ---- the producer ---- */

static void on_delivery(void *data, const struct flotilla_delivery *delivery)
{
    struct drill *d = data;
    const uint64_t number = (uintptr_t)delivery->opaque;
    const unsigned partition = (unsigned)(number % d->plan.partitions);
    struct error error = {0};
    if (delivery->status != 0)
        (void)error_set(&error, delivery->status, "%s", delivery->message);

    pthread_mutex_lock(&d->lock);
    const int64_t now_ms = drill_now_ms(d);
    checker_produced(&d->checker, partition, number / d->plan.partitions, delivery->status == 0);
    d->pending[partition]--;
    if (delivery->status == 0) {
        d->progress_ms = now_ms;
        pauses_progress(&d->pauses, FLOW_WRITES, partition, now_ms);
        if (d->pending[partition] > 0)
            pauses_expect(&d->pauses, FLOW_WRITES, partition, now_ms);
        for (enum checker_reader reader = 0; reader <= READER_QUEUE; reader++)
            if (checker_is_behind(&d->checker, reader, partition))
                pauses_expect(&d->pauses, (enum pause_flow)reader, partition, now_ms);
    } else if (d->write_error.code == 0) {
        d->write_error = error;
    }
    pthread_mutex_unlock(&d->lock);
    if (delivery->status == FLOTILLA_ERR_TOPIC_DENIED)
        drill_fail(d, &error);
}

static int produce(const struct drill *d, struct flotilla_producer *producer, unsigned partition,
                   uint64_t number, struct error *error)
{
    char scratch[SCRATCH_SIZE];
    const uint64_t encoded = htobe64(number);
    struct flotilla_header headers[2] = {{NUMBER_HEADER, 1, &encoded, sizeof(encoded)}};
    struct flotilla_new_record record =
        FLOTILLA_NEW_RECORD(.headers = headers, .header_count = 1, .opaque = (void *)(uintptr_t)number);
    if (number == MARKER) {
        record.value = "end of the load";
        record.value_size = strlen(record.value);
    } else {
        d->plan.source.message(d->plan.source.data, number, &record.key, &record.key_size, &record.value,
                               &record.value_size, scratch, sizeof(scratch));
    }
    if (is_traced(d, number))
        headers[record.header_count++] = (struct flotilla_header){
            "correlation-id", strlen("correlation-id"), d->plan.traced_id, strlen(d->plan.traced_id)};
    return flotilla_produce(producer, d->plan.topic, (int32_t)partition, &record, LIBRARY_ERROR(error));
}

/* Sends the next record, unless the buffer is full. Returns false if the load must end. */
static bool send_next(struct drill *d, struct flotilla_producer *producer)
{
    struct error error;
    /* The record is counted first, because a reader can receive it before flotilla_produce returns. */
    pthread_mutex_lock(&d->lock);
    const uint64_t number = d->sent++;
    const unsigned partition = (unsigned)(number % d->plan.partitions);
    d->pending[partition]++;
    pauses_expect(&d->pauses, FLOW_WRITES, partition, drill_now_ms(d));
    const bool is_full = d->checker.is_full;
    pthread_mutex_unlock(&d->lock);

    int status = is_full
                     ? error_set(&error, FLOTILLA_ERR_LIMIT_REACHED,
                                 "the load has ended early, because too many records failed or are missing")
                     : produce(d, producer, partition, number, &error);
    if (status == 0)
        return number + 1 < d->plan.count;
    pthread_mutex_lock(&d->lock);
    d->sent--;
    if (--d->pending[partition] == 0)
        pauses_progress(&d->pauses, FLOW_WRITES, partition, drill_now_ms(d));
    pthread_mutex_unlock(&d->lock);
    return status == FLOTILLA_ERR_OVERLOADED || succeeds(d, &error, status);
}

static void send_load(struct drill *d, struct flotilla_producer *producer)
{
    await_phase(d, DRILL_LOADING);
    for (double due_ms = (double)drill_now_ms(d); d->phase == DRILL_LOADING;) {
        const double now_ms = (double)drill_now_ms(d);
        if (due_ms > now_ms) {
            cli_sleep_ms(1);
        } else if (send_next(d, producer)) {
            due_ms = (due_ms < now_ms - BURST_MS ? now_ms - BURST_MS : due_ms) + 1000 / (double)d->plan.rate;
        } else {
            drill_end_load(d);
        }
    }
}

/* Returns the result of the flush, or FLOTILLA_ERR_TIMED_OUT once the drill has ended. */
static int flush(const struct drill *d, struct flotilla_producer *producer)
{
    int status = FLOTILLA_ERR_TIMED_OUT;
    while (status == FLOTILLA_ERR_TIMED_OUT && d->phase < DRILL_ENDED)
        status = flotilla_producer_flush(producer, POLL_MS, NULL, 0);
    return status;
}

/* Repeats the markers until a majority has all of them. Readers ignore further copies. */
static void send_markers(struct drill *d, struct flotilla_client *client, struct flotilla_options *options)
{
    struct flotilla_producer *producer = NULL;
    struct error error;
    set(options, "acks", "all");
    if (!succeeds(d, &error,
                  flotilla_producer_create(&producer, client, options, NULL, NULL, LIBRARY_ERROR(&error))))
        return;
    for (; d->phase < DRILL_ENDED; cli_sleep_ms(POLL_MS)) {
        int status = 0;
        for (unsigned i = 0; status == 0 && i < d->plan.partitions; i++)
            status = produce(d, producer, i, MARKER, NULL);
        if (flush(d, producer) == 0 && status == 0)
            break;
    }
    flotilla_producer_destroy(producer);
}

static void run_producer(struct drill_thread *self, struct flotilla_client *client,
                         struct flotilla_options *options)
{
    struct drill *d = self->drill;
    struct flotilla_producer *producer = NULL;
    struct error error;
    set(options, "acks", d->plan.acks);
    set(options, "delivery.thread", "io");
    set(options, "buffer.bytes", "16m");
    set(options, "block.ms", "200");
    if (!succeeds(
            d, &error,
            flotilla_producer_create(&producer, client, options, on_delivery, d, LIBRARY_ERROR(&error))))
        return;
    send_load(d, producer);
    flush(d, producer);
    flotilla_producer_destroy(producer);
    drill_advance(d, DRILL_VERIFYING);
    send_markers(d, client, options);
}

/* ---- the readers ---- */

/* Returns false if the record lacks the drill's header, and so is that of another producer. */
static bool identify(const struct drill *d, const struct flotilla_record *r, uint64_t *number)
{
    const struct flotilla_header *h = r->headers, *end = h + r->header_count;
    while (h < end && (h->key_size != 1 || h->key[0] != NUMBER_HEADER[0]))
        h++;
    if (h == end || h->value_size != sizeof(*number) || (unsigned)r->partition >= d->plan.partitions)
        return false;
    memcpy(number, h->value, sizeof(*number));
    *number = be64toh(*number);
    return true;
}

/* Returns true if the record has the partition and the value with which `number` was sent. */
static bool is_intact(const struct drill *d, const struct flotilla_record *r, uint64_t number)
{
    char scratch[SCRATCH_SIZE];
    const void *key, *value;
    size_t key_size, value_size;
    if (number >= d->sent || number % d->plan.partitions != (unsigned)r->partition)
        return false;
    d->plan.source.message(d->plan.source.data, number, &key, &key_size, &value, &value_size, scratch,
                           sizeof(scratch));
    return r->value_size == value_size && (value_size == 0 || memcmp(r->value, value, value_size) == 0);
}

/* Checks a record, and returns its number, or MARKER if it is none of the load. */
static uint64_t receive(struct drill *d, enum checker_reader reader, const struct flotilla_record *record)
{
    const unsigned partition = (unsigned)record->partition;
    uint64_t number;
    if (!identify(d, record, &number))
        return MARKER;
    pthread_mutex_lock(&d->lock);
    const int64_t now_ms = drill_now_ms(d);
    if (number != MARKER && !is_intact(d, record, number)) {
        checker_altered(&d->checker, number);
        pthread_mutex_unlock(&d->lock);
        return MARKER;
    }
    if (number != MARKER) {
        checker_received(&d->checker, reader, partition, number / d->plan.partitions);
        d->progress_ms = now_ms;
    } else if (reader == READER_QUEUE) {
        d->has_queue_marker[partition] = true;
    } else {
        d->checker.partitions[partition].reads[reader].is_complete = true;
    }
    if (reader <= READER_QUEUE) {
        pauses_progress(&d->pauses, (enum pause_flow)reader, partition, now_ms);
        if (number != MARKER && checker_is_behind(&d->checker, reader, partition))
            pauses_expect(&d->pauses, (enum pause_flow)reader, partition, now_ms);
    }
    pthread_mutex_unlock(&d->lock);
    return number;
}

/* Checks the next batch, if one arrives soon. Returns false after an error. */
static bool poll_batch(struct drill *d, enum checker_reader reader, struct flotilla_consumer *consumer)
{
    struct flotilla_batch *batch;
    struct error error;
    int status = flotilla_consumer_poll(consumer, POLL_MS, &batch, LIBRARY_ERROR(&error));
    for (const struct flotilla_record *r; batch != NULL && (r = flotilla_batch_next(batch)) != NULL;)
        receive(d, reader, r);
    flotilla_batch_release(batch);
    return status == FLOTILLA_ERR_TIMED_OUT || succeeds(d, &error, status);
}

static void read_log(struct drill *d, enum checker_reader reader, struct flotilla_client *client,
                     const struct flotilla_options *options)
{
    struct flotilla_consumer *consumer = NULL;
    struct error error;
    int status = flotilla_consumer_create(&consumer, client, options, LIBRARY_ERROR(&error));
    if (status == 0)
        status = flotilla_consumer_subscribe(consumer, d->plan.topic, FLOTILLA_PARTITION_ALL,
                                             FLOTILLA_START_BEGINNING, 0, LIBRARY_ERROR(&error));
    for (bool ok = succeeds(d, &error, status); ok && d->phase < DRILL_ENDED;)
        ok = poll_batch(d, reader, consumer);
    flotilla_consumer_destroy(consumer);
}

static void run_tail(struct drill_thread *self, struct flotilla_client *client,
                     struct flotilla_options *options)
{
    read_log(self->drill, READER_TAIL, client, options);
}

static void run_audit(struct drill_thread *self, struct flotilla_client *client,
                      struct flotilla_options *options)
{
    await_phase(self->drill, DRILL_VERIFYING);
    read_log(self->drill, READER_AUDIT, client, options);
}

struct member {
    struct drill *drill;
    size_t partitions;
};

static void set_partitions(struct member *m, size_t partitions)
{
    m->drill->members += (unsigned)((partitions > 0) - (m->partitions > 0));
    m->partitions = partitions;
}

static void on_rebalance(void *data, struct flotilla_consumer *consumer, enum flotilla_rebalance event,
                         const struct flotilla_partition *const *partitions, size_t count)
{
    struct member *m = data;
    (void)consumer;
    (void)partitions;
    m->drill->has_group = true;
    set_partitions(m, event == FLOTILLA_ASSIGNED ? m->partitions + count
                      : count < m->partitions    ? m->partitions - count
                                                 : 0);
}

/* Stays in the group while the member is wanted. Returns false after an error. */
static bool join(struct drill_thread *self, struct flotilla_client *client,
                 const struct flotilla_options *options)
{
    struct drill *d = self->drill;
    struct member m = {d, 0};
    struct flotilla_consumer *consumer = NULL;
    struct flotilla_subscription subscription =
        FLOTILLA_SUBSCRIPTION(.topics = &d->plan.topic, .topic_count = 1, .rebalance_cb = on_rebalance,
                              .data = &m);
    struct error error;
    int status = flotilla_consumer_create(&consumer, client, options, LIBRARY_ERROR(&error));
    if (status == 0)
        status = flotilla_consumer_join(consumer, &subscription, LIBRARY_ERROR(&error));
    bool ok = succeeds(d, &error, status);
    while (ok && d->phase < DRILL_ENDED && self->index < d->members_wanted)
        ok = poll_batch(d, READER_GROUP, consumer);
    flotilla_consumer_destroy(consumer);
    set_partitions(&m, 0);
    return ok;
}

static void run_member(struct drill_thread *self, struct flotilla_client *client,
                       struct flotilla_options *options)
{
    set(options, "group", self->drill->plan.group);
    for (bool ok = true; ok && self->drill->phase < DRILL_ENDED; cli_sleep_ms(POLL_MS / 5))
        ok = self->index >= self->drill->members_wanted || join(self, client, options);
}

static void work(struct drill *d, struct flotilla_receiver *receiver, const struct flotilla_message *m)
{
    const struct flotilla_record record = {.partition = (int32_t)m->partition,
                                           .value = m->body,
                                           .value_size = m->body_size,
                                           .headers = m->headers,
                                           .header_count = m->header_count};
    const bool has_trace = is_traced(d, receive(d, READER_QUEUE, &record));
    /* After a lost lease the message arrives again, so the results of the settlements do not matter. */
    if (has_trace && d->traced_deliveries == 0)
        flotilla_retry(m, FLOTILLA_QUEUE_DEFAULT, d->plan.traced_failure, NULL, 0);
    else
        flotilla_ack(m, NULL, 0);
    if (has_trace) {
        flotilla_receiver_flush(receiver, d->plan.timeout_ms, NULL, 0);
        d->traced_deliveries++;
    }
}

/* A queue delivers in any order, so it is complete only once it has delivered the markers and is empty. */
static void check_queue_is_complete(struct drill *d, struct flotilla_client *client)
{
    const struct flotilla_queue_info *q = NULL;
    /* Only the worker's thread writes has_queue_marker. */
    for (unsigned i = 0; i < d->plan.partitions; i++)
        if (!d->has_queue_marker[i])
            return;
    if (flotilla_queue_describe(client, d->plan.queue, CALL_TIMEOUT_MS, &q, NULL, 0) != 0)
        return;
    const struct flotilla_queue_stats *s = q->stats;
    const bool is_empty = s != NULL && s->ready + s->in_flight + s->delayed + s->moving == 0;
    flotilla_result_free(q);
    pthread_mutex_lock(&d->lock);
    for (unsigned i = 0; is_empty && i < d->plan.partitions; i++)
        d->checker.partitions[i].reads[READER_QUEUE].is_complete = true;
    pthread_mutex_unlock(&d->lock);
}

static void run_worker(struct drill_thread *self, struct flotilla_client *client,
                       struct flotilla_options *options)
{
    struct drill *d = self->drill;
    struct flotilla_receiver *receiver = NULL;
    struct error error;
    set(options, "prefetch.messages", "2000");
    int status = flotilla_receiver_create(&receiver, client, d->plan.queue, options, d->plan.timeout_ms,
                                          LIBRARY_ERROR(&error));
    d->has_worker = status == 0;
    while (succeeds(d, &error, status) && d->phase < DRILL_ENDED) {
        const struct flotilla_message *message;
        status = flotilla_receive(receiver, POLL_MS, &message, LIBRARY_ERROR(&error));
        if (status == 0) {
            work(d, receiver, message);
        } else if (status == FLOTILLA_ERR_TIMED_OUT) {
            check_queue_is_complete(d, client);
            status = 0;
        }
    }
    flotilla_receiver_destroy(receiver);
}

/* ---- the cluster's events ---- */

/* The nodes keep a limited number of events, so a long drill cannot read them only at its end. */
static void run_events(struct drill_thread *self, struct flotilla_client *client,
                       struct flotilla_options *options)
{
    struct drill *d = self->drill;
    int64_t since_ms = 0;
    (void)options;
    /* A denial is not repeated, because each one would enter the audit log. */
    for (int status = 0, is_last = false; !is_last && status != FLOTILLA_ERR_CLUSTER_DENIED;) {
        for (int64_t due_ms = drill_now_ms(d) + EVENTS_EVERY_MS;
             d->phase < DRILL_ENDED && drill_now_ms(d) < due_ms;)
            cli_sleep_ms(POLL_MS);
        is_last = d->phase == DRILL_ENDED;
        json_t *events = NULL;
        struct error error;
        status = cli_client_call(client, "listEvents", json_pack("{sI}", "since_ms", (json_int_t)since_ms),
                                 false, CALL_TIMEOUT_MS, &events, &error);
        pthread_mutex_lock(&d->lock);
        d->events_status = status;
        if (status == 0) {
            pauses_explain(&d->pauses, events, d->plan.group, drill_now_ms(d));
            since_ms = cli_member_integer(events, "now_ms") - EVENTS_OVERLAP_MS;
        }
        pthread_mutex_unlock(&d->lock);
        json_decref(events);
    }
}

/* ---- the threads ---- */

static void *thread_main(void *argument)
{
    struct drill_thread *self = argument;
    const struct drill_plan *plan = &self->drill->plan;
    struct flotilla_client *client = NULL;
    struct flotilla_options *options = flotilla_options_create();
    struct error error;
    set(options, "client.id", self->client_id);
    set(options, "prefetch.total.bytes", "16m");
    if (succeeds(
            self->drill, &error,
            cli_connect_profile(&client, plan->bootstrap, plan->profile, options, LIBRARY_ERROR(&error))))
        self->run(self, client, options);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    return NULL;
}

void drill_clients_start(struct drill *d)
{
    static const struct drill_thread threads[DRILL_THREADS] = {
        {.run = run_producer, .client_id = "producer"},
        {.run = run_tail, .client_id = "tail"},
        {.run = run_audit, .client_id = "audit"},
        {.run = run_worker, .client_id = "worker"},
        {.run = run_events, .client_id = "events"},
        {.run = run_member, .client_id = "member-1", .index = 0},
        {.run = run_member, .client_id = "member-2", .index = 1},
        {.run = run_member, .client_id = "member-3", .index = 2},
    };
    for (unsigned i = 0; i < DRILL_THREADS; i++) {
        struct drill_thread *t = &d->threads[i];
        struct error error;
        *t = threads[i];
        t->drill = d;
        int failure = pthread_create(&t->id, NULL, thread_main, t);
        t->is_started = failure == 0;
        if (failure != 0)
            succeeds(d, &error,
                     error_set(&error, FLOTILLA_ERR_IO, "cannot start a thread: %s", strerror(failure)));
    }
}
