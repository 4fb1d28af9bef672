/* The command `flotilla produce`, which sends each argument or input line as a record. */
#include "client/cli/schemas/encoding.h"
#include "client/cli/topics/expired_records.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/record_json.h"
#include "flotilla_transactions.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

enum {
    ERROR_SIZE = 512,
    HEADERS_MAX = 32,
    PROGRESS_EVERY_NS = 1000000000,
    FLUSH_STEP_MS = 50,
    TYPED_LINE_WAIT_MS = 1000,
    /* The first signal ends the input, and the second ends the wait for acknowledgements. */
    INTERRUPTS_MAX = 2
};

struct produce {
    const struct cli_command *command;
    const char *topic;
    char **values; /* The records from the command line. Without any, the input is read. */
    size_t value_count;
    const char *key; /* The key of every record, or NULL. */
    const char *separator;
    const char *null_text;        /* The value that stands for null, or NULL. */
    const char *transactional_id; /* NULL unless the input is one transaction. */
    int64_t partition;
    int64_t rate;
    struct flotilla_header headers[HEADERS_MAX];
    size_t header_count;
    struct encoding encoding;
    struct expiry_check expiry;
    bool from_json;
    bool create;
    bool print_offsets;
    bool has_acks; /* False with acks=0, where a delivery only means that the record was sent. */
    bool json;
    uint64_t lines;
    struct error send_error;
    uint64_t sent;
    uint64_t delivered;
    uint64_t failed;
    uint64_t started_ns;
    uint64_t progress_ns;
    struct error first_failure;
};

static void print_offset(const struct produce *p, const struct flotilla_delivery *d)
{
    if (p->json) {
        cli_print_json(json_pack("{s:s, s:i, s:I}", "topic", d->topic, "partition", d->partition, "offset",
                                 (json_int_t)d->offset));
    } else {
        printf("partition %" PRId32 " offset %" PRId64 "\n", d->partition, d->offset);
    }
}

/* Prints every violation, because each has its own reason, and the other records are stored. */
static void print_violation(const struct produce *p, const struct flotilla_delivery *d)
{
    if (cli_is_terminal(stderr) && p->progress_ns != p->started_ns) {
        fputs("\r\033[K", stderr); /* Erases the progress line. */
    }
    cli_error(p->command, "%s %" PRIuPTR " was rejected: %s", p->value_count > 0 ? "record" : "line",
              (uintptr_t)d->opaque, d->message);
}

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct produce *p = data;
    if (d->status == 0) {
        p->delivered++;
        if (p->print_offsets) {
            print_offset(p, d);
        }
        return;
    }
    bool is_violation = d->status == FLOTILLA_ERR_CONTRACT_VIOLATED;
    if (is_violation) {
        print_violation(p, d);
    }
    /* The summary prefers an error that has not been printed. */
    if (p->failed++ == 0 || p->first_failure.code == FLOTILLA_ERR_CONTRACT_VIOLATED) {
        (void)error_set(&p->first_failure, d->status, "%s",
                        d->message[0] != 0 && !is_violation ? d->message : flotilla_error_text(d->status));
    }
}

static bool parse_headers(struct produce *p, const struct cli_list *list)
{
    if (list->count > HEADERS_MAX) {
        cli_error(p->command, "too many --header options; the limit is %d", HEADERS_MAX);
        return false;
    }
    for (size_t i = 0; i < list->count; i++) {
        const char *equals = strchr(list->items[i], '=');
        if (equals == NULL) {
            cli_error(p->command, "--header takes NAME=VALUE, not \"%s\"", list->items[i]);
            return false;
        }
        p->headers[p->header_count++] = (struct flotilla_header){
            list->items[i], (size_t)(equals - list->items[i]), equals + 1, strlen(equals + 1)};
    }
    return true;
}

static const char *accepted_word(const struct produce *p)
{
    return p->has_acks ? "sent" : "read";
}

