/* Consumers and messages for the tests of which consumer gets which message. */
#ifndef TESTS_QUEUE_DISPATCH_FIXTURE_H
#define TESTS_QUEUE_DISPATCH_FIXTURE_H

#include "tests/unit/queue/helper_engine.h"

#define RED  "color = 'red'"
#define BLUE "color = 'blue'"

void consume(struct rig *r, uint64_t holder, const char *selector, enum key_affinity affinity,
             uint32_t credit);
/* Publishes a message for each letter: r is red, b is blue, and the others are keys. */
void publish(struct rig *r, const char *letters);
void publish_blue(struct rig *r, unsigned thousands, int64_t due_in_ms);
struct leader *leader_of(struct rig *r);

#endif
