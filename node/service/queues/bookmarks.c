#include "node/cluster/queue_changes.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/bookmarks.h"
#include "node/session/creators.h"

const Flotilla__Bookmark *view_bookmark(const struct service *s, const Flotilla__Bookmark *key)
{
    return metadata_bookmark(view_metadata(s), key);
}

void bookmarks_catch_up(const struct service *s, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    cluster_catch_up(s->cluster, op, cb);
}

void bookmarks_store(const struct session *session, struct cluster_op *op, Flotilla__Bookmark *record,
                     uint64_t expected_version, int64_t lifetime_ms, void (*cb)(struct cluster_op *op))
{
    Flotilla__PutBookmark change = FLOTILLA__PUT_BOOKMARK__INIT;
    change.bookmark = record;
    change.expected_version = expected_version;
    change.deletes = lifetime_ms == 0;
    change.time_ms = service_time_ms(session->service);
    record->expires_ms = change.time_ms + lifetime_ms;
    *op = (struct cluster_op){.requester = creators_requester(session)};
    cluster_submit(session->service->cluster, op, METADATA_COMMAND(PUT_BOOKMARK, .put_bookmark = &change),
                   cb);
}