static const char *delivered_word(const struct produce *p)
{
    return p->has_acks ? "acknowledged" : "sent";
}

static void show_progress(struct produce *p, bool last)
{
    uint64_t now = cli_now_ns();
    if (p->print_offsets || !cli_is_terminal(stderr) || (!last && now - p->progress_ns < PROGRESS_EVERY_NS)) {
        return;
    }
    char sent[32], delivered[32], rate[32];
    p->progress_ns = now;
    fprintf(stderr, "\r%s %s, %s %s, %s/s\033[K%s", cli_count(sent, sizeof(sent), p->sent), accepted_word(p),
            cli_count(delivered, sizeof(delivered), p->delivered), delivered_word(p),
            cli_count(rate, sizeof(rate),
                      (uint64_t)((double)p->delivered * 1e9 / (double)(now - p->started_ns + 1))),
            last ? "\n" : "");
}

/* Waits until --rate allows the next record to be sent. */
static void limit_rate(struct produce *p, struct flotilla_producer *producer)
{
    if (p->rate == 0) {
        return;
    }
    uint64_t due = p->started_ns + (uint64_t)((double)p->sent * 1e9 / (double)p->rate);
    for (uint64_t now = cli_now_ns(); now < due; now = cli_now_ns()) {
        uint64_t left_ms = (due - now) / 1000000u;
        flotilla_producer_poll(producer, left_ms > 100 ? 100 : (int)left_ms, NULL, 0);
        if (left_ms == 0) {
            break;
        }
    }
}

/* Returns false after setting p->send_error. */
static bool encode(struct produce *p, struct encoder *encoder, const char *field, const void **data,
                   size_t *size)
{
    struct error error;
    if (encoder_encode(encoder, data, size, &error) == 0) {
        return true;
    }
    (void)error_set(&p->send_error, FLOTILLA_ERR_INVALID_ARGUMENT, "%s %" PRIu64 " has an invalid %s: %s",
                    p->value_count > 0 ? "record" : "line", p->lines, field, error.message);
    return false;
}

static int send_record(struct produce *p, struct flotilla_producer *producer, struct flotilla_record *r)
{
    if (!encode(p, p->encoding.key.encoder, "key", &r->key, &r->key_size) ||
        !encode(p, p->encoding.value.encoder, "value", &r->value, &r->value_size)) {
        return FLOTILLA_ERR_INVALID_ARGUMENT;
    }
    limit_rate(p, producer);
    struct flotilla_new_record outgoing =
        FLOTILLA_NEW_RECORD(.timestamp_ms = r->timestamp_ms != 0 ? r->timestamp_ms : FLOTILLA_TIMESTAMP_ZERO,
                            .key = r->key, .key_size = r->key_size, .value = r->value,
                            .value_size = r->value_size, .headers = r->headers,
                            .header_count = r->header_count, .opaque = (void *)(uintptr_t)p->lines);
    int status = flotilla_produce(producer, p->topic, r->partition, &outgoing, LIBRARY_ERROR(&p->send_error));
    if (status == 0) {
        p->sent++;
    }
    return status;
}

static int send_text(struct produce *p, struct flotilla_producer *producer, const char *line, size_t size)
{
    struct flotilla_record r = {.partition = (int32_t)p->partition,
                                .timestamp_ms = FLOTILLA_TIMESTAMP_NOW,
                                .key = p->key,
                                .key_size = p->key != NULL ? strlen(p->key) : 0,
                                .value = line,
                                .value_size = size,
                                .headers = p->headers,
                                .header_count = p->header_count};
    const char *at = p->separator != NULL ? memmem(line, size, p->separator, strlen(p->separator)) : NULL;
    if (at != NULL) {
        r.key = line;
        r.key_size = (size_t)(at - line);
        r.value = at + strlen(p->separator);
        r.value_size = size - r.key_size - strlen(p->separator);
    }
    if (p->null_text != NULL && r.value_size == strlen(p->null_text) &&
        memcmp(r.value, p->null_text, r.value_size) == 0) {
        r.value = NULL;
        r.value_size = 0;
    }
    return send_record(p, producer, &r);
}

