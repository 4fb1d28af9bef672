/* The command `flotilla consume`, which prints records as lines of text or JSON. */
#include "client/cli/schemas/decoding.h"
#include "client/cli/schemas/filtering.h"
#include "client/cli/topics/assignment.h"
#include "client/cli/topics/last_records.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/format.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/paced_output.h"
#include "client/cli/util/position.h"
#include "client/cli/util/record_json.h"
#include "client/cli/util/waits.h"
#include "node/selector/selector.h"
#include "node/selector/text_pattern.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    ERROR_SIZE = 512,
    LAST_MAX = 1000000,
    POLL_MS = 100,
    STALL_MS = 500,
    COMMIT_EVERY_NS = 1000000000,
    COMMIT_TIMEOUT_MS = 5000,
    PROBE_TIMEOUT_MS = 2000
};

struct consume {
    const struct cli_command *command;
    struct cli_target *target;
    struct flotilla_client *client;
    char **topics;
    size_t topic_count;
    const char *pattern; /* Topic pattern to subscribe to, or NULL. */
    const char *format;
    const char *isolation;
    const char *null_text;     /* Printed in place of a null value, or NULL. */
    const char *group;         /* Consumer group, or NULL. */
    struct selector *selector; /* The compiled --filter, or NULL. */
    const char *search;        /* The value of --search, or NULL. */
    struct filtering filtering;
    struct text_pattern text;
    struct decoding search_decoding;
    int64_t partition;
    int64_t count; /* Number of records to print, or 0 for no limit. */
    int64_t last;  /* The value of --last, or 0. */
    bool exit_at_end;
    const char *group_from;   /* The value of --from if the consumer joins a group, or NULL. */
    bool group_begins_at_end; /* Whether a partition without a committed offset starts at the end. */
    enum flotilla_start start;
    int64_t start_value;
    int64_t printed;
    uint64_t committed_ns;
    atomic_bool is_committing; /* An asynchronous commit is pending. */
    bool joins;                /* Whether the consumer joins the group as a member. */
    bool is_leaving;
    struct paced_output output; /* Without a group, only its `error` is used. */
    struct assignment assignment;
    struct decoding_options decoding_options;
    struct decoding decoding;
};

/* Sets the start position from --from. The default is the committed offset with a group, the beginning with
 * --exit-at-end, and the end otherwise. Returns false after printing an error. */
static bool parse_from(struct consume *c, const char *from)
{
    if (from == NULL) {
        c->start = c->group != NULL ? FLOTILLA_START_COMMITTED
                   : c->exit_at_end ? FLOTILLA_START_BEGINNING
                                    : FLOTILLA_START_END;
        return true;
    }
    if (!position_parse(c->command, "--from", from, &c->start, &c->start_value)) {
        return false;
    }
    if (!c->joins) {
        return true;
    }
    if (c->start != FLOTILLA_START_BEGINNING && c->start != FLOTILLA_START_END) {
        cli_error(c->command,
                  "a group resumes from its committed offsets, so --from accepts only beginning or end; use "
                  "`flotilla group reset %s` to move the offsets",
                  c->group);
        return false;
    }
    c->group_from = from;
    c->group_begins_at_end = c->start == FLOTILLA_START_END;
    c->start = FLOTILLA_START_COMMITTED;
    return true;
}

static int find_partitions(struct consume *c, const char *topic)
{
    size_t count = 0;
    int status = c->exit_at_end || c->last > 0
                     ? cli_find_topic(c->command, c->target, c->client, topic, c->partition, &count)
                     : cli_await_topic(c->command, c->target, c->client, topic, c->partition, &count);
    for (size_t i = 0; status == CLI_OK && !c->joins && i < count; i++) {
        if (c->partition < 0 || c->partition == (int64_t)i) {
            assignment_add(&c->assignment, topic, (int32_t)i);
        }
    }
    return status;
}

static bool reached_count(const struct consume *c)
{
    return (c->count > 0 && c->printed >= c->count) || c->filtering.failure.code != 0;
}

