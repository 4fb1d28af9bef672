/* Checks and audits the requests for restores and standbys. */
#include "node/archive/restore/restore.h"
#include "node/service/backup/restore.h"
#include "node/service/metadata_view.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { DETAIL_SIZE = 128 };

static int admit(const struct session *session, enum acl_operation operation)
{
    int denial = authorize(session, operation, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return denial != 0 ? denial : session->service->restore == NULL ? ERR_SHUTTING_DOWN : 0;
}

static void on_done(struct restore_req *inner, int status)
{
    struct admin_restore_req *req = container_of(inner, struct admin_restore_req, req);
    access_change_end(req->change, status);
    req->cb(inner, status);
}

static void note_option(char detail[DETAIL_SIZE], bool is_set, const char *name)
{
    size_t used = strlen(detail);
    if (is_set)
        snprintf(detail + used, DETAIL_SIZE - used, "%s%s", used > 0 ? " " : "", name);
}

int admin_restore(const struct session *session, struct admin_restore_req *req, restore_cb cb)
{
    static const char *const operations[] = {
        [RESTORE_START] = "start-restore",     [RESTORE_CANCEL] = "cancel-restore",
        [RESTORE_FINISH] = "finish-restore",   [STANDBY_START] = "start-standby",
        [STANDBY_PROMOTE] = "promote-standby", [STANDBY_DEMOTE] = "demote-primary",
        [STANDBY_RESUME] = "cancel-demotion",  [ACCEPT_WRITES] = "accept-writes",
    };
    const struct restore_req *asked = &req->req;
    char detail[DETAIL_SIZE] = "";
    int rv = admit(session, ACL_ALTER);
    if (rv != 0)
        return rv;
    if (asked->preview != NULL) {
        restore_submit(session->service->restore, &req->req, cb);
        return 0;
    }
    if (asked->action == RESTORE_START && asked->at_ms != INT64_MAX)
        snprintf(detail, sizeof detail, "at_ms=%" PRId64, asked->at_ms);
    note_option(detail, asked->kept_user[0] != '\0', "keep_login=true");
    note_option(detail, asked->allows_stale, "allow_stale");
    note_option(detail, asked->discards_later, "discard_later");
    note_option(detail, asked->skips_damaged, "skip_damaged");
    note_option(detail, asked->accepts_loss, "accept_data_loss");
    note_option(detail, asked->ignores_claim, "ignore_claim");
    req->cb = cb;
    req->change = access_change_begin(session, operations[asked->action], "cluster",
                                      asked->url != NULL ? asked->url : "", detail);
    restore_submit(session->service->restore, &req->req, on_done);
    return 0;
}

int admin_restore_status(const struct session *session, struct restore_status *status)
{
    int rv = admit(session, ACL_MONITOR);
    if (rv == 0 && !view_is_loaded(session->service))
        rv = ERR_LEADER_NOT_AVAILABLE;
    if (rv == 0)
        restore_status(session->service->restore, status);
    return rv;
}

void restore_add_problems(const struct service *s, struct problem_list *list)
{
    struct restore_status status;
    if (s->restore == NULL)
        return;
    restore_status(s->restore, &status);
    if (status.is_stuck)
        problem_add(list, PROBLEM_RESTORE_STUCK, "the %s does not advance: %.340s",
                    status.is_standby ? "standby" : "restore", status.obstacle);
}
