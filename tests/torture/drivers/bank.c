/* The bank workload's driver for librdkafka (tests/torture/bank/bank.h).
 *
 *     torture_bank teller|auditor BOOTSTRAP TOPIC ID [CA_FILE USER PASSWORD_FILE]
 *
 * A teller registers the transactional id ID, and then executes one command per line of its input:
 *
 *     begin
 *     write PARTITION VALUE    Produces a record and waits for its delivery.
 *     commit
 *     abort
 *
 * After the registration and after each command it prints "ok", "aborted" if the transaction has failed and
 * was aborted, or "fenced" if the process must be replaced. An auditor prints the value of each committed
 * record. Both print "error TEXT" and exit after any other failure. */
#include "tests/torture/bank/verifier.h"
#include "tests/torture/drivers/common.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

/* The calls are repeated until they succeed, so this only sets the length of one attempt. */
enum { ATTEMPT_MS = 60000, POLL_MS = 100 };

/* ---- teller ---- */

static const char *const OK = "ok", *const ABORTED = "aborted", *const FENCED = "fenced";

/* Consumes the error of a transactional call. Returns the response, or NULL if the call must be repeated. */
static const char *respond_to(rd_kafka_t *producer, rd_kafka_error_t *error);

static const char *repeat(rd_kafka_t *producer, rd_kafka_error_t *(*call)(rd_kafka_t *, int))
{
    const char *response;
    while ((response = respond_to(producer, call(producer, ATTEMPT_MS))) == NULL) {
    }
    return response;
}

/* librdkafka sends an abort even if its first AddPartitionsToTxn request was lost. The coordinator then has
 * no transaction to abort, and responds as Kafka does, with an error that is fatal to the producer. */
static rd_kafka_error_t *abort_transaction(rd_kafka_t *producer, int timeout_ms)
{
    rd_kafka_error_t *error = rd_kafka_abort_transaction(producer, timeout_ms);
    if (rd_kafka_error_code(error) != RD_KAFKA_RESP_ERR_INVALID_TXN_STATE) {
        return error;
    }
    rd_kafka_error_destroy(error);
    return rd_kafka_error_new(RD_KAFKA_RESP_ERR__FENCED, "the aborted transaction had not begun");
}

static const char *respond_to(rd_kafka_t *producer, rd_kafka_error_t *error)
{
    if (error == NULL) {
        return OK;
    }
    const char *response = NULL;
    fprintf(stderr, "%d: %s: %s\n", getpid(), rd_kafka_error_name(error), rd_kafka_error_string(error));
    if (is_fenced(producer) || rd_kafka_error_code(error) == RD_KAFKA_RESP_ERR__FENCED) {
        response = FENCED;
    } else if (rd_kafka_error_txn_requires_abort(error)) {
        response = repeat(producer, abort_transaction) == FENCED ? FENCED : ABORTED;
    } else if (!rd_kafka_error_is_retriable(error)) {
        die(rd_kafka_error_name(error), rd_kafka_error_string(error));
    }
    rd_kafka_error_destroy(error);
    return response;
}

/* A failed delivery needs no response of its own, because it makes the commit fail. */
static const char *write_record(rd_kafka_t *producer, const char *topic, char *arguments)
{
    int32_t partition = atoi(strsep(&arguments, " "));
    rd_kafka_resp_err_t error =
        rd_kafka_producev(producer, RD_KAFKA_V_TOPIC(topic), RD_KAFKA_V_PARTITION(partition),
                          RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
                          RD_KAFKA_V_VALUE(arguments, strlen(arguments)), RD_KAFKA_V_END);
    if (error == RD_KAFKA_RESP_ERR_NO_ERROR) {
        rd_kafka_flush(producer, ATTEMPT_MS);
        return OK;
    }
    if (error == RD_KAFKA_RESP_ERR__STATE) { /* The transaction has already failed. */
        return repeat(producer, abort_transaction) == FENCED ? FENCED : ABORTED;
    }
    if (!is_fenced(producer)) {
        die("cannot produce", rd_kafka_err2str(error));
    }
    return FENCED;
}

static const char *execute(rd_kafka_t *producer, const char *topic, char *line)
{
    const char *command = strsep(&line, " ");
    if (strcmp(command, "begin") == 0) {
        return respond_to(producer, rd_kafka_begin_transaction(producer));
    }
    if (strcmp(command, "write") == 0) {
        return write_record(producer, topic, line);
    }
    return repeat(producer, strcmp(command, "commit") == 0 ? rd_kafka_commit_transaction : abort_transaction);
}

static void run_teller(const struct target *target, const char *topic, const char *id)
{
    char line[LINE_SIZE];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    snprintf(line, sizeof(line), "%d", BANK_TRANSACTION_TIMEOUT_MS);
    configure(conf, "transaction.timeout.ms", line);
    configure(conf, "transactional.id", id);
    rd_kafka_t *producer = create_client(RD_KAFKA_PRODUCER, conf, target);
    puts(repeat(producer, rd_kafka_init_transactions));
    while (fgets(line, sizeof(line), stdin) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        puts(execute(producer, topic, line));
    }
}

/* ---- auditor ---- */

/* The auditor has no consumer group, so no rebalance can repeat a record. */
static _Noreturn void run_auditor(const struct target *target, const char *topic_name)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    configure(conf, "isolation.level", "read_committed");
    configure(conf, "auto.offset.reset", "error");
    configure(conf, "check.crcs", "true");
    rd_kafka_t *consumer = create_client(RD_KAFKA_CONSUMER, conf, target);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(consumer, topic_name, NULL);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(consumer);
    for (int32_t partition = 0; partition < BANK_PARTITIONS; partition++) {
        if (rd_kafka_consume_start_queue(topic, partition, 0, queue) != 0) {
            die("cannot consume", rd_kafka_err2str(rd_kafka_last_error()));
        }
    }
    for (;; rd_kafka_poll(consumer, 0)) {
        rd_kafka_message_t *message = rd_kafka_consume_queue(queue, POLL_MS);
        if (message == NULL) {
            continue;
        }
        if (message->err == RD_KAFKA_RESP_ERR_NO_ERROR) {
            printf("%.*s\n", (int)message->len, (const char *)message->payload);
        } else if (message->err == RD_KAFKA_RESP_ERR__AUTO_OFFSET_RESET ||
                   is_fatal(message->err, rd_kafka_message_errstr(message))) {
            die("consumer", rd_kafka_message_errstr(message));
        } else {
            fprintf(stderr, "consumer: %s\n", rd_kafka_message_errstr(message));
        }
        rd_kafka_message_destroy(message);
    }
}

int main(int argc, char **argv)
{
    if (argc != 5 && argc != 8) {
        fprintf(stderr,
                "usage: torture_bank teller|auditor BOOTSTRAP TOPIC ID [CA_FILE USER PASSWORD_FILE]\n");
        return 2;
    }
    /* An auditor or a frozen teller would not notice the end of its input. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    setvbuf(stdout, NULL, _IOLBF, 0);
    struct target target = parse_target(argv[2], argv + 5);
    if (strcmp(argv[1], "auditor") == 0) {
        run_auditor(&target, argv[3]);
    }
    run_teller(&target, argv[3], argv[4]);
    _exit(0);
}
