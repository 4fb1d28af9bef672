/* Tests how a trace connects the copies of a message. */
#include "node/monitor/trace/timeline.h"

#include "tests/runner/c_test.h"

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

TEST(test_relocated_message_replaces_one_original)
{
    struct findings f;
    findings_init(&f);
    add(&f, "q", 1, TRACE_UNKNOWN);
    const Flotilla__Trace__Message *twin = add(&f, "q", 1, TRACE_UNKNOWN);
    Flotilla__Trace__Message *copy = add(&f, "q", 1, "delayed");
    copy->is_relocated = true;
    timeline_arrange(&f);
    assert_int_equal(f.found.n_messages, 2);
    assert_ptr_equal(f.found.messages[0], copy);
    assert_ptr_equal(f.found.messages[1], twin);
    findings_close(&f);
}
