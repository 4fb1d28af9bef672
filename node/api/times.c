#include "node/api/times.h"
#include "node/api/operations.h"
#include "node/monitor/history.h"
#include "node/service/timestamps.h"

static bool has_times(const struct field *fields)
{
    for (const struct field *f = fields; f != NULL && f->name != NULL; f++)
        if ((f->flags & CLUSTER_TIME) != 0 || has_times(f->members))
            return true;
    return false;
}

/* Converts an object, or a list of them. Returns a copy, because a result may share its parts. */
static json_t *convert(const struct service *s, const struct field *fields, json_t *value)
{
    json_t *copy = json_copy(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        json_array_set_new(copy, i, convert(s, fields, json_array_get(value, i)));

    for (const struct field *f = fields; json_is_object(value) && f->name != NULL; f++) {
        json_t *member = json_object_get(value, f->name);
        if ((f->flags & CLUSTER_TIME) != 0 && json_is_integer(member))
            json_object_set_new(copy, f->name,
                                json_integer(service_timestamp_of(s, json_integer_value(member))));
        else if (member != NULL && has_times(f->members))
            json_object_set_new(copy, f->name, convert(s, f->members, member));
    }
    return copy;
}

json_t *api_show_times(struct api_call *call, json_t *result)
{
    const struct field *fields = call->operation->result;
    if (result == NULL || call->service->is_stopped || !service_times_differ(call->service) ||
        !has_times(fields))
        return result;
    return api_keep(call, convert(call->service, fields, result));
}

int64_t api_history_since_ms(const struct api_call *call)
{
    const int64_t timestamp_ms = api_integer(call, "since_ms", 0);
    const int64_t time_ms = service_time_of(call->service, timestamp_ms);
    /* A client passes the timestamp of its last sample, which has moved a little since it was shown. */
    return time_ms == timestamp_ms ? time_ms : time_ms + HISTORY_INTERVAL_MS / 2;
}
