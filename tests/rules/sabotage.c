/* Is linked into the unit tests that table.txt names. The variable SABOTAGE selects a row's sabotage, and
 * ONLY_TEST its test. The linker's --wrap injects the bugs, so a new rule needs no code for one. */
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "proto/management.h"
#include <stdlib.h>
#include <string.h>

#define WRAPPED(function) __typeof__(function) __real_##function, __wrap_##function
WRAPPED(management_merge);
WRAPPED(gaps_check);
WRAPPED(receiver_acknowledge_any);

static const char *selected = "";
static uint32_t ignored_rules;

__attribute__((constructor)) static void read_environment(void)
{
    const char *name = getenv("SABOTAGE");
    if (name != NULL && !rules_parse(name, &ignored_rules))
        selected = name;
}

/* Every object gets its rules here. */
int __wrap_management_merge(struct merged_management *result, const struct management *stored,
                            const struct management *change, uint32_t allowed, struct error *error)
{
    int rc = __real_management_merge(result, stored, change, allowed, error);
    if (rc == 0)
        result->value.rules &= ~ignored_rules;
    return rc;
}

enum gap_state __wrap_gaps_check(struct topic_consumer *c, struct pulsar_entry entry)
{
    if (strcmp(selected, "gaps-always-settled") == 0)
        return GAPS_SETTLED;
    return strcmp(selected, "gaps-never-settled") == 0 ? GAPS_UNSETTLED : __real_gaps_check(c, entry);
}

int __wrap_receiver_acknowledge_any(struct receiver *r, uint32_t partition, int64_t offset, uint32_t count,
                                    enum ack_scope scope)
{
    if (strcmp(selected, "early-ack-dropped") == 0)
        return 0;
    if (strcmp(selected, "early-ack-cumulative") == 0)
        scope = ACK_SCOPE_CUMULATIVE;
    return __real_receiver_acknowledge_any(r, partition, offset, count, scope);
}