/* The search always decodes, whatever is printed. */
static bool is_in_decoded(struct consume *c, const struct flotilla_record *stored)
{
    struct flotilla_record r = decoding_record(&c->search_decoding, stored);
    return (r.key != stored->key && text_pattern_is_in(&c->text, r.key, r.key_size)) ||
           (r.value != stored->value && text_pattern_is_in(&c->text, r.value, r.value_size));
}

/* Evaluates --search and --filter. */
static bool is_selected(void *data, const struct flotilla_record *stored)
{
    struct consume *c = data;
    if (c->selector == NULL && c->search == NULL) {
        return true;
    }
    struct record_header *headers = memory_zalloc((stored->header_count + 1) * sizeof(*headers));
    for (size_t i = 0; i < stored->header_count; i++) {
        const struct flotilla_header *h = &stored->headers[i];
        headers[i] = (struct record_header){h->key, h->key_size, h->value, h->value_size};
    }
    struct flotilla_record r = *stored;
    struct record record = {r.offset,     r.timestamp_ms, r.key,          r.key_size, r.value,
                            r.value_size, headers,        r.header_count, 0};
    bool matches =
        c->search == NULL || text_pattern_is_in_record(&c->text, &record) || is_in_decoded(c, stored);
    if (matches && c->selector != NULL) {
        matches = filtering_matches(&c->filtering, c->selector, r.topic, r.partition, &record);
    }
    free(headers);
    return matches;
}

static void print_record(void *data, FILE *out, const struct flotilla_record *record)
{
    struct consume *c = data;
    struct flotilla_record shown = decoding_record(&c->decoding, record);
    if (c->target->json) {
        record_json_write(out, &shown);
        return;
    }
    if (shown.value == NULL && c->null_text != NULL) {
        shown.value = c->null_text;
        shown.value_size = strlen(c->null_text);
    }
    format_record(out, c->format, &shown);
}

static bool flush_output(struct consume *c)
{
    if (c->output.error == 0 && (fflush(stdout) != 0 || ferror(stdout))) {
        c->output.error = errno != 0 ? errno : EIO;
    }
    return c->output.error == 0;
}

static void on_committed(void *data, int status, const char *message)
{
    struct consume *c = data;
    (void)status, (void)message;
    atomic_store(&c->is_committing, false);
}

/* Commits the records that stdout has taken, where the library's offsets cannot serve: they include a pending
 * round, and lack a record that was put back. Returns 0 or the first error. */
static int commit_taken(struct consume *c, struct flotilla_consumer *consumer, struct error *error)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < c->assignment.count; i++) {
        const struct assigned_partition *p = &c->assignment.list[i];
        const int64_t end = p->round < c->output.taken ? p->printed_end : p->earlier_end;
        if (end > 0 && (c->output.pending > 0 || p->is_put_back) &&
            end > flotilla_consumer_committed(consumer, p->topic, p->partition)) {
            rc = flotilla_consumer_commit_offset(
                consumer,
                &FLOTILLA_INIT(flotilla_commit, .topic = p->topic, .partition = p->partition, .offset = end),
                COMMIT_TIMEOUT_MS, LIBRARY_ERROR(error));
        }
    }
    return rc;
}

/* Gives the reader a moment for the pending round, and commits what it has taken. */
static int commit_now(struct consume *c, struct flotilla_consumer *consumer, struct error *error)
{
    const int rc = paced_output_deliver(&c->output, STALL_MS)
                       ? flotilla_consumer_commit(consumer, COMMIT_TIMEOUT_MS, LIBRARY_ERROR(error))
                       : 0;
    return rc != 0 ? rc : commit_taken(c, consumer, error);
}

/* Commits at most once per second. Only records that stdout has taken are committed, so the others are read
 * again. */
static void commit_periodically(struct consume *c, struct flotilla_consumer *consumer)
{
    if (c->group == NULL || cli_now_ns() - c->committed_ns < COMMIT_EVERY_NS ||
        atomic_load(&c->is_committing)) {
        return;
    }
    if (paced_output_deliver(&c->output, POLL_MS)) {
        atomic_store(&c->is_committing, true);
        if (flotilla_consumer_commit_async(consumer, on_committed, c, NULL, 0) != 0) {
            atomic_store(&c->is_committing, false);
        }
    } else {
        commit_taken(c, consumer, &(struct error){0});
    }
    c->committed_ns = cli_now_ns();
}

