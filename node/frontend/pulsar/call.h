/* A command that names a topic. It finds or creates the topic, consults the schema registry, and is then
 * executed. Its connection does not read meanwhile. Internal to the Pulsar frontend. */
#ifndef FRONTEND_PULSAR_CALL_H
#define FRONTEND_PULSAR_CALL_H

#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "node/frontend/pulsar/format/message.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/registry.h"

struct pulsar_call {
    struct pulsar_connection *connection; /* NULL once it has closed. */
    struct arena arena;                   /* Holds the command. */
    const Pulsar__Command *command;
    uint64_t request_id;
    struct pulsar_topic topic;
    const Pulsar__Schema *schema; /* The command's, or NULL if that stands for plain bytes. */
    bool has_version;
    unsigned char version[PULSAR_VERSION_SIZE]; /* Of the schema, once it is registered or found. */

    /* Private to call.c and schemas.c. */
    bool may_create, is_busy, has_caught_up;
    bool has_asked; /* `creation` has been sent to the controller. */
    unsigned polls;
    struct name_wait names;
    struct admin_req catch_up;
    struct auto_create_req creation;
    struct env_timer poll;
    struct bytes schema_text;
    char subject[PULSAR_TOPIC_SIZE + sizeof "-value"];
    struct registry_call registry;
};

/* ---- call.c ---- */

/* Executes PARTITIONS, PRODUCER, SUBSCRIBE, GET_SCHEMA, ADD_SCHEMA, LIST_TOPICS or WATCH_TOPICS. Decodes its
 * own copy of the command. */
void pulsar_call_start(struct pulsar_connection *c, const unsigned char *command, size_t size);
void pulsar_call_detach(struct pulsar_connection *c);
/* Ends a wait for another module, which `is_busy` marks. Returns false if that has freed the call, because
 * the connection has closed. */
bool pulsar_call_resume(struct pulsar_call *call);
/* These two end the call. The first executes the command, whose schema has been dealt with. */
void pulsar_call_execute(struct pulsar_call *call);
void pulsar_call_fail(struct pulsar_call *call, Pulsar__Code code, const char *text);

void pulsar_lookup(struct pulsar_connection *c, const Pulsar__Lookup *lookup);

/* ---- topic_lists.c: none of these closes the connection ---- */

void pulsar_list_topics(struct pulsar_connection *c, const Pulsar__ListTopics *list);
void pulsar_watcher_open(struct pulsar_connection *c, const Pulsar__WatchTopics *watch);
void pulsar_watcher_close(struct pulsar_connection *c, const Pulsar__CloseWatcher *close);
void pulsar_watchers_output_ready(struct pulsar_connection *c);
void pulsar_watchers_detach(struct pulsar_connection *c);

/* ---- schemas.c ---- */

/* Registers, checks or reads the schema, as the command requires, and then ends the call. */
void pulsar_call_consult_registry(struct pulsar_call *call);

/* ---- producers.c ---- */

void pulsar_producer_open(const struct pulsar_call *call, const struct topic_meta *topic);
/* `rest` is the part of the frame that follows the command. */
void pulsar_producer_send(struct pulsar_connection *c, const Pulsar__Send *send, struct reader rest);
void pulsar_producer_close(struct pulsar_connection *c, const Pulsar__CloseProducer *close);
/* Ends all producers and their requests. May be called repeatedly. */
void pulsar_producers_detach(struct pulsar_connection *c);

#endif
