/* Copies a topic to another one in upper case, exactly once. Each transaction commits the output
 * together with the input's offsets, so a crash at any point neither loses nor repeats a record.
 * Several instances share the work if each has its own name.
 *
 *     exactly_once 127.0.0.1:9192 shouter-1 words shouts       (Ctrl-C to stop) */
#include <ctype.h>
#include <flotilla_transactions.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

enum { POLL_MS = 200, CALL_MS = 5000, BATCHES_PER_TRANSACTION = 16 };
enum { BACKOFF_MIN_MS = 50, BACKOFF_MAX_MS = 2000 };

struct processor {
    struct flotilla_consumer *consumer;
    struct flotilla_producer *producer;
    const char *output;
    int backoff_ms; /* The wait after the last transaction; 0 if it has committed. */
    char error[512];
};

static volatile sig_atomic_t stopped;

static void on_signal(int number)
{
    (void)number;
    stopped = 1;
}

static int shout(struct processor *p, const struct flotilla_record *r)
{
    char *value = malloc(r->value_size + 1);

    if (value == NULL)
        abort();
    for (size_t i = 0; i < r->value_size; i++)
        value[i] = (char)toupper(((const unsigned char *)r->value)[i]);
    struct flotilla_new_record outgoing =
        FLOTILLA_NEW_RECORD(.key = r->key, .key_size = r->key_size, .value = r->value != NULL ? value : NULL,
                            .value_size = r->value_size);
    int rc = flotilla_produce(p->producer, p->output, FLOTILLA_PARTITION_ANY, &outgoing, p->error,
                              sizeof(p->error));
    free(value);
    return rc;
}

/* Processes the next batch and those that have arrived with it. Returns 0 or an error. */
static int process(struct processor *p)
{
    int rc = 0;

    for (int i = 0; rc == 0 && i < BATCHES_PER_TRANSACTION; i++) {
        struct flotilla_batch *batch;
        const struct flotilla_record *r;
        rc = flotilla_consumer_poll(p->consumer, i == 0 ? POLL_MS : 0, &batch, p->error, sizeof(p->error));
        if (rc == FLOTILLA_ERR_TIMED_OUT)
            return 0;
        while (rc == 0 && (r = flotilla_batch_next(batch)) != NULL)
            rc = shout(p, r);
        flotilla_batch_release(batch);
    }
    return rc;
}

/* Runs a commit or an abort until it has a result. After a timeout, the same call is repeated. */
static int end(struct processor *p, int (*call)(struct flotilla_producer *, int, char *, size_t))
{
    int rc;

    while ((rc = call(p->producer, CALL_MS, p->error, sizeof(p->error))) == FLOTILLA_ERR_TIMED_OUT &&
           !stopped)
        fprintf(stderr, "%s\n", p->error);
    return rc;
}

/* Aborts a failed transaction. The abort rewinds the consumer, so the next transaction gets the same
 * records. Returns 0 when it is time to try them again, or an error if they would fail again. */
static int recover(struct processor *p)
{
    fprintf(stderr, "%s\n", p->error);
    int rc = end(p, flotilla_transaction_abort);
    if (rc != 0)
        return rc;
    if ((rc = flotilla_transaction_permanent_error(p->producer, NULL, 0)) != 0) {
        snprintf(p->error, sizeof(p->error), "stopping, because the same input would fail again");
        return rc;
    }
    p->backoff_ms = p->backoff_ms == 0 ? BACKOFF_MIN_MS : 2 * p->backoff_ms;
    if (p->backoff_ms > BACKOFF_MAX_MS)
        p->backoff_ms = BACKOFF_MAX_MS;
    poll(NULL, 0, p->backoff_ms); /* A signal ends the wait. */
    return 0;
}

/* Runs one transaction. Returns 0, or an error after which the processor must stop. */
static int transact(struct processor *p)
{
    int rc = flotilla_transaction_begin(p->producer, p->consumer, CALL_MS, p->error, sizeof(p->error));

    if (rc == FLOTILLA_ERR_TIMED_OUT) {
        fprintf(stderr, "%s\n", p->error);
        return 0;
    }
    if (rc == 0)
        rc = process(p);
    if (rc == 0)
        rc = end(p, flotilla_transaction_commit);
    if (rc == FLOTILLA_ERR_TRANSACTION_FAILED)
        return recover(p);
    p->backoff_ms = 0;
    return rc;
}

static int set_up(struct processor *p, struct flotilla_client **client, char **argv)
{
    const char *const settings[][2] = {
        {"group", "exactly-once"}, {"processing", "exactly-once"}, {"transactional.id", argv[2]}};
    const char *input = argv[3];
    struct flotilla_options *options = flotilla_options_create();
    int rc = flotilla_options_set(options, "environment", "true", p->error, sizeof(p->error));

    for (size_t i = 0; rc == 0 && i < sizeof(settings) / sizeof(settings[0]); i++)
        rc = flotilla_options_set(options, settings[i][0], settings[i][1], p->error, sizeof(p->error));
    if (rc == 0)
        rc = flotilla_client_create(client, argv[1], options, p->error, sizeof(p->error));
    if (rc == 0)
        rc = flotilla_producer_create(&p->producer, *client, options, NULL, NULL, p->error, sizeof(p->error));
    if (rc == 0)
        rc = flotilla_consumer_create(&p->consumer, *client, options, p->error, sizeof(p->error));
    struct flotilla_subscription subscription = FLOTILLA_SUBSCRIPTION(.topics = &input, .topic_count = 1);
    if (rc == 0)
        rc = flotilla_consumer_join(p->consumer, &subscription, p->error, sizeof(p->error));
    flotilla_options_destroy(options);
    return rc;
}

int main(int argc, char **argv)
{
    struct flotilla_client *client = NULL;
    struct processor p = {0};

    if (argc != 5) {
        fprintf(stderr, "usage: %s host:port,... name input-topic output-topic\n", argv[0]);
        return 2;
    }
    signal(SIGINT, on_signal);
    signal(SIGTERM, on_signal);
    p.output = argv[4];
    int rc = set_up(&p, &client, argv);
    while (rc == 0 && !stopped)
        rc = transact(&p);
    if (rc != 0)
        fprintf(stderr, "%s\n", p.error);
    flotilla_producer_destroy(p.producer); /* Aborts the transaction if one is open. */
    flotilla_consumer_destroy(p.consumer);
    flotilla_client_destroy(client);
    return rc != 0;
}
