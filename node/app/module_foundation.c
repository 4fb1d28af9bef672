/* The modules that need no other node: keys, the data directory, the listeners, the journal and the WAL. */
#include "node/app/adoption.h"
#include "node/app/definitions_file.h"
#include "node/app/frontends.h"
#include "node/app/listeners.h"
#include "node/app/module.h"
#include "node/app/node_events.h"
#include "node/archive/remote/location.h"
#include "node/bucket/bucket.h"
#include "node/env/corruption.h"
#include "node/env/host_shared.h"
#include "node/remote/store.h"
#include "node/service/assembly/assembly.h"
#include "node/session/login/login.h"
#include "node/storage/disk_probe.h"
#include "node/storage/journal/stagger.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

static int open_keyring(struct module_start *s)
{
    struct node *n = s->node;
    return keyring_open(n->env, n->logger, &n->metrics, &n->config, &n->keyring, s->error);
}

static void free_keyring(struct node *n)
{
    keyring_close(n->keyring);
}

static int read_initial_users(struct module_start *s)
{
    struct node *n = s->node;
    const char *path = n->config.security.initial_users_file;
    return path[0] == '\0' || !node_is_first_core(n)
               ? 0
               : initial_users_read(&n->initial_users, n->env, path, s->error);
}

static void free_initial_users(struct node *n)
{
    initial_users_close(&n->initial_users);
}

static int read_definitions(struct module_start *s)
{
    struct node *n = s->node;
    const char *path = n->config.definitions_file;
    return path[0] == '\0' || !node_is_first_core(n)
               ? 0
               : definitions_file_read(n->env, path, &n->definitions_file, s->error);
}

static void free_definitions(struct node *n)
{
    definitions_file_free(n->definitions_file);
    n->definitions_file = NULL;
}

/* The stop of the cluster has ended the changes for which it was waiting. */
static void await_definitions(struct node *n)
{
    definitions_file_await(n->definitions_file, node_stop_next, n);
}

static int open_data_dir(struct module_start *s)
{
    struct node *n = s->node;
    int rv = data_dir_open(n->env, n->config.data_dir, n->config.node_id, n->config.cluster_id, &n->data_dir,
                           s->error);
    if (rv == 0 && data_dir_has_restored_identity(n->data_dir)) {
        char reason[300], quoted[300];
        snprintf(reason, sizeof reason,
                 "%.200s/identity was corrupt or missing and has been restored from the journal's header",
                 n->config.data_dir);
        LOG(n->logger, LOG_WARN, "the data directory has been repaired", "reason=%s",
            logger_quote(quoted, sizeof quoted, reason));
    }
    return rv;
}

static int adopt_cluster_id(struct module_start *s)
{
    struct node *n = s->node;
    if (n->adopted_cluster_id[0] == '\0')
        return 0;

    int rv = adoption_complete(n);
    if (rv != 0) {
        return error_set(s->error, rv, "cannot record the cluster id in %s: %s%s", n->config.data_dir,
                         error_text(rv), data_dir_advice(rv));
    }
    data_dir_close(n->data_dir);
    n->data_dir = NULL;
    return open_data_dir(s);
}

static void free_data_dir(struct node *n)
{
    if (n->data_dir != NULL)
        data_dir_close(n->data_dir);
}

static int open_staging(struct module_start *s)
{
    struct node *n = s->node;
    struct rpc_restore order = n->switch_order;
    n->switch_order = (struct rpc_restore){0};
    return staging_open(n->env, n->config.data_dir, order, &n->staging, s->error);
}

/* A corrupt address book is no reason to stop: the other nodes connect to this one, and the metadata lists
 * them all. */
static int read_address_book(struct module_start *s)
{
    struct node *n = s->node;
    int rv = address_book_read(n->env, n->config.data_dir, &n->addresses);
    n->has_addresses = rv != ERR_NOT_FOUND;
    if (id_set_has(&n->addresses.retired, n->config.node_id)) {
        node_explain_retirement(n, "its data directory records this", s->error);
        return ERR_NODE_RETIRED;
    }
    if (rv == ERR_CORRUPT) {
        LOG(n->logger, LOG_WARN, "the address book is corrupt and will be rebuilt", "file=addresses");
        corruption_note(n->env, CORRUPTION_REPAIRED, "the address book", "addresses");
    }
    if (rv == 0 || rv == ERR_NOT_FOUND || rv == ERR_CORRUPT)
        return 0;
    return error_set(s->error, rv, "cannot read %s/addresses: %s%s", n->config.data_dir, error_text(rv),
                     data_dir_advice(rv));
}

