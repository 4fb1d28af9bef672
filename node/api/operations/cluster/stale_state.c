#include "node/api/operations/cluster/stale_state.h"
#include "node/api/values.h"

static const struct field partition_fields[] = {
    STRING("name", REQUIRED, "Its topic or queue, and its index."),
    INTEGER("time_ms", OPTIONAL,
            "It has all that was acknowledged before this time. Absent if it may be empty."),
    NAMED("StalePartition"),
};

const struct field stale_state_fields[] = {
    INTEGER("time_ms", REQUIRED, "The time of all other partitions, in milliseconds since 1970."),
    INTEGER("count", REQUIRED, "The number of older partitions."),
    OBJECT("partitions", REQUIRED | LIST, partition_fields, "The first 20 of them."),
    NAMED("StaleState"),
};

void stale_state_describe(const Flotilla__Archive__Staleness *s, json_t *result)
{
    if (s == NULL || s->count == 0)
        return;
    json_t *list = json_array();
    for (size_t i = 0; i < s->n_partitions; i++) {
        const Flotilla__Archive__StalePartition *p = s->partitions[i];
        json_array_append_new(list, json_pack("{so so*}", "name", value_of_text(p->name), "time_ms",
                                              p->time_ms > 0 ? json_integer(p->time_ms) : NULL));
    }
    json_object_set_new(result, "stale",
                        json_pack("{sI sI so}", "time_ms", (json_int_t)s->time_ms, "count",
                                  (json_int_t)s->count, "partitions", list));
}
