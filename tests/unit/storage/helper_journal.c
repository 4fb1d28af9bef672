/* Implements the helpers for the fixture's journal. */
#include "tests/unit/storage/helper_journal.h"
#include "node/storage/journal/journal_format.h"
#include <stdio.h>
#include <string.h>

void fixture_sync_journal(struct fixture *f, uint64_t sequence)
{
    RUN_UNTIL(f->env, journal_durable(f->journal) >= sequence);
}

void fixture_reopen_journal(struct fixture *f)
{
    fixture_close_journal(f);
    fixture_open_journal(f);
}

int fixture_try_journal(struct fixture *f, struct error *error)
{
    struct journal_options options = {.env = f->env, .path = f->journal_path};

    return journal_open(&options, &f->journal, error);
}

const char *fixture_journal_copy(const struct fixture *f, unsigned copy)
{
    static char paths[JOURNAL_COPIES][HELPER_PATH_MAX + 8];

    snprintf(paths[copy], sizeof(paths[copy]), "%s%s", f->journal_path, journal_copy_suffix[copy]);
    return paths[copy];
}

void fixture_expect_group(struct fixture *f, uint64_t id, uint64_t term, uint64_t vote,
                          uint64_t durable_index, bool corrupt, const char *snapshot)
{
    struct journal_group g;

    journal_get(f->journal, id, &g);
    assert_int_equal(g.term, term);
    assert_int_equal(g.vote, vote);
    assert_int_equal(g.recorded_durable_index, durable_index);
    assert_int_equal(g.corrupt, corrupt);
    assert_int_equal(g.snapshot.size, strlen(snapshot));
    if (snapshot[0] != '\0')
        assert_memory_equal(g.snapshot.data, snapshot, strlen(snapshot));
}