/* Waits until stdout has taken the round, and commits meanwhile. Returns false if the current record must
 * stay unread. */
static bool await_round(struct consume *c, struct flotilla_consumer *consumer, struct flotilla_batch *batch)
{
    while (!paced_output_deliver(&c->output, POLL_MS)) {
        commit_periodically(c, consumer);
        flotilla_batch_put_back(batch);
        if (c->output.error != 0 || interrupt_count() > 0 || flotilla_batch_next(batch) == NULL) {
            return false;
        }
    }
    return true;
}

/* Prints a group's record if it is selected. Returns false if it must stay unread. */
static bool take_for_group(struct consume *c, struct flotilla_consumer *consumer,
                           struct flotilla_batch *batch, struct assigned_partition *p,
                           const struct flotilla_record *record)
{
    commit_periodically(c, consumer);
    if (c->output.is_writing && !await_round(c, consumer, batch)) {
        return false;
    }
    const bool is_printed = p->is_put_back && p->printed_end == record->offset + 1;
    p->is_put_back = false;
    if (is_printed || !is_selected(c, record)) {
        return c->filtering.failure.code == 0;
    }
    if (p->round < c->output.taken) {
        p->earlier_end = p->printed_end;
    }
    p->round = c->output.taken;
    p->printed_end = record->offset + 1;
    print_record(c, paced_output_add(&c->output), record);
    c->printed++;
    /* A pending commit may include this record as soon as the next one is requested. */
    if (paced_output_is_full(&c->output) || atomic_load(&c->is_committing)) {
        p->is_put_back = !await_round(c, consumer, batch);
    }
    return !p->is_put_back;
}

static bool take_alone(struct consume *c, const struct flotilla_record *record)
{
    if (is_selected(c, record)) {
        print_record(c, stdout, record);
        c->printed++;
    }
    return !ferror(stdout) && c->filtering.failure.code == 0;
}

/* A member ends a batch's turn with each commit, so that a slow reader of stdout does not keep the other
 * partitions waiting for minutes. The unread records arrive again. */
static void print_batch(struct consume *c, struct flotilla_consumer *consumer, struct flotilla_batch *batch)
{
    const struct flotilla_record *record;
    const uint64_t turn_ns = c->committed_ns;
    const char *topic = flotilla_batch_topic(batch);
    struct assigned_partition *p = assignment_find(&c->assignment, topic, flotilla_batch_partition(batch));
    errno = 0;
    while (!reached_count(c) && interrupt_count() == 0 && c->committed_ns == turn_ns &&
           (record = flotilla_batch_next(batch)) != NULL) {
        if (c->group != NULL ? !take_for_group(c, consumer, batch, p, record) : !take_alone(c, record)) {
            flotilla_batch_put_back(batch);
            break;
        }
    }
    flush_output(c);
}

/* Prints the valid range and returns true if the requested offset is out of range in this partition. */
static bool explain_range(const struct consume *c, struct flotilla_consumer *consumer, const char *topic,
                          int32_t partition)
{
    int timeout_ms = (int)c->target->timeout_ms;
    int64_t first = 0, end = 0;
    if (flotilla_consumer_partition_error(consumer, topic, partition, NULL, 0) == 0 ||
        flotilla_offset_list(c->client, topic, partition, FLOTILLA_OFFSET_BEGINNING, timeout_ms, &first, NULL,
                             0) != 0 ||
        flotilla_offset_list(c->client, topic, partition, FLOTILLA_OFFSET_END, timeout_ms, &end, NULL, 0) !=
            0) {
        return false;
    }
    cli_error(c->command,
              "%s/%" PRId32 ": offset %" PRId64 " is out of range: the partition has offsets %" PRId64
              " up to, not including, %" PRId64,
              topic, partition, c->start_value, first, end);
    return true;
}

