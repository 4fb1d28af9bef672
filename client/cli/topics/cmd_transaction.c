/* The commands `flotilla transaction list`, `describe` and `abort`. */
#include "client/cli/util/operation.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

/* ---- list ---- */

static const struct cli_column list_columns[] = {
    {"TRANSACTIONAL ID", .path = "id"},
    {"STATE", .path = "state"},
    {"PRODUCER", .path = "producer_id", .format = COLUMN_NUMBER},
    {"EPOCH", .path = "producer_epoch", .format = COLUMN_NUMBER},
    {"PARTITIONS", .path = "partition_count", .format = COLUMN_NUMBER},
    {"AGE", .path = "age_ms", .format = COLUMN_DURATION},
    {"TIME LEFT", .path = "time_left_ms", .format = COLUMN_DURATION},
    {0},
};

/* Writes the distinct names to `out`, separated by commas. Returns false after printing an error. */
static bool join_states(const struct cli_command *command, const struct cli_list *names, char *out,
                        size_t size)
{
    static const char *const states[] = {"Empty",        "Ongoing",        "PrepareCommit",
                                         "PrepareAbort", "CompleteCommit", "CompleteAbort"};
    for (size_t i = 0; i < names->count; i++) {
        size_t k = 0, used = strlen(out);
        while (k < CLI_COUNT(states) && strcasecmp(names->items[i], states[k]) != 0) {
            k++;
        }
        if (k == CLI_COUNT(states)) {
            cli_error(command,
                      "--state takes Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or "
                      "CompleteAbort, not \"%s\"",
                      names->items[i]);
            return false;
        }
        if (strstr(out, states[k]) == NULL) {
            snprintf(out + used, size - used, "%s%s", used > 0 ? "," : "", states[k]);
        }
    }
    return true;
}

