/* Three simulated nodes with clients, and the objects that dimensions fill and operations use:
 *
 *     q         a queue with duplicate detection and a limit on its bytes, bound to three exchanges
 *     o.fifo    an SQS FIFO queue
 *     other     a queue for the bindings that no message matches
 *     t, spare  topics
 *     S, KV_B   a JetStream stream with a duplicate window, and a key-value bucket
 *
 * Every function fails the test on an error. */
#ifndef SCALE_WORLD_H
#define SCALE_WORLD_H

#include "proto/util/units.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* The indexes of the nodes. */
enum {
    LEADER,    /* Leads all of those objects, the coordinators and the metadata. */
    GATEWAY,   /* Has the clients of AMQP, NATS and SQS, so that their requests cross the network. */
    SUCCESSOR, /* Wins the elections. */
};

#define WORLD_USER "worker"
/* The member of createUser that spares the node the hashing of a password. */
#define WORLD_CREDENTIALS                                                                                    \
    "'credentials': [{'mechanism': 'SCRAM-SHA-256', 'iterations': 4096, 'salt_base64': 'AAAA', "             \
    "'salted_password_base64': 'AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA='}]"

enum { FILL_STEP = 50, FORMAT_SIZE = 1024 };

struct world {
    struct local_nodes cluster;
    struct client native, admin; /* `admin` uses GATEWAY. */
    struct kafka_client kafka;
    struct amqp_client amqp;   /* With confirms, and a prefetch of 1. */
    struct amqp_client holder; /* Has the unacknowledged messages. */
    struct nats_client nats;
    struct sqs_client sqs;
    const char *user; /* WORLD_USER, or NULL without access control. */
    uint8_t topic_id[16];
    struct bytes batch; /* One record. */
    uint64_t published; /* By `amqp`. */
    unsigned serial;    /* Makes names and ids unique. */
    struct arena arena; /* Has the last native or Kafka request, and its response. */
};

/* Formats a text that lives until the end of the enclosing block. */
#define FORMAT(...) format_into((char[FORMAT_SIZE]){0}, __VA_ARGS__)
__attribute__((format(printf, 2, 3))) char *format_into(char out[FORMAT_SIZE], const char *format, ...);
/* Returns true if a list that spaces separate has the word. */
bool has_word(const char *list, const char *word);

/* With users, the nodes enforce access control, and every owner has a storage quota. `admin` is then the
 * super user. The other clients are WORLD_USER, whose role allows everything but the cluster's operations. */
void world_open(struct world *w, bool has_users);
/* Runs the cluster for at least `ms`, up to the same phase of its periodic work. */
void world_settle(struct world *w, uint64_t ms);
/* Makes a node the leader of a queue or topic, or of the metadata if `name` is NULL. */
void world_elect(struct world *w, const char *name, unsigned node);
void world_elect_all(struct world *w, unsigned node);
/* Gives `native` and `kafka` new connections to a node. The old ones must be closed or dead. */
void world_connect(struct world *w, unsigned node);
void world_open_amqp(struct world *w, struct amqp_client *c, unsigned node);
void world_open_nats(struct world *w, struct nats_client *c);

/* These send a request in the form of message_text.h, where $ID is the id of `t` and $BATCH is `batch`. They
 * return the response, which is valid until the next call. `response` may be NULL. */
void *world_native(struct world *w, uint16_t type, const char *text,
                   const ProtobufCMessageDescriptor *response);
void *world_kafka(struct world *w, int16_t key, int16_t version, const char *text);
/* Runs an operation of the API. In JSON, here and below, ' stands for ". */
void world_call(struct world *w, const char *operation, const char *arguments);
/* Sends a NATS request, and returns the body of a response that is no error. */
const char *world_nats(struct world *w, const char *subject, const char *headers, const char *body);
/* Publishes through `amqp`. `headers` is in the form of amqp_client_table. */
void world_publish(struct world *w, const char *exchange, const char *key, const char *headers,
                   const char *body);
void world_await_confirms(struct world *w);

#endif
