/* Implements the administration calls for ACLs. */
#include "client/api/admin/access.h"
#include "proto/security/acl.h"

#define SAME(name) ((int)FLOTILLA_##name == (int)name)
_Static_assert(SAME(ACL_TRANSACTIONAL_ID) && SAME(ACL_SCHEMA) && SAME(ACL_PREFIXED) &&
                   SAME(ACL_IDEMPOTENT_WRITE) && SAME(ACL_ALLOW),
               "the enums of flotilla.h are sent without translation");

static bool is_empty(const char *text)
{
    return text != NULL && text[0] == '\0';
}

static char *empty_if_null(const char *text)
{
    return (char *)(text != NULL ? text : "");
}

/* Returns 0 or ERR_INVALID_ARGUMENT. On the wire, an empty string in a filter matches every value, so a
 * caller's unset variable must not get there. */
static int pack_rule(Flotilla__AclInfo *m, const struct flotilla_acl *rule, char *error, size_t error_size)
{
    if (rule == NULL)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "the ACL is missing");
    if (is_empty(rule->name) || is_empty(rule->principal) || is_empty(rule->host))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the name, principal and host of an ACL must not be empty");
    flotilla__acl_info__init(m);
    m->resource = rule->resource;
    m->pattern = rule->pattern;
    m->name = empty_if_null(rule->name);
    m->principal = empty_if_null(rule->principal);
    m->host = empty_if_null(rule->host);
    m->operation = rule->operation;
    m->permission = rule->permission;
    return 0;
}

static void unpack_rules(struct flotilla_acls *result, const struct access_page *page)
{
    struct flotilla_acl **rules = client_result_alloc(result, page->count * sizeof(*rules));

    for (size_t i = 0; i < page->count; i++) {
        const Flotilla__AclInfo *m = page->entries[i];
        rules[i] = client_result_alloc(result, sizeof(**rules));
        *rules[i] = (struct flotilla_acl){m->resource, m->pattern,   m->name,      m->principal,
                                          m->host,     m->operation, m->permission};
    }
    result->rules = (const struct flotilla_acl *const *)rules;
    result->count = page->count;
    result->omitted = page->info->total > page->count ? page->info->total - page->count : 0;
}

int flotilla_acl_create(struct flotilla_client *client, const struct flotilla_acl *const *rules, size_t count,
                        int timeout_ms, char *error, size_t error_size)
{
    enum { RULES_MAX = 1000 }; /* More could exceed the node's limit on a request. */
    Flotilla__CreateAclsRequest m = FLOTILLA__CREATE_ACLS_REQUEST__INIT;
    struct access_call call = {client, FRAME_CREATE_ACLS, &m.base, timeout_ms, error, error_size, false};
    int rc = 0;

    if (count == 0 || count > RULES_MAX)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "one call creates 1 to %d ACLs",
                            RULES_MAX);
    Flotilla__AclInfo *packed = core_alloc(count * sizeof(*packed));
    m.rules = core_alloc(count * sizeof(*m.rules));
    m.n_rules = count;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    for (size_t i = 0; i < count && rc == 0; i++) {
        m.rules[i] = &packed[i];
        rc = pack_rule(&packed[i], rules[i], error, error_size);
    }
    if (rc == 0)
        rc = access_call_conclude(&call, access_call_change(&call));
    free(m.rules);
    free(packed);
    return rc;
}

int flotilla_acl_delete(struct flotilla_client *client, const struct flotilla_acl *filter, int timeout_ms,
                        const struct flotilla_acls **deleted, char *error, size_t error_size)
{
    Flotilla__DeleteAclsRequest m = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
    struct access_call call = {client, FRAME_DELETE_ACLS, &m.base, timeout_ms, error, error_size, false};
    Flotilla__DeleteAclsResponse *r;
    Flotilla__AclInfo packed;
    int rc = pack_rule(&packed, filter, error, error_size);

    if (deleted != NULL)
        *deleted = NULL;
    if (rc != 0)
        return rc;
    m.filter = &packed;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    struct flotilla_acls *result = client_result_create(sizeof(*result));
    rc = access_call_run(&call, result, &flotilla__delete_acls_response__descriptor, &r);
    rc = access_call_conclude(&call, rc);
    if (rc == 0 && r->page == NULL)
        rc = client_error(error, error_size, ERR_PROTOCOL, "the response has no page");
    if (rc == 0)
        access_call_await_nodes(&call, r->page->metadata_version);
    if (rc != 0 || deleted == NULL) {
        flotilla_result_free(result);
        return rc;
    }
    unpack_rules(result, &(struct access_page){r->page, (void **)r->rules, r->n_rules});
    *deleted = result;
    return 0;
}

static struct access_page page_of_rules(const void *response)
{
    const Flotilla__DescribeAclsResponse *m = response;
    return (struct access_page){m->page, (void **)m->rules, m->n_rules};
}

int flotilla_acl_list(struct flotilla_client *client, const struct flotilla_acl *filter, int timeout_ms,
                      const struct flotilla_acls **out, char *error, size_t error_size)
{
    Flotilla__DescribeAclsRequest m = FLOTILLA__DESCRIBE_ACLS_REQUEST__INIT;
    struct access_call call = {client, FRAME_DESCRIBE_ACLS, &m.base, timeout_ms, error, error_size, false};
    Flotilla__AclInfo packed;
    struct access_page list;
    int rc = filter != NULL ? pack_rule(&packed, filter, error, error_size) : 0;

    *out = NULL;
    if (rc != 0)
        return rc;
    m.filter = filter != NULL ? &packed : NULL;
    struct flotilla_acls *result = client_result_create(sizeof(*result));
    rc = access_call_list(&call, &m.skip, result, &flotilla__describe_acls_response__descriptor,
                          page_of_rules, &list);
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    unpack_rules(result, &list);
    *out = result;
    return 0;
}

int flotilla_acl_explain(struct flotilla_client *client, const char *user, const char *host,
                         enum flotilla_acl_operation operation, enum flotilla_acl_resource resource,
                         const char *name, int timeout_ms, const struct flotilla_acl_explanation **out,
                         char *error, size_t error_size)
{
    Flotilla__ExplainAccessRequest m = FLOTILLA__EXPLAIN_ACCESS_REQUEST__INIT;
    struct access_call call = {client, FRAME_EXPLAIN_ACCESS, &m.base, timeout_ms, error, error_size, false};
    Flotilla__ExplainAccessResponse *r;

    *out = NULL;
    if (is_empty(user) || is_empty(host) || name == NULL || is_empty(name))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the user, host and resource name must not be empty");
    m.user = empty_if_null(user);
    m.host = empty_if_null(host);
    m.operation = operation;
    m.resource = resource;
    m.name = (char *)name;
    struct flotilla_acl_explanation *result = client_result_create(sizeof(*result));
    int rc = access_call_run(&call, result, &flotilla__explain_access_response__descriptor, &r);
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    *result = (struct flotilla_acl_explanation){r->allowed, r->denied_by_rule, r->reason, r->user, r->host};
    *out = result;
    return 0;
}