/* Prints the error of a poll. Returns the exit status. */
static int poll_failed(const struct consume *c, struct flotilla_consumer *consumer, int status,
                       const char *error)
{
    bool is_bad_start = status == FLOTILLA_ERR_OFFSET_OUT_OF_RANGE && c->start == FLOTILLA_START_OFFSET;
    for (size_t i = 0; is_bad_start && i < c->assignment.count; i++) {
        if (explain_range(c, consumer, c->assignment.list[i].topic, c->assignment.list[i].partition)) {
            return CLI_FAILED;
        }
    }
    return cli_failed(c->command, c->target, status, error);
}

/* Returns the exit status for a failed write. A closed pipe is the normal end of `consume | head`. */
static int output_failed(const struct consume *c)
{
    if (c->output.error == EPIPE) {
        return CLI_OK;
    }
    cli_error(c->command, "cannot write to standard output: %s", strerror(c->output.error));
    return CLI_FAILED;
}

static int final_commit(struct consume *c, struct flotilla_consumer *consumer, int status)
{
    struct error error = {0};
    if (c->group == NULL) {
        return status;
    }
    int rc = commit_now(c, consumer, &error);
    if (rc != 0) {
        cli_error(c->command,
                  "cannot commit the offsets of group %s, so it will read the last records again: %s",
                  c->group, error.message[0] != 0 ? error.message : flotilla_error_text(rc));
        return status == CLI_OK ? CLI_FAILED : status;
    }
    return status;
}

/* Returns true if --exit-at-end is set and every assigned partition has been read to its end. A group member
 * also waits until the assignment is stable. */
static bool all_read(struct consume *c, struct flotilla_consumer *consumer)
{
    const struct flotilla_membership *membership = NULL;
    if (!c->exit_at_end || assignment_first_unfinished(&c->assignment) != NULL) {
        return false;
    }
    if (!c->joins) {
        return true;
    }
    bool is_stable = flotilla_consumer_membership(consumer, &membership, NULL, 0) == 0 &&
                     membership->is_stable && membership->partition_count == c->assignment.count;
    flotilla_result_free(membership);
    return is_stable;
}

static bool waits_for_group(const struct consume *c, struct flotilla_consumer *consumer)
{
    const struct flotilla_membership *membership = NULL;
    bool waits = c->joins && flotilla_consumer_membership(consumer, &membership, NULL, 0) == 0 &&
                 membership->epoch == 0;
    flotilla_result_free(membership);
    return waits;
}

/* Returns true if the partition is being read and its leader responds. Its records are then only delayed, for
 * example by a fetch quota, which does not apply to this request. */
static bool is_only_delayed(const struct consume *c, struct flotilla_consumer *consumer,
                            const struct assigned_partition *p)
{
    int64_t end;
    return flotilla_consumer_position(consumer, p->topic, p->partition) >= 0 &&
           flotilla_offset_list(c->client, p->topic, p->partition, FLOTILLA_OFFSET_END, PROBE_TIMEOUT_MS,
                                &end, NULL, 0) == 0;
}

/* With --exit-at-end, fails if nothing arrives within --timeout and the leader does not respond either.
 * Otherwise a script would wait forever for a partition without a leader or a group without a coordinator.
 * A response from the leader advances `active_ns`. Returns CLI_OK or an exit status. */
static int check_idle_timeout(const struct consume *c, struct flotilla_consumer *consumer,
                              uint64_t *active_ns)
{
    const struct assigned_partition *assigned_partition = assignment_first_unfinished(&c->assignment);
    uint64_t idle_ms = (cli_now_ns() - *active_ns) / 1000000;
    if (!c->exit_at_end || idle_ms < (uint64_t)c->target->timeout_ms) {
        return CLI_OK;
    }
    if (assigned_partition != NULL && is_only_delayed(c, consumer, assigned_partition)) {
        *active_ns = cli_now_ns();
        return CLI_OK;
    }
    if (assigned_partition != NULL) {
        cli_error(c->command,
                  "%s/%" PRId32 " was not read to its end: no records arrived for %" PRIu64
                  " ms (--timeout). `flotilla topic describe %s` shows whether it has a leader",
                  assigned_partition->topic, assigned_partition->partition, idle_ms,
                  assigned_partition->topic);
        return CLI_UNREACHABLE;
    }
    if (waits_for_group(c, consumer)) {
        cli_error(c->command,
                  "could not join group %s within %" PRIu64
                  " ms (--timeout). `flotilla group describe %s` shows its state",
                  c->group, idle_ms, c->group);
        return CLI_UNREACHABLE;
    }
    return CLI_OK;
}

