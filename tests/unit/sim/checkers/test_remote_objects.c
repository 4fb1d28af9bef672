/* Tests the checker of remote objects: it excuses only the page that the simulator has removed itself. */
#include "tests/sim/remote/objects.h"
#include "tests/unit/remote/helper_store.h"

#include "tests/runner/c_test.h"

TEST_FIXTURE(set_up, tear_down);

static struct counters counters;
static struct history history;
static struct remote_objects objects;

static bool is_accepted(void)
{
    history.violation[0] = '\0';
    remote_objects_visit(&objects, &f.log, &(struct remote_visit){f.server, false, GROUP, .owner = "t/0"});
    return history.violation[0] == '\0';
}

/* Returns a page whose first child is the first chunk. */
static const struct remote_part *store_page(void)
{
    history_init(&history, &counters);
    remote_objects_init(&objects, &history);
    add_chunks(2 * FANOUT, 1, 100);
    assert_int_equal(f.log.parts->level, REMOTE_CHUNK + 1);
    assert_true(is_accepted());
    return f.log.parts;
}

TEST(test_missing_page_is_rejected_unless_its_loss_was_injected)
{
    const struct remote_part *page = store_page();
    assert_true(sim_bucket_lose(f.server, name_of(page)));
    assert_false(is_accepted());

    remote_objects_note_loss(&objects, name_of(page));
    assert_true(is_accepted());
}

TEST(test_children_of_lost_page_must_stay)
{
    const struct remote_part *page = store_page();
    assert_true(sim_bucket_lose(f.server, name_of(page)));
    remote_objects_note_loss(&objects, name_of(page));

    assert_true(sim_bucket_lose(f.server, name_of(f.chunks)));
    assert_false(is_accepted());
    assert_non_null(strstr(history.violation, name_of(f.chunks)));
}

TEST(test_rebuilt_page_must_stay)
{
    const struct remote_part *page = store_page();
    struct slice stored = slice_ref(*sim_bucket_find(f.server, name_of(page)));
    assert_true(sim_bucket_lose(f.server, name_of(page)));
    remote_objects_note_loss(&objects, name_of(page));

    sim_bucket_put(f.server, name_of(page), stored.data, stored.size);
    assert_true(is_accepted());
    assert_true(sim_bucket_lose(f.server, name_of(page)));
    assert_false(is_accepted());
    slice_unref(&stored);
}