/* Runs before the journal opens, which may need the space of the reserve file. */
static int open_disk_reserve(struct module_start *s)
{
    struct node *n = s->node;
    struct disk_state *shared = n->config.host != NULL ? n->config.host->disk : NULL;
    n->reserve = shared != NULL && core_of_node(n->config.node_id) > 0
                     ? disk_reserve_follow(n->env, shared)
                     : disk_reserve_open_shared(n->env, n->logger, n->config.data_dir,
                                                n->config.disk_reserve_bytes, shared);
    return 0;
}

static void stop_disk_reserve(struct node *n)
{
    if (n->reserve != NULL)
        disk_reserve_close(n->reserve, node_stop_next, n);
    else
        node_stop_next(n);
}

static int create_disk_probe(struct module_start *s)
{
    s->node->disk_probe = disk_probe_create(s->node->env, s->node->config.data_dir);
    return 0;
}

static void stop_disk_probe(struct node *n)
{
    disk_probe_close(n->disk_probe, node_stop_next, n);
}

static int divide_files(struct module_start *s)
{
    struct node *n = s->node;
    n->files = file_budget_divide(&n->config);
    if (n->files.client_connections < n->config.expected_connections && core_of_node(n->config.node_id) == 0)
        LOG(n->logger, LOG_WARN, "the limit of open files lowers max-connections; raise it (ulimit -n)",
            "file_limit=%" PRIu64 " max_connections=%" PRIu32, n->config.file_limit,
            n->files.client_connections);
    n->config.max_connections = n->files.client_connections;
    return 0;
}

static int open_audit_log(struct module_start *s)
{
    struct node *n = s->node;
    return audit_open(n->env, n->logger, &n->metrics, &n->config, &n->audit, s->error);
}

static void stop_audit_log(struct node *n)
{
    audit_close(n->audit, node_stop_next, n);
}

static int open_oauth(struct module_start *s)
{
    struct node *n = s->node;
    return oauth_open(n->env, n->logger, &n->metrics, &n->config, &n->oauth, s->error);
}

static void stop_oauth(struct node *n)
{
    oauth_close(n->oauth, node_stop_next, n);
}

static int listen_clients(struct module_start *s)
{
    struct node *n = s->node;
    n->service =
        (struct service){.env = n->env, .logger = n->logger, .metrics = &n->metrics, .config = &n->config};
    n->service.reserve = n->reserve;
    n->service.sessions = (struct sessions){.env = n->env,
                                            .logger = n->logger,
                                            .metrics = &n->metrics,
                                            .config = &n->config,
                                            .audit = n->audit,
                                            .oauth = n->oauth,
                                            .service = &n->service};
    sessions_init(&n->service.sessions);
    logins_open(&n->service.sessions);
    service_init(&n->service);
    n->monitoring = (struct monitoring){.service = &n->service, .keyring = n->keyring};
    n->server = (struct server){.env = n->env,
                                .logger = n->logger,
                                .metrics = &n->metrics,
                                .config = &n->config,
                                .service = &n->service,
                                .monitoring = &n->monitoring,
                                .keyring = n->keyring,
                                .overflow_max = n->files.overflow_connections,
                                .admin_max = n->files.admin_connections};
    server_init(&n->server, built_frontends);
    n->server_open = true;
    return listeners_open(n, s->error);
}

static int open_bucket(struct module_start *s)
{
    struct node *n = s->node;
    const struct bucket_options options = {n->env, n->logger, &n->metrics, n->config.archive.url,
                                           &n->config.archive};
    return options.url[0] == '\0' ? 0 : bucket_open(&options, &n->service.bucket, s->error);
}

