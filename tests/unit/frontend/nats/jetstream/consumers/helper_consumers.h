/* The fixture of the tests of consumers: three simulated nodes, a new stream for each test, and two clients
 * at different nodes. The consumer's name is c. */
#ifndef TESTS_FRONTEND_NATS_HELPER_CONSUMERS_H
#define TESTS_FRONTEND_NATS_HELPER_CONSUMERS_H

#include "tests/unit/support/protocols/nats_client.h"

#include "node/app/node_internal.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definitions.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

#define SECONDS "000000000"
#define DURABLE "'durable_name':'c','ack_policy':'explicit'"
#define ALL     "{'batch':100,'no_wait':true}"

static struct local_nodes cluster;
static struct nats_client api, puller;
static char stream[16];
static json_t *response;
static char acks[64][NATS_CLIENT_LINE_SIZE]; /* The last reply subject of each stream sequence. */

/* Formats a text in which ' stands for ". The last four results stay valid. */
__attribute__((format(printf, 1, 2))) static inline const char *text(const char *format, ...)
{
    static char buffers[4][1024];
    static unsigned next;
    char *out = buffers[next++ % 4];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out, sizeof buffers[0], format, arguments);
    va_end(arguments);
    for (char *quote = out; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return out;
}

static inline int64_t number(const char *object, const char *name)
{
    return js_integer(object != NULL ? json_object_get(response, object) : response, name);
}

/* Returns the error's number, or 0. */
static inline int64_t request(const char *subject, const char *body)
{
    json_decref(response);
    response = json_loads(nats_client_request(&api, subject, NULL, body), 0, NULL);
    assert_non_null(response);
    return number("error", "err_code");
}

static inline int64_t call(const char *operation)
{
    return request(text("$JS.API.CONSUMER.%s.%s.c", operation, stream), "");
}

static inline int64_t configure(const char *action, const char *config)
{
    return request(text("$JS.API.CONSUMER.CREATE.%s.c", stream),
                   text("{'stream_name':'%s','action':'%s','config':{%s}}", stream, action, config));
}
#define CREATE(config) assert_int_equal(configure("", config), 0)

/* Publishes each letter to the subject STREAM.LETTER. */
static inline void publish(const char *letters)
{
    for (; *letters != '\0'; letters++)
        assert_int_equal(request(text("%s.%c", stream, *letters), text("%c", *letters)), 0);
}

static inline void send_pull(const char *inbox, const char *body)
{
    nats_client_publish(&puller, text("$JS.API.CONSUMER.MSG.NEXT.%s.c", stream), inbox, NULL,
                        text("%s", body));
}

/* Describes `count` messages, or those up to a status, as
 * "BODY:DELIVERIES.SEQUENCE.CONSUMER_SEQUENCE.PENDING". */
static inline const char *receive(unsigned count)
{
    static char all[1024];
    char *end = all;
    for (struct js_ack_subject a; count > 0; count--) {
        nats_client_message(&puller);
        if (!js_ack_subject_parse(puller.reply, &a)) {
            sprintf(end, " %.3s", puller.headers + strlen("NATS/1.0 "));
            break;
        }
        assert_in_range(a.ref.message.offset + 1, 0, sizeof acks / sizeof *acks - 1);
        strcpy(acks[a.ref.message.offset + 1], puller.reply);
        end += sprintf(end, " %s:%u.%" PRId64 ".%" PRIu64 ".%" PRIu64, puller.body, a.ref.message.delivery,
                       a.ref.message.offset + 1, a.consumer_sequence, a.pending);
    }
    return all + 1;
}
#define assert_pull(body, expected) (send_pull("in", body), assert_string_equal(receive(100), expected))
#define assert_headers(part)        assert_non_null(strstr(puller.headers, part))

static inline bool ack(const char *subject, const char *body)
{
    nats_client_request(&api, subject, NULL, text("%s", body));
    return api.headers[0] == '\0';
}

static inline void pass_seconds(uint64_t seconds)
{
    run_loop_for(api.wire.env, seconds * 1000);
}

static inline uint64_t now_ms(void)
{
    return sim_now_ns(cluster.sim) / 1000000;
}

static inline void open_clients(unsigned api_index)
{
    nats_client_open(&api, &cluster, api_index % 3, NULL);
    nats_client_open(&puller, &cluster, (api_index + 1) % 3, NULL);
    nats_client_send(&puller, "SUB in in\r\n");
}

static inline int set_up(void **)
{
    static unsigned count;
    snprintf(stream, sizeof stream, "s%u", count++);
    open_clients(count);
    return (int)request(text("$JS.API.STREAM.CREATE.%s", stream),
                        text("{'name':'%s','subjects':['%s.*'],'num_replicas':3}", stream, stream));
}

static inline int close_clients(void **)
{
    nats_client_close(&api);
    nats_client_close(&puller);
    return 0;
}

static inline int64_t call_stream(const char *operation, const char *suffix, const char *body)
{
    return request(text("$JS.API.STREAM.%s.%s%s", operation, stream, suffix), text("%s", body));
}

static inline int64_t count_messages(const char *suffix)
{
    pass_seconds(1);
    assert_int_equal(call_stream("INFO", suffix, ""), 0);
    return number("state", "messages");
}

/* Creates or updates the stream STREAMd, which captures the advisories of the consumer. */
static inline void capture_advisories(const char *operation, const char *fields)
{
    const char *body =
        text("{'name':'%sd','subjects':['$JS.EVENT.ADVISORY.CONSUMER.*.%s.c']%s}", stream, stream, fields);
    assert_int_equal(call_stream(operation, "d", body), 0);
}

static inline void on_altered(struct definition_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

#endif
