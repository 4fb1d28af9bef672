#include "node/app/node_internal.h"
#include "node/cluster/routing/routing_lease.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { SETTINGS_MAX = 8 };

void await_step(struct local_nodes *cluster, unsigned waited_ms, const char *condition)
{
    if (waited_ms >= AWAIT_MS)
        fail_msg("timed out waiting for %s", condition);
    sim_run_for(cluster->sim, NS_PER_MS);
}

static void record_outcome(struct call_outcome *outcome, int status)
{
    assert_false(outcome->is_done);
    *outcome = (struct call_outcome){true, status};
}

static void on_defined(struct definition_req *req, int status)
{
    if (status != 0)
        fail_msg("%s", req->error->message);
    record_outcome(req->data, status);
}

void on_inspected(struct inspect_req *req, int status)
{
    record_outcome(req->data, status);
}

void on_receiver_done(struct source_req *req, int status)
{
    record_outcome(req->data, status);
}

int await_call(struct local_nodes *cluster, struct call_outcome *outcome)
{
    AWAIT(outcome->is_done);
    outcome->is_done = false;
    return outcome->status;
}

unsigned message_number(const struct record *record)
{
    assert_true(record->value_size >= 4);
    return load_be32(record->value);
}

/* ---- visitors ---- */

void visitor_init(struct visitor *v, struct local_nodes *cluster, unsigned node, const char *user)
{
    struct node *n = cluster->nodes[node];
    v->cluster = cluster;
    AWAIT(cluster_access_ready(n->cluster));
    session_init(&v->session, &n->service.sessions, &n->listeners.items[0].advertised, "127.0.0.1:1");
    if (user != NULL)
        session_set_user(&v->session, user);
}

static struct inspect_req describe(struct visitor *v, uint64_t queue_id)
{
    struct call_outcome outcome = {0};
    struct inspect_req req = {.data = &outcome};
    queue_describe(&v->session, &req, queue_id, false, on_inspected);
    assert_int_equal(await_call(v->cluster, &outcome), 0);
    return req;
}

struct queue_stats visitor_describe(struct visitor *v, uint64_t queue_id)
{
    return describe(v, queue_id).stats;
}

unsigned visitor_find_leader(struct visitor *v, uint64_t queue_id)
{
    return describe(v, queue_id).leader_id - 1;
}

static uint64_t declare(struct visitor *v, const struct queue_declaration *declaration)
{
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    queue_declare(&v->session, &req, declaration, on_defined);
    await_call(v->cluster, &outcome);
    describe(v, req.queue_id);
    return req.queue_id;
}

uint64_t visitor_declare(struct visitor *v, const char *name, const char *settings)
{
    char text[256], *rest = text;
    struct queue_setting set[SETTINGS_MAX];
    struct queue_declaration declaration = {.vhost = VHOST_DEFAULT, .name = name, .settings = set};
    snprintf(text, sizeof text, "%s", settings);
    while (rest != NULL && *rest != '\0') {
        set[declaration.setting_count].name = strsep(&rest, "=");
        set[declaration.setting_count++].value = strsep(&rest, " ");
    }
    return declare(v, &declaration);
}

uint64_t visitor_declare_exclusive(struct visitor *v, const char *name)
{
    return declare(v, &(struct queue_declaration){
                          .vhost = VHOST_DEFAULT, .name = name, .is_transient = true, .is_exclusive = true});
}

void visitor_bind(struct visitor *v, const char *exchange, const char *queue, const char *routing_key)
{
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    const struct binding_meta binding = {
        .source = exchange, .destination = queue, .routing_key = routing_key};
    binding_add(&v->session, &req, VHOST_DEFAULT, &binding, on_defined);
    await_call(v->cluster, &outcome);
}

/* ---- publishers ---- */

static void on_completed(void *data, const struct publish_result *result)
{
    struct test_publisher *p = data;
    assert_int_equal(result->sequence, p->completed + 1);
    assert_true((result->status != 0) == (result->message[0] != '\0'));
    if (result->status == ERR_NO_ROUTE)
        assert_int_equal(message_number(&result->returned->record), p->completed);
    snprintf(p->error, sizeof p->error, "%s", result->message);
    p->status[p->completed] = result->status;
    p->partition[p->completed] = result->partition;
    p->offset[p->completed] = result->offset;
    p->original_nonce[p->completed] = result->original_nonce;
    p->is_duplicate[p->completed++] = result->is_duplicate;
}

static void on_writable(void *data)
{
    struct test_publisher *p = data;
    assert_false(publisher_is_full(p->publisher));
    p->writable_calls++;
}

void test_publisher_on_blocked(void *data, const char *reason)
{
    ((struct test_publisher *)data)->is_blocked = reason != NULL;
}

void test_publisher_open(struct test_publisher *p, struct visitor *v, struct publisher_options options)
{
    options.vhost = VHOST_DEFAULT;
    options.data = p;
    options.completed = on_completed;
    options.writable = on_writable;
    *p = (struct test_publisher){.cluster = v->cluster, .publisher = publisher_create(&v->session, &options)};
    /* Tests may isolate the node next, and expect it to route. */
    for (unsigned ms = 0; ms < SETTLE_MS && !cluster_may_route(v->session.service->cluster); ms++)
        sim_run_for(v->cluster->sim, NS_PER_MS);
}

