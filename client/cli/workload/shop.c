/* The shop's traffic; see shop.h. */
#include "client/cli/workload/shop.h"

#include "client/cli/base/cli.h"
#include "client/cli/base/library_error.h"
#include "client/include/flotilla_queues.h"
#include "proto/queue/message.h"
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define EXCHANGE    "shop"
#define ERROR_OF(s) LIBRARY_ERROR(&(s)->error)
#define PICK(array) (array)[(size_t)random() % CLI_COUNT(array)]

enum {
    TIMEOUT_MS = 20000,
    WAVE_TICKS = 1800,  /* The rate of orders rises and falls with this period. */
    REPORT_TICKS = 300, /* The group `reporting` reads during the first third of this period. */
};

static const struct worker {
    const char *queue;
    const char *binding; /* NULL for the queue that is attached to the orders. */
    unsigned per_tick;
    /* One order in `failure_period` fails in every attempt, and another one is rejected. */
    int64_t failure_period;
    const char *failure, *rejection;
} workers[] = {
    {"shipping", "order.paid.*", 2, 397, "carrier API: 503 Service Unavailable",
     "address has no postal code"},
    {"invoices", "order.paid.eu", 3, 911, "PDF renderer timed out after 5 s", "VAT number is not valid"},
    {"email.receipts", "order.#", 4, 251, "421 mail server is down", "550 mailbox does not exist"},
    {"fraud.review", NULL, 1, 499, "scoring service: connection refused", "customer is unknown"},
};

struct shop {
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_sender *sender;
    struct flotilla_consumer *billing, *reporting;
    struct flotilla_receiver *receivers[CLI_COUNT(workers)];
    unsigned tick, next_order;
    struct error error;
};

/* ---- setup. Each step returns false after an error. ---- */

static bool create_topic(struct shop *s, const char *name, uint32_t partitions)
{
    static const char *const settings[] = {"retention.bytes", "8388608", "segment.bytes", "2097152"};
    struct flotilla_topic definition =
        FLOTILLA_TOPIC(.name = name, .partitions = partitions, .settings = settings,
                       .setting_count = CLI_COUNT(settings) / 2);
    int rc = flotilla_topic_create(s->client, &definition, TIMEOUT_MS, ERROR_OF(s));
    return rc == 0 || rc == FLOTILLA_ERR_TOPIC_EXISTS;
}

static bool create_queue(struct shop *s, const char *name, const char *const *settings, size_t strings)
{
    struct flotilla_queue queue =
        FLOTILLA_QUEUE(.name = name, .settings = settings, .setting_count = strings / 2);
    return flotilla_queue_create(s->client, &queue, TIMEOUT_MS, NULL, ERROR_OF(s)) == 0;
}

static bool start_worker(struct shop *s, const struct worker *w, const struct flotilla_options *options)
{
    static const char *const dead[] = {"max-length", "500", "dead-letter", "drop"};
    static const char *const bound[] = {"max-attempts", "3", "max-length", "10000"};
    static const char *const attached[] = {"max-attempts", "3",      "topic",
                                           "orders",       "filter", "body.total > 500"};
    const struct flotilla_binding binding =
        FLOTILLA_BINDING(.exchange = EXCHANGE, .destination = w->queue, .routing_key = w->binding);
    char dead_name[64];
    snprintf(dead_name, sizeof(dead_name), "%s.dead", w->queue);
    if (!create_queue(s, dead_name, dead, CLI_COUNT(dead)))
        return false;
    bool exists = w->binding == NULL ? create_queue(s, w->queue, attached, CLI_COUNT(attached))
                                     : create_queue(s, w->queue, bound, CLI_COUNT(bound)) &&
                                           flotilla_bind(s->client, &binding, TIMEOUT_MS, ERROR_OF(s)) == 0;
    return exists && flotilla_receiver_create(&s->receivers[w - workers], s->client, w->queue, options,
                                              TIMEOUT_MS, ERROR_OF(s)) == 0;
}

