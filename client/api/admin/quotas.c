/* Implements the administration calls for quotas. */
#include "client/api/admin/access.h"

int flotilla_quota_set(struct flotilla_client *client, const struct flotilla_quota *quota, int timeout_ms,
                       char *error, size_t error_size)
{
    Flotilla__AlterQuotaRequest m = FLOTILLA__ALTER_QUOTA_REQUEST__INIT;
    Flotilla__QuotaInfo packed = FLOTILLA__QUOTA_INFO__INIT;
    struct access_call call = {client, FRAME_ALTER_QUOTA, &m.base, timeout_ms, error, error_size, false};

    if ((quota->user_scope == FLOTILLA_QUOTA_NAMED) != (quota->user != NULL) ||
        (quota->client_id_scope == FLOTILLA_QUOTA_NAMED) != (quota->client_id != NULL))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "a quota has a name exactly where its scope is FLOTILLA_QUOTA_NAMED");
    packed.user_scope = quota->user_scope;
    packed.client_id_scope = quota->client_id_scope;
    if (quota->user != NULL)
        packed.user = (char *)quota->user;
    if (quota->client_id != NULL)
        packed.client_id = (char *)quota->client_id;
    packed.produce_bytes_per_s = quota->produce_bytes_per_s;
    packed.fetch_bytes_per_s = quota->fetch_bytes_per_s;
    m.quota = &packed;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    return access_call_conclude(&call, access_call_change(&call));
}

static struct access_page page_of_quotas(const void *response)
{
    const Flotilla__DescribeQuotasResponse *m = response;
    return (struct access_page){m->page, (void **)m->quotas, m->n_quotas};
}

static struct flotilla_quota unpack_quota(const Flotilla__QuotaInfo *m)
{
    return (struct flotilla_quota){
        .user_scope = m->user_scope,
        .user = m->user_scope == FLOTILLA_QUOTA_NAMED ? m->user : NULL,
        .client_id_scope = m->client_id_scope,
        .client_id = m->client_id_scope == FLOTILLA_QUOTA_NAMED ? m->client_id : NULL,
        .produce_bytes_per_s = m->produce_bytes_per_s,
        .fetch_bytes_per_s = m->fetch_bytes_per_s,
    };
}

int flotilla_quota_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_quotas **out,
                        char *error, size_t error_size)
{
    Flotilla__DescribeQuotasRequest m = FLOTILLA__DESCRIBE_QUOTAS_REQUEST__INIT;
    struct access_call call = {client, FRAME_DESCRIBE_QUOTAS, &m.base, timeout_ms, error, error_size, false};
    struct access_page list;
    struct flotilla_quotas *result = client_result_create(sizeof(*result));
    int rc = access_call_list(&call, &m.skip, result, &flotilla__describe_quotas_response__descriptor,
                              page_of_quotas, &list);

    *out = NULL;
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    struct flotilla_quota **quotas = client_result_alloc(result, list.count * sizeof(*quotas));
    for (size_t i = 0; i < list.count; i++) {
        quotas[i] = client_result_alloc(result, sizeof(**quotas));
        *quotas[i] = unpack_quota(list.entries[i]);
    }
    *result = (struct flotilla_quotas){(const struct flotilla_quota *const *)quotas, list.count};
    *out = result;
    return 0;
}