/* Returns CLI_INTERRUPTED if a signal ended a finite read early, so a script does not mistake a truncated
 * backup for a complete one. Otherwise returns `status`. */
static int check_interrupted(const struct consume *c, int status)
{
    bool has_end = c->exit_at_end || c->count > 0;
    if (status != CLI_OK || interrupt_count() == 0 || !has_end) {
        return status;
    }
    cli_error(c->command, "interrupted after %" PRId64 " records", c->printed);
    return CLI_INTERRUPTED;
}

static int read_all(struct consume *c, struct flotilla_consumer *consumer)
{
    bool is_done = false;
    int status = CLI_OK;
    uint64_t active_ns = cli_now_ns();
    c->committed_ns = active_ns;
    while (status == CLI_OK && interrupt_count() == 0 && c->output.error == 0) {
        struct flotilla_batch *batch;
        char error[ERROR_SIZE];
        if ((is_done =
                 (reached_count(c) || all_read(c, consumer)) && paced_output_deliver(&c->output, POLL_MS))) {
            break;
        }
        /* A poll would rejoin the group, and take partitions from members that can print them. */
        if (c->joins && c->output.is_writing && !paced_output_deliver(&c->output, POLL_MS) &&
            waits_for_group(c, consumer)) {
            active_ns = cli_now_ns();
            continue;
        }
        int polled = flotilla_consumer_poll(consumer, c->output.pending > 0 ? 0 : POLL_MS, &batch, error,
                                            sizeof(error));
        if (batch != NULL) {
            print_batch(c, consumer, batch);
            assignment_set_at_end(&c->assignment, flotilla_batch_topic(batch),
                                  flotilla_batch_partition(batch),
                                  flotilla_batch_kind(batch) == FLOTILLA_BATCH_END);
            flotilla_batch_release(batch);
            active_ns = cli_now_ns();
        } else if (polled != FLOTILLA_ERR_TIMED_OUT) {
            status = poll_failed(c, consumer, polled, error);
        } else if (c->output.pending > 0) {
            paced_output_deliver(&c->output, POLL_MS);
            active_ns = cli_now_ns();
        } else {
            paced_output_check_reader(&c->output);
            status = check_idle_timeout(c, consumer, &active_ns);
        }
        commit_periodically(c, consumer);
    }
    status = final_commit(c, consumer, status);
    if (c->output.error != 0 && status == CLI_OK) {
        return output_failed(c);
    }
    return is_done ? status : check_interrupted(c, status);
}

/* Commits before partitions are revoked, and updates the assignment. */
static void on_rebalance(void *data, struct flotilla_consumer *consumer, enum flotilla_rebalance event,
                         const struct flotilla_partition *const *partitions, size_t count)
{
    struct consume *c = data;
    if (event == FLOTILLA_REVOKED && !c->is_leaving) {
        commit_now(c, consumer, &(struct error){0});
    }
    for (size_t i = 0; i < count; i++) {
        if (event == FLOTILLA_ASSIGNED) {
            assignment_add(&c->assignment, partitions[i]->topic, partitions[i]->partition);
        } else {
            assignment_remove(&c->assignment, partitions[i]->topic, partitions[i]->partition);
        }
    }
    if (!c->is_leaving && cli_is_terminal(stderr)) {
        fprintf(stderr, "%s", cli_colour(stderr, CLI_DIM));
        assignment_print(&c->assignment, c->group, stderr);
        fprintf(stderr, "%s", cli_colour(stderr, CLI_PLAIN));
    }
}

