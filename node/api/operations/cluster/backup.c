/* The operations that show, list, verify and restart the continuous backup. */
#include "node/api/operations/admin.h"
#include "node/api/operations/cluster/remote_copy.h"
#include "node/api/operations/cluster/stale_state.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/admin/admin_backup.h"
#include "node/service/backup/backup_state.h"
#include "node/service/backup/inspector.h"
#include "node/service/metadata_view.h"

#define URL_FIELD                                                                                            \
    STRING_IN("url", OPTIONAL, 1, CONFIG_PATH_SIZE - 1, "The archive. The default is the cluster's own.")
#define GAPS_FIELD                                                                                           \
    OBJECT("gaps", REQUIRED | LIST, gap_fields,                                                              \
           "The latest periods in which the backup was behind, oldest first.")

static const struct field gap_fields[] = {
    INTEGER("from_ms", REQUIRED, "Its start, in milliseconds since 1970."),
    INTEGER("to_ms", REQUIRED, "The restore point that has ended it."),
    NAMED("BackupGap"),
};

/* These two omit the member if the value is unknown or empty. */
static void set_known(json_t *object, const char *name, int64_t value)
{
    if (value > 0)
        json_object_set_new(object, name, json_integer(value));
}

static void set_text(json_t *object, const char *name, const char *text)
{
    if (text != NULL && text[0] != '\0')
        json_object_set_new(object, name, value_of_text(text));
}

static void set_archive_time(json_t *object, const char *name, const Flotilla__Archive__Timeline *timeline,
                             int64_t time_ms)
{
    set_known(object, name, timeline_timestamp(timeline, time_ms));
}

static void set_gaps(json_t *object, const Flotilla__Archive__Timeline *timeline,
                     Flotilla__Archive__Gap *const *gaps, size_t count, int64_t oldest_ms)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        if (gaps[i]->to_ms > oldest_ms)
            json_array_append_new(list, json_pack("{sI sI}", "from_ms",
                                                  (json_int_t)timeline_timestamp(timeline, gaps[i]->from_ms),
                                                  "to_ms",
                                                  (json_int_t)timeline_timestamp(timeline, gaps[i]->to_ms)));
    json_object_set_new(object, "gaps", list);
}

/* ---- status ---- */

static const struct field known_damage_fields[] = {
    STRING("object", OPTIONAL, "Its name under the archive's URL. An entry without one stands for many."),
    STRING("message", REQUIRED, "What is wrong with it."),
    INTEGER("found_ms", REQUIRED | CLUSTER_TIME, "When it was found."),
    INTEGER("replaced_ms", OPTIONAL, "The restore points from this time on do not need it."),
    NAMED("KnownDamage"),
};

static json_t *describe_damage(const Flotilla__Archive__Integrity *integrity,
                               const Flotilla__Archive__Timeline *timeline)
{
    json_t *list = json_array();
    for (size_t i = 0; i < integrity->n_damage; i++) {
        const Flotilla__Archive__Damage *d = integrity->damage[i];
        if (d->found_ms == 0)
            continue;
        json_t *item =
            json_pack("{so sI}", "message", value_of_text(d->message), "found_ms", (json_int_t)d->found_ms);
        set_text(item, "object", d->name);
        set_archive_time(item, "replaced_ms", timeline, d->replaced_ms);
        json_array_append_new(list, item);
    }
    return list;
}

static const struct field kept_fields[] = {
    INTEGER_IN("window_ms", REQUIRED, 1, INT64_MAX, "How long restore points are kept."),
    INTEGER_IN("offsets_retention_ms", REQUIRED, 1, INT64_MAX,
               "How long the offsets of unused groups are kept."),
    NAMED("BackupRetention"),
};

static void set_history(const struct service *s, json_t *result)
{
    struct kept_history kept = backup_kept_history(s);
    uint64_t window_ms = s->config->archive.window_ms, offsets_ms = s->config->offsets_retention_ms;
    set_known(result, "window_ms", (int64_t)kept.window_ms);
    set_known(result, "offsets_retention_ms", (int64_t)kept.offsets_ms);
    if (window_ms < kept.window_ms || offsets_ms < kept.offsets_ms)
        json_object_set_new(result, "shorter_settings",
                            json_pack("{sI sI}", "window_ms", (json_int_t)window_ms, "offsets_retention_ms",
                                      (json_int_t)offsets_ms));
}

