/* Handles ALTER_QUOTA and DESCRIBE_QUOTAS. */
#include "node/frontend/native/admin/access_call.h"
#include "node/frontend/native/dispatch.h"
#include "proto/error.h"

enum { KEEP_LIMIT = -1 };

struct alteration {
    struct admin_req req;
    struct quota_entity entity;
    struct quota_change change;
};

static void decode_limit(struct quota_change *change, enum quota_kind kind, int64_t bytes_per_s)
{
    change->changes[kind] = bytes_per_s != KEEP_LIMIT;
    change->bytes_per_s[kind] = change->changes[kind] ? (uint64_t)bytes_per_s : 0;
}

void native_alter_quota(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__AlterQuotaRequest *m = (const Flotilla__AlterQuotaRequest *)message;
    const Flotilla__QuotaInfo *q = m->quota;
    if (q == NULL || q->user_scope > QUOTA_NAMED || q->client_id_scope > QUOTA_NAMED ||
        q->produce_bytes_per_s < KEEP_LIMIT || q->fetch_bytes_per_s < KEEP_LIMIT) {
        request_fail(r, ERR_INVALID_ARGUMENT, "the quota is missing, or has an invalid scope or limit");
        return;
    }
    struct alteration *a = request_state(r, sizeof(*a));
    a->req.data = r;
    a->req.timeout_ms = m->timeout_ms;
    a->entity = (struct quota_entity){.user_scope = q->user_scope,
                                      .user = q->user_scope == QUOTA_NAMED ? q->user : NULL,
                                      .client_id_scope = q->client_id_scope,
                                      .client_id = q->client_id_scope == QUOTA_NAMED ? q->client_id : NULL};
    decode_limit(&a->change, QUOTA_PRODUCE, q->produce_bytes_per_s);
    decode_limit(&a->change, QUOTA_FETCH, q->fetch_bytes_per_s);
    admin_alter_quota(request_session(r), &a->req, &a->entity, &a->change, access_call_respond);
}

static void add_quota(void *data, const struct quota_meta *quota)
{
    Flotilla__QuotaInfo *info = page_add(data, &flotilla__quota_info__descriptor);
    if (info == NULL)
        return;
    info->user_scope = quota->entity.user_scope;
    info->user = page_copy(data, quota->entity.user);
    info->client_id_scope = quota->entity.client_id_scope;
    info->client_id = page_copy(data, quota->entity.client_id);
    info->produce_bytes_per_s = (int64_t)quota->bytes_per_s[QUOTA_PRODUCE];
    info->fetch_bytes_per_s = (int64_t)quota->bytes_per_s[QUOTA_FETCH];
}

void native_describe_quotas(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DescribeQuotasRequest *m = (const Flotilla__DescribeQuotasRequest *)message;
    struct page page;
    page_init(&page, r, m->skip);
    int error = admin_describe_quotas(request_session(r), add_quota, &page);

    Flotilla__DescribeQuotasResponse response = FLOTILLA__DESCRIBE_QUOTAS_RESPONSE__INIT;
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.page = &page.info;
    response.quotas = (Flotilla__QuotaInfo **)page.entries;
    response.n_quotas = page.count;
    page_respond(&page, error, &response.base);
}