/* Sends a line in the format of `consume --json`. The record keeps the key, headers, timestamp and partition
 * that the line specifies. Returns 0 or a library error. */
static int send_json(struct produce *p, struct flotilla_producer *producer, const char *line, size_t size)
{
    struct record_json json;
    int status = FLOTILLA_ERR_INVALID_ARGUMENT;
    if (record_json_read(&json, line, size)) {
        if (p->partition != FLOTILLA_PARTITION_ANY) {
            json.record.partition = (int32_t)p->partition;
        }
        status = expiry_check_record(&p->expiry, json.record.timestamp_ms, &p->send_error);
        if (status == 0) {
            status = send_record(p, producer, &json.record);
        } else {
            error_wrap(&p->send_error, "%s %" PRIu64 " and the later ones were not sent",
                       p->value_count > 0 ? "record" : "line", p->lines);
        }
    } else if (json_object_get(json.root, "omitted_headers") != NULL) {
        (void)error_set(&p->send_error, FLOTILLA_ERR_INVALID_ARGUMENT,
                        "line %" PRIu64
                        " lacks some of its headers; remove omitted_headers from it to accept the loss",
                        p->lines);
    } else {
        (void)error_set(
            &p->send_error, FLOTILLA_ERR_INVALID_ARGUMENT,
            "line %" PRIu64
            " is not a record; expected {\"value\": \"text\"} or the output of `flotilla consume --json`",
            p->lines);
    }
    record_json_close(&json);
    return status;
}

static int send_values(struct produce *p, struct flotilla_producer *producer)
{
    int status = 0;
    while (status == 0 && interrupt_count() == 0 && p->lines < p->value_count) {
        const char *value = p->values[p->lines++];
        status = (p->from_json ? send_json : send_text)(p, producer, value, strlen(value));
    }
    return status;
}

static int send_all(struct produce *p, struct flotilla_producer *producer, FILE *in)
{
    char *line = NULL;
    size_t capacity = 0;
    ssize_t size;
    int status = 0;
    bool is_typed = cli_is_terminal(in); /* A user sees each offset or violation before the next line. */
    /* After a signal or a read error, getline returns the part of the line that it has. */
    while (status == 0 && interrupt_count() == 0 && (size = getline(&line, &capacity, in)) >= 0 &&
           !ferror(in)) {
        if (size > 0 && line[size - 1] == '\n') {
            size--;
        }
        p->lines++;
        status = (p->from_json ? send_json : send_text)(p, producer, line, (size_t)size);
        if (is_typed) {
            flotilla_producer_flush(producer, TYPED_LINE_WAIT_MS, NULL, 0);
        }
        if (p->sent % 256 == 0 || p->rate != 0) {
            flotilla_producer_poll(producer, 0, NULL, 0);
            show_progress(p, false);
        }
    }
    /* Reading fails if, for example, the input is a directory or the disk has failed. */
    if (status == 0 && interrupt_count() == 0 && ferror(in)) {
        (void)error_set(&p->send_error, FLOTILLA_ERR_INVALID_ARGUMENT, "cannot read the input: %s",
                        strerror(errno));
        status = FLOTILLA_ERR_INVALID_ARGUMENT;
    }
    free(line);
    return status;
}

static int wait_for_all(struct produce *p, struct flotilla_producer *producer)
{
    int status;
    do {
        status = flotilla_producer_flush(producer, FLUSH_STEP_MS, NULL, 0);
        show_progress(p, false);
    } while (status == FLOTILLA_ERR_TIMED_OUT && interrupt_count() < INTERRUPTS_MAX);
    return status;
}