static void shorten_history(struct api_call *call)
{
    admin_shorten_history(call->session, api_admin_req(call), (uint64_t)api_integer(call, "window_ms", 0),
                          (uint64_t)api_integer(call, "offsets_retention_ms", 0), api_finish_admin);
}

static const struct field status_fields[] = {
    STRING("state", REQUIRED,
           "off, starting, current, damaged, behind, conflict, or inactive if the cluster's mode writes no "
           "archive."),
    STRING("cluster_mode", OPTIONAL, "As in whoami."),
    STRING("url", OPTIONAL, "The setting archive of the responding node."),
    INTEGER("time_ms", REQUIRED | CLUSTER_TIME, "The cluster's time, in milliseconds since 1970."),
    INTEGER("interval_ms", REQUIRED, "The setting archive-interval."),
    INTEGER("window_ms", REQUIRED, "How long restore points are kept."),
    INTEGER("offsets_retention_ms", REQUIRED, "How long the offsets of unused groups are kept."),
    OBJECT("shorter_settings", OPTIONAL, kept_fields,
           "The settings of the responding node, if one is shorter. shortenHistory applies them."),
    INTEGER("lag_ms", OPTIONAL, "For how long acknowledged writes may be missing from the archive."),
    INTEGER("newest_ms", OPTIONAL,
            "The newest restore point. An idle cluster adds none, so it can be older than the lag."),
    INTEGER("oldest_ms", OPTIONAL, "The oldest restore point after all known damage."),
    INTEGER("bytes", OPTIONAL, "What a restore of the newest point downloads."),
    INTEGER("remote_bytes", OPTIONAL,
            "The size of the records in remote storage, which a restore leaves there."),
    GAPS_FIELD,
    INTEGER("stale_partitions", OPTIONAL, "The partitions that the last attempt could not archive."),
    STALE_STATE_FIELD,
    INTEGER("healthy_lag_ms", OPTIONAL, "The lag of the partitions that are not stale."),
    STRING("failure", OPTIONAL, "Why the last attempt gave no restore point."),
    BOOLEAN("can_take_over", OPTIONAL,
            "True if the conflict is with a copy of this cluster, or its original."),
    BOOLEAN("claimed", OPTIONAL,
            "True if nothing is deleted from the archive, because another cluster may need it."),
    BOOLEAN("awaits_accepted_loss", OPTIONAL, "True if the archive has disappeared with remote records."),
    OBJECT("damage", OPTIONAL | LIST, known_damage_fields, "The damaged objects that restore points need."),
    INTEGER("verified_ms", OPTIONAL | CLUSTER_TIME,
            "When the controller last finished reading the archive back."),
    REMOTE_COPY_FIELD,
    NAMED("Backup"),
};

