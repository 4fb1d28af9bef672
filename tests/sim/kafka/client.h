/* A model of a Kafka client library on a simulated host: its connections and its view of the cluster. One
 * producer (producer.h), reader (reader.h) or group member (member.h) runs on top of it.
 *
 * The model imitates the libraries of profile.h, including their weaknesses, with timeouts scaled down to the
 * length of a run. It refreshes metadata only when those libraries would. A wrong error code or misleading
 * metadata from a node therefore stalls the model, and the run fails for lack of progress.
 *
 * Memory is never freed, not even when the client is killed. */
#ifndef SIM_KAFKA_CLIENT_H
#define SIM_KAFKA_CLIENT_H

#include "proto/kafka/errors.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"
#include "tests/sim/kafka/connection.h"
#include "tests/sim/kafka/profile.h"

struct model_options {
    struct sim *sim;
    struct sim_host *host; /* Must have a running process. */
    struct history *history;
    unsigned nodes;       /* The bootstrap servers are "n1" to "n<nodes>". */
    enum account account; /* The client logs in with SCRAM, unless this is NO_ACCOUNT. */
    /* The names of at most HISTORY_TOPICS topics, ending with NULL. NULL selects the history's topics. */
    const char *const *topics;
    bool verbose; /* If true, the client traces its actions to stderr. */
};

struct model_topic {
    char name[24];
    struct kafka_uuid id;
    unsigned partition_count; /* 0 until the first Metadata response. It never decreases. */
    struct model_leader {
        int32_t id;    /* -1 if there is no leader. */
        int32_t epoch; /* -1 if the epoch is unknown. */
    } leaders[HISTORY_PARTITIONS];
};

/* Read-only outside client.c and connection.c, except where noted. */
struct model_client {
    struct model_options options;
    const struct model_profile *profile;
    struct env *env;
    struct credential credential;
    uint64_t request_timeout_ms;
    uint64_t backoff_ms;
    uint64_t metadata_max_age_ms; /* The code that uses the client may lower this. */
    struct model_topic topics[HISTORY_TOPICS];
    unsigned topic_count;
    struct model_broker {
        bool is_known;
        struct model_connection connection;
    } brokers[CLUSTER_MAX_NODES];        /* Indexed by slot. */
    unsigned broker_slots;               /* No later slot has ever had a broker. */
    struct model_connection bootstrap;   /* Used while no known broker is reachable. */
    struct model_connection coordinator; /* Used by a group member, which also sets its address. */
    bool is_closed;
    bool metadata_in_flight;
    uint64_t metadata_due_ms;
    uint64_t metadata_backoff_until_ms;
    /* After a response that lists no brokers, the client sends nothing until this time. */
    uint64_t stalled_until_ms;
    struct arena arena; /* Holds the response that is being handled. */
    struct bytes output;
    struct env_timer tick;
    struct env_task task;
    void (*poll)(void *data);
    void *poll_data;
};

/* Initializes the client with random timeouts. `poll` is called after every response and every few
 * milliseconds. Requests may be sent only from `poll`. */
void model_client_init(struct model_client *c, const struct model_options *options,
                       const struct model_profile *profile, void (*poll)(void *data), void *data);
/* Closes all connections. `poll` is not called again. */
void model_client_close(struct model_client *c);
/* Schedules `poll` for the end of this loop iteration. */
void model_client_wake(struct model_client *c);

/* Returns a ready connection to any broker, or NULL while the client is connecting. */
struct model_connection *model_client_any_broker(struct model_client *c);
/* Returns the ready connection to a partition's leader, or NULL while the leader is unknown or the client is
 * still connecting. */
struct model_connection *model_client_leader(struct model_client *c, unsigned topic, unsigned partition);
/* Works like model_client_leader, for the broker with this node id. */
struct model_connection *model_client_broker(struct model_client *c, int32_t id);
void model_client_refresh_metadata(struct model_client *c);
/* Adds or updates a broker that a response lists. */
void model_client_add_broker(struct model_client *c, int32_t id, struct kafka_string host, int32_t port);
/* Applies a leader hint (KIP-951) if its epoch is newer than the known one. */
void model_client_apply_hint(struct model_client *c, unsigned topic, unsigned partition,
                             struct model_leader hint);
/* Returns the index of the topic with this id, or with this name if the id is zero; -1 if there is none. */
int model_client_find_topic(const struct model_client *c, struct kafka_string name, struct kafka_uuid id);

uint64_t model_now_ms(const struct model_client *c);
/* Returns the time at which a backoff that starts now ends, with jitter. */
uint64_t model_backoff_deadline_ms(struct model_client *c);
uint64_t model_random(struct model_client *c, uint64_t limit);

void model_count(struct model_client *c, const char *counter);
/* Counts and traces an error code of a response, as "<API> <ERROR>". Ignores KAFKA_ERR_NONE. */
void model_count_error(struct model_client *c, int16_t api_key, int16_t error);
void model_trace(const struct model_client *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Reports a violation to the history. */
void model_fail(struct model_client *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Reports a violation for an error code that a real client would pass on to its application. */
void model_fail_on_error(struct model_client *c, int16_t api_key, int16_t error);

#endif
