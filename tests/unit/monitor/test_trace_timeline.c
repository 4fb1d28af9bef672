/* Tests how a trace connects the copies of a message. */
#include "node/monitor/trace/timeline.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static Flotilla__Trace__Message *add(struct findings *f, const char *queue, int64_t time_ms,
                                     const char *state)
{
    Flotilla__Trace__Message *m = findings_allocate(f, sizeof(*m));
    Flotilla__Trace__Queue *q = findings_allocate(f, sizeof(*q));
    flotilla__trace__message__init(m);
    flotilla__trace__queue__init(q);
    m->vhost = q->vhost = findings_text(f, "/");
    m->name = q->name = findings_text(f, queue);
    q->state = findings_text(f, state);
    m->event = findings_text(f, TRACE_PUBLISHED);
    m->timestamp_ms = time_ms;
    m->offset = (int64_t)f->found.n_messages;
    m->queues = findings_copy(f, &q, sizeof(q));
    m->n_queues = 1;
    findings_add_message(f, m);
    return m;
}

static void test_relocated_message_replaces_one_original(void **state)
{
    struct findings f;
    (void)state;
    findings_init(&f);
    add(&f, "q", 1, TRACE_SETTLED);
    const Flotilla__Trace__Message *twin = add(&f, "q", 1, TRACE_SETTLED);
    Flotilla__Trace__Message *copy = add(&f, "q", 1, "delayed");
    copy->is_relocated = true;
    timeline_arrange(&f);
    assert_int_equal(f.found.n_messages, 2);
    assert_ptr_equal(f.found.messages[0], copy);
    assert_ptr_equal(f.found.messages[1], twin);
    findings_close(&f);
}

static void test_dead_letter_explains_only_its_origin_despite_clock_skew(void **state)
{
    struct findings f;
    Flotilla__Trace__Death death = FLOTILLA__TRACE__DEATH__INIT, *deaths = &death;
    (void)state;
    findings_init(&f);
    Flotilla__Trace__Message *other_queue = add(&f, "p", 2, TRACE_SETTLED);
    Flotilla__Trace__Message *other_body = add(&f, "q", 3, TRACE_SETTLED);
    Flotilla__Trace__Message *origin = add(&f, "q", 4, TRACE_SETTLED);
    Flotilla__Trace__Message *letter = add(&f, "q.dead", 1, "ready");
    other_body->digest = 1;
    death.queue = origin->name;
    death.count = 1;
    letter->event = findings_text(&f, TRACE_DEAD_LETTERED);
    letter->deaths = &deaths;
    letter->n_deaths = 1;
    timeline_arrange(&f);
    assert_ptr_equal(f.found.messages[0], letter);
    assert_string_equal(origin->queues[0]->state, TRACE_DEAD_LETTERED);
    assert_string_equal(other_queue->queues[0]->state, TRACE_SETTLED);
    assert_string_equal(other_body->queues[0]->state, TRACE_SETTLED);
    findings_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_relocated_message_replaces_one_original),
        cmocka_unit_test(test_dead_letter_explains_only_its_origin_despite_clock_skew),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
