/* The commands `flotilla transaction list`, `describe` and `abort`. */
#include "client/cli/commands/commands.h"
#include "client/cli/util/connect.h"
#include "flotilla_transactions.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static const char *const states[] = {"Ongoing", "PrepareCommit",  "PrepareAbort",
                                     "Empty",   "CompleteCommit", "CompleteAbort"};
enum { UNFINISHED_STATES = 3 }; /* The first states, in which a transaction can hold back readers. */

static int timeout_of(const struct cli_session *s)
{
    return (int)s->target.timeout_ms;
}

/* Returns the time until the coordinator aborts the transaction, or -1 if it is not ongoing. */
static int64_t time_left_ms(const struct flotilla_transaction_info *t)
{
    if (strcmp(t->state, "Ongoing") != 0) {
        return -1;
    }
    return t->timeout_ms > t->age_ms ? t->timeout_ms - t->age_ms : 0;
}

static json_t *info_json(const struct flotilla_transaction_info *t)
{
    return json_pack("{s:o, s:s, s:I, s:i, s:i, s:o, s:o, s:o, s:I}", "transactional_id",
                     cli_json_text(t->transactional_id), "state", t->state, "producer_id",
                     (json_int_t)t->producer_id, "producer_epoch", t->producer_epoch, "timeout_ms",
                     t->timeout_ms, "start_time_ms", cli_json_number(t->start_time_ms), "age_ms",
                     cli_json_number(t->age_ms), "time_left_ms", cli_json_number(time_left_ms(t)),
                     "partition_count", (json_int_t)t->total_partitions);
}

/* ---- list ---- */

static void print_list_json(const struct flotilla_transactions *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++) {
        json_array_append_new(root, info_json(list->transactions[i]));
    }
    cli_print_json(root);
}

