#include "node/app/join.h"
#include "node/app/listeners.h"
#include "node/cluster/metadata/metadata.h"
#include "node/config/core_budget.h"
#include "node/config/identify.h"
#include "node/env/thresholds.h"
#include "node/rpc/join.h"
#include "node/storage/directory/data_dir.h"
#include "proto/error.h"
#include "proto/schema/metadata.pb-c.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    BACKOFF_MIN_MS = 50,
    BACKOFF_MAX_MS = 1000,
    LOG_INTERVAL_MS = 10000,
    /* A suspect failure ends the join once it has lasted this long. The link to a crashed host stays up for
     * 3.5 s at most. */
    SUSPECT_MS = 4000,
};

/* The state of one address in the setting `join`. */
struct contact {
    bool is_suspect;
    uint64_t suspect_since_ms;
    int logged_status;
    uint64_t next_log_ms;
};

struct node_join {
    struct env *env;
    struct node_config config;
    struct logger *logger;
    struct metrics metrics; /* The keyring needs them, but nothing serves them yet. */
    struct keyring *keyring;
    struct data_dir *data_dir;

    char peer_address[ADDRESS_TEXT_SIZE];
    Flotilla__JoinRequest header;
    struct rpc_join_request request;
    bool is_requesting;
    bool is_canceled;
    struct contact contacts[CONFIG_PEERS_MAX];
    unsigned current; /* Index in `contacts` and in config.join. */
    uint64_t backoff_ms;
    struct env_timer timer;

    struct error error;
    void (*cb)(void *data, int status, const char *message);
    void *data;
};

static void send_request(struct env_timer *timer);

static void release(struct node_join *j)
{
    if (j->data_dir != NULL)
        data_dir_close(j->data_dir);
    keyring_close(j->keyring);
    metrics_close(&j->metrics);
    logger_destroy(j->logger);
}

static void finish(struct node_join *j, int status)
{
    const struct error error = j->error;
    void (*cb)(void *data, int status, const char *message) = j->cb;
    void *data = j->data;
    release(j);
    free(j);
    cb(data, status, error_describe(&error));
}

static const char *contact_address(const struct node_join *j, char text[ADDRESS_TEXT_SIZE])
{
    return address_format(j->config.join[j->current].host, j->config.join[j->current].port, text);
}

/* ---- success ---- */

static bool is_valid(const struct node_join *j, const Flotilla__JoinResponse *r)
{
    size_t id_size = strcspn(r->cluster_id, "\n");
    return r->version == PEER_PROTOCOL_VERSION && r->node_id != 0 &&
           (j->header.node_id == 0 || r->node_id == j->header.node_id) && id_size > 0 &&
           id_size < sizeof j->config.cluster_id && r->cluster_id[id_size] == '\0' && r->n_members > 0 &&
           r->n_members <= CLUSTER_HOSTS_MAX && r->feature_level >= FEATURE_LEVEL_MIN &&
           r->feature_level <= j->header.max_feature_level;
}

static int store_addresses(struct node_join *j, const Flotilla__JoinResponse *r)
{
    struct address_book book = {0};
    address_book_add(&book, r->node_id, j->config.advertise_host, j->config.peer_port, r->address_version);
    for (size_t i = 0; i < r->n_members; i++) {
        const Flotilla__JoinMember *member = r->members[i];
        struct address address;
        /* A node that is left out here is added when it connects, or from the metadata. */
        if (member->node_id != 0 && address_book_find(&book, member->node_id) == NULL &&
            address_parse(member->peer_address, &address, NULL) == 0 && address.host[0] != '\0' &&
            address.port != 0)
            address_book_add(&book, member->node_id, address.host, address.port, member->address_version);
    }
    int rv = address_book_write(j->env, j->config.data_dir, &book);
    address_book_close(&book);
    return rv;
}