static int list_transactions(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    static const struct cli_operation list = {"listTransactions", .is_paged = true, .columns = list_columns,
                                              .text = "no transactional id matches"};
    struct cli_list selected = {NULL, 0};
    char states[128] = "";
    int64_t min_age_ms = 0;
    struct cli_option options[] = {
        {"state", 's', CLI_LIST, &selected, "STATE",
         "only Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort; repeatable", 0,
         0},
        {"older-than", 0, CLI_DURATION, &min_age_ms, "TIME",
         "only unfinished transactions that began at least this long ago", 1, INT32_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (status == CLI_OK) {
        status = join_states(self, &selected, states, sizeof(states)) ? cli_open(self, &s) : CLI_USAGE;
    }
    cli_list_free(&selected);
    if (status != CLI_OK) {
        return status;
    }

    return cli_finish_operation(self, &s, &list,
                                json_pack("{ss* so*}", "state", states[0] != 0 ? states : NULL, "min_age_ms",
                                          min_age_ms > 0 ? json_integer(min_age_ms) : NULL));
}

/* ---- describe a transactional id ---- */

static void print_description(const json_t *t)
{
    static const struct cli_column columns[] = {
        {"TOPIC", .path = "topic"}, {"PARTITION", .path = "partition", .format = COLUMN_NUMBER}, {0}};
    const json_t *partitions = cli_member(t, "partitions");
    int64_t age_ms = cli_member_integer(t, "age_ms"), left_ms = cli_member_integer(t, "time_left_ms");
    int64_t hidden = cli_member_integer(t, "partition_count") - (int64_t)json_array_size(partitions);
    char text[32];
    cli_line(stdout, "transaction %s: %s, producer %" PRId64 ", epoch %" PRId64 ", timeout %s",
             cli_member_text(t, "id"), cli_member_text(t, "state"), cli_member_integer(t, "producer_id"),
             cli_member_integer(t, "producer_epoch"),
             cli_duration(text, sizeof(text), cli_member_integer(t, "timeout_ms")));
    if (age_ms >= 0) {
        printf("began %s ago", cli_duration(text, sizeof(text), age_ms));
        printf(left_ms >= 0 ? ", %s left\n" : "\n", cli_duration(text, sizeof(text), left_ms));
    }
    if (json_array_size(partitions) > 0) {
        putchar('\n');
        cli_print_table(partitions, columns);
    }
    if (hidden > 0) {
        printf("%" PRId64 " more partitions belong to topics that are deleted or that you may not describe\n",
               hidden);
    }
}

static const struct cli_operation describe_id = {"getTransaction", {"id"}, .print = print_description};

/* ---- describe a topic ---- */

/* Returns the list's item that has this producer id, or NULL. */
static json_t *find_producer(const json_t *list, int64_t producer_id)
{
    json_t *item;
    for (size_t i = 0; (item = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        if (cli_member_integer(item, "producer_id") == producer_id) {
            break;
        }
    }
    return item;
}

/* Lists the transactions that a coordinator is going to end. A failure only leaves them unknown (NULL),
 * because a lost coordinator is one reason to check a partition. */
static json_t *list_unfinished(const struct cli_command *command, struct cli_session *s)
{
    json_t *known;
    if (cli_call_all(s, "listTransactions", json_pack("{si}", "min_age_ms", 0), &known) != 0) {
        cli_error(command, "cannot look up the transactional ids: %s", s->error.message);
    }
    return known;
}

static json_t *name_partition(const char *topic, int64_t partition)
{
    return json_pack("{ss sI}", "topic", topic, "partition", (json_int_t)partition);
}

/* Appends the partition's open transactions to `items`, each with its topic and partition. */
static int add_open(struct cli_session *s, const char *topic, int64_t partition, json_t *items)
{
    json_t *open, *item;
    int rc = cli_call_all(s, "listOpenTransactions", name_partition(topic, partition), &open);
    for (size_t i = 0; (item = json_array_get(cli_member(open, "items"), i)) != NULL; i++) {
        json_object_update_new(item, name_partition(topic, partition));
        json_array_append(items, item);
    }
    json_decref(open);
    return rc;
}

static void print_open(const struct cli_command *self, struct cli_session *s, json_t *items)
{
    static const struct cli_column columns[] = {
        {"PARTITION", .path = "partition", .format = COLUMN_NUMBER},
        {"FIRST OFFSET", .path = "first_offset", .format = COLUMN_NUMBER},
        {"PRODUCER", .path = "producer_id", .format = COLUMN_NUMBER},
        {"EPOCH", .path = "producer_epoch", .format = COLUMN_NUMBER},
        {"LAST WRITE", .path = "last_timestamp_ms", .format = COLUMN_AGE},
        {"TRANSACTIONAL ID", .path = "transactional_id"},
        {0},
    };
    json_t *known = list_unfinished(self, s), *item;
    for (size_t i = 0; (item = json_array_get(items, i)) != NULL; i++) {
        json_object_set(item, "transactional_id",
                        cli_member(find_producer(known, cli_member_integer(item, "producer_id")), "id"));
    }
    json_decref(known);
    if (s->target.json) {
        cli_print_json(json_pack("{sO sI}", "items", items, "total", (json_int_t)json_array_size(items)));
    } else if (json_array_size(items) > 0) {
        cli_print_table(items, columns);
    } else {
        printf("no open transactions\n");
    }
}

static int describe_topic(const struct cli_command *self, struct cli_session *s, const char *topic,
                          int64_t partition)
{
    size_t count;
    int rc = 0, status = cli_find_topic(self, &s->target, s->client, topic, partition, &count);
    if (status != CLI_OK) {
        cli_end(self, s, 0);
        return status;
    }
    json_t *items = json_array();
    for (int64_t i = 0; rc == 0 && i < (int64_t)count; i++) {
        rc = partition < 0 || i == partition ? add_open(s, topic, i, items) : 0;
    }
    if (rc == 0) {
        print_open(self, s, items);
    }
    json_decref(items);
    return cli_end(self, s, rc);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *topic = NULL;
    int64_t partition = -1;
    struct cli_option options[] = {
        {"topic", 't', CLI_TEXT, &topic, "NAME", "show the open transactions in this topic instead", 0, 0},
        {"partition", 'p', CLI_NUMBER, &partition, "N", "with --topic, show only this partition", 0,
         INT32_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status != CLI_OK) {
        return status;
    }

    if (s.rest_count == 1 ? topic != NULL || partition >= 0 : topic == NULL) {
        cli_error(self, "pass either a transactional id, or --topic and optionally --partition");
        return CLI_USAGE;
    }
    status = cli_open(self, &s);
    if (status != CLI_OK) {
        return status;
    }

    return topic != NULL ? describe_topic(self, &s, topic, partition)
                         : cli_finish_operation(self, &s, &describe_id, json_object());
}

/* ---- abort ---- */

static const struct cli_operation abort_id = {
    "abortTransaction", {"id"}, .text = "aborted the transaction of %s"};

struct forced_abort {
    const char *topic;
    int64_t partition, producer_id;
    bool is_confirmed;
};

/* Looks up the producer's epoch and aborts its transaction. Returns 0 or a library error. */
static int force_in_partition(struct cli_session *s, const struct forced_abort *f)
{
    json_t *open;
    int rc = cli_call_all(s, "listOpenTransactions", name_partition(f->topic, f->partition), &open);
    int64_t epoch = cli_member_integer(find_producer(open, f->producer_id), "producer_epoch");
    json_decref(open);
    if (rc != 0) {
        return rc;
    }
    if (epoch < 0) {
        return error_set(&s->error, FLOTILLA_ERR_INVALID_TRANSACTION_STATE,
                         "producer %" PRId64 " has no open transaction in %s/%" PRId64, f->producer_id,
                         f->topic, f->partition);
    }
    json_t *arguments =
        json_pack("{sI sI}", "producer_id", (json_int_t)f->producer_id, "producer_epoch", (json_int_t)epoch);
    json_object_update_new(arguments, name_partition(f->topic, f->partition));
    return cli_call(s, "forceAbortTransaction", arguments, NULL);
}

/* Returns false after printing an error if a coordinator is going to end the producer's transaction. */
static bool check_no_coordinator(const struct cli_command *command, struct cli_session *s,
                                 int64_t producer_id)
{
    json_t *known = list_unfinished(command, s), *transaction = find_producer(known, producer_id);
    bool is_unknown = transaction == NULL;
    if (!is_unknown) {
        cli_error(
            command,
            "a coordinator still has the transaction of producer %" PRId64
            ", which could commit without this partition's records. Run `flotilla transaction abort %s` "
            "instead; if its outcome is already decided, the coordinator finishes it by itself",
            producer_id, cli_member_text(transaction, "id"));
    }
    json_decref(known);
    return is_unknown;
}

static int force_abort(const struct cli_command *self, struct cli_session *s, const struct forced_abort *f)
{
    if (!check_no_coordinator(self, s, f->producer_id)) {
        cli_end(self, s, 0);
        return CLI_FAILED;
    }
    int status = cli_end(self, s, force_in_partition(s, f));
    if (status != CLI_OK) {
        return status;
    }

    if (s->target.json) {
        cli_print_json(json_object());
    } else {
        printf("aborted the transaction of producer %" PRId64 " in %s/%" PRId64 "\n", f->producer_id,
               f->topic, f->partition);
    }
    return CLI_OK;
}

static bool check_abort(const struct cli_command *command, bool has_id, const struct forced_abort *f)
{
    int given = (f->topic != NULL) + (f->partition >= 0) + (f->producer_id >= 0);
    if (has_id ? given > 0 || f->is_confirmed : given < 3) {
        cli_error(command, "pass either a transactional id, or --topic, --partition, --producer and --force");
        return false;
    }
    if (!has_id && !f->is_confirmed) {
        cli_error(
            command,
            "this bypasses the coordinator: if the transaction commits in other partitions, its records "
            "here are lost. Use it only if `flotilla transaction describe --topic %s` shows no "
            "transactional id for the producer, and confirm with --force",
            f->topic);
        return false;
    }
    return true;
}

static int abort_transaction(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct forced_abort f = {.partition = -1, .producer_id = -1};
    struct cli_option options[] = {
        {"topic", 't', CLI_TEXT, &f.topic, "NAME",
         "as a last resort, abort in one partition of this topic only", 0, 0},
        {"partition", 'p', CLI_NUMBER, &f.partition, "N", "with --topic: the partition", 0, INT32_MAX},
        {"producer", 0, CLI_NUMBER, &f.producer_id, "ID",
         "with --topic: the producer id that `describe` shows", 0, INT64_MAX},
        {"force", 0, CLI_FLAG, &f.is_confirmed, NULL,
         "with --topic: accept that the transaction may no longer be atomic", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = check_abort(self, s.rest_count == 1, &f) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status != CLI_OK) {
        return status;
    }

    return s.rest_count == 1 ? cli_finish_operation(self, &s, &abort_id, json_object())
                             : force_abort(self, &s, &f);
}

const struct cli_command transaction_commands[] = {
    {
        .name = "transaction list",
        .arguments = "",
        .summary = "List the transactional ids and the state of their transactions",
        .examples = "  flotilla transaction list\n"
                    "  flotilla transaction list --state ongoing --json\n"
                    "  flotilla transaction list --older-than 30s",
        .run = list_transactions,
    },
    {
        .name = "transaction describe",
        .arguments = "[TRANSACTIONAL_ID]",
        .summary = "Show a transaction's partitions and time left, or a topic's open transactions",
        .examples = "  flotilla transaction describe billing-1\n"
                    "  flotilla transaction describe --topic invoices      # what holds back its consumers",
        .run = describe,
    },
    {
        .name = "transaction abort",
        .arguments = "[TRANSACTIONAL_ID]",
        .summary = "Abort an ongoing transaction without waiting for its timeout",
        .examples = "  flotilla transaction abort billing-1\n"
                    "  flotilla transaction abort --topic invoices --partition 2 --producer 4017 --force",
        .run = abort_transaction,
    },
    {0},
};