static void get_backup(struct api_call *call)
{
    static const char *const states[] = {
        [BACKUP_OFF] = "off",         [BACKUP_INACTIVE] = "inactive", [BACKUP_STARTING] = "starting",
        [BACKUP_CURRENT] = "current", [BACKUP_BEHIND] = "behind",     [BACKUP_CONFLICT] = "conflict",
        [BACKUP_DAMAGED] = "damaged"};
    struct backup_report r;
    int status = backup_describe(call->session, &r);
    if (status != 0) {
        api_fail(call, status, NULL);
        return;
    }
    json_t *result = json_pack("{ss sI sI s[]}", "state", states[r.state], "time_ms", (json_int_t)r.now_ms,
                               "interval_ms", (json_int_t)r.config->interval_ms, "gaps");
    set_history(call->service, result);
    set_text(result, "cluster_mode", backup_cluster_mode(call->service));
    set_text(result, "url", r.config->url);
    remote_copy_describe(call, result);
    if (r.status != NULL) {
        struct staleness stale;
        stale_state_describe(staleness_show(&stale, r.status->stale, r.status->timeline), result);
        if (r.healthy_lag_ms >= 0)
            json_object_set_new(result, "healthy_lag_ms", json_integer(r.healthy_lag_ms));
        set_text(result, "failure", r.status->failure);
        if (r.state == BACKUP_CONFLICT && !r.status->has_other_owner && !r.is_ahead)
            json_object_set_new(result, "can_take_over", json_true());
        if (r.status->is_claimed)
            json_object_set_new(result, "claimed", json_true());
        json_object_set_new(result, "damage", describe_damage(r.integrity, r.status->timeline));
        set_known(result, "verified_ms", r.status->verified_ms);
        if (r.status->awaits_accepted_loss)
            json_object_set_new(result, "awaits_accepted_loss", json_true());
    }
    if (r.status != NULL && (r.status->stale_groups > 0 || r.status->restore_point != 0))
        json_object_set_new(result, "stale_partitions", json_integer(r.status->stale_groups));
    if (r.lag_ms >= 0) {
        json_object_set_new(result, "lag_ms", json_integer(r.lag_ms));
        json_object_set_new(result, "bytes", json_integer((json_int_t)r.status->live_bytes));
        json_object_set_new(result, "remote_bytes", json_integer((json_int_t)r.status->remote_bytes));
        set_archive_time(result, "newest_ms", r.status->timeline, r.status->restore_point_ms);
        set_archive_time(result, "oldest_ms", r.status->timeline, r.oldest_ms);
        set_gaps(result, r.status->timeline, r.status->gaps, r.status->n_gaps, r.oldest_ms);
    }
    api_respond(call, result);
}

static const struct field restart_body[] = {
    BOOLEAN("accept_data_loss", OPTIONAL,
            "Begins a new archive even if remote records have disappeared with the old one."),
    {0},
};

static void restart_backup(struct api_call *call)
{
    admin_command_backup(call->session, api_admin_req(call),
                         api_boolean(call, "accept_data_loss") ? BACKUP_RESTART_WITH_LOSS : BACKUP_RESTART,
                         api_finish_admin);
}

static void take_over_backup(struct api_call *call)
{
    admin_command_backup(call->session, api_admin_req(call), BACKUP_TAKE_OVER, api_finish_admin);
}

static void release_backup(struct api_call *call)
{
    admin_command_backup(call->session, api_admin_req(call), BACKUP_RELEASE, api_finish_admin);
}

/* ---- listing ---- */

enum { LISTED_DEFAULT = 10 };

static const struct field list_parameters[] = {
    URL_FIELD,
    INTEGER("at_ms", OPTIONAL, "Omits the restore points after this time."),
    INTEGER_IN("limit", OPTIONAL, 1, LISTED_RESTORE_POINTS_MAX,
               "The most restore points to return. The default is 10."),
    {0},
};
static const struct field restore_point_fields[] = {
    INTEGER("time_ms", REQUIRED, "Its time, in milliseconds since 1970."),
    INTEGER("cut", REQUIRED, "The number of its object under cuts/."),
    BOOLEAN("damaged", REQUIRED, "True if it may need a cut or data object that is missing or damaged."),
    NAMED("RestorePoint"),
};
static const struct field list_result[] = {
    STRING("cluster", REQUIRED, "The id of the cluster that has written to the archive last."),
    INTEGER("oldest_ms", OPTIONAL, "The oldest restore point after all known damage, if there is one."),
    BOOLEAN("damaged", REQUIRED, "True if damage has excluded restore points from the window."),
    INTEGER("newest_ms", OPTIONAL, "The newest restore point."),
    BOOLEAN("final", REQUIRED,
            "True if the cluster was demoted, and acknowledged nothing after that restore point."),
    INTEGER("stale_ms", OPTIONAL, "The time of a later state in which some partitions are behind the rest."),
    GAPS_FIELD,
    OBJECT("items", REQUIRED | LIST, restore_point_fields, "The restore points, newest first."),
    STRING("failure", OPTIONAL, "Names an unreadable object that has ended the list early."),
    {0},
};