void test_publish_one(struct test_publisher *p, struct publication publication)
{
    assert_true(p->sent < RECORDED_MAX);
    unsigned char *body = calloc(1, 4 + p->padding);
    store_be32(body, p->sent++);
    publication.record.value = body;
    publication.record.value_size = 4 + p->padding;
    if (publication.exchange == NULL)
        publication.exchange = "";
    unsigned completed = p->completed;
    assert_int_equal(publisher_send(p->publisher, &publication), p->sent);
    assert_int_equal(p->completed, completed);
    free(body);
}

void test_publish(struct test_publisher *p, const char *queue, unsigned count)
{
    while (count-- > 0)
        test_publish_one(p, (struct publication){.routing_key = queue});
}

void test_publish_to_topic(struct test_publisher *p, const char *topic, unsigned count)
{
    while (count-- > 0)
        test_publish_one(p,
                         (struct publication){.routing_key = "",
                                              .topic = {.name = topic, .partition = PUBLISH_ANY_PARTITION}});
}

int test_publisher_await(struct test_publisher *p)
{
    struct local_nodes *cluster = p->cluster;
    AWAIT(p->completed == p->sent);
    assert_int_equal(publisher_pending(p->publisher), 0);
    return p->status[p->sent - 1];
}

void test_publisher_confirm(struct test_publisher *p)
{
    test_publisher_await(p);
    for (unsigned i = 0; i < p->sent; i++)
        if (p->status[i] != 0)
            fail_msg("message %u failed with %s", i, error_name(p->status[i]));
}

/* ---- receivers ---- */

static void on_opened(void *data)
{
    ((struct test_receiver *)data)->is_opened = true;
}

static void describe_record(const struct record *record, char *text, size_t size)
{
    size_t at = (size_t)snprintf(text, size, "%.*s", (int)record->key_size,
                                 record->key != NULL ? (const char *)record->key : "");
    for (size_t i = 0; i < record->header_count && at < size; i++) {
        const struct record_header *h = &record->headers[i];
        at += (size_t)snprintf(text + at, size - at, ";%.*s=%.*s", (int)h->key_size, h->key,
                               (int)h->value_size, (const char *)h->value);
    }
}

static void on_delivery(void *data, const struct delivery *delivery)
{
    struct test_receiver *r = data;
    assert_true(r->is_opened && r->count < RECORDED_MAX);
    r->messages[r->count++] =
        (struct recorded_delivery){message_number(&delivery->record), delivery->ref, delivery->failures};
    describe_record(&delivery->record, r->last_record, sizeof r->last_record);
    if (r->acknowledges)
        test_settle(r, r->count - r->settled, OUTCOME_DONE);
}

static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct test_receiver *r = data;
    (void)ref;
    r->lost++;
    r->lost_cause = cause;
}

static void on_ended(void *data, int status, const char *message)
{
    struct test_receiver *r = data;
    assert_true(r->end_status == 0 && message[0] != '\0');
    r->end_status = status;
}

void test_receiver_open(struct test_receiver *r, struct visitor *v, struct receiver_options options)
{
    struct local_nodes *cluster = v->cluster;
    options.data = r;
    options.opened = on_opened;
    options.deliver = on_delivery;
    options.lease_lost = on_lease_lost;
    options.ended = on_ended;
    *r = (struct test_receiver){.cluster = cluster, .receiver = receiver_open(&v->session, &options)};
    AWAIT(r->is_opened || r->end_status != 0);
}

void test_consume(struct test_receiver *r, struct visitor *v, uint64_t queue_id, uint32_t prefetch)
{
    test_receiver_open(r, v,
                       (struct receiver_options){.queue_id = queue_id,
                                                 .is_consumer = true,
                                                 .isolates_attempts = true,
                                                 .prefetch = prefetch,
                                                 .lease = LEASE_FIXED});
    assert_int_equal(r->end_status, 0);
}

void test_settle(struct test_receiver *r, unsigned count, enum message_outcome outcome)
{
    assert_true(r->settled + count <= r->count);
    while (count-- > 0)
        assert_int_equal(receiver_settle(r->receiver, r->messages[r->settled++].ref, outcome, 0, NULL), 0);
}

void test_receiver_expect(struct test_receiver *r, unsigned count)
{
    struct local_nodes *cluster = r->cluster;
    AWAIT(r->count >= count);
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    assert_int_equal(r->count, count);
}

void test_receiver_expect_in_order(struct test_receiver *r, unsigned count)
{
    test_receiver_expect(r, count);
    for (unsigned i = 0; i < count; i++) {
        assert_int_equal(r->messages[i].number, i);
        assert_int_equal(r->messages[i].ref.delivery, 1);
        assert_int_equal(r->messages[i].failures, 0);
    }
}

struct source_req test_poll(struct test_receiver *r, uint32_t max)
{
    struct call_outcome outcome = {0};
    struct source_req req = {.data = &outcome};
    receiver_poll(r->receiver, &req, max, on_receiver_done);
    assert_int_equal(await_call(r->cluster, &outcome), 0);
    return req;
}

void test_receiver_flush(struct test_receiver *r)
{
    struct call_outcome outcome = {0};
    struct source_req req = {.data = &outcome};
    receiver_flush(r->receiver, &req, on_receiver_done);
    assert_int_equal(await_call(r->cluster, &outcome), 0);
}

void test_receiver_close(struct test_receiver *r)
{
    struct call_outcome outcome = {0};
    struct source_req req = {.data = &outcome};
    receiver_close(r->receiver, &req, on_receiver_done);
    r->receiver = NULL;
    assert_int_equal(await_call(r->cluster, &outcome), 0);
}
