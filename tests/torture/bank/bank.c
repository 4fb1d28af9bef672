/* Runs the bank's clients, and rereads its topics at the end through libflotilla. */
#include "tests/torture/bank/bank.h"

#include "tests/cluster/support/users.h"
#include "tests/torture/torture.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    TIMEOUT_MS = 3 * PAUSE_LIMIT_MS,
    POLL_MS = 20,
    SPARE_MINUTES = 10 /* The last round of faults ends after the planned time. */
};

static uint64_t deadline_ns(void)
{
    return cli_now_ns() + (uint64_t)TIMEOUT_MS * 1000000;
}

/* ---- starting ---- */

static void create_topic(struct bank *bank, const char *name, const char *const *config, size_t config_count)
{
    char error[512];
    if (flotilla_topic_create(bank->scenario->client,
                              &FLOTILLA_TOPIC(.name = name, .partitions = BANK_PARTITIONS, .replicas = NODES,
                                              .settings = config, .setting_count = config_count),
                              TIMEOUT_MS, error, sizeof(error)) != 0) {
        fail_msg("cannot create %s: %s", name, error);
    }
}

static void create_topics_and_user(struct bank *bank)
{
    static const char *const ledger[] = {"segment.bytes", "65536"};
    static const char *const balances[] = {"segment.bytes",         "65536", "cleanup.policy",      "compact",
                                           "max.compaction.lag.ms", "2000",  "delete.retention.ms", "10000"};
    static const char *const group = BANK_NAME;
    struct scenario *s = bank->scenario;
    create_topic(bank, BANK_LEDGER, ledger, COUNT_OF(ledger) / 2);
    create_topic(bank, BANK_BALANCES, balances, COUNT_OF(balances) / 2);
    if (s->cluster.secure &&
        !(user_create(&s->cluster, s->client, BANK_NAME, BANK_NAME, &group, 1, &bank->workload.user) &&
          user_allow(&s->cluster, s->client, BANK_NAME, ACL_WRITE, ACL_TRANSACTIONAL_ID, BANK_NAME))) {
        fail_msg("%s", s->cluster.error);
    }
}

static void *auditor_main(void *argument)
{
    struct auditor *a = argument;
    FILE *output = fdopen(a->driver.socket, "r");
    char line[sizeof(a->worker.error)] = "";
    if (output == NULL) {
        abort();
    }
    while (fgets(line, sizeof(line), output) != NULL && strncmp(line, "error", strlen("error")) != 0) {
        bank_view_read(&a->view, line, strcspn(line, "\n"));
        a->worker.progress++;
    }
    snprintf(a->worker.error, sizeof(a->worker.error), "%s", feof(output) ? "the driver exited" : line);
    a->worker.has_failed = !a->worker.is_stopping;
    fclose(output);
    return NULL;
}

/* `main` receives the worker, which must be the first member of its struct. */
static void start_worker(struct bank *bank, unsigned index, struct bank_worker *worker, const char *role,
                         void *(*main)(void *))
{
    bank->workers[index] = worker;
    worker->workload = &bank->workload;
    worker->seed = scenario_random(bank->scenario, UINT32_MAX);
    snprintf(worker->name, sizeof(worker->name), BANK_NAME "-%s-%u", role, index);
    assert_int_equal(pthread_create(&worker->thread, NULL, main, worker), 0);
}

void bank_start(struct bank *bank, struct scenario *scenario, unsigned minutes, bool disturbs_tellers)
{
    struct bank_workload *w = &bank->workload;
    const char *const auditor[] = {w->program, "auditor", NULL};
    *bank = (struct bank){.scenario = scenario,
                          .workload = {.scenario = scenario, .disturbs_tellers = disturbs_tellers}};
    local_program("torture_bank", w->program, sizeof(w->program));
    snprintf(w->log_path, sizeof(w->log_path), "%s/bank.log", scenario->cluster.directory);
    bank_verifier_init(&w->verifier, (uint64_t)(minutes + SPARE_MINUTES) * 60 * TELLERS * TELLER_RATE_MAX);
    bank_view_init(&bank->auditor.view, &w->verifier);
    create_topics_and_user(bank);
    assert_int_equal(driver_start(&bank->auditor.driver, auditor, &scenario->cluster, BANK_LEDGER, BANK_NAME,
                                  &w->user, w->log_path),
                     0);
    for (unsigned i = 0; i < TELLERS; i++) {
        start_worker(bank, i, &bank->tellers[i].worker, "teller", teller_main);
    }
    start_worker(bank, TELLERS, &bank->bookkeeper, "bookkeeper", bookkeeper_main);
    start_worker(bank, TELLERS + 1, &bank->auditor.worker, "auditor", auditor_main);
    bank_wait_progress(bank);
}

