#include "proto/queue/stats.h"

const struct queue_rule_info queue_rules[QUEUE_RULES] = {
#define X(id, name, group, text) {name, QUEUE_GROUP_##group, text},
    QUEUE_RULE_TABLE(X)
#undef X
};

uint64_t queue_sum_removed(const uint64_t removed[QUEUE_RULES], enum queue_rule_group group)
{
    uint64_t sum = 0;
    for (enum queue_rule rule = 0; rule < QUEUE_RULES; rule++)
        sum += queue_rules[rule].group == group ? removed[rule] : 0;
    return sum;
}