static int store_response(struct node_join *j, const Flotilla__JoinResponse *r)
{
    struct identity identity = {.feature_level = r->feature_level, .node_id = r->node_id};
    snprintf(identity.cluster_id, sizeof identity.cluster_id, "%s", r->cluster_id);
    int rv = store_addresses(j, r);
    if (rv == 0)
        rv = data_dir_complete_join(j->data_dir, &identity);
    if (rv != 0)
        error_set(&j->error, rv, "cannot record the join in %s: %s%s", j->config.data_dir, error_text(rv),
                  data_dir_advice(rv));
    else
        LOG(j->logger, LOG_INFO, "joined the cluster", "node_id=%" PRIu32 " cluster=%s nodes=%zu", r->node_id,
            r->cluster_id, r->n_members + 1);
    return rv;
}

/* ---- failure ---- */

enum failure {
    FAILURE_UNREACHABLE,
    FAILURE_NOT_NOW, /* The member is the right one, but the cluster cannot decide yet. */
    /* Probably a mistake of the operator. A member that is just exiting, or that has not noticed another
     * node's crash yet, causes the same error for a short time. */
    FAILURE_SUSPECT,
    FAILURE_FINAL,
};

static enum failure classify_rejection(int error)
{
    switch (error) {
    case ERR_LEADER_NOT_AVAILABLE:
    case ERR_TIMED_OUT:
    case ERR_OVERLOADED:
    case ERR_SHUTTING_DOWN:
    case ERR_INTERRUPTED:
        return FAILURE_NOT_NOW;
    case ERR_NODE_MISMATCH:
    case ERR_ADDRESS_IN_USE:
        return FAILURE_SUSPECT;
    default:
        return FAILURE_FINAL;
    }
}

/* Records the failure of the current contact. Returns true if the node should try again. */
static bool may_retry(struct node_join *j, enum failure failure)
{
    struct contact *contact = &j->contacts[j->current];
    uint64_t now_ms = env_now_ms(j->env);
    for (unsigned i = 0; failure == FAILURE_NOT_NOW && i < j->config.join_count; i++)
        j->contacts[i].is_suspect = false;
    if (!contact->is_suspect)
        contact->suspect_since_ms = now_ms;
    contact->is_suspect = failure == FAILURE_SUSPECT;
    return failure != FAILURE_FINAL &&
           (!contact->is_suspect || now_ms - contact->suspect_since_ms < SUSPECT_MS);
}

static void log_retry(struct node_join *j, int status, const char *reason)
{
    struct contact *contact = &j->contacts[j->current];
    char address[ADDRESS_TEXT_SIZE], quoted[512];
    if (status == contact->logged_status && env_now_ms(j->env) < contact->next_log_ms)
        return;
    contact->logged_status = status;
    contact->next_log_ms = env_now_ms(j->env) + LOG_INTERVAL_MS;
    LOG(j->logger, LOG_WARN, "cannot join yet, will try again", "member=%s reason=%s",
        contact_address(j, address), logger_quote(quoted, sizeof quoted, reason));
}

/* Returns 0 if it has scheduled a retry, and otherwise `status`. */
static int handle_failure(struct node_join *j, enum failure failure, int status, const char *reason)
{
    char address[ADDRESS_TEXT_SIZE];
    if (!may_retry(j, failure))
        return error_set(&j->error, status, "cannot join through %s: %.500s", contact_address(j, address),
                         reason);
    log_retry(j, status, reason);
    env_timer_start(j->env, &j->timer, j->backoff_ms * NS_PER_MS, send_request);
    j->current = (j->current + 1) % j->config.join_count;
    if (j->current == 0)
        j->backoff_ms = backoff_next(BACKOFF_MIN_MS, BACKOFF_MAX_MS, j->backoff_ms);
    return 0;
}

/* ---- requests ---- */

static void on_response(struct rpc_join_request *req, int status)
{
    struct node_join *j = container_of(req, struct node_join, request);
    const Flotilla__JoinResponse *r = (const Flotilla__JoinResponse *)req->response;
    bool has_joined = false;
    j->is_requesting = false;
    if (j->is_canceled) {
        status = ERR_CANCELED;
    } else if (status != 0) {
        bool is_suspect = req->was_connected && status != ERR_TIMED_OUT;
        status = handle_failure(j, is_suspect ? FAILURE_SUSPECT : FAILURE_UNREACHABLE, status,
                                error_describe(&req->error));
    } else if (r->error != 0) {
        status = handle_failure(j, classify_rejection(r->error), r->error, r->message);
    } else if (!is_valid(j, r)) {
        status = handle_failure(j, FAILURE_FINAL, ERR_PROTOCOL, "its response is invalid");
    } else {
        status = store_response(j, r);
        has_joined = true;
    }
    protobuf_c_message_free_unpacked(req->response, NULL);
    if (status != 0 || has_joined)
        finish(j, status);
}

