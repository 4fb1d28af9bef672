/* One simulated node with one queue, the clients that can create that queue, and workers of each protocol
 * that consume it. All functions fail the test on an unexpected result. */
#ifndef TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_FIXTURE_H
#define TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_FIXTURE_H

#include "node/env/http_client.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/registry_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define WEBHOOK_URL "http://hooks.test/"

/* A worker connects at its first `take`. */
struct worker {
    const char *name;
    /* Waits for a message, which becomes the current one. Returns false if none arrives in time. */
    bool (*take)(unsigned wait_ms);
    /* Acknowledges the current message, or fails it without choosing a delay. */
    void (*settle)(bool succeeds);
    bool has_fixed_lease; /* The worker cannot extend a lease, so consumer-timeout applies to it. */
    /* Returns the time that the current message shows. It is NULL if the protocol has only the sender's. */
    int64_t (*shown_ms)(void);
};
extern const struct worker api_worker, amqp_worker, webhook_worker;

struct creator {
    const char *name, *frontend;
    /* Returns false if the node rejects the request. `options` is never NULL. */
    bool (*create)(const char *options);
    /* The members of a JSON object with settings for the API, and arguments for AMQP. */
    const char *options;
    const struct worker *worker; /* That of the creator's protocol, or a usual one. */
    bool is_stream;
    bool keeps_users;           /* The node stores users and ACLs, but needs no login. */
    const char *topic_settings; /* If not NULL, the queue reads the topic "t", which has these settings. */
};
extern const struct creator creators[]; /* It ends with {0}. */
bool create_with_api(const char *settings);
bool create_with_amqp(const char *arguments);

extern struct scene {
    struct local_nodes cluster;
    const struct creator *creator;
    char queue[128];
    struct client api;
    json_t *result; /* Of the last `call`. */
    struct amqp_client amqp;
    struct nats_client nats;
    struct registry_client management;
    json_t *message; /* The current message of api_worker. */

    /* The requests to WEBHOOK_URL, which responds only when its worker settles one. */
    unsigned posts, abandoned_posts;
    char post_headers[2048]; /* Of the last request. */
} scene;

/* Starts the node, but does not create the queue. The topic "t" has the records "x" and "y". */
void scene_open(const struct creator *creator);
/* Lets the creator make the queue, with `options` before its own. Returns false after a rejection. */
bool scene_create_queue(const char *options);
void scene_close(void);

/* Formats a text in which ' stands for ". The last eight results stay valid. */
const char *text(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Runs an operation of the API, whose arguments are formatted by `text`. Returns true if it succeeds. */
#define call(operation, ...) call_with(operation, text(__VA_ARGS__))
bool call_with(const char *operation, const char *arguments);
#define require(...)                                                                                         \
    do {                                                                                                     \
        if (!call(__VA_ARGS__))                                                                              \
            fail_msg("%s", scene.api.message);                                                               \
    } while (0)
json_int_t result_number(const char *name);

void pass_ms(uint64_t ms);
int64_t now_ms(void);
/* Sends a message to the queue, or to its topic. `fields` are further members of the request, each after a
 * comma. Returns false after a rejection. */
bool publish_with(const char *body, const char *fields);
/* Publishes each letter as a message. */
void publish(const char *letters);
/* `outcome` is one of the operation settleMessage. */
void settle_with_api(const char *outcome);
/* Starts an AMQP consumer, which reads a stream from its start. */
void consume_with_amqp(const char *tag);

#endif