static void on_listed(struct listing_req *req, int status)
{
    const struct listing_result *r = req->result;
    if (status != 0) {
        api_fail_from(req->data, status, req->error);
        return;
    }
    const Flotilla__Archive__Header *h = r->newest;
    json_t *items = json_array();
    for (unsigned i = 0; i < r->count; i++)
        json_array_append_new(
            items,
            json_pack("{sI sI sb}", "time_ms",
                      (json_int_t)timeline_timestamp(h->timeline, r->restore_points[i].time_ms), "cut",
                      (json_int_t)r->restore_points[i].cut, "damaged", r->restore_points[i].may_be_damaged));
    json_t *result = json_pack("{so sb sb so}", "cluster", value_of_text(h->cluster_id), "final", h->is_final,
                               "damaged", r->has_damage, "items", items);
    set_archive_time(result, "oldest_ms", h->timeline, r->oldest_ms);
    set_archive_time(result, "newest_ms", h->timeline, r->oldest_ms != 0 ? h->restore_point_ms : 0);
    set_archive_time(result, "stale_ms", h->timeline,
                     h->stale_restore_point > h->restore_point ? h->time_ms : 0);
    set_gaps(result, h->timeline, h->gaps, h->n_gaps, r->oldest_ms);
    set_text(result, "failure", req->error->message);
    api_respond(req->data, result);
}

static void list_restore_points(struct api_call *call)
{
    const struct listing_query query = {api_string(call, "url", NULL), api_integer(call, "at_ms", INT64_MAX),
                                        (unsigned)api_integer(call, "limit", LISTED_DEFAULT)};
    struct listing_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    listing_start(call->session, req, &query, on_listed);
    api_cancel_with(call, &req->async);
}

/* ---- verifying ---- */

#define NODE_FIELD                                                                                           \
    INTEGER_IN("node", OPTIONAL, 1, INT32_MAX,                                                               \
               "The node that runs it. The default is the live one with the lowest id.")

static const struct field verify_body[] = {URL_FIELD, NODE_FIELD, {0}};
static const struct field node_parameter[] = {NODE_FIELD, {0}};
static const struct field damage_fields[] = {
    STRING("object", REQUIRED, "Its name under the archive's URL."),
    STRING("message", REQUIRED, "What is wrong with it."),
    NAMED("Damage"),
};
static const struct field verification_fields[] = {
    STRING("state", REQUIRED, "running, passed, damaged, failed or canceled."),
    INTEGER("node", REQUIRED, "The node that runs it."),
    STRING("url", REQUIRED, "The archive."),
    INTEGER("started_ms", REQUIRED | CLUSTER_TIME, "Its start, in milliseconds since 1970."),
    INTEGER("cuts", REQUIRED, "The objects under cuts/ that it has checked."),
    INTEGER("total_cuts", OPTIONAL, "The number of those objects, once it is known."),
    INTEGER("objects", REQUIRED, "The data objects that it has read."),
    INTEGER("bytes", REQUIRED, "Their size."),
    INTEGER("restore_points", REQUIRED, "The restore points among the readable cuts."),
    INTEGER("intact_restore_points", REQUIRED, "Those that can be restored."),
    INTEGER("newest_intact_ms", OPTIONAL, "The time of the newest such restore point."),
    INTEGER("damaged_objects", REQUIRED, "The objects that are corrupt or missing, or have another key."),
    OBJECT("damage", REQUIRED | LIST, damage_fields, "The first 20 of them."),
    STRING("failure", OPTIONAL, "Why it could not be completed."),
    NAMED("Verification"),
};

/* Returns true if the call has gone to the node that runs the verification, or has failed. */
static bool is_forwarded(struct api_call *call)
{
    uint32_t node_id = (uint32_t)api_integer(call, "node", verification_default_node(call->service));
    if (call->is_relayed || node_id == call->service->config->node_id)
        return false;
    if (api_integer(call, "node", 0) != 0 &&
        (core_of_node(node_id) != 0 || view_node(call->service, node_id) == NULL))
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "the cluster has no node with this id; see flotilla cluster status");
    else
        api_forward(call, node_id);
    return true;
}

