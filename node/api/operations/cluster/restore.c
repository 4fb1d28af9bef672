/* The operations that restore a cluster, keep and promote a standby, and demote a primary. */
#include "node/service/backup/restore.h"
#include "node/api/operations.h"
#include "node/api/operations/cluster/remote_copy.h"
#include "node/api/operations/cluster/stale_state.h"
#include "node/api/values.h"

#define CONTESTED_FIELD                                                                                      \
    BOOLEAN("contested", OPTIONAL,                                                                           \
            "True if two clusters claim the archive, so that its state may be a copy's.")

static const struct field preview_fields[] = {
    INTEGER("restore_point_ms", OPTIONAL,
            "The restore point, unless the archive has only the later, stale state."),
    BOOLEAN("final", REQUIRED, "True if nothing was acknowledged after the restore point."),
    CONTESTED_FIELD,
    BOOLEAN("damaged", REQUIRED, "True if the later state records damage that the restore point may have."),
    STALE_STATE_FIELD,
    NAMED("RestorePreview"),
};

static const struct field status_fields[] = {
    STRING("cluster_mode", REQUIRED,
           "primary, waiting, outdated, unassigned, demoted, resuming, superseded, restoring or standby."),
    BOOLEAN("paused", REQUIRED, "True while a restored cluster runs no retention, expiry or webhooks."),
    STRING(
        "phase", REQUIRED,
        "none, following (a standby), claiming (its promotion takes over the archive), filling, switching, "
        "done or failed."),
    BOOLEAN("standby", REQUIRED, "True if the phase is that of a standby or its promotion."),
    STRING("registration", OPTIONAL,
           "Whether the primary has recorded that it has a standby: pending, confirmed or unconfirmed."),
    STRING("url", OPTIONAL, "The archive that is restored or followed."),
    INTEGER("restore_point_ms", OPTIONAL,
            "The restore point that is restored, that a standby has reached, or that a demoted cluster has "
            "archived."),
    BOOLEAN("final", REQUIRED,
            "True if the primary was demoted, and acknowledged nothing after the restore point."),
    CONTESTED_FIELD,
    BOOLEAN("raises_feature_level", OPTIONAL,
            "True if the standby's feature level is above its primary's, so that a promotion raises the "
            "archive's."),
    INTEGER("stale_partitions", REQUIRED, "The number of partitions that are restored to an earlier time."),
    INTEGER("stale_ms", OPTIONAL, "The time of a later state in which some partitions are behind the rest."),
    STALE_STATE_FIELD,
    OBJECT("preview", OPTIONAL, preview_fields, "After a dry run, the states that the archive offers."),
    INTEGER("done_bytes", REQUIRED, "What the nodes have downloaded, together."),
    INTEGER("total_bytes", REQUIRED, "What the nodes need, together."),
    INTEGER("lag_ms", OPTIONAL, "How long ago every node of a standby had all that the archive had."),
    STRING("obstacle", OPTIONAL, "What delays the work, or has stopped it."),
    BOOLEAN("stuck", REQUIRED, "True if the obstacle has lasted, so that an operator must act."),
    INTEGER("earlier_restore_point_ms", OPTIONAL,
            "After a failure, the newest restore point that does not need the object."),
    INTEGER("left_out_partitions", OPTIONAL, "The number of partitions that are left out as damaged."),
    STRING("left_out", OPTIONAL | LIST,
           "The first 1,000 of them as topic/partition, once the phase is done."),
    STRING("promotion_failure", OPTIONAL, "The reason why the last promotion did not happen."),
    REMOTE_COPY_FIELD,
    NAMED("Restore"),
};

static void set_text(json_t *object, const char *name, const char *text)
{
    if (text[0] != '\0')
        json_object_set_new(object, name, value_of_text(text));
}

static void set_integer(json_t *object, const char *name, int64_t value, bool is_known)
{
    if (is_known)
        json_object_set_new(object, name, json_integer(value));
}

static void set_left_out(json_t *object, const struct restore_status *s)
{
    set_integer(object, "left_out_partitions", (int64_t)s->left_out_count, s->left_out_count > 0);
    if (s->left_out_name_count == 0)
        return;
    json_t *names = json_array();
    for (size_t i = 0; i < s->left_out_name_count; i++)
        json_array_append_new(names, value_of_text(s->left_out_names[i]));
    json_object_set_new(object, "left_out", names);
}

