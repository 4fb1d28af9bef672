/* Derives the state of the backup; see backup_state.h. */
#include "node/service/backup/backup_state.h"
#include "node/archive/backup/backup.h"
#include "node/archive/backup/damage.h"
#include "node/archive/remote/inheritance.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/remote/store.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

static enum backup_state state_of(const struct service *s)
{
    if (s->bucket == NULL || s->backup == NULL)
        return BACKUP_OFF;
    if (!backup_is_expected(s->backup))
        return BACKUP_INACTIVE;
    if (backup_has_conflict(s->backup))
        return BACKUP_CONFLICT;
    if (backup_is_behind(s->backup))
        return BACKUP_BEHIND;
    struct damage_summary damage = damage_summarize(s->backup);
    if (damage.blocking != NULL || damage.remote != NULL)
        return BACKUP_DAMAGED;
    return backup_is_current(s->backup) ? BACKUP_CURRENT : BACKUP_STARTING;
}

int backup_describe(const struct session *session, struct backup_report *report)
{
    const struct service *s = session->service;
    int denial = authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return denial;
    if (!view_is_loaded(s))
        return ERR_LEADER_NOT_AVAILABLE;
    *report =
        (struct backup_report){state_of(s), &s->config->archive, cluster_time_ms(s->cluster), .lag_ms = -1};
    if (report->state != BACKUP_OFF && report->state != BACKUP_INACTIVE) {
        report->status = backup_status(s->backup);
        report->integrity = damage_list(s->backup);
        report->oldest_ms = damage_intact_since_ms(s->backup);
        report->is_ahead = backup_is_ahead(s->backup);
        report->lag_ms = backup_lag_ms(s->backup);
        report->healthy_lag_ms = backup_healthy_lag_ms(s->backup);
    }
    return 0;
}

static void add_remote_problems(const struct service *s, struct problem_list *list)
{
    struct error obstacle;
    if (s->backup == NULL)
        return;
    struct remote_store_health health = remote_store_health(s->remote);
    if (backup_find_remote_obstacle(s->backup, &obstacle))
        problem_add(list, PROBLEM_REMOTE_FAILING, "%s", obstacle.message);
    else if (health.failure != NULL)
        problem_add(list, PROBLEM_REMOTE_FAILING, "%s", health.failure);
    const archive_damage *damage = damage_summarize(s->backup).remote;
    if (damage != NULL)
        problem_add(list, PROBLEM_REMOTE_DAMAGED, "%s", damage->message);
    else if (health.damage != NULL && !backup_has_wrong_settings(s->backup) &&
             !backup_status(s->backup)->awaits_accepted_loss)
        problem_add(list, PROBLEM_REMOTE_DAMAGED, "%s", health.damage);
}

static void add_damage_problems(const struct service *s, struct problem_list *list)
{
    if (s->backup == NULL)
        return;
    struct damage_summary d = damage_summarize(s->backup);
    if (d.blocking != NULL)
        problem_add(list, PROBLEM_BACKUP_DAMAGED, "the newest restore point cannot be restored: %s",
                    d.blocking->message);
    else if (d.remote != NULL)
        problem_add(list, PROBLEM_BACKUP_DAMAGED, "the newest restore point lacks remote records: %s",
                    d.remote->message);
    else if (d.replaced != NULL)
        problem_add(list, PROBLEM_BACKUP_HISTORY_DAMAGED, "earlier restore points are damaged: %s",
                    d.replaced->message);
}

static void add_role_problem(const struct service *s, struct problem_list *list)
{
    char cause[ERROR_MESSAGE_SIZE];
    if (s->backup != NULL && view_is_loaded(s) && backup_explain_role(s->backup, cause, sizeof cause))
        problem_add(
            list, cluster_role(s->cluster) == ROLE_WAITING ? PROBLEM_WAITING_FOR_ARCHIVE : PROBLEM_UNASSIGNED,
            "writes are rejected, because %s", cause);
}

