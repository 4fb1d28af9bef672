/* A test fixture: one node, on which alice receives messages through any protocol. */
#ifndef UNIT_FRONTEND_ACCESS_ALL_PROTOCOLS_FIXTURE_H
#define UNIT_FRONTEND_ACCESS_ALL_PROTOCOLS_FIXTURE_H

#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "tests/unit/support/permissions/rights.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/protocols/stomp_client.h"

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

#define SECRET        "topsecret"
#define SECRET_BASE64 "dG9wc2VjcmV0"
#define IMPOSTOR      "impostor" /* The secret names this user, in other spellings of HEADER_USER. */

enum { TEXT_SIZE = 1024, PATHS_MAX = 100 };

/* One path's connection. Only the client of its protocol is in use. */
struct subscriber {
    const struct path *path;
    struct wire *wire;
    const struct bytes *input; /* Received bytes that the client has not consumed. May be NULL. */
    struct client native;
    struct kafka_client kafka;
    struct amqp_client amqp;
    struct amqp1_client amqp1;
    struct stomp_client stomp;
    struct nats_client nats;
    struct pulsar_client pulsar;
    struct sqs_client sqs;
    struct http_request request;
    struct http_response response;
    struct env_task task;
    char authorization[256];
    struct bytes posted; /* To its endpoint. */
    char saved[TEXT_SIZE];
};

/* In the texts, # stands for the row's number, and ~ for `saved`. */
struct path {
    const char *requests; /* The types that it covers, in the form of passive_requests.h. */
    void (*send)(struct subscriber *r, const char *text);
    const char *before, *after; /* Sent before the revocation, and after the secret. Each may be NULL. */
    const char *setup;          /* For `run`. */
    bool needs_no_source;       /* Only a denial of everything and a deletion end it. */
};

/* The sources are the topic "src", the exchanges "amq.topic" and "news", the subjects "news.*", and the
 * queues "given*", which the administrator fills. Alice keeps her rights on the names "own*". */

/* clang-format off */
#define MAKE(name, settings) "putQueue {'queue':'" name "','settings':{" settings "}};"
#define BIND(source, queue)  "bind {'exchange':'" source "','destination':'" queue "','routing_key':'news'};"
#define GIVEN                "!" MAKE("given#", "") "!" BIND("amq.topic", "given#")
#define BOUND(settings)      MAKE("own#", settings) BIND("amq.topic", "own#")
#define ATTACHED             MAKE("own#", "'topic':'src'")
#define BEHIND_EXCHANGE      "putExchange {'exchange':'own#','type':'fanout'};" MAKE("own#", "") BIND("own#", "own#")
#define CHAINED              BEHIND_EXCHANGE "bind {'exchange':'amq.topic','destination':'own#','to_exchange':true,'routing_key':'news'};"
#define WEBHOOK              "'webhook-url':'http://hooks.test/#'"
#define CONSUMER(config)     "$JS.API.CONSUMER.CREATE.src.c# {'stream_name':'src','config':{'name':'c#'," config "}};"
#define CONNECT              "ping "
#define RECEIVE(queue)       "queue_receive vhost=/ prefetch=9 queue=" queue

/* clang-format on */

#define PUBLISH(exchange, key)                                                                               \
    "!publishToExchange {'exchange':'" exchange "','routing_key':'" key "','value':'" SECRET                 \
    "','allow_unroutable':true,'headers':{'Flotilla-User':'" IMPOSTOR "','flotilla_user':'" IMPOSTOR "'}};"

#define REPLACE_ALICE                                                                                        \
    "!deleteUser {'user':'alice'};!createUser {'name':'alice','password':'another password'};"

extern struct access_node node;
extern struct client alice;
extern const char *consumer; /* The user of the STOMP and Pulsar clients. */
extern struct subscriber readers[PATHS_MAX];

int set_up(void **state);
int tear_down(void **state);
void pass_ms(uint64_t ms);
/* Runs operations of the form "id {arguments};" as alice, or after ! as the administrator. */
void run(struct subscriber *r, const char *script);
struct subscriber *open_path(size_t index, const struct path *path);
void send_text(struct subscriber *r, const char *text);
void close_reader(struct subscriber *r);
void deny_sources(void);
void deny_sources_to(const char *principal);
void revoke_sources(void);
void send_secret(void);
bool has_received(const struct subscriber *r, const char *text);
bool was_reached(const struct subscriber *r);

/* ---- the values of path.send ---- */

/* Sends an operation, or a frame by its name. */
void native(struct subscriber *r, const char *text);
void kafka(struct subscriber *r, const char *text);
/* Takes "get QUEUE", "consume QUEUE", "exclusive EXCHANGE", "request QUEUE", or nothing to connect only. */
void amqp(struct subscriber *r, const char *text);
/* Attaches a link to an address. With "durable" or "copy" before it, that is a shared subscription or a
 * browser. */
void amqp1(struct subscriber *r, const char *text);
/* Subscribes with these headers, if there are any. */
void stomp(struct subscriber *r, const char *text);
/* Takes steps of the form "SUB SUBJECT;" and "SUBJECT BODY;". */
void nats(struct subscriber *r, const char *script);
/* Takes the name of a subscription, or "reader". */
void pulsar(struct subscriber *r, const char *text);
/* Takes the arguments of ReceiveMessage, or those of Subscribe. It logs in with a certificate. */
void sqs(struct subscriber *r, const char *text);
/* Posts "PATH BODY". */
void http(struct subscriber *r, const char *text);

#endif