static json_t *describe_preview(const struct restore_preview *p)
{
    json_t *result = json_pack("{sb sb sb}", "final", p->is_final, "contested", p->is_contested, "damaged",
                               p->later.message.doubts_restore_point);
    set_integer(result, "restore_point_ms", p->restore_point_ms, p->restore_point_ms > 0);
    stale_state_describe(&p->later.message, result);
    return result;
}

static void respond(struct api_call *call, const struct restore_preview *preview)
{
    static const char *const phases[] = {
        [RESTORE_NONE] = "none",       [RESTORE_FOLLOWING] = "following", [RESTORE_CLAIMING] = "claiming",
        [RESTORE_FILLING] = "filling", [RESTORE_SWITCHING] = "switching", [RESTORE_DONE] = "done",
        [RESTORE_FAILED] = "failed",
    };
    static const char *const registrations[] = {
        [REGISTRATION_PENDING] = "pending",
        [REGISTRATION_UNCONFIRMED] = "unconfirmed",
        [REGISTRATION_CONFIRMED] = "confirmed",
    };
    struct restore_status s;
    int rv = admin_restore_status(call->session, &s);
    if (rv != 0) {
        api_fail(call, rv, NULL);
        return;
    }
    json_t *result =
        json_pack("{ss sb ss sb sb sI sI sI sb}", "cluster_mode", role_name(s.role), "paused", s.is_paused,
                  "phase", phases[s.phase], "standby", s.is_standby, "final", s.is_final, "stale_partitions",
                  (json_int_t)s.stale_groups, "done_bytes", (json_int_t)s.done_bytes, "total_bytes",
                  (json_int_t)s.total_bytes, "stuck", s.is_stuck);
    set_text(result, "registration", s.phase == RESTORE_FOLLOWING ? registrations[s.registration] : "");
    set_text(result, "url", s.url);
    set_integer(result, "restore_point_ms", s.restore_point_ms, s.restore_point_ms > 0);
    set_integer(result, "stale_ms", s.stale_ms, s.stale_ms > 0);
    set_integer(result, "lag_ms", s.lag_ms, s.lag_ms >= 0);
    set_text(result, "obstacle", s.obstacle);
    set_integer(result, "earlier_restore_point_ms", s.whole_ms, s.whole_ms > 0);
    set_left_out(result, &s);
    if (s.is_contested)
        json_object_set_new(result, "contested", json_true());
    if (s.raises_level)
        json_object_set_new(result, "raises_feature_level", json_true());
    set_text(result, "promotion_failure", s.promotion_failure);
    remote_copy_describe(call, result);
    struct staleness stale;
    stale_state_describe(staleness_show(&stale, s.stale, s.timeline), result);
    if (preview != NULL && preview->is_known)
        json_object_set_new(result, "preview", describe_preview(preview));
    api_respond(call, result);
}

static void get_restore(struct api_call *call)
{
    respond(call, NULL);
}

static void on_changed(struct restore_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        respond(req->data, req->preview);
}

static void submit(struct api_call *call, enum restore_action action)
{
    struct admin_restore_req *req = api_allocate(call, sizeof(*req));
    req->req = (struct restore_req){.data = call,
                                    .action = action,
                                    .skips_damaged = api_boolean(call, "skip_damaged"),
                                    .accepts_loss = api_boolean(call, "accept_data_loss"),
                                    .ignores_claim = api_boolean(call, "ignore_claim"),
                                    .url = api_string(call, "url", NULL),
                                    .at_ms = api_integer(call, "at_ms", INT64_MAX),
                                    .allows_stale = api_boolean(call, "allow_stale"),
                                    .discards_later = api_boolean(call, "discard_later"),
                                    .is_planned = api_boolean(call, "planned")};
    if (api_boolean(call, "keep_login"))
        memcpy(req->req.kept_user, call->session->user, sizeof(req->req.kept_user));
    if (api_boolean(call, "dry_run"))
        req->req.preview = api_allocate(call, sizeof(*req->req.preview));
    int rv = admin_restore(call->session, req, on_changed);
    if (rv != 0)
        api_fail(call, rv, NULL);
    else
        api_cancel_with(call, &req->req.async);
}

static void start_restore(struct api_call *call)
{
    submit(call, RESTORE_START);
}

static void cancel_restore(struct api_call *call)
{
    submit(call, RESTORE_CANCEL);
}

