/* Tests watchers, which are notified once per loop iteration and removed when this node stops serving the
 * partition. */
#include "tests/unit/partition/helper_partition.h"

#include <stdlib.h>

#include "tests/runner/c_test.h"

struct watcher {
    struct partition_watcher watcher;
    unsigned moved;
    unsigned ended;
    int status;
    struct watcher *unwatch; /* The watcher that this one's callback removes, or NULL. */
};

static void on_moved(struct partition_watcher *w, int status)
{
    struct watcher *t = (struct watcher *)w;
    t->status = status;
    if (status == 0)
        t->moved++;
    else
        t->ended++;
    if (t->unwatch != NULL)
        partition_unwatch(&t->unwatch->watcher);
}

static void watch(struct fixture *f, struct watcher *t)
{
    *t = (struct watcher){0};
    assert_int_equal(partition_watch(f->partition, &t->watcher, on_moved), 0);
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_watcher_is_notified_once_per_iteration)
{
    struct fixture *f = *state;
    struct watcher a, b;
    watch(f, &a);
    watch(f, &b);
    struct produce p[3];
    for (int i = 0; i < 3; i++)
        produce_plain(f, &p[i], 1, ACKS_ALL);
    fixture_run(f);
    assert_int_equal(a.moved, 0); /* Nothing is committed yet. */
    fake_group_commit(f->group, 3);
    assert_int_equal(a.moved, 0); /* The callback must not run inside apply. */
    fixture_run(f);
    assert_int_equal(a.moved, 1);
    assert_int_equal(b.moved, 1);
    partition_unwatch(&a.watcher);
    partition_unwatch(&a.watcher);
    append_committed(f, 1);
    assert_int_equal(a.moved, 1);
    assert_int_equal(b.moved, 2);
    partition_unwatch(&b.watcher);
}

/* Notifications are spread over several loop iterations, starting with the watchers that have waited
 * longest. */
TEST(test_many_watchers_are_notified_over_several_iterations)
{
    struct fixture *f = *state;
    enum { WATCHERS = 2500, PER_ITERATION = 1000 };
    struct watcher *w = calloc(WATCHERS, sizeof(*w));
    for (unsigned i = 0; i < WATCHERS; i++)
        watch(f, &w[i]);
    append_committed(f, 1);
    assert_int_equal(w[PER_ITERATION - 1].moved, 1);
    assert_int_equal(w[PER_ITERATION].moved, 0);
    append_committed(f, 1); /* Notification continues with the next watcher. */
    assert_int_equal(w[0].moved, 1);
    assert_int_equal(w[2 * PER_ITERATION - 1].moved, 1);
    for (unsigned i = 0; i < 3; i++)
        fake_env_advance(&f->env, 1);
    assert_int_equal(w[0].moved, 2); /* The second notification is for the second record. */
    assert_int_equal(w[PER_ITERATION].moved, 1);
    assert_int_equal(w[WATCHERS - 1].moved, 1);
    for (unsigned i = 0; i < WATCHERS; i++)
        partition_unwatch(&w[i].watcher);
    free(w);
}

TEST(test_unwatch_inside_callback_stops_notifications)
{
    struct fixture *f = *state;
    struct watcher a, b, c;
    watch(f, &a);
    watch(f, &b);
    watch(f, &c);
    a.unwatch = &b; /* Watcher a removes a watcher that has not been notified yet. */
    c.unwatch = &c; /* Watcher c removes itself. */
    append_committed(f, 1);
    append_committed(f, 1);
    assert_int_equal(a.moved, 2);
    assert_int_equal(b.moved, 0);
    assert_int_equal(c.moved, 1);
    partition_unwatch(&a.watcher);
}

TEST(test_leadership_loss_removes_watcher)
{
    struct fixture *f = *state;
    struct watcher a;
    watch(f, &a);
    fake_group_lose(f->group, 2, 0);
    assert_int_equal(a.ended, 0); /* The callback must not run inside the Raft group's callback. */
    fixture_run(f);
    assert_int_equal(a.ended, 1);
    assert_int_equal(a.status, ERR_NOT_LEADER);
    struct watcher b = {0};
    assert_int_equal(partition_watch(f->partition, &b.watcher, on_moved), ERR_NOT_LEADER);
    fake_group_lead(f->group);
    append_committed(f, 1);
    assert_int_equal(a.moved + a.ended, 1);
}

TEST(test_leadership_loss_fails_watchers_over_several_iterations)
{
    struct fixture *f = *state;
    enum { WATCHERS = 2500, PER_ITERATION = 1000 };
    struct watcher *w = calloc(WATCHERS, sizeof(*w));
    for (unsigned i = 0; i < WATCHERS; i++)
        watch(f, &w[i]);
    fake_group_lose(f->group, 2, 0);
    fixture_run(f);
    assert_int_equal(w[PER_ITERATION - 1].ended, 1);
    assert_int_equal(w[PER_ITERATION].ended, 0);
    for (unsigned i = 0; i < 2; i++)
        fake_env_advance(&f->env, 1);
    assert_int_equal(w[WATCHERS - 1].ended, 1);
    free(w);
}

TEST(test_partition_stop_removes_watcher)
{
    struct fixture *f = *state;
    struct watcher a;
    watch(f, &a);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    assert_int_equal(a.ended, 1);
}

TEST(test_partition_stop_fails_watchers_over_several_iterations)
{
    struct fixture *f = *state;
    enum { WATCHERS = 1500, PER_ITERATION = 1000 };
    struct watcher *w = calloc(WATCHERS, sizeof(*w));
    for (unsigned i = 0; i < WATCHERS; i++)
        watch(f, &w[i]);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    assert_int_equal(w[PER_ITERATION - 1].ended, 1);
    assert_int_equal(w[PER_ITERATION].ended, 0);
    fake_env_advance(&f->env, 1);
    assert_int_equal(w[WATCHERS - 1].ended, 1);
    free(w);
}
