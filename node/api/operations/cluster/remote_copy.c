#include "node/api/operations/cluster/remote_copy.h"
#include "node/api/values.h"
#include "node/service/backup/backup_state.h"

const struct field remote_copy_fields[] = {
    STRING("sources", REQUIRED | LIST,
           "The archives that the cluster depends on, because it was restored from them."),
    BOOLEAN("old_keys", REQUIRED, "True while some remote records may need a former key."),
    INTEGER("done_bytes", REQUIRED, "What the controller has copied or checked."),
    INTEGER("total_bytes", REQUIRED, "What it has to copy or check; 0 until it begins."),
    STRING("obstacle", OPTIONAL, "What the copy waits for, or the name of an object that is lost."),
    NAMED("RemoteCopy"),
};

void remote_copy_describe(const struct api_call *call, json_t *result)
{
    struct remote_copy_report r;
    if (!backup_describe_remote_copy(call->service, &r))
        return;
    json_t *sources = json_array();
    for (size_t i = 0; i < r.source_count; i++)
        json_array_append_new(sources, value_of_text(r.sources[i]));
    json_t *copy = json_pack("{so sb sI sI}", "sources", sources, "old_keys", r.has_old_keys, "done_bytes",
                             (json_int_t)r.done_bytes, "total_bytes", (json_int_t)r.total_bytes);
    if (r.obstacle[0] != '\0')
        json_object_set_new(copy, "obstacle", value_of_text(r.obstacle));
    json_object_set_new(result, "remote_copy", copy);
}