static void print_list(const struct flotilla_transactions *list)
{
    static const char *const headings[] = {"TRANSACTIONAL ID", "STATE", "PRODUCER", "EPOCH",
                                           "PARTITIONS",       "AGE",   "TIME LEFT"};
    static const bool right[] = {false, false, true, true, true, true, true};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    char text[32];
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_transaction_info *t = list->transactions[i];
        cli_table_cell(table, "%s", t->transactional_id);
        cli_table_cell(table, "%s", t->state);
        cli_table_cell(table, "%" PRId64, t->producer_id);
        cli_table_cell(table, "%" PRId32, t->producer_epoch);
        cli_table_cell(table, "%zu", t->total_partitions);
        cli_table_cell(table, "%s", cli_duration(text, sizeof(text), t->age_ms));
        cli_table_cell(table, "%s", cli_duration(text, sizeof(text), time_left_ms(t)));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static bool check_states(const struct cli_command *command, const struct cli_list *names)
{
    for (size_t i = 0; i < names->count; i++) {
        size_t k = 0;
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
    }
    return true;
}

static int list_transactions(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_list selected = {NULL, 0};
    int64_t min_age_ms = 0;
    struct cli_option options[] = {
        {"state", 's', CLI_LIST, &selected, "STATE",
         "only Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort; repeatable", 0,
         0},
        {"older-than", 0, CLI_DURATION, &min_age_ms, "TIME",
         "only unfinished transactions that began at least this long ago", 1, INT32_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_transactions *list = NULL;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (status >= 0) {
        return status;
    }
    status = check_states(self, &selected) ? cli_open(self, &s) : CLI_USAGE;
    if (status < 0) {
        status = cli_end(self, &s,
                         flotilla_transaction_list(s.client, selected.items, selected.count, min_age_ms,
                                                   timeout_of(&s), &list, CLI_ERROR(s)));
    }
    cli_list_free(&selected);
    if (status >= 0) {
        return status;
    }
    s.target.json ? print_list_json(list) : print_list(list);
    flotilla_result_free(list);
    return CLI_OK;
}

/* ---- describe a transactional id ---- */

static void print_description_json(const struct flotilla_transaction_info *t)
{
    json_t *root = info_json(t), *partitions = json_array();
    for (size_t i = 0; i < t->partition_count; i++) {
        json_array_append_new(partitions, json_pack("{s:s, s:i}", "topic", t->partitions[i]->topic,
                                                    "partition", t->partitions[i]->partition));
    }
    json_object_set_new(root, "partitions", partitions);
    cli_print_json(root);
}

static void print_description(const struct flotilla_transaction_info *t)
{
    static const char *const headings[] = {"TOPIC", "PARTITION"};
    static const bool right[] = {false, true};
    char text[32];
    cli_line(stdout, "transaction %s: %s, producer %" PRId64 ", epoch %" PRId32 ", timeout %s",
             t->transactional_id, t->state, t->producer_id, t->producer_epoch,
             cli_duration(text, sizeof(text), t->timeout_ms));
    if (t->age_ms >= 0) {
        printf("began %s ago", cli_duration(text, sizeof(text), t->age_ms));
        printf(time_left_ms(t) >= 0 ? ", %s left\n" : "\n",
               cli_duration(text, sizeof(text), time_left_ms(t)));
    }
    if (t->partition_count > 0) {
        struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
        for (size_t i = 0; i < t->partition_count; i++) {
            cli_table_cell(table, "%s", t->partitions[i]->topic);
            cli_table_cell(table, "%" PRId32, t->partitions[i]->partition);
        }
        putchar('\n');
        cli_table_print(table, stdout);
        cli_table_destroy(table);
    }
    if (t->total_partitions > t->partition_count) {
        printf("%zu more partitions belong to topics that are deleted or that you may not describe\n",
               t->total_partitions - t->partition_count);
    }
}

static int describe_id(const struct cli_command *self, struct cli_session *s)
{
    const struct flotilla_transaction_info *info = NULL;
    int status = cli_end(
        self, s, flotilla_transaction_describe(s->client, s->rest[0], timeout_of(s), &info, CLI_ERROR(*s)));
    if (status >= 0) {
        return status;
    }
    s->target.json ? print_description_json(info) : print_description(info);
    flotilla_result_free(info);
    return CLI_OK;
}

/* ---- describe a topic ---- */

/* The open transactions of a range of partitions, and the coordinators' unfinished transactions. */
struct open_report {
    const char *topic;
    int32_t first;
    size_t count;
    const struct flotilla_open_transactions **partitions;
    const struct flotilla_transactions *known; /* NULL if the coordinators did not respond. */
};

/* Returns the producer's transactional id if a coordinator is going to end its transaction, else NULL. */
static const char *owner_of(const struct flotilla_transactions *known, int64_t producer_id)
{
    for (size_t i = 0; known != NULL && i < known->count; i++) {
        if (known->transactions[i]->producer_id == producer_id) {
            return known->transactions[i]->transactional_id;
        }
    }
    return NULL;
}

/* A failure only leaves the ids unknown, because a lost coordinator is one reason to check a partition. */
static const struct flotilla_transactions *list_unfinished(const struct cli_command *command,
                                                           struct cli_session *s)
{
    const struct flotilla_transactions *known = NULL;
    char error[512];
    if (flotilla_transaction_list(s->client, states, UNFINISHED_STATES, 0, timeout_of(s), &known, error,
                                  sizeof(error)) != 0) {
        cli_error(command, "cannot look up the transactional ids: %s", error);
    }
    return known;
}

static void add_open_json(json_t *root, const struct open_report *r, int32_t partition,
                          const struct flotilla_open_transaction *t)
{
    const char *id = owner_of(r->known, t->producer_id);
    json_array_append_new(root,
                          json_pack("{s:s, s:i, s:I, s:I, s:i, s:o, s:o}", "topic", r->topic, "partition",
                                    partition, "first_offset", (json_int_t)t->first_offset, "producer_id",
                                    (json_int_t)t->producer_id, "producer_epoch", t->producer_epoch,
                                    "last_timestamp_ms", cli_json_number(t->last_timestamp_ms),
                                    "transactional_id", id != NULL ? cli_json_text(id) : json_null()));
}

static void add_open_row(struct cli_table *table, const struct open_report *r, int32_t partition,
                         const struct flotilla_open_transaction *t)
{
    const char *id = owner_of(r->known, t->producer_id);
    char text[32];
    cli_table_cell(table, "%" PRId32, partition);
    cli_table_cell(table, "%" PRId64, t->first_offset);
    cli_table_cell(table, "%" PRId64, t->producer_id);
    cli_table_cell(table, "%" PRId32, t->producer_epoch);
    cli_table_cell(table, "%s",
                   cli_duration(text, sizeof(text),
                                t->last_timestamp_ms >= 0 ? cli_wall_ms() - t->last_timestamp_ms : -1));
    cli_table_cell(table, "%s", id != NULL ? id : "(unknown)");
}

static void print_open(const struct open_report *r, bool as_json)
{
    static const char *const headings[] = {"PARTITION", "FIRST OFFSET", "PRODUCER",
                                           "EPOCH",     "LAST WRITE",   "TRANSACTIONAL ID"};
    static const bool right[] = {true, true, true, true, true, false};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    json_t *root = json_array();
    for (size_t i = 0; i < r->count; i++) {
        for (size_t k = 0; k < r->partitions[i]->count; k++) {
            add_open_json(root, r, r->first + (int32_t)i, r->partitions[i]->transactions[k]);
            add_open_row(table, r, r->first + (int32_t)i, r->partitions[i]->transactions[k]);
        }
    }
    if (as_json) {
        cli_print_json(json_incref(root));
    } else if (json_array_size(root) > 0) {
        cli_table_print(table, stdout);
    } else {
        printf("no open transactions\n");
    }
    json_decref(root);
    cli_table_destroy(table);
}

static int describe_topic(const struct cli_command *self, struct cli_session *s, const char *topic,
                          int64_t partition)
{
    struct open_report r = {.topic = topic, .first = partition >= 0 ? (int32_t)partition : 0};
    int rc = 0, status = cli_find_topic(self, &s->target, s->client, topic, partition, &r.count);
    if (status != CLI_OK) {
        cli_end(self, s, 0);
        return status;
    }
    r.count = partition >= 0 ? 1 : r.count;
    r.partitions = calloc(r.count + 1, sizeof(*r.partitions));
    if (r.partitions == NULL) {
        abort();
    }
    for (size_t i = 0; rc == 0 && i < r.count; i++) {
        rc = flotilla_partition_transactions(s->client, topic, r.first + (int32_t)i, timeout_of(s),
                                             &r.partitions[i], CLI_ERROR(*s));
    }
    if (rc == 0) {
        r.known = list_unfinished(self, s);
        print_open(&r, s->target.json);
    }
    for (size_t i = 0; i < r.count; i++) {
        flotilla_result_free(r.partitions[i]);
    }
    free(r.partitions);
    flotilla_result_free(r.known);
    status = cli_end(self, s, rc);
    return status >= 0 ? status : CLI_OK;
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
    if (status >= 0) {
        return status;
    }
    if (s.rest_count == 1 ? topic != NULL || partition >= 0 : topic == NULL) {
        cli_error(self, "pass either a transactional id, or --topic and optionally --partition");
        return CLI_USAGE;
    }
    status = cli_open(self, &s);
    if (status >= 0) {
        return status;
    }
    return topic != NULL ? describe_topic(self, &s, topic, partition) : describe_id(self, &s);
}

/* ---- abort ---- */

static int abort_id(const struct cli_command *self, struct cli_session *s)
{
    int status =
        cli_end(self, s, flotilla_transaction_terminate(s->client, s->rest[0], timeout_of(s), CLI_ERROR(*s)));
    if (status >= 0) {
        return status;
    }
    if (s->target.json) {
        cli_print_json(
            json_pack("{s:o, s:b}", "transactional_id", cli_json_text(s->rest[0]), "aborted", true));
    } else {
        cli_line(stdout, "aborted the transaction of %s", s->rest[0]);
    }
    return CLI_OK;
}

struct forced_abort {
    const char *topic;
    int64_t partition, producer_id;
    bool is_confirmed;
};

/* Looks up the producer's epoch and aborts its transaction. Returns 0 or a library error. */
static int force_in_partition(struct cli_session *s, const struct forced_abort *f)
{
    const struct flotilla_open_transactions *open = NULL;
    int32_t epoch = -1, partition = (int32_t)f->partition;
    int rc =
        flotilla_partition_transactions(s->client, f->topic, partition, timeout_of(s), &open, CLI_ERROR(*s));
    for (size_t i = 0; rc == 0 && i < open->count; i++) {
        if (open->transactions[i]->producer_id == f->producer_id) {
            epoch = open->transactions[i]->producer_epoch;
        }
    }
    flotilla_result_free(open);
    if (rc == 0 && epoch < 0) {
        snprintf(CLI_ERROR(*s), "producer %" PRId64 " has no open transaction in %s/%" PRId32, f->producer_id,
                 f->topic, partition);
        return FLOTILLA_ERR_INVALID_TRANSACTION_STATE;
    }
    return rc != 0 ? rc
                   : flotilla_partition_force_abort(s->client, f->topic, partition, f->producer_id, epoch,
                                                    timeout_of(s), CLI_ERROR(*s));
}

/* Returns false after printing an error if a coordinator is going to end the producer's transaction. */
static bool check_no_coordinator(const struct cli_command *command, struct cli_session *s,
                                 int64_t producer_id)
{
    const struct flotilla_transactions *known = list_unfinished(command, s);
    const char *id = owner_of(known, producer_id);
    bool is_unknown = id == NULL;
    if (!is_unknown) {
        cli_error(
            command,
            "a coordinator still has the transaction of producer %" PRId64
            ", which could commit without this partition's records. Run `flotilla transaction abort %s` "
            "instead; if its outcome is already decided, the coordinator finishes it by itself",
            producer_id, id);
    }
    flotilla_result_free(known);
    return is_unknown;
}

static int force_abort(const struct cli_command *self, struct cli_session *s, const struct forced_abort *f)
{
    if (!check_no_coordinator(self, s, f->producer_id)) {
        cli_end(self, s, 0);
        return CLI_FAILED;
    }
    int status = cli_end(self, s, force_in_partition(s, f));
    if (status >= 0) {
        return status;
    }
    if (s->target.json) {
        cli_print_json(json_pack("{s:s, s:I, s:I, s:b}", "topic", f->topic, "partition",
                                 (json_int_t)f->partition, "producer_id", (json_int_t)f->producer_id,
                                 "aborted", true));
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
    if (status < 0) {
        status = check_abort(self, s.rest_count == 1, &f) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status >= 0) {
        return status;
    }
    return s.rest_count == 1 ? abort_id(self, &s) : force_abort(self, &s, &f);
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