static void print_json(const struct produce *p)
{
    json_t *root = json_pack("{s:s, s:I, s:o*, s:I}", "topic", p->topic, "sent", (json_int_t)p->sent,
                             "acknowledged", p->has_acks ? json_integer((json_int_t)p->delivered) : NULL,
                             "failed", (json_int_t)p->failed);
    json_dumpf(root, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(root);
}

static int report(struct produce *p, const struct cli_target *target, struct flotilla_producer *producer,
                  int status)
{
    int flushed = wait_for_all(p, producer);
    show_progress(p, true);
    if (target->json) {
        print_json(p);
    }

    if (status != 0) {
        return cli_failed(p->command, target, status, p->send_error.message);
    }
    if (interrupt_count() > 0) {
        cli_error(p->command, "interrupted: %" PRIu64 " records %s, %" PRIu64 " %s", p->sent,
                  accepted_word(p), p->delivered, delivered_word(p));
        return CLI_INTERRUPTED;
    }
    if (p->failed > 0 || flushed != 0) {
        struct error *error = &p->first_failure;
        if (error->code == 0)
            (void)error_set(error, flushed, "%s", flotilla_error_text(flushed));
        error_wrap(error, "%" PRIu64 " of %" PRIu64 " records were not %s", p->sent - p->delivered, p->sent,
                   delivered_word(p));
        cli_error_with_advice(p->command, target, error->code, error->message);
        return CLI_FAILED;
    }
    return CLI_OK;
}

/* Returns the next step after the library has failed the transaction, or "" after any other failure. */
static const char *advise(const struct produce *p, struct flotilla_producer *producer, int commit_status)
{
    if (p->failed == 0 && commit_status != FLOTILLA_ERR_TRANSACTION_FAILED) {
        return "";
    }
    return flotilla_transaction_permanent_error(producer, NULL, 0) != 0
               ? ". The same input would fail again until the cause is removed"
               : ". Unless another producer uses the id, send all input again; if it arrives slowly, pass a "
                 "longer --transaction-timeout";
}

/* Commits the transaction if all input was stored, which `status` reports. Otherwise
 * flotilla_producer_destroy aborts it. Returns the exit status. */
static int commit(struct produce *p, const struct cli_target *target, struct flotilla_producer *producer,
                  int status)
{
    char error[ERROR_SIZE] = "";
    int rc = status == CLI_OK
                 ? flotilla_transaction_commit(producer, (int)target->timeout_ms, error, sizeof(error))
                 : 0;
    if (rc != 0) {
        status = cli_failed(p->command, target, rc, error);
    }
    if (rc == FLOTILLA_ERR_TIMED_OUT || rc == FLOTILLA_ERR_FENCED_PRODUCER) {
        cli_error(p->command, "the transaction may or may not have committed");
    } else if (status != CLI_OK) {
        cli_error(p->command, "the transaction has not committed, so consumers receive none of the records%s",
                  advise(p, producer, rc));
    }
    return status;
}

static int produce_from(struct produce *p, const struct cli_target *target, struct flotilla_client *client,
                        const struct flotilla_options *options, FILE *in)
{
    struct error error = {0};
    struct flotilla_producer *producer = NULL;
    int status = encoding_open(&p->encoding, client, (int)target->timeout_ms, &error);
    if (status == 0) {
        status = flotilla_producer_create(&producer, client, options, on_delivery, p, LIBRARY_ERROR(&error));
    }
    if (status == 0 && p->transactional_id != NULL) {
        status = flotilla_transaction_begin(producer, NULL, (int)target->timeout_ms, LIBRARY_ERROR(&error));
    }
    if (status != 0) {
        flotilla_producer_destroy(producer);
        return cli_failed(p->command, target, status, error.message);
    }
    if (p->value_count == 0 && cli_is_terminal(in)) {
        cli_hint("enter one record per line; press Ctrl-D to finish");
    }
    interrupt_catch(p->has_acks
                        ? "acknowledgements of the records already sent, at most until --delivery-timeout"
                        : "the buffered records to be sent, at most until --delivery-timeout",
                    INTERRUPT_BREAKS_IO);
    p->started_ns = p->progress_ns = cli_now_ns();
    status = report(p, target, producer,
                    p->value_count > 0 ? send_values(p, producer) : send_all(p, producer, in));
    if (p->transactional_id != NULL) {
        status = commit(p, target, producer, status);
    }
    flotilla_producer_destroy(producer);
    return status;
}

static int produce(struct produce *p, struct cli_target *target, struct flotilla_options *options, FILE *in)
{
    struct flotilla_client *client = cli_connect(p->command, target, options);
    if (client == NULL) {
        return CLI_USAGE;
    }
    /* Check the topic before reading input, so an interactive user sees the error immediately. */
    int status =
        p->create ? CLI_OK : cli_find_topic(p->command, target, client, p->topic, p->partition, NULL);
    if (status == CLI_OK) {
        p->expiry = (struct expiry_check){client, p->topic, (int)target->timeout_ms, .may_create = p->create};
        status = produce_from(p, target, client, options, in);
    }
    encoding_close(&p->encoding);
    flotilla_client_destroy(client);
    return status;
}

/* Returns false after printing an error. `timeout_ms` is 0 if the option is not given. */
static bool set_transaction(const struct produce *p, struct flotilla_options *library, int64_t timeout_ms)
{
    char timeout[32];
    snprintf(timeout, sizeof(timeout), "%" PRId64, timeout_ms);
    if (p->transactional_id != NULL ? p->transactional_id[0] == 0 : timeout_ms != 0) {
        cli_error(p->command, "a transaction needs a --transactional-id that is not empty");
        return false;
    }
    return p->transactional_id == NULL ||
           (cli_set(p->command, library, "transactional.id", p->transactional_id) &&
            (timeout_ms == 0 || cli_set(p->command, library, "transaction.timeout.ms", timeout)));
}

/* Returns the error message for options that contradict each other, or NULL. */
static const char *find_conflict(const struct produce *p, const char *file, const char *acks,
                                 size_t header_count)
{
    if (p->from_json &&
        (p->key != NULL || p->separator != NULL || p->null_text != NULL || header_count > 0)) {
        return "--from-json takes keys and headers from the records: omit --key, --key-separator, --null and "
               "--header";
    }
    if (p->key != NULL && p->separator != NULL) {
        return "give --key or --key-separator, not both";
    }
    if (p->value_count > 0 && file != NULL) {
        return "give values or --file, not both";
    }
    if (p->print_offsets && strcmp(acks, "0") == 0) {
        return "--print-offsets needs acknowledgements: omit --acks 0";
    }
    return NULL;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_target target = CLI_TARGET_DEFAULT;
    struct produce p = {.command = self, .partition = FLOTILLA_PARTITION_ANY};
    const char *file = NULL, *acks = "all", *compression = "none";
    int64_t delivery_timeout_ms = 120000, transaction_timeout_ms = 0;
    char delivery_timeout[32];
    struct cli_list headers = {NULL, 0};
    struct cli_option options[] = {
        {"file", 'f', CLI_TEXT, &file, "FILE", "read lines from this file instead of standard input", 0, 0},
        {"key", 'k', CLI_TEXT, &p.key, "TEXT", "give every record this key", 0, 0},
        {"key-separator", 'K', CLI_TEXT, &p.separator, "TEXT",
         "split each line into key and value at this text", 0, 0},
        {"null", 0, CLI_TEXT, &p.null_text, "TEXT",
         "send a null value (a tombstone) in place of a value with this text", 0, 0},
        {"header", 'H', CLI_LIST, &headers, "NAME=VALUE", "add this header to every record; repeatable", 0,
         0},
        {"from-json", 'J', CLI_FLAG, &p.from_json, NULL,
         "read records in the format of `consume --json`, including keys, headers, timestamps and "
         "partitions; only \"value\" is required; a record that is older than the topic's retention fails",
         0, 0},
        ENCODING_OPTIONS(p.encoding),
        {"partition", 'p', CLI_NUMBER, &p.partition, "N",
         "send to this partition (default: by key; records without a key are spread in batches)", 0,
         INT32_MAX},
        {"acks", 'a', CLI_TEXT, &acks, "all|1|0",
         "wait for a majority of replicas, only the leader, or no acknowledgement", 0, 0},
        {"rate", 0, CLI_NUMBER, &p.rate, "N", "maximum records per second", 1, 100000000},
        {"compression", 'z', CLI_TEXT, &compression, "CODEC", "none, gzip, snappy, lz4 or zstd", 0, 0},
        {"delivery-timeout", 0, CLI_DURATION, &delivery_timeout_ms, "TIME",
         "fail a record that is not acknowledged within this time", 100, 3600000},
        {"transactional-id", 0, CLI_TEXT, &p.transactional_id, "ID",
         "send all input in one transaction, which commits at its end", 0, 0},
        {"transaction-timeout", 0, CLI_DURATION, &transaction_timeout_ms, "TIME",
         "abort the transaction if it takes longer than this (default: 1m)", 100, 3600000},
        {"print-offsets", 0, CLI_FLAG, &p.print_offsets, NULL,
         "print the partition and offset of each record when it is acknowledged", 0, 0},
        {"create", 0, CLI_FLAG, &p.create, NULL,
         "create the topic with the default settings if it is missing", 0, 0},
        CLI_TARGET_OPTIONS(target),
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, INT32_MAX);
    if (status != CLI_OK) {
        return status;
    }

    p.values = rest + 1;
    p.value_count = (size_t)count - 1;
    p.json = target.json;
    p.has_acks = strcmp(acks, "0") != 0;
    const char *conflict = find_conflict(&p, file, acks, headers.count);
    if (conflict != NULL) {
        cli_error(self, "%s", conflict);
        cli_list_free(&headers);
        return CLI_USAGE;
    }
    p.topic = rest[0];
    FILE *in = file != NULL ? fopen(file, "re") : stdin;
    if (in == NULL) {
        cli_error(self, "cannot read %s: %s", file, strerror(errno));
        return CLI_FAILED;
    }
    snprintf(delivery_timeout, sizeof(delivery_timeout), "%" PRId64, delivery_timeout_ms);
    struct flotilla_options *library = flotilla_options_create();
    status = CLI_USAGE;
    if (parse_headers(&p, &headers) && encoding_check(&p.encoding, self) &&
        set_transaction(&p, library, transaction_timeout_ms) && cli_set(self, library, "acks", acks) &&
        cli_set(self, library, "compression", compression) &&
        cli_set(self, library, "auto.create.topics", p.create ? "true" : "false") &&
        cli_set(self, library, "delivery.timeout.ms", delivery_timeout)) {
        status = produce(&p, &target, library, in);
    }
    flotilla_options_destroy(library);
    cli_list_free(&headers);
    if (in != stdin) {
        fclose(in);
    }
    return status;
}

const struct cli_command produce_commands[] = {
    {
        .name = "produce",
        .arguments = "TOPIC [VALUE...]",
        .summary = "Send values or input lines as records, and wait until all are acknowledged",
        .common = "key key-separator header file schema partition create delivery-timeout",
        .examples =
            "  flotilla produce order.created hello --key customer-7 --print-offsets\n"
            "  seq 1000 | flotilla produce order.created\n"
            "  echo 'customer-7:hello' | flotilla produce order.created --key-separator :\n"
            "  echo 'customer-7:' | flotilla produce customers --key-separator : --null ''      # deletes "
            "the "
            "key\n"
            "  flotilla produce prices --file prices.txt --transactional-id import      # all lines or none\n"
            "  flotilla produce orders --schema orders-value --file orders.jsonl\n"
            "  flotilla produce logs --file app.log --compression zstd --rate 5000\n"
            "  flotilla consume orders --from beginning --exit-at-end --json | flotilla produce orders-copy "
            "--from-json",
        .run = run,
    },
    {0},
};