static int check_remote_location(struct module_start *s)
{
    struct node *n = s->node;
    struct location_access access = location_access_of(&n->config.archive, n->service.bucket);
    return location_file_check(n->env, n->config.data_dir, &access, s->error);
}

static void close_bucket(struct node *n)
{
    bucket_close(n->service.bucket);
    n->service.bucket = NULL;
}

static int create_remote_store(struct module_start *s)
{
    struct node *n = s->node;
    n->service.remote =
        remote_store_create(&(struct remote_store_options){.env = n->env,
                                                           .logger = n->logger,
                                                           .metrics = &n->metrics,
                                                           .config = &n->config.archive,
                                                           .bucket = n->service.bucket,
                                                           .cache_bytes = n->config.remote_cache_bytes});
    return 0;
}

static void destroy_remote_store(struct node *n)
{
    remote_store_destroy(n->service.remote);
    n->service.remote = NULL;
}

static int open_journal(struct module_start *s)
{
    struct node *n = s->node;
    const struct journal_options options = {.env = n->env,
                                            .logger = n->logger,
                                            .path = data_dir_journal_path(n->data_dir),
                                            .owner = data_dir_owner(n->data_dir),
                                            .durable = node_on_journal_durable,
                                            .failed = node_on_journal_failed,
                                            .data = n};
    int rv = journal_open(&options, &n->journal, s->error);
    if (rv == 0)
        journal_stagger(n->journal, core_of_node(n->config.node_id), n->config.core_count);
    return rv;
}

static void stop_journal(struct node *n)
{
    if (n->journal != NULL)
        journal_close(n->journal, node_stop_next, n);
    else
        node_stop_next(n);
}

static int open_wal(struct module_start *s)
{
    struct node *n = s->node;
    const struct wal_options options = {
        .env = n->env,
        .logger = n->logger,
        .data_dir = n->data_dir,
        .journal = n->journal,
        .reserve = n->reserve,
        .bytes = n->config.wal_bytes,
        .checkpoint_ms = erasure_step_ms(n->config.erasure_deadline_ms, n->config.wal_checkpoint_ms),
        .replay_files = n->files.segment_files,
        .shared = n->config.host != NULL ? n->config.host->wal : NULL,
        .core = core_of_node(n->config.node_id),
        .failed = node_on_wal_failed,
        .data = n};
    return wal_open(&options, &n->wal, s->error);
}

static void stop_wal(struct node *n)
{
    n->rpc = NULL;
    if (n->wal != NULL)
        wal_close(n->wal, node_stop_next, n);
    else
        node_stop_next(n);
}

static void on_request_check(struct env_timer *timer)
{
    struct node *n = container_of(timer, struct node, request_check);
    if (n->server.live_requests > 0)
        env_timer_start(n->server.env, timer, NS_PER_MS, on_request_check);
    else
        node_stop_next(n);
}

/* A request outlives its connection, and may be waiting for a timer or for a worker thread. */
static void await_requests(struct node *n)
{
    on_request_check(&n->request_check);
}

static const struct module modules[] = {
    {.start = open_keyring, .free = free_keyring},
    {.start = read_initial_users, .free = free_initial_users},
    {.start = read_definitions, .free = free_definitions},
    {.start = open_data_dir, .free = free_data_dir},
    {.start = adopt_cluster_id},
    {.start = open_staging},
    {.start = read_address_book},
    {.start = open_disk_reserve, .stop_async = stop_disk_reserve},
    {.start = create_disk_probe, .stop_async = stop_disk_probe},
    {.start = divide_files},
    {.start = open_audit_log, .stop_async = stop_audit_log},
    {.start = open_oauth, .stop_async = stop_oauth},
    {.start = listen_clients},
    {.start = open_bucket, .stop = close_bucket},
    {.start = create_remote_store, .stop = destroy_remote_store},
    {.start = check_remote_location},
    {.start = open_journal, .stop_async = stop_journal},
    {.start = open_wal, .stop_async = stop_wal},
    {.stop_async = await_requests},
    {.stop_async = await_definitions},
};

const struct module_table foundation_modules = {modules, sizeof modules / sizeof modules[0]};
