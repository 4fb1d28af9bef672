/* Tests the journal, and the logs that wait for it, on a full or failing disk. */
#include "node/storage/log/flusher.h"
#include "tests/unit/storage/helper_journal.h"
#include <stdio.h>

struct journal_outcome {
    int failures;
    int status;
};

static void on_journal_failed(void *data, int status)
{
    struct journal_outcome *o = data;

    o->failures++;
    o->status = status;
}

static void reopen_journal(struct fixture *f, struct journal_outcome *o)
{
    struct journal_options options = {
        .env = f->env, .path = f->journal_path, .failed = on_journal_failed, .data = o};
    struct error error;

    if (f->journal != NULL)
        fixture_close_journal(f);
    assert_int_equal(journal_open(&options, &f->journal, &error), 0);
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_journal_waits_for_space_on_full_disk)
{
    struct fixture *f = *state;
    struct journal_outcome o = {0};
    struct journal_group g;

    reopen_journal(f, &o);
    f->faults.write_error = ERR_NO_SPACE;
    uint64_t first = journal_put_hard_state(f->journal, 1, 5, 2);
    for (int i = 0; i < 10; i++)
        helper_run_once(f->env);
    uint64_t second = journal_put_hard_state(f->journal, 2, 6, 3);
    for (int i = 0; i < 10; i++)
        helper_run_once(f->env);
    assert_true(journal_durable(f->journal) < first);
    assert_int_equal(o.failures, 0);
    f->faults.write_error = 0;
    fixture_sync_journal(f, second);
    reopen_journal(f, &o);
    journal_get(f->journal, 1, &g);
    assert_int_equal(g.term, 5);
    journal_get(f->journal, 2, &g);
    assert_int_equal(g.vote, 3);
}

/* A follower on a full disk needs a journal record before it may discard its log. */
TEST(test_journal_has_space_for_more_records_whenever_the_disk_fills)
{
    enum { RECORDS_PER_FLUSH = 1000, FLUSHES = 150 }; /* The file grows in several steps, and is compacted. */
    struct fixture *f = *state;
    uint64_t term = 0;

    for (unsigned flush = 0; flush < FLUSHES; flush++) {
        uint64_t sequence = 0;
        f->faults.allocate_error = flush % 2 == 1 ? ERR_NO_SPACE : 0;
        for (unsigned i = 0; i < RECORDS_PER_FLUSH; i++)
            sequence = journal_put_hard_state(f->journal, 1, ++term, 2);

        RUN_UNTIL(f->env, journal_durable(f->journal) >= sequence || journal_waits_for_space(f->journal));
        assert_false(journal_waits_for_space(f->journal));
    }
}

static const char *journal_path(const struct fixture *f, const char *suffix)
{
    static char path[HELPER_PATH_MAX + 16];

    snprintf(path, sizeof(path), "%s%s", f->journal_path, suffix);
    return path;
}

static uint64_t journal_term(const struct fixture *f, uint64_t raft_group_id)
{
    struct journal_group g;

    journal_get(f->journal, raft_group_id, &g);
    return g.term;
}

/* No put is durable until there is space for both copies. Meanwhile, partially written copies must not use up
 * disk space that the partitions need. */
TEST(test_journal_waits_for_disk_space_to_recreate_missing_copy)
{
    static const char *const copies[] = {"", ".copy"};
    struct fixture *f = *state;
    struct journal_outcome o = {0};

    for (unsigned copy = 0; copy < 2; copy++) {
        uint64_t sequence = journal_put_hard_state(f->journal, 1, 5 + copy, 2);
        fixture_sync_journal(f, sequence);
        fixture_close_journal(f);
        assert_int_equal(remove(journal_path(f, copies[copy])), 0);
        f->faults.only = ".new";
        f->faults.write_error = ERR_NO_SPACE;
        fixture_open_journal(f);
        assert_int_equal(journal_term(f, 1), 5 + copy);
        sequence = journal_put_hard_state(f->journal, 2, 6, 3);
        RUN_UNTIL(f->env, journal_waits_for_space(f->journal));
        assert_true(journal_durable(f->journal) < sequence);
        assert_false(helper_file_exists(journal_path(f, ".new")));
        assert_false(helper_file_exists(journal_path(f, ".copy.new")));
        f->faults.write_error = 0;
        fixture_sync_journal(f, sequence);
        fixture_close_journal(f);
        assert_int_equal(remove(journal_path(f, copies[!copy])), 0);
        reopen_journal(f, &o);
        assert_int_equal(journal_term(f, 1), 5 + copy);
        assert_int_equal(journal_term(f, 2), 6);
    }
    assert_int_equal(o.failures, 0);
}

static void on_waited(struct journal_wait *wait, int status)
{
    *(int *)wait->data = status;
}

TEST(test_journal_sync_failure_is_fatal)
{
    struct fixture *f = *state;
    struct journal_outcome o = {0};
    int waited[2] = {1, 1};
    struct journal_wait waits[2] = {{.data = &waited[0]}, {.data = &waited[1]}};

    reopen_journal(f, &o);
    f->faults.sync_error = ERR_IO;
    uint64_t sequence = journal_put_hard_state(f->journal, 1, 5, 2);
    journal_wait(f->journal, &waits[0], sequence, on_waited);
    RUN_UNTIL(f->env, o.failures > 0);
    assert_int_equal(o.status, ERR_IO);
    assert_int_equal(waited[0], ERR_IO);
    journal_wait(f->journal, &waits[1], sequence, on_waited);
    assert_int_equal(waited[1], ERR_IO);
    f->faults.sync_error = 0;
    journal_put_hard_state(f->journal, 1, 6, 2);
    for (int i = 0; i < 20; i++)
        helper_run_once(f->env);
    assert_true(journal_durable(f->journal) < sequence);
    assert_int_equal(o.failures, 1);
}

