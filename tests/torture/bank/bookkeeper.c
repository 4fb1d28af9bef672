/* Derives the table of balances from the ledger, in transactions that include the consumer's offsets. An
 * entry that is processed twice or not at all makes the final table wrong. */
#include "client/cli/base/connect_profile.h"
#include "tests/torture/bank/clients.h"

#include "flotilla_transactions.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { ATTEMPT_MS = 1000, POLL_MS = 20, TRANSACTION_MS = 100, ABORT_ONE_IN = 5 };

struct books {
    int64_t balances[BANK_ACCOUNTS];
    uint64_t entries;
};

struct bookkeeper {
    struct bank_worker *worker;
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    struct books committed, pending;
    char error[sizeof(((struct bank_worker *)NULL)->error)];
};

static int open_clients(struct bookkeeper *b, struct flotilla_options *options)
{
    const struct bank_workload *w = b->worker->workload;
    const char *const topic = BANK_LEDGER;
    char timeout[16];
    snprintf(timeout, sizeof(timeout), "%d", BANK_TRANSACTION_TIMEOUT_MS);
    const char *const settings[][2] = {{"transactional.id", b->worker->name},
                                       {"transaction.timeout.ms", timeout},
                                       {"group", BANK_NAME},
                                       {"processing", "exactly-once"},
                                       {"offset.reset", "earliest"}};
    int status = 0;
    for (size_t i = 0; status == 0 && i < CLI_COUNT(settings); i++) {
        status = flotilla_options_set(options, settings[i][0], settings[i][1], b->error, sizeof(b->error));
    }
    if (status == 0) {
        status = cli_connect_profile(&b->client, w->scenario->bootstrap, &w->user, options, b->error,
                                     sizeof(b->error));
    }
    if (status == 0) {
        status = flotilla_producer_create(&b->producer, b->client, options, NULL, NULL, b->error,
                                          sizeof(b->error));
    }
    if (status == 0) {
        status = flotilla_consumer_create(&b->consumer, b->client, options, b->error, sizeof(b->error));
    }
    return status != 0 ? status
                       : flotilla_consumer_join(b->consumer,
                                                &FLOTILLA_SUBSCRIPTION(.topics = &topic, .topic_count = 1),
                                                b->error, sizeof(b->error));
}

static int book(struct bookkeeper *b, const struct flotilla_record *record)
{
    struct bank_entry entry;
    char key[16], value[32];
    if (!bank_entry_parse(record->value, record->value_size, &entry)) {
        snprintf(b->error, sizeof(b->error), "the entry at offset %" PRId64 " is altered", record->offset);
        return FLOTILLA_ERR_CORRUPT;
    }
    int64_t balance = b->pending.balances[entry.account] += entry.amount;
    b->pending.entries++;
    snprintf(key, sizeof(key), "%u", entry.account);
    snprintf(value, sizeof(value), "%" PRId64, balance);
    int status = flotilla_produce(b->producer, BANK_BALANCES, FLOTILLA_PARTITION_ANY,
                                  &FLOTILLA_NEW_RECORD(.key = key, .key_size = strlen(key),
                                                       .value = balance != 0 ? value : NULL,
                                                       .value_size = balance != 0 ? strlen(value) : 0),
                                  NULL, 0);
    if (status != 0) {
        snprintf(b->error, sizeof(b->error), "cannot produce: %s", flotilla_error_text(status));
    }
    return status;
}

static int book_batch(struct bookkeeper *b, struct flotilla_batch *batch)
{
    int status = 0;
    for (const struct flotilla_record *record;
         status == 0 && (record = flotilla_batch_next(batch)) != NULL;) {
        status = book(b, record);
    }
    flotilla_batch_release(batch);
    return status;
}

static int book_for_a_while(struct bookkeeper *b)
{
    uint64_t end_ns = cli_now_ns() + (uint64_t)TRANSACTION_MS * 1000000;
    int status = 0;
    while (status == 0 && cli_now_ns() < end_ns) {
        struct flotilla_batch *batch;
        int polled = flotilla_consumer_poll(b->consumer, POLL_MS, &batch, b->error, sizeof(b->error));
        if (polled != FLOTILLA_ERR_TIMED_OUT) {
            status = polled == 0 ? book_batch(b, batch) : polled;
        }
    }
    return status;
}

static int begin(struct bookkeeper *b)
{
    int status;
    do {
        status = flotilla_transaction_begin(b->producer, b->consumer, ATTEMPT_MS, b->error, sizeof(b->error));
    } while (status == FLOTILLA_ERR_TIMED_OUT);
    return status;
}

static int end(struct bookkeeper *b, int (*call)(struct flotilla_producer *, int, char *, size_t))
{
    int status;
    do {
        status = call(b->producer, ATTEMPT_MS, b->error, sizeof(b->error));
    } while (status == FLOTILLA_ERR_TIMED_OUT);
    return status;
}

static int run_transaction(struct bookkeeper *b)
{
    b->pending = b->committed;
    int status = begin(b);
    if (status == 0) {
        status = book_for_a_while(b);
    }
    if (status == 0) {
        bool aborts = rand_r(&b->worker->seed) % ABORT_ONE_IN == 0;
        status = aborts ? FLOTILLA_ERR_TRANSACTION_FAILED : end(b, flotilla_transaction_commit);
    }
    if (status == 0) {
        b->committed = b->pending;
        b->worker->progress = b->committed.entries;
    }
    return status == FLOTILLA_ERR_TRANSACTION_FAILED ? end(b, flotilla_transaction_abort) : status;
}

void *bookkeeper_main(void *worker)
{
    struct bookkeeper b = {.worker = worker};
    struct flotilla_options *options = flotilla_options_create();
    int status = open_clients(&b, options);
    flotilla_options_destroy(options);
    while (status == 0 && !b.worker->is_stopping) {
        status = run_transaction(&b);
    }
    if (status != 0) {
        memcpy(b.worker->error, b.error, sizeof(b.error));
        b.worker->has_failed = true;
    }
    flotilla_producer_destroy(b.producer);
    flotilla_consumer_destroy(b.consumer);
    flotilla_client_destroy(b.client);
    return NULL;
}