static const char *remote_copy_obstacle(const struct service *s, const Flotilla__Remote__Location *l)
{
    const struct archive_meta *meta = metadata_archive(view_metadata(s));
    enum backup_state state = state_of(s);
    if (state == BACKUP_OFF)
        return "this cluster has no archive of its own; add the setting archive";
    if (state == BACKUP_CONFLICT)
        return "the setting archive names the archive of another cluster; give this one its own prefix";
    if (meta->is_paused)
        return "the copy begins after `flotilla restore finish`";
    if (meta->role != ROLE_PRIMARY)
        return "the cluster is not the primary";
    if (l->n_inherited_urls == 0 && l->rewritten_ms == meta->restarted_ms)
        return "`flotilla backup restart` begins to encrypt them again";
    const char *failure = backup_status(s->backup)->copy_failure;
    return failure[0] == '\0' && state == BACKUP_BEHIND ? "the backup is behind" : failure;
}

bool backup_describe_remote_copy(const struct service *s, struct remote_copy_report *r)
{
    _Static_assert(sizeof r->sources / sizeof r->sources[0] == INHERITED_URLS_MAX, "room for each URL");
    if (!view_is_loaded(s) || s->backup == NULL)
        return false;
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(view_metadata(s))->remote);
    *r = (struct remote_copy_report){.has_old_keys = l->n_key_ids > 1,
                                     .done_bytes = backup_status(s->backup)->copied_bytes,
                                     .total_bytes = backup_status(s->backup)->copy_bytes,
                                     .obstacle = remote_copy_obstacle(s, l)};
    for (; r->source_count < l->n_inherited_urls && r->source_count < INHERITED_URLS_MAX; r->source_count++)
        snprintf(r->sources[r->source_count], CONFIG_PATH_SIZE, "%s", l->inherited_urls[r->source_count]);
    location_free(l);
    return r->source_count > 0 || r->has_old_keys;
}

struct kept_history backup_kept_history(const struct service *s)
{
    struct kept_history h = metadata_archive(view_metadata(s))->history;
    h.window_ms = max_u64(s->bucket != NULL ? h.window_ms : 0, s->config->archive.window_ms);
    h.offsets_ms = max_u64(h.offsets_ms, s->config->offsets_retention_ms);
    return h;
}

static void add_history_problem(const struct service *s, struct problem_list *list)
{
    if (!view_is_loaded(s))
        return;
    struct kept_history h = backup_kept_history(s);
    bool is_window = h.window_ms > s->config->archive.window_ms;
    if (is_window || h.offsets_ms > s->config->offsets_retention_ms)
        problem_add(list, PROBLEM_HISTORY_KEPT,
                    "the setting %s does not apply, because the backup has recorded a longer one",
                    is_window ? "archive-window" : "offsets-retention");
}

void backup_add_problems(const struct service *s, struct problem_list *list)
{
    add_damage_problems(s, list);
    add_role_problem(s, list);
    add_history_problem(s, list);
    add_remote_problems(s, list);
    enum backup_state state = state_of(s);
    if (state != BACKUP_OFF && backup_is_claimed(s->backup))
        problem_add(list, PROBLEM_BACKUP_CLAIMED, "%s", BACKUP_CLAIMED);
    if (state != BACKUP_CONFLICT && state != BACKUP_BEHIND)
        return;
    const char *failure = backup_status(s->backup)->failure;
    int64_t lag_ms = backup_lag_ms(s->backup);
    if (failure[0] == '\0' && state == BACKUP_CONFLICT)
        failure = "the archive belongs to another cluster";
    if (failure[0] == '\0')
        failure = "an upload is still running, or the controller is missing or lacks the setting archive";
    if (state == BACKUP_CONFLICT)
        problem_add(list, PROBLEM_BACKUP_CONFLICT, "%s", failure);
    else if (lag_ms < 0)
        problem_add(list, PROBLEM_BACKUP_BEHIND, "the backup has no known restore point: %s", failure);
    else
        problem_add(list, PROBLEM_BACKUP_BEHIND, "the backup is %" PRId64 " s behind: %s", lag_ms / 1000,
                    failure);
}

const char *backup_cluster_mode(const struct service *s)
{
    if (!view_is_loaded(s))
        return NULL;
    const struct archive_meta *a = metadata_archive(view_metadata(s));
    enum cluster_role role = cluster_role(s->cluster);
    return role != ROLE_PRIMARY ? role_name(role) : a->is_paused ? "paused" : NULL;
}
