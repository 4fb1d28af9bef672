/* Notifies the observers of users, ACLs and quotas, and adds a session's identity to audit events. */
#include "node/session/access.h"
#include "node/cluster/cluster.h"
#include "node/security/roles.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool access_is_ready(const struct sessions *s)
{
    return cluster_access_ready(s->cluster);
}

void access_add_observer(struct sessions *s, struct access_observer *observer)
{
    list_push(&s->access_observers, &observer->node);
}

void access_remove_observer(struct access_observer *observer)
{
    list_remove(&observer->node);
}

void access_changed(struct sessions *s)
{
    /* Each observer returns to the list before its callback, which may remove any observer. */
    struct list pending;
    list_move(&s->access_observers, &pending);
    while (!list_empty(&pending)) {
        struct access_observer *observer = LIST_ITEM(list_first(&pending), struct access_observer, node);
        list_remove(&observer->node);
        list_push(&s->access_observers, &observer->node);
        observer->changed(observer);
    }
}

bool access_audit(const struct session *session, struct audit_event event)
{
    if (event.user == NULL)
        event.user = session->user;
    if (session->is_authenticated || session->is_internal)
        event.charged_user = session->user;
    else if (event.kind == AUDIT_LOGIN && event.allowed)
        event.charged_user = event.user;
    char roles[ROLE_LIST_SIZE] = "";
    if (session->sessions->audit != NULL && strcmp(event.user, session->user) == 0)
        authorize_each_role(session, role_list_collect, roles);
    event.roles = roles;
    event.address = session->peer;
    event.frontend = session->frontend;
    event.listener = session->listener;
    event.client_id = session->client_id;
    return audit_record(session->sessions->audit, &event);
}

struct audited_change {
    struct session session;
    const char *operation, *resource;
    char name[ACL_NAME_MAX + 1];
    char detail[AUDITED_DETAIL_SIZE];
};

struct audited_change *access_change_begin(const struct session *session, const char *operation,
                                           const char *resource, const char *name, const char *detail)
{
    if (session->sessions->audit == NULL)
        return NULL;
    struct audited_change *change = memory_alloc(sizeof(*change));
    change->session = *session;
    change->operation = operation;
    change->resource = resource;
    snprintf(change->name, sizeof(change->name), "%s", name);
    snprintf(change->detail, sizeof(change->detail), "%s", detail);
    return change;
}

void access_change_end(struct audited_change *change, int status)
{
    enum { ERROR_SIZE = 64 };
    char detail[ERROR_SIZE + AUDITED_DETAIL_SIZE];
    if (change == NULL)
        return;
    if (status != 0)
        snprintf(detail, sizeof(detail), "error=%s%s%s", error_name(status),
                 change->detail[0] != '\0' ? " " : "", change->detail);
    access_audit(&change->session, (struct audit_event){.kind = AUDIT_CHANGE,
                                                        .operation = change->operation,
                                                        .resource = change->resource,
                                                        .name = change->name,
                                                        .allowed = status == 0,
                                                        .detail = status != 0 ? detail : change->detail});
    free(change);
}
