#include "tests/unit/queue/leader/dispatch/fixture.h"
#include "node/queue/leader/served_queue.h"
#include "node/selector/selector.h"

void consume(struct rig *r, uint64_t holder, const char *selector, enum key_affinity affinity,
             uint32_t credit)
{
    rig_attach(r, holder,
               ATTACH(.is_consumer = true, .selector = (char *)selector, .selector_syntax = SELECTOR_JMS,
                      .affinity = affinity));
    assert_int_equal(rig_await(r)->error, 0);
    rig_credit(r, holder, credit);
}

void publish(struct rig *r, const char *letters)
{
    for (; *letters != '\0'; letters++) {
        const char *color = *letters == 'r' ? "red" : *letters == 'b' ? "blue" : NULL;
        rig_stage(r, MESSAGE(.color = color, .key = color == NULL ? (char[]){*letters, 0} : NULL));
    }
    rig_publish_staged(r);
}

void publish_blue(struct rig *r, unsigned thousands, int64_t due_in_ms)
{
    for (unsigned i = 0; i < thousands; i++) {
        rig_publish(r, 1000, MESSAGE(.color = "blue", .correlation_id = "other", .due_in_ms = due_in_ms));
        rig_await(r);
    }
}

struct leader *leader_of(struct rig *r)
{
    const struct served_queue *q = queue_engine_probe(r->leader->engine).served->items[0];
    return q->leader;
}
