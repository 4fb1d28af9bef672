/* Handles CREATE_ACLS, DELETE_ACLS, DESCRIBE_ACLS and EXPLAIN_ACCESS. */
#include "node/frontend/native/admin/access_call.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/access/authorize.h"
#include "proto/error.h"

static struct acl decode_rule(const Flotilla__AclInfo *m)
{
    return (struct acl){.resource = m->resource,
                        .pattern = m->pattern,
                        .name = m->name,
                        .principal = m->principal,
                        .host = m->host,
                        .operation = m->operation,
                        .permission = m->permission};
}

static const char *null_if_empty(const char *text)
{
    return text[0] != '\0' ? text : NULL;
}

static struct acl decode_filter(const Flotilla__AclInfo *m)
{
    struct acl filter = decode_rule(m);
    filter.name = null_if_empty(m->name);
    filter.principal = null_if_empty(m->principal);
    filter.host = null_if_empty(m->host);
    return filter;
}

static void add_rule(void *data, const struct acl *rule)
{
    Flotilla__AclInfo *info = page_add(data, &flotilla__acl_info__descriptor);
    if (info == NULL)
        return;
    info->resource = rule->resource;
    info->pattern = rule->pattern;
    info->name = page_copy(data, rule->name);
    info->principal = page_copy(data, rule->principal);
    info->host = page_copy(data, rule->host);
    info->operation = rule->operation;
    info->permission = rule->permission;
}

void native_create_acls(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__CreateAclsRequest *m = (const Flotilla__CreateAclsRequest *)message;
    struct acl *rules = request_array(r, m->n_rules, sizeof(*rules));
    if (rules == NULL) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    for (size_t i = 0; i < m->n_rules; i++)
        rules[i] = decode_rule(m->rules[i]);
    admin_create_acls(request_session(r), access_call_create(r, m->timeout_ms), rules, m->n_rules,
                      access_call_respond);
}

struct deletion {
    struct admin_req req;
    struct acl filter;
    struct page page;
};

static void on_rule_deleted(struct admin_req *req, const struct acl *rule)
{
    add_rule(&container_of(req, struct deletion, req)->page, rule);
}

static void on_rules_deleted(struct admin_req *req, int error)
{
    struct page *page = &container_of(req, struct deletion, req)->page;
    if (error != 0) {
        request_fail(page->request, error, req->message);
        return;
    }
    Flotilla__DeleteAclsResponse response = FLOTILLA__DELETE_ACLS_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.page = &page->info;
    response.rules = (Flotilla__AclInfo **)page->entries;
    /* The rules are deleted, so a lack of memory only shortens the response. */
    response.n_rules = page->out_of_memory || request_check_output(page->request) != 0 ? 0 : page->count;
    page->out_of_memory = false;
    page_respond(page, 0, &response.base);
}

void native_delete_acls(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DeleteAclsRequest *m = (const Flotilla__DeleteAclsRequest *)message;
    if (m->filter == NULL) {
        request_fail(r, ERR_INVALID_ARGUMENT, "the request has no filter");
        return;
    }
    struct deletion *d = request_state(r, sizeof(*d));
    d->req.timeout_ms = m->timeout_ms;
    d->filter = decode_filter(m->filter);
    page_init(&d->page, r, 0);
    admin_delete_acls(request_session(r), &d->req, &d->filter, on_rule_deleted, on_rules_deleted);
}

void native_describe_acls(struct request *r, const ProtobufCMessage *message)
{
    static const struct acl all = {.resource = ACL_RESOURCE_ANY,
                                   .pattern = ACL_PATTERN_ANY,
                                   .operation = ACL_OPERATION_ANY,
                                   .permission = ACL_PERMISSION_ANY};
    const Flotilla__DescribeAclsRequest *m = (const Flotilla__DescribeAclsRequest *)message;
    const struct acl filter = m->filter != NULL ? decode_filter(m->filter) : all;
    struct page page;
    page_init(&page, r, m->skip);
    int error = admin_describe_acls(request_session(r), &filter, add_rule, &page);

    Flotilla__DescribeAclsResponse response = FLOTILLA__DESCRIBE_ACLS_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.page = &page.info;
    response.rules = (Flotilla__AclInfo **)page.entries;
    response.n_rules = page.count;
    page_respond(&page, error, &response.base);
}

void native_explain_access(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ExplainAccessRequest *m = (const Flotilla__ExplainAccessRequest *)message;
    const struct session *session = request_session(r);
    char own_host[SESSION_PEER_SIZE];
    authorize_host(session, own_host);
    const struct access_request question = {.user = m->user[0] != '\0' ? m->user : session->user,
                                            .host = m->host,
                                            .operation = m->operation,
                                            .resource = m->resource,
                                            .name = m->name};
    struct access_explanation explanation;
    int error = authorize_explain(session, &question, &explanation);
    if (error != 0) {
        request_fail(r, error,
                     error == ERR_INVALID_ARGUMENT
                         ? "invalid operation, resource or name, or the host is not an IP address"
                         : NULL);
        return;
    }
    Flotilla__ExplainAccessResponse response = FLOTILLA__EXPLAIN_ACCESS_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.allowed = explanation.allowed;
    response.denied_by_rule = explanation.denied_by_rule;
    response.reason = explanation.reason;
    response.user = (char *)(uintptr_t)question.user;
    response.host = m->host[0] != '\0' ? m->host : own_host;
    request_respond(r, &response.base);
}