static void respond_with_verification(struct api_call *call, int status, const struct verification_view *v,
                                      const struct error *error)
{
    static const char *const states[] = {[VERIFICATION_RUNNING] = "running",
                                         [VERIFICATION_PASSED] = "passed",
                                         [VERIFICATION_DAMAGED] = "damaged",
                                         [VERIFICATION_FAILED] = "failed",
                                         [VERIFICATION_CANCELED] = "canceled"};
    if (status != 0) {
        api_fail_from(call, status, error);
        return;
    }
    json_t *damage = json_array();
    for (size_t i = 0; i < v->damage_count && i < DAMAGED_OBJECTS_MAX; i++)
        json_array_append_new(damage, json_pack("{so so}", "object", value_of_text(v->damage[i].name),
                                                "message", value_of_text(v->damage[i].message)));
    json_t *result = json_pack("{ss sI so sI sI sI sI sI sI sI so}", "state", states[v->state], "node",
                               (json_int_t)host_of_node(call->service->config->node_id), "url",
                               value_of_text(v->url), "started_ms", (json_int_t)v->started_ms, "cuts",
                               (json_int_t)v->cuts, "objects", (json_int_t)v->objects, "bytes",
                               (json_int_t)v->bytes, "restore_points", (json_int_t)v->restore_points,
                               "intact_restore_points", (json_int_t)v->intact_restore_points,
                               "damaged_objects", (json_int_t)v->damage_count, "damage", damage);
    set_known(result, "total_cuts", (int64_t)v->total_cuts);
    set_known(result, "newest_intact_ms", v->newest_intact_ms);
    set_text(result, "failure", v->failure);
    api_respond(call, result);
}

static void start_verification(struct api_call *call)
{
    struct verification_view view;
    struct error error = {0};
    if (!is_forwarded(call))
        respond_with_verification(
            call, verification_start(call->session, api_string(call, "url", NULL), &view, &error), &view,
            &error);
}

static void get_verification(struct api_call *call)
{
    struct verification_view view;
    struct error error = {0};
    if (!is_forwarded(call))
        respond_with_verification(call, verification_describe(call->session, &view, &error), &view, &error);
}

static void cancel_verification(struct api_call *call)
{
    struct error error = {0};
    if (!is_forwarded(call))
        api_finish_from(call, verification_abort(call->session, &error), &error);
}

const struct api_operation backup_operations[] = {
    {"getBackup", "GET", "/v1/backup", "Get the state, lag and window of the backup",
     "monitor on the cluster", .result = status_fields, .gate = API_GATE_NONE, .run = get_backup},
    {"shortenHistory", "POST", "/v1/backup/shorten",
     "Keep restore points and unused offsets for a shorter time", "alter on the cluster", .body = kept_fields,
     .is_idempotent = true, .run = shorten_history},
    {"listRestorePoints", "GET", "/v1/backup/restore-points", "List the restore points of an archive",
     "monitor on the cluster; alter with a URL", list_parameters, .result = list_result,
     .gate = API_GATE_NONE, .run = list_restore_points},
    {"startVerification", "POST", "/v1/backup/verification", "Start to read an archive back",
     "operate on the cluster; alter with a URL", .body = verify_body, .result = verification_fields,
     .is_idempotent = true, .gate = API_GATE_NONE, .run = start_verification},
    {"getVerification", "GET", "/v1/backup/verification",
     "Get the progress or result of the latest verification", "monitor on the cluster", node_parameter,
     .result = verification_fields, .gate = API_GATE_NONE, .run = get_verification},
    {"cancelVerification", "DELETE", "/v1/backup/verification", "Cancel the verification",
     "operate on the cluster", node_parameter, .gate = API_GATE_NONE, .run = cancel_verification},
    {"takeOverBackup", "POST", "/v1/backup/take-over", "Take the archive from a copy of this cluster",
     "alter on the cluster", .run = take_over_backup},
    {"releaseBackup", "POST", "/v1/backup/release", "Give up the objects that only another cluster needs",
     "alter on the cluster", .is_idempotent = true, .run = release_backup},
    {"restartBackup", "POST", "/v1/backup/restart", "Upload everything again",
     "operate on the cluster; alter to accept a loss", .body = restart_body, .is_idempotent = true,
     .run = restart_backup},
    {0},
};