static int subscribe(struct consume *c, struct flotilla_consumer *consumer, struct error *error)
{
    int rc = 0;
    if (c->joins) {
        struct flotilla_subscription subscription =
            FLOTILLA_SUBSCRIPTION(.topics = (const char *const *)c->topics, .topic_count = c->topic_count,
                                  .pattern = c->pattern, .rebalance_cb = on_rebalance, .data = c);
        return library_result(error, flotilla_consumer_join(consumer, &subscription, LIBRARY_ERROR(error)));
    }
    for (size_t i = 0; rc == 0 && i < c->topic_count; i++) {
        rc = library_result(error,
                            flotilla_consumer_subscribe(consumer, c->topics[i], (int32_t)c->partition,
                                                        c->start, c->start_value, LIBRARY_ERROR(error)));
    }
    return rc;
}

/* Returns true if the offset is for one of the topics that the command reads. */
static bool applies(const struct consume *c, const struct flotilla_group_offset *offset)
{
    bool is_read = c->pattern != NULL && fnmatch(c->pattern, offset->topic, 0) == 0;
    for (size_t i = 0; i < c->topic_count; i++) {
        is_read |= strcmp(c->topics[i], offset->topic) == 0;
    }
    return is_read && offset->offset >= 0;
}

/* Mentions that committed offsets take precedence over --from. The consumer reports any failure itself. */
static void mention_ignored_from(const struct consume *c)
{
    const struct flotilla_offsets *committed = NULL;
    size_t count = 0;
    if (c->group_from == NULL ||
        flotilla_group_offsets(c->client, c->group, NULL, COMMIT_TIMEOUT_MS, &committed, NULL, 0) != 0) {
        return;
    }
    for (size_t i = 0; i < committed->count; i++) {
        count += applies(c, committed->offsets[i]);
    }
    flotilla_result_free(committed);
    if (count > 0) {
        cli_error(
            c->command,
            "--from %s is ignored for %zu partition%s, where group %s resumes from its committed offsets; "
            "`flotilla group reset %s --to %s` moves them",
            c->group_from, count, count == 1 ? "" : "s", c->group, c->group, c->group_from);
    }
}

static int print_last(struct consume *c, const struct flotilla_options *options)
{
    struct error error = {0};
    const struct last_records_query query = {.client = c->client,
                                             .options = options,
                                             .topics = c->topics,
                                             .topic_count = c->topic_count,
                                             .partition = c->partition,
                                             .count = (size_t)c->last,
                                             .timeout_ms = (int)c->target->timeout_ms,
                                             .is_selected = is_selected,
                                             .print = print_record,
                                             .data = c};
    int rc = last_records_print(&query, &error);
    return rc == 0 ? CLI_OK : cli_failed(c->command, c->target, rc, error.message);
}

static int consume(struct consume *c, struct flotilla_options *options)
{
    struct error error = {0};
    struct flotilla_consumer *consumer = NULL;
    int status = CLI_OK;
    c->client = cli_connect(c->command, c->target, options);
    if (c->client == NULL) {
        return CLI_USAGE;
    }
    paced_output_open(&c->output);
    decoding_init(&c->decoding, c->decoding_options, c->target, c->client);
    filtering_init(&c->filtering, c->target, c->client);
    decoding_init(&c->search_decoding,
                  (struct decoding_options){.decodes = true, .is_raw = c->search == NULL}, c->target,
                  c->client);
    for (size_t i = 0; status == CLI_OK && i < c->topic_count; i++) {
        status = find_partitions(c, c->topics[i]);
    }
    if (status == CLI_OK && c->last > 0) {
        status = print_last(c, options);
    } else if (status == CLI_OK) {
        mention_ignored_from(c);
        interrupt_catch(c->group != NULL
                            ? "the output to be read, and for the coordinator to commit the offsets"
                            : "the output to be read",
                        INTERRUPT_RESTARTS_IO);
        int rc = flotilla_consumer_create(&consumer, c->client, options, LIBRARY_ERROR(&error));
        if (rc == 0) {
            rc = subscribe(c, consumer, &error);
        }
        if (rc == 0 && c->start == FLOTILLA_START_END) {
            cli_hint("waiting for new records; use --from beginning to read existing ones");
        }
        status = rc == 0 ? read_all(c, consumer) : cli_failed(c->command, c->target, rc, error.message);
        c->is_leaving = true;
        flotilla_consumer_destroy(consumer);
    }
    if (status == CLI_OK && c->filtering.failure.code != 0) {
        status = cli_failed(c->command, c->target, c->filtering.failure.code, c->filtering.failure.message);
    }
    filtering_close(&c->filtering);
    decoding_close(&c->decoding);
    decoding_close(&c->search_decoding);
    assignment_close(&c->assignment);
    paced_output_close(&c->output);
    flotilla_client_destroy(c->client);
    return status;
}