/* ---- progress ---- */

static void check_errors(const struct bank *bank)
{
    for (unsigned i = 0; i < COUNT_OF(bank->workers); i++) {
        if (bank->workers[i]->has_failed) {
            fail_msg("%s: %s; see %s", bank->workers[i]->name, bank->workers[i]->error,
                     bank->workload.log_path);
        }
    }
}

/* Returns false after a timeout. */
static bool wait_for(const struct bank *bank, const struct bank_worker *worker, uint64_t progress)
{
    for (uint64_t end_ns = deadline_ns(); worker->progress < progress && cli_now_ns() < end_ns;) {
        check_errors(bank);
        cli_sleep_ms(POLL_MS);
    }
    return worker->progress >= progress;
}

void bank_wait_progress(struct bank *bank)
{
    uint64_t before[COUNT_OF(bank->workers)];
    for (unsigned i = 0; i < COUNT_OF(bank->workers); i++) {
        before[i] = bank->workers[i]->progress;
    }
    for (unsigned i = 0; i < COUNT_OF(bank->workers); i++) {
        if (!wait_for(bank, bank->workers[i], before[i] + 1)) {
            fail_msg("%s: no progress for %d s", bank->workers[i]->name, TIMEOUT_MS / 1000);
        }
    }
}

/* ---- rereading the topics ---- */

typedef bool (*partition_test)(struct bank *bank, const char *topic, const struct flotilla_partition_info *p);

static bool is_stable(struct bank *bank, const char *topic, const struct flotilla_partition_info *p)
{
    int64_t stable_offset = -1;
    flotilla_offset_list(bank->scenario->client, topic, (int32_t)p->index, FLOTILLA_OFFSET_END, TIMEOUT_MS,
                         &stable_offset, NULL, 0);
    return p->end_offset >= 0 && stable_offset >= p->end_offset;
}

static bool is_compacted(struct bank *bank, const char *topic, const struct flotilla_partition_info *p)
{
    return is_stable(bank, topic, p) && p->cleaned_offset >= p->end_offset;
}

static void wait_for_partitions(struct bank *bank, const char *topic, partition_test test, const char *what)
{
    uint64_t end_ns = deadline_ns();
    for (size_t passed = 0; passed < BANK_PARTITIONS; cli_sleep_ms(POLL_MS)) {
        const struct flotilla_topic_info *info = NULL;
        if (cli_now_ns() > end_ns) {
            fail_msg("%s/%zu: %s did not reach the end within %d s", topic, passed, what, TIMEOUT_MS / 1000);
        }
        if (flotilla_topic_describe(bank->scenario->client, topic, TIMEOUT_MS, &info, NULL, 0) == 0) {
            while (passed < BANK_PARTITIONS && test(bank, topic, info->partitions[passed])) {
                passed++;
            }
            flotilla_result_free(info);
        }
    }
}

static void reread(struct bank *bank, const char *topic,
                   void (*visit)(void *data, const struct flotilla_record *record), void *data)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_consumer *consumer = NULL;
    assert_int_equal(flotilla_options_set(options, "report.end", "true", NULL, 0), 0);
    assert_int_equal(flotilla_consumer_create(&consumer, bank->scenario->client, options, NULL, 0), 0);
    flotilla_options_destroy(options);
    assert_int_equal(flotilla_consumer_subscribe(consumer, topic, FLOTILLA_PARTITION_ALL,
                                                 FLOTILLA_START_BEGINNING, 0, NULL, 0),
                     0);
    for (unsigned ended = 0; ended != (1u << BANK_PARTITIONS) - 1;) {
        struct flotilla_batch *batch;
        char error[512];
        if (flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, error, sizeof(error)) != 0) {
            fail_msg("cannot reread %s: %s", topic, error);
        }
        for (const struct flotilla_record *record; (record = flotilla_batch_next(batch)) != NULL;) {
            visit(data, record);
        }
        if (flotilla_batch_kind(batch) == FLOTILLA_BATCH_END) {
            ended |= 1u << flotilla_batch_partition(batch);
        }
        flotilla_batch_release(batch);
    }
    flotilla_consumer_destroy(consumer);
}

static void visit_entry(void *view, const struct flotilla_record *record)
{
    bank_view_read(view, record->value, record->value_size);
}

/* Returns 0 for a tombstone's value. */
static int64_t parse_number(const void *text, size_t size)
{
    char copy[32];
    snprintf(copy, sizeof(copy), "%.*s", (int)size, text != NULL ? (const char *)text : "");
    return strtoll(copy, NULL, 10);
}