static bool join_group(struct shop *s, struct flotilla_consumer **consumer, const char *group,
                       size_t topic_count, struct flotilla_options *options)
{
    static const char *const topics[] = {"orders", "payments"};
    struct flotilla_subscription subscription =
        FLOTILLA_SUBSCRIPTION(.topics = topics, .topic_count = topic_count);
    return flotilla_options_set(options, "group", group, ERROR_OF(s)) == 0 &&
           flotilla_consumer_create(consumer, s->client, options, ERROR_OF(s)) == 0 &&
           flotilla_consumer_join(*consumer, &subscription, ERROR_OF(s)) == 0;
}

static bool set_up(struct shop *s, struct flotilla_options *options)
{
    const struct flotilla_exchange exchange = FLOTILLA_EXCHANGE(.name = EXCHANGE, .type = "topic");
    bool ok = flotilla_options_set(options, "block.ms", "200", ERROR_OF(s)) == 0 &&
              flotilla_options_set(options, "delivery.timeout.ms", "3000", ERROR_OF(s)) == 0 &&
              create_topic(s, "orders", 6) && create_topic(s, "payments", 3) &&
              flotilla_exchange_create(s->client, &exchange, TIMEOUT_MS, NULL, ERROR_OF(s)) == 0 &&
              flotilla_producer_create(&s->producer, s->client, options, NULL, NULL, ERROR_OF(s)) == 0 &&
              flotilla_sender_create(&s->sender, s->client, options, NULL, NULL, ERROR_OF(s)) == 0;
    for (size_t i = 0; ok && i < CLI_COUNT(workers); i++)
        ok = start_worker(s, &workers[i], options);
    return ok && join_group(s, &s->billing, "billing", 1, options) &&
           join_group(s, &s->reporting, "reporting", 2, options);
}

static void shop_close(struct shop *s)
{
    for (size_t i = 0; i < CLI_COUNT(workers); i++)
        flotilla_receiver_destroy(s->receivers[i]);
    flotilla_consumer_destroy(s->billing);
    flotilla_consumer_destroy(s->reporting);
    flotilla_sender_destroy(s->sender);
    flotilla_producer_destroy(s->producer);
    free(s);
}

struct shop *shop_open(struct flotilla_client *client, struct error *error)
{
    struct shop *s = calloc(1, sizeof(*s));
    struct flotilla_options *options = flotilla_options_create();
    if (s == NULL || options == NULL)
        abort();
    s->client = client;
    s->next_order = (unsigned)(time(NULL) % 100000) * 30; /* A second run soon after gets other ids. */
    bool ok = set_up(s, options);
    flotilla_options_destroy(options);
    if (ok)
        return s;
    (void)error_set(error, ERR_UNKNOWN, "%s", s->error.message);
    shop_close(s);
    return NULL;
}

/* ---- traffic ---- */

static struct flotilla_header text_header(const char *name, const char *value)
{
    return (struct flotilla_header){name, strlen(name), value, strlen(value)};
}

/* Takes over `value`. */
static void produce_json(struct shop *s, const char *topic, const char *key, json_t *value,
                         const struct flotilla_header *headers, size_t header_count)
{
    char *text = json_dumps(value, JSON_COMPACT);
    if (text != NULL) {
        struct flotilla_new_record outgoing =
            FLOTILLA_NEW_RECORD(.key = key, .key_size = strlen(key), .value = text,
                                .value_size = strlen(text), .headers = headers, .header_count = header_count);
        (void)flotilla_produce(s->producer, topic, FLOTILLA_PARTITION_ANY, &outgoing, NULL, 0);
    }
    free(text);
    json_decref(value);
}