/* Moves a topic name that contains * or ? from the topic list to `pattern`. At most one pattern is allowed,
 * and only when the consumer joins a group. Returns false after printing an error. */
static bool extract_pattern(struct consume *c)
{
    size_t kept = 0;
    for (size_t i = 0; i < c->topic_count; i++) {
        char *name = c->topics[i];
        if (strpbrk(name, "*?") == NULL) {
            c->topics[kept++] = name;
        } else if (!c->joins || c->pattern != NULL) {
            cli_error(
                c->command,
                "a topic pattern requires --group without --partition, and only one pattern is allowed");
            return false;
        } else {
            c->pattern = name;
        }
    }
    c->topic_count = kept;
    return true;
}

static bool set_settings(const struct cli_command *command, struct flotilla_options *library,
                         const struct cli_list *settings)
{
    for (size_t i = 0; i < settings->count; i++) {
        char name[64];
        const char *equals = strchr(settings->items[i], '=');
        if (equals == NULL) {
            cli_error(command, "--property takes NAME=VALUE, not \"%s\"", settings->items[i]);
            return false;
        }
        snprintf(name, sizeof(name), "%.*s", (int)(equals - settings->items[i]), settings->items[i]);
        if (strcmp(name, "group") == 0) {
            cli_error(command, "use --group NAME instead of --property to join a group");
            return false;
        }
        if (!cli_set(command, library, name, equals + 1)) {
            return false;
        }
    }
    return true;
}

