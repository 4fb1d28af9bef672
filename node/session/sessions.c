/* The life cycle of the session layer. */
#include "node/session/sessions.h"
#include "node/config/config.h"
#include "node/session/authorize.h"
#include "node/session/creators.h"
#include "node/session/pools.h"

static void init_quota(struct sessions *s, enum quota_kind kind, uint64_t bytes_per_s, const char *labels)
{
    struct traffic_quota *q = &s->quotas[kind];
    q->default_bytes_per_s = bytes_per_s;
    quota_init(&q->clients);
    quota_init(&q->users);
    metrics_add_histogram(s->metrics, &q->metric, "flotilla_quota_delay_seconds",
                          "Delays imposed on clients that exceeded their quota.", labels, &q->delays_ns);
}

void sessions_init(struct sessions *s)
{
    list_init(&s->access_observers);
    pools_open(s);
    s->authorizer = authorizer_create(s);
    init_quota(s, QUOTA_PRODUCE, s->config->quota_produce_bytes_per_s, "operation=\"produce\"");
    init_quota(s, QUOTA_FETCH, s->config->quota_fetch_bytes_per_s, "operation=\"fetch\"");
}

void sessions_close(struct sessions *s)
{
    authorizer_destroy(s->authorizer);
    pools_close(s);
    creators_close(s);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        metrics_remove(&s->quotas[kind].metric);
        quota_close(&s->quotas[kind].clients);
        quota_close(&s->quotas[kind].users);
    }
}