static void finish_restore(struct api_call *call)
{
    submit(call, RESTORE_FINISH);
}

static void start_standby(struct api_call *call)
{
    submit(call, STANDBY_START);
}

static void promote_standby(struct api_call *call)
{
    submit(call, STANDBY_PROMOTE);
}

static void demote_primary(struct api_call *call)
{
    submit(call, STANDBY_DEMOTE);
}

static void cancel_demotion(struct api_call *call)
{
    submit(call, STANDBY_RESUME);
}

static void accept_writes(struct api_call *call)
{
    submit(call, ACCEPT_WRITES);
}

#define URL_FIELD                                                                                            \
    STRING_IN("url", OPTIONAL, 1, RESTORE_URL_SIZE - 1, "The archive. The default is the setting archive.")
#define SKIP_FIELDS                                                                                          \
    BOOLEAN("skip_damaged", OPTIONAL, "Leaves out the partitions that need a damaged object."),              \
        BOOLEAN("accept_data_loss", OPTIONAL, "Does that even if the standby has records of them.")

#define CHOICE_FIELDS                                                                                        \
    BOOLEAN("allow_stale", OPTIONAL,                                                                         \
            "Takes a later state in which some partitions are older than the rest."),                        \
        BOOLEAN("discard_later", OPTIONAL, "Takes the restore point although there is such a state."),       \
        BOOLEAN("dry_run", OPTIONAL, "Changes nothing, and returns the preview.")

static const struct field restore_fields[] = {
    URL_FIELD,
    SKIP_FIELDS,
    BOOLEAN("keep_login", OPTIONAL, "The caller keeps its password, instead of the archived one."),
    INTEGER_IN("at_ms", OPTIONAL, 0, INT64_MAX, "Selects the newest restore point at or before this time."),
    CHOICE_FIELDS,
    {0},
};

static const struct field promotion_fields[] = {
    SKIP_FIELDS,
    BOOLEAN("ignore_claim", OPTIONAL, "Promotes although two clusters claim the archive."),
    BOOLEAN("planned", OPTIONAL, "Gives up unless the primary is demoted, so that nothing is lost."),
    CHOICE_FIELDS,
    {0},
};

const struct api_operation restore_operations[] = {
    {"getRestore", "GET", "/v1/restore", "Describe the cluster's restore, standby or switchover",
     "monitor on the cluster", .result = status_fields, .gate = API_GATE_NONE, .run = get_restore},
    {"startRestore", "PUT", "/v1/restore", "Start to restore a point into this empty cluster",
     "alter on the cluster", .body = restore_fields, .result = status_fields, .status = 202,
     .gate = API_GATE_NONE, .run = start_restore},
    {"cancelRestore", "DELETE", "/v1/restore", "End a restore or a standby, and delete its downloads",
     "alter on the cluster", .result = status_fields, .gate = API_GATE_NONE, .run = cancel_restore},
    {"finishRestore", "POST", "/v1/restore/finish", "Resume retention, expiry and webhooks after a restore",
     "alter on the cluster", .result = status_fields, .is_idempotent = true, .gate = API_GATE_NONE,
     .run = finish_restore},
    {"startStandby", "PUT", "/v1/standby", "Make this empty cluster follow an archive",
     "alter on the cluster", .body = (const struct field[]){URL_FIELD, {0}}, .result = status_fields,
     .gate = API_GATE_NONE, .run = start_standby},
    {"promoteStandby", "POST", "/v1/standby/promote", "Start to make this standby the primary",
     "alter on the cluster", .body = promotion_fields, .result = status_fields, .status = 202,
     .is_idempotent = true, .gate = API_GATE_NONE, .run = promote_standby},
    {"demotePrimary", "PUT", "/v1/standby/demotion", "Reject writes, so that a promotion loses nothing",
     "alter on the cluster", .result = status_fields, .status = 202, .gate = API_GATE_NONE,
     .run = demote_primary},
    {"cancelDemotion", "DELETE", "/v1/standby/demotion", "Accept writes again, unless a standby was promoted",
     "alter on the cluster", .result = status_fields, .status = 202, .gate = API_GATE_NONE,
     .run = cancel_demotion},
    {"acceptWrites", "POST", "/v1/backup/accept-writes", "Make a waiting or unassigned cluster the primary",
     "alter on the cluster", .result = status_fields, .is_idempotent = true, .gate = API_GATE_NONE,
     .run = accept_writes},
    {0},
};