static bool set_options(const struct consume *c, struct flotilla_options *library)
{
    /* An explicit offset that is out of range is an error and must not be reset silently. */
    const char *reset = c->start == FLOTILLA_START_OFFSET ? "error"
                        : c->group_begins_at_end          ? "latest"
                                                          : "earliest";
    return cli_set(c->command, library, "isolation", c->isolation) &&
           cli_set(c->command, library, "report.end", c->exit_at_end || c->last > 0 ? "true" : "false") &&
           cli_set(c->command, library, "offset.reset", reset) &&
           cli_set(c->command, library, "commit.interval.ms", "0") &&
           (c->group == NULL || cli_set(c->command, library, "group", c->group));
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_target target = CLI_TARGET_DEFAULT;
    struct consume c = {.command = self,
                        .target = &target,
                        .format = "%s\\n",
                        .isolation = "read-committed",
                        .partition = FLOTILLA_PARTITION_ALL};
    const char *from = NULL, *filter = NULL;
    struct cli_list settings = {NULL, 0};
    struct cli_option options[] = {
        {"from", 'o', CLI_TEXT, &from, "WHERE",
         "beginning, end, OFFSET, UTC TIME, or -5m; default: end, or beginning with -e; a group resumes, and "
         "a new one starts at the beginning (default) or end",
         0, 0},
        {"group", 'g', CLI_TEXT, &c.group, "NAME", "join this consumer group and commit offsets", 0, 0},
        {"partition", 'p', CLI_NUMBER, &c.partition, "N", "read only this partition", 0, INT32_MAX},
        {"search", 0, CLI_CONDITION, &c.search, "TEXT",
         "select by text in key, value or headers, in any case", 0, 0},
        {"filter", 0, CLI_CONDITION, &filter, "SELECTOR", "select by key, header or JSON field", 0, 0},
        {"count", 'n', CLI_NUMBER, &c.count, "N", "exit after printing N records", 1, INT64_MAX},
        {"last", 0, CLI_NUMBER, &c.last, "N", "print the newest N records of all partitions, and exit", 1,
         LAST_MAX},
        {"exit-at-end", 'e', CLI_FLAG, &c.exit_at_end, NULL,
         "exit at the end of all partitions; fail if a leader is unreachable after --timeout without records",
         0, 0},
        {"format", 'f', CLI_TEXT, &c.format, "TEMPLATE",
         "%s value %k key %o offset %p partition %t topic %T time %h headers", 0, 0},
        {"null", 0, CLI_TEXT, &c.null_text, "TEXT",
         "print this for a null value (a tombstone) instead of nothing", 0, 0},
        DECODING_OPTIONS(c.decoding_options),
        {"isolation", 0, CLI_TEXT, &c.isolation, "LEVEL",
         "read-committed, or read-uncommitted to include aborted and open transactions", 0, 0},
        {"property", 'X', CLI_LIST, &settings, "NAME=VALUE",
         "set a client library option, such as group.instance.id=till-7; repeatable", 0, 0},
        CLI_TARGET_OPTIONS(target),
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, INT32_MAX);
    if (status != CLI_OK) {
        return status;
    }

    struct error invalid;
    if (format_check(c.format, &invalid) != 0) {
        cli_error(self, "--format: %s", invalid.message);
        cli_list_free(&settings);
        return CLI_USAGE;
    }
    if (c.last > 0 && (from != NULL || c.group != NULL || c.count > 0)) {
        cli_error(self, "--last selects the records itself: omit --from, --group and --count");
        cli_list_free(&settings);
        return CLI_USAGE;
    }
    c.topics = rest;
    c.topic_count = (size_t)count;
    c.joins = c.group != NULL && c.partition < 0;
    if (!parse_from(&c, from) || !extract_pattern(&c)) {
        cli_list_free(&settings);
        return CLI_USAGE;
    }
    if (c.search != NULL && !text_pattern_init(&c.text, c.search)) {
        cli_error(self, "--search takes at most %d bytes", TEXT_PATTERN_MAX);
        cli_list_free(&settings);
        return CLI_USAGE;
    }
    struct error error;
    if (filter != NULL && (selector_check(filter, "; to find plain text, use --search", &error) != 0 ||
                           selector_compile(filter, &c.selector, &error) != 0)) {
        cli_error(self, "--filter: %s", error_describe(&error));
        cli_list_free(&settings);
        return CLI_USAGE;
    }
    struct flotilla_options *library = flotilla_options_create();
    status =
        set_options(&c, library) && set_settings(self, library, &settings) ? consume(&c, library) : CLI_USAGE;
    flotilla_options_destroy(library);
    selector_destroy(c.selector);
    cli_list_free(&settings);
    return status;
}

const struct cli_command consume_commands[] = {
    {
        .name = "consume",
        .arguments = "TOPIC...",
        .summary = "Read records from topics and print them",
        .notes = "With --group, a record that goes into a pipe is committed once the reader has\n"
                 "taken it. A pipe cannot promise that it was processed or passed on.",
        .common = "from group exit-at-end last count search format json",
        .examples = "  flotilla consume order.created --from beginning --exit-at-end\n"
                    "  flotilla consume order.created --group email      # run it in several terminals to "
                    "share the partitions\n"
                    "  flotilla consume order.created --last 10\n"
                    "  flotilla consume order.created -e --filter \"region = 'eu' AND body.total > 100\"\n"
                    "  flotilla consume orders --search lamp             # a live tail with a search\n"
                    "  flotilla consume orders -e --search lamp --json > lamps.jsonl\n"
                    "  flotilla consume orders --decode | jq .total      # Avro or Protobuf as JSON\n"
                    "  flotilla consume 'order.*' --group audit\n"
                    "  flotilla consume order.created --from 2026-03-01T10:00:00 --count 10 --format '%p/%o "
                    "%T %k=%s\\n'",
        .run = run,
    },
    {0},
};