static void visit_balance(void *table, const struct flotilla_record *record)
{
    int64_t account = parse_number(record->key, record->key_size);
    assert_in_range(account, 0, BANK_ACCOUNTS - 1);
    ((int64_t *)table)[account] = parse_number(record->value, record->value_size);
}

/* ---- verification ---- */

static void print_tellers(const struct bank *bank)
{
    static const char *const names[TELLER_PLANS] = {[TELLER_COMMIT] = "commit",
                                                    [TELLER_ABORT] = "deliberate abort",
                                                    [TELLER_KILL_OPEN] = "producer killed in a transaction",
                                                    [TELLER_KILL_COMMITTING] = "producer killed in a commit",
                                                    [TELLER_FREEZE] = "producer frozen past its timeout",
                                                    [TELLER_ZOMBIE] = "zombie producer"};
    for (unsigned plan = 0; plan < TELLER_PLANS; plan++) {
        uint64_t count = 0;
        for (unsigned i = 0; i < TELLERS; i++) {
            count += bank->tellers[i].played[plan];
        }
        print_message("%6" PRIu64 " x %s\n", count, names[plan]);
    }
}

/* Adds the view's row, and returns true if it shows no violation. */
static bool check_view(struct cli_table *rows, const char *reader, const struct bank_view *view,
                       const int64_t *table)
{
    struct bank_verdict v = bank_view_check(view, table);
    const uint64_t counts[] = {v.acknowledged, v.visible, v.lost,    v.torn,       v.aborted,
                               v.duplicated,   v.early,   v.altered, v.wrong_sums, v.wrong_balances};
    cli_table_cell(rows, "%s", reader);
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        cli_table_cell(rows, "%" PRIu64, counts[i]);
    }
    if (v.first_violated != UINT64_MAX) {
        printf("%s: the first violation concerns transfer %" PRIu64 "\n", reader, v.first_violated);
    }
    return bank_verdict_is_clean(&v);
}

static bool check_views(const struct bank *bank, const struct bank_view *final, const int64_t *table)
{
    static const char *const headings[] = {"BANK READER", "ACKED",      "VISIBLE",       "LOST",
                                           "TORN",        "ABORTED",    "DUPLICATED",    "EARLY",
                                           "ALTERED",     "WRONG SUMS", "WRONG BALANCES"};
    static const bool right[] = {false, true, true, true, true, true, true, true, true, true, true};
    struct cli_table *rows = cli_table_create(headings, right, COUNT_OF(headings));
    bool ok = check_view(rows, "librdkafka, live", &bank->auditor.view, table);
    ok &= check_view(rows, "libflotilla, at the end", final, table);
    cli_table_print(rows, stdout);
    cli_table_destroy(rows);
    fflush(stdout);
    return ok;
}

static void join(struct bank_worker *worker)
{
    struct timespec deadline = {.tv_sec = time(NULL) + TIMEOUT_MS / 1000};
    worker->is_stopping = true;
    if (pthread_timedjoin_np(worker->thread, NULL, &deadline) != 0) {
        fail_msg("%s: a call did not return within %d s", worker->name, TIMEOUT_MS / 1000);
    }
}

/* If a wait times out, the verification reports the missing entries. */
static void stop_readers(struct bank *bank, uint64_t entries)
{
    wait_for(bank, &bank->bookkeeper, entries);
    wait_for(bank, &bank->auditor.worker, entries);
    join(&bank->bookkeeper);
    bank->auditor.worker.is_stopping = true;
    driver_kill(&bank->auditor.driver);
    join(&bank->auditor.worker);
    check_errors(bank);
}

void bank_verify(struct bank *bank)
{
    struct bank_view final;
    int64_t table[BANK_ACCOUNTS] = {0};
    bank_wait_progress(bank);
    for (unsigned i = 0; i < TELLERS; i++) {
        join(&bank->tellers[i].worker);
    }
    print_tellers(bank);
    wait_for_partitions(bank, BANK_LEDGER, is_stable, "the last stable offset");
    bank_view_init(&final, &bank->workload.verifier);
    reread(bank, BANK_LEDGER, visit_entry, &final);
    stop_readers(bank, final.entries);
    wait_for_partitions(bank, BANK_BALANCES, is_compacted, "compaction");
    reread(bank, BANK_BALANCES, visit_balance, table);
    if (!check_views(bank, &final, table) || bank->bookkeeper.progress != final.entries) {
        fail_msg("a guarantee of transactions was violated (%" PRIu64 " of %" PRIu64
                 " entries were booked); the logs are in %s",
                 (uint64_t)bank->bookkeeper.progress, (uint64_t) final.entries,
                 bank->scenario->cluster.directory);
    }
    bank_view_close(&final);
    bank_view_close(&bank->auditor.view);
    bank_verifier_close(&bank->workload.verifier);
    unlink(bank->workload.log_path);
}