static void place_order(struct shop *s)
{
    static const char *const regions[] = {"eu", "eu", "us", "us", "asia"};
    static const struct product {
        const char *name;
        int price;
    } products[] = {
        {"desk lamp", 39}, {"notebook", 6}, {"office chair", 249}, {"kettle", 54}, {"monitor", 319}};
    const struct product *product = &PICK(products);
    int quantity = 1 + (int)(random() % 3);
    char id[32], customer[32];
    snprintf(id, sizeof(id), "order-%u", s->next_order++);
    snprintf(customer, sizeof(customer), "customer-%ld", 100 + random() % 400);
    const struct flotilla_header headers[] = {text_header(HEADER_CORRELATION_ID, id),
                                              text_header(HEADER_CONTENT_TYPE, "application/json")};
    json_t *order = json_pack("{ss ss ss s[{ss si si}] si}", "order", id, "customer", customer, "region",
                              PICK(regions), "items", "product", product->name, "quantity", quantity, "price",
                              product->price, "total", quantity * product->price);
    produce_json(s, "orders", customer, order, headers, CLI_COUNT(headers));
}

/* Ignores a record that is not an order, because users can publish to the topic too. */
static void bill(struct shop *s, const struct flotilla_record *r)
{
    static const char *const methods[] = {"card", "card", "transfer", "voucher"};
    const struct flotilla_outgoing paid =
        FLOTILLA_OUTGOING(.body = r->value, .body_size = r->value_size, .key = r->key,
                          .key_size = r->key_size, .headers = r->headers, .header_count = r->header_count);
    json_t *order = json_loadb(r->value, r->value_size, 0, NULL), *total;
    const char *id, *region;
    char routing_key[64];
    if (json_unpack(order, "{ss ss so}", "order", &id, "region", &region, "total", &total) == 0) {
        produce_json(s, "payments", id,
                     json_pack("{ss sO ss}", "order", id, "amount", total, "method", PICK(methods)),
                     r->headers, r->header_count);
        snprintf(routing_key, sizeof(routing_key), "order.paid.%s", region);
        (void)flotilla_publish_async(s->sender, EXCHANGE, routing_key, &paid, NULL, NULL, 0);
    }
    json_decref(order);
}

static void consume(struct shop *s, struct flotilla_consumer *consumer, unsigned batches)
{
    struct flotilla_batch *batch;
    for (; batches > 0 && flotilla_consumer_poll(consumer, 0, &batch, NULL, 0) == 0; batches--) {
        for (const struct flotilla_record *r; (r = flotilla_batch_next(batch)) != NULL;)
            if (consumer == s->billing)
                bill(s, r);
        flotilla_batch_release(batch);
    }
}

/* The offset decides about a failure, so a message almost always succeeds if a redrive gives it a new one. */
static void work(const struct worker *w, struct flotilla_receiver *receiver)
{
    enum { FAILS = 7, IS_REJECTED = 20, TRANSIENT_PERIOD = 50 };
    const struct flotilla_message *m;
    for (unsigned i = 0; i < w->per_tick && flotilla_receive(receiver, 0, &m, NULL, 0) == 0; i++) {
        if (m->offset % w->failure_period == IS_REJECTED)
            flotilla_reject(m, w->rejection, NULL, 0);
        else if (m->offset % w->failure_period == FAILS || random() % TRANSIENT_PERIOD == 0)
            flotilla_retry(m, FLOTILLA_QUEUE_DEFAULT, w->failure, NULL, 0);
        else
            flotilla_ack(m, NULL, 0);
    }
}

void shop_tick(struct shop *s)
{
    /* Between 8 and 24 orders per second, so that `shipping` has a backlog around the peak. */
    long phase = labs((long)(s->tick % WAVE_TICKS) - WAVE_TICKS / 2);
    long per_second = 8 + 32 * phase / WAVE_TICKS;
    for (long n = (per_second * SHOP_TICK_MS + random() % 1000) / 1000; n > 0; n--)
        place_order(s);
    (void)flotilla_producer_poll(s->producer, 0, NULL, 0);
    consume(s, s->billing, 10);
    consume(s, s->reporting, s->tick % REPORT_TICKS < REPORT_TICKS / 3 ? 12 : 0);
    for (size_t i = 0; i < CLI_COUNT(workers); i++)
        work(&workers[i], s->receivers[i]);
    s->tick++;
}