/* A put is not durable while only one of the copies has it. */
TEST(test_journal_sync_failure_of_one_copy_is_fatal)
{
    static const char *const copies[] = {"/journal", "/journal.copy"};
    struct fixture *f = *state;

    for (unsigned copy = 0; copy < 2; copy++) {
        struct journal_outcome o = {0};
        int waited = 1;
        struct journal_wait wait = {.data = &waited};
        reopen_journal(f, &o);
        uint64_t term = journal_term(f, 1) + 1;
        uint64_t before = journal_put_hard_state(f->journal, 1, term, 2);
        fixture_sync_journal(f, before);
        f->faults.only = copies[copy];
        f->faults.sync_error = ERR_IO;
        uint64_t sequence = journal_put_hard_state(f->journal, 1, term + 1, 3);
        journal_wait(f->journal, &wait, sequence, on_waited);
        RUN_UNTIL(f->env, o.failures > 0);
        assert_int_equal(o.status, ERR_IO);
        assert_int_equal(waited, ERR_IO);
        assert_int_equal(journal_durable(f->journal), before);
        f->faults.sync_error = 0;
        reopen_journal(f, &o);
        assert_in_range(journal_term(f, 1), term, term + 1);
    }
}

/* If a sync reports ENOSPC (NFS, thin volumes), the kernel may have dropped the dirty pages. The journal must
 * write new files once there is space. */
TEST(test_journal_recovers_after_sync_fails_with_enospc)
{
    static const char *const copies[] = {"/journal", "/journal.copy", NULL};
    struct fixture *f = *state;
    struct journal_outcome o = {0};

    for (unsigned i = 0; i < 3; i++) {
        reopen_journal(f, &o);
        f->faults.only = copies[i];
        f->faults.sync_error = ERR_NO_SPACE;
        uint64_t first = journal_put_hard_state(f->journal, 1, 5 + i, 2);
        if (copies[i] == NULL)
            RUN_UNTIL(f->env, journal_waits_for_space(f->journal));
        if (copies[i] == NULL)
            assert_true(journal_durable(f->journal) < first);
        uint64_t second = journal_put_hard_state(f->journal, 2, 6 + i, 3);
        if (copies[i] == NULL)
            f->faults.sync_error = 0;
        RUN_UNTIL(f->env, journal_durable(f->journal) >= second || o.failures > 0);
        assert_int_equal(o.failures, 0);
        f->faults.sync_error = 0;
        reopen_journal(f, &o);
        assert_int_equal(journal_term(f, 1), 5 + i);
        assert_int_equal(journal_term(f, 2), 6 + i);
    }
}

/* A truncation waits for the journal. If the journal fails, the log fails too, but can still be closed. */
TEST(test_log_fails_if_journal_fails_during_truncation)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    fixture_reopen(f, true); /* Records a durable index. */
    f->faults.hold_syncs = true;
    f->faults.sync_error = ERR_IO;
    fixture_truncate(f, log_last_index(f->log) - 3);
    f->faults.hold_syncs = false;
    RUN_UNTIL(f->env, f->append_status == ERR_IO);
    assert_int_equal(f->failures, 1);
    fixture_close(f, true);
    f->faults.sync_error = 0;
}

/* A journal on a full disk must not block closing the log. */
TEST(test_log_can_close_while_journal_waits_for_disk_space)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    fixture_reopen(f, true);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_truncate(f, log_last_index(f->log) - 3);
    fixture_close(f, true);
    f->faults.write_error = 0;
    fixture_open(f);
}

static void hold_flush_slot(struct flusher_client *client)
{
    (void)client;
}

static void note_closed(void *data)
{
    *(bool *)data = true;
}

TEST(test_log_can_close_while_flusher_is_busy_and_disk_is_full)
{
    enum { OTHERS = 2 }; /* This many other logs occupy all the flush slots that new logs may use. */
    struct fixture *f = *state;
    struct flusher_client others[OTHERS];
    bool closed = false;

    fixture_open_with(f, 20);
    fixture_reopen(f, true);
    f->faults.write_error = ERR_NO_SPACE;
    for (unsigned i = 0; i < OTHERS; i++) {
        flusher_client_init(&others[i], hold_flush_slot);
        flusher_submit(f->flusher, &others[i]);
    }
    fixture_truncate(f, log_last_index(f->log) - 3);
    log_close(f->log, true, note_closed, &closed);
    f->log = NULL;
    helper_run_once(f->env);
    for (unsigned i = 0; i < OTHERS; i++)
        flusher_finished(f->flusher, NULL);
    RUN_UNTIL(f->env, closed);
}

/* Closing the log must not cancel the truncation. */
TEST(test_log_close_completes_pending_truncation)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    fixture_reopen(f, true);
    fixture_truncate(f, log_last_index(f->log) - 3);
    helper_run_once(f->env);
    fixture_close(f, true);
    assert_int_equal(f->append_status, 0);
    fixture_open(f);
    assert_true(f->recovery.clean);
    fixture_check(f);
}