static void send_request(struct env_timer *timer)
{
    struct node_join *j = container_of(timer, struct node_join, timer);
    if (j->is_canceled) {
        finish(j, ERR_CANCELED);
        return;
    }
    bool uses_tls = j->config.security.peer_security >= PEER_SECURITY_PREFER;
    j->request = (struct rpc_join_request){.env = j->env,
                                           .credentials = uses_tls ? keyring_peer_context(j->keyring) : NULL,
                                           .cluster_id = j->config.cluster_id,
                                           .header = &j->header.base,
                                           .response_type = &flotilla__join_response__descriptor};
    j->is_requesting = true;
    rpc_join_send(&j->request, &j->config.join[j->current], on_response);
}

/* ---- start ---- */

static void describe_self(struct node_join *j)
{
    struct node_config *c = &j->config;
    address_format(c->advertise_host, c->peer_port, j->peer_address);
    flotilla__join_request__init(&j->header);
    j->header.min_version = j->header.max_version = PEER_PROTOCOL_VERSION;
    j->header.directory_id = data_dir_directory_id(j->data_dir);
    j->header.node_id = c->node_id_is_set ? c->node_id : 0;
    j->header.cluster_id = c->cluster_id;
    j->header.peer_address = j->peer_address;
    j->header.replaces = c->replaces;
    j->header.disks_encrypted = c->disks_encrypted;
    j->header.min_feature_level = FEATURE_LEVEL_MIN;
    j->header.max_feature_level = env_max_feature_level(j->env);
}

static int prepare(struct node_join *j, struct error *error)
{
    int rv = config_complete(&j->config, error);
    if (rv == 0)
        rv = config_identify(j->env, &j->config, error);
    if (rv == 0)
        rv = core_budget_check(&j->config, env_memory_bytes(j->env), error);
    if (rv == 0)
        rv = keyring_open(j->env, j->logger, &j->metrics, &j->config, &j->keyring, error);
    if (rv == 0)
        rv = data_dir_open_to_join(j->env, j->config.data_dir, &j->data_dir, error);
    /* A node that could not start afterwards would stay in the cluster as a node that is down. */
    for (uint32_t core = 0; rv == 0 && (core == 0 || core < j->config.cores); core++)
        rv = listeners_check_ports(j->env, &j->config, core, error);
    return rv;
}

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

bool node_must_join(struct env *env, const struct node_config *config)
{
    struct identity identity;
    return config->join_count > 0 &&
           data_dir_read_identity(env, config->data_dir, &identity) == ERR_NOT_FOUND;
}

int node_join_start(struct env *env, const struct node_config *config, struct node_join **join,
                    void (*cb)(void *data, int status, const char *message), void *data, struct error *error)
{
    struct node_join *j = memory_zalloc(sizeof *j);
    j->env = env;
    j->config = *config;
    j->logger = logger_create(STDERR_FILENO, 0, config->log_level, wall_ms, env);
    j->backoff_ms = BACKOFF_MIN_MS;
    j->cb = cb;
    j->data = data;
    metrics_init(&j->metrics);
    int rv = prepare(j, error);
    if (rv != 0) {
        release(j);
        free(j);
        return rv;
    }
    describe_self(j);
    LOG(j->logger, LOG_INFO, "joining a cluster", "peer_address=%s directory_id=%016" PRIx64, j->peer_address,
        j->header.directory_id);
    env_timer_start(env, &j->timer, 0, send_request);
    *join = j;
    return 0;
}

void node_join_cancel(struct node_join *j)
{
    j->is_canceled = true;
    if (j->is_requesting)
        rpc_join_cancel(&j->request);
    else
        env_timer_start(j->env, &j->timer, 0, send_request);
}

struct logger *node_join_logger(struct node_join *j)
{
    return j->logger;
}
