/* SUB and UNSUB: maps the client's subscription ids (sids) to subscriptions of subjects/. */
#include "node/base/hash.h"
#include "node/env/limit_usage.h"
#include "node/frontend/nats/nats_connection.h"
#include "proto/error.h"
#include "proto/util/memory.h"

enum { SID_MAX = 64 };

enum { SERVICE_BYTES = 192 }; /* What the service keeps for a subscription, without its interest. */

struct nats_subscription {
    struct fair_hold memory;
    struct nats_connection *connection;
    struct subject_subscription *subscription;
    uint64_t delivered;
    uint64_t limit;      /* The subscription ends when `delivered` reaches this. */
    const char *pattern; /* Stored after `sid`. */
    struct list withdrawn_node;
    struct subject_wait withdrawal;
    UT_hash_handle hh;
    char sid[];
};

static struct nats_subscription *find(const struct nats_connection *c, const char *sid)
{
    struct nats_subscription *s;
    HASH_FIND_STR(c->subscriptions, sid, s);
    return s;
}

static void destroy(struct nats_connection *c, struct nats_subscription *s)
{
    subject_unsubscribe(s->subscription);
    subject_wait_stop(&s->withdrawal);
    list_remove(&s->withdrawn_node);
    HASH_DEL(c->subscriptions, s);
    limit_report(c->base.server->env, LIMIT_NATS_SUBSCRIPTIONS, c, HASH_COUNT(c->subscriptions));
    fair_hold_close(&s->memory);
    free(s);
}

static bool is_withdrawn(const struct nats_subscription *s)
{
    return !list_empty(&s->withdrawn_node);
}

static void on_withdrawal_known(struct subject_wait *wait)
{
    struct nats_subscription *s = wait->data;
    destroy(s->connection, s);
}

/* A client that drains still takes the messages that are on their way from other nodes. */
static void withdraw(struct nats_connection *c, struct nats_subscription *s)
{
    s->withdrawal = (struct subject_wait){.data = s, .cb = on_withdrawal_known};
    if (subject_withdraw(s->subscription) &&
        subject_wait_for_interest(c->base.server->service, &s->withdrawal))
        list_push(&c->withdrawn, &s->withdrawn_node);
    else
        destroy(c, s);
}

void nats_end_withdrawn(struct nats_connection *c)
{
    while (!list_empty(&c->withdrawn))
        destroy(c, LIST_ITEM(list_first(&c->withdrawn), struct nats_subscription, withdrawn_node));
}

static void deliver(void *data, const struct subject_message *message)
{
    struct nats_subscription *s = data;
    nats_send_message(s->connection, s->sid, message);
    if (++s->delivered >= s->limit)
        destroy(s->connection, s);
}

static bool is_full(void *data)
{
    return ((const struct nats_subscription *)data)->connection->pulls_paused;
}

static bool is_lagging(void *data)
{
    return nats_is_lagging(((const struct nats_subscription *)data)->connection);
}

/* Clients report only this kind of error without closing their connection. Several would pass a status
 * message to the application as an empty message. */
static void on_consumer_deleted(void *data)
{
    const struct nats_subscription *s = data;
    if (!is_withdrawn(s))
        nats_reject(s->connection,
                    "Permissions Violation for Subscription to \"%s\": its JetStream consumer has been "
                    "deleted; subscribe again",
                    s->pattern);
}

/* Returns the same results as subject_subscribe. */
static int create(struct nats_connection *c, const struct nats_operation *op)
{
    if (!limit_admits(c->base.server->env, LIMIT_NATS_SUBSCRIPTIONS, HASH_COUNT(c->subscriptions) + 1))
        return ERR_OVERLOADED;
    size_t sid_size = strlen(op->sid) + 1;
    size_t size = sizeof(struct nats_subscription) + sid_size + strlen(op->subject) + 1;
    struct fair_hold memory = {0};
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, size + SERVICE_BYTES, &memory))
        return ERR_OVERLOADED;
    struct nats_subscription *s = memory_zalloc(size);
    s->memory = memory;
    s->connection = c;
    s->limit = UINT64_MAX;
    list_init(&s->withdrawn_node);
    memcpy(s->sid, op->sid, sid_size);
    s->pattern = strcpy(s->sid + sid_size, op->subject);
    const struct subject_subscription_options options = {.pattern = op->subject,
                                                         .group = op->group,
                                                         .skips_own_session = !c->options.echo,
                                                         .data = s,
                                                         .deliver = deliver,
                                                         .is_full = is_full,
                                                         .is_lagging = is_lagging,
                                                         .consumer_deleted = on_consumer_deleted};
    int rv = subject_subscribe(&c->base.session, &options, &s->subscription);
    if (rv != 0) {
        fair_hold_close(&s->memory);
        free(s);
        return rv;
    }
    HASH_ADD_STR(c->subscriptions, sid, s);
    limit_report(c->base.server->env, LIMIT_NATS_SUBSCRIPTIONS, c, HASH_COUNT(c->subscriptions));
    c->has_new_subscriptions = true;
    return 0;
}

void nats_subscribe(struct nats_connection *c, const struct nats_operation *op)
{
    if (strlen(op->sid) > SID_MAX) {
        nats_reject(c, "a subscription id may have at most %d bytes", SID_MAX);
        return;
    }
    struct nats_subscription *previous = find(c, op->sid);
    if (previous != NULL && is_withdrawn(previous))
        destroy(c, previous);
    /* A client that subscribes while it reconnects may send the same SUB twice. */
    int rv = find(c, op->sid) != NULL ? 0 : create(c, op);
    if (rv == ERR_OVERLOADED || rv == ERR_TOO_LARGE) { /* The client counts the withdrawn ones as free. */
        nats_end_withdrawn(c);
        rv = create(c, op);
    }
    if (rv == 0)
        nats_acknowledge(c);
    else if (rv == ERR_OVERLOADED || rv == ERR_TOO_LARGE)
        nats_reject(c, "maximum subscriptions exceeded: %s", limit_last_message(c->base.server->env));
    else if (rv != ERR_SUBJECT_DENIED)
        nats_reject(c, "Invalid Subject");
    else if (op->group == NULL)
        nats_reject(c, "Permissions Violation for Subscription to \"%s\"", op->subject);
    else
        nats_reject(c, "Permissions Violation for Subscription to \"%s\" using queue \"%s\"", op->subject,
                    op->group);
}

void nats_unsubscribe(struct nats_connection *c, const struct nats_operation *op)
{
    struct nats_subscription *s = find(c, op->sid);
    if (s != NULL && !is_withdrawn(s)) {
        if (op->count == 0)
            withdraw(c, s);
        else if (s->delivered >= op->count)
            destroy(c, s);
        else
            s->limit = op->count;
    }
    nats_acknowledge(c);
}

void nats_unsubscribe_all(struct nats_connection *c)
{
    while (c->subscriptions != NULL)
        destroy(c, c->subscriptions);
}

void nats_deliver_to_self(struct nats_connection *c, const struct subject_message *message)
{
    struct nats_subscription *s = c->subscriptions;
    while (s != NULL && (is_withdrawn(s) || !subject_matches(s->pattern, message->subject)))
        s = s->hh.next;
    if (s != NULL)
        deliver(s, message);
}
