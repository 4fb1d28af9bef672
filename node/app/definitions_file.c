/* The import of definitions at the start; see definitions_file.h. */
#include "node/app/definitions_file.h"
#include "node/api/definitions/check.h"
#include "node/api/definitions/file.h"
#include "node/api/definitions/job.h"
#include "node/api/operations.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "node/config/config.h"
#include "node/monitor/monitor.h"
#include "node/service/admin/admin.h"
#include "node/session/access.h"
#include "node/storage/small_file.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <sodium.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum {
    DIGEST_LENGTH = 32,
    POLL_MS = 50,
    /* Concurrent imports are safe but wasteful, so the other nodes give the controller this head start. */
    FOLLOWER_DELAY_MS = 5000,
    RETRY_MIN_MS = 1000,
    RETRY_MAX_MS = 60 * 1000,
    TIMEOUT_MS = 90 * 1000,
};

struct definitions_file {
    json_t *arguments;
    char digest[DIGEST_LENGTH + 1];
    struct service *service;
    const struct monitoring *monitoring;
    struct session session;
    struct env_timer timer;
    uint64_t waited_ms, retry_ms;
    struct admin_req req;
    struct api_call *call;
    bool is_busy, is_stopped, has_just_switched;
    void (*done)(void *data);
    void *data;
};

/* ---- reading ---- */

static const char *no_variable(void *data, const char *name)
{
    (void)data, (void)name;
    return NULL;
}

static const char *no_file(void *data, const char *path, const char **format)
{
    (void)data, (void)path, (void)format;
    return NULL;
}

static void keep_first_mistake(const struct mistakes *m, size_t line, const char *text)
{
    struct error *const *error = m->context;
    if (m->count == 1)
        error_set(*error, ERR_INVALID_CONFIG, "definitions-file %s, line %zu: %s", m->path, line, text);
}

static bool is_world_writable(struct env *env, const char *path)
{
    struct env_file *file;
    if (env_file_open(env, path, ENV_READ, &file) != 0)
        return false;
    unsigned permissions = env_file_permissions(file);
    env_file_close(env, file);
    return (permissions & S_IWOTH) != 0;
}

static json_t *check_text(const char *text, size_t size, struct mistakes *mistakes)
{
    struct definitions set;
    definitions_init(&set);
    definitions_read(&set, text, size, &(struct definition_sources){no_variable, no_file, NULL}, mistakes);
    definitions_check(&set, mistakes);
    definitions_close(&set);
    json_t *arguments = json_pack("{ss% sb}", "document", text, size, "optional_access", true);
    if (arguments == NULL)
        mistake(mistakes, 1, "the file must be UTF-8");
    return arguments;
}

int definitions_file_read(struct env *env, const char *path, struct definitions_file **file,
                          struct error *error)
{
    struct mistakes mistakes = {keep_first_mistake, &error, path, 0};
    struct definitions_file *f = *file = memory_zalloc(sizeof(*f));
    struct bytes content = {0};
    int status = small_file_read(env, path, DOCUMENT_BYTES_MAX, &content);
    if (status != 0) {
        error_set(error, ERR_INVALID_CONFIG, "cannot read definitions-file %s: %s", path, error_text(status));
    } else if (is_world_writable(env, path)) {
        error_set(error, ERR_INVALID_CONFIG, "definitions-file %s: every user may change it; run chmod o-w",
                  path);
    } else {
        unsigned char digest[DIGEST_LENGTH / 2];
        const char *text = content.size > 0 ? (const char *)content.data : "";
        crypto_generichash(digest, sizeof(digest), (const unsigned char *)text, content.size, NULL, 0);
        sodium_bin2hex(f->digest, sizeof(f->digest), digest, sizeof(digest));
        f->arguments = check_text(text, content.size, &mistakes);
    }
    bytes_close(&content);
    return f->arguments != NULL && mistakes.count == 0 ? 0 : ERR_INVALID_CONFIG;
}

/* ---- applying ---- */

static void on_timer(struct env_timer *timer);

/* `failure` is NULL after a success. */
static void end_attempt(struct definitions_file *f, const char *failure)
{
    char quoted[DEFINITION_TEXT_SIZE];
    f->is_busy = false;
    if (f->done != NULL) {
        f->done(f->data);
    } else if (failure != NULL && !f->is_stopped) {
        LOG(f->service->logger, LOG_ERROR, "cannot apply definitions-file; the node tries again", "reason=%s",
            logger_quote(quoted, sizeof(quoted), failure));
        env_timer_start(f->service->env, &f->timer, f->retry_ms * NS_PER_MS, on_timer);
        f->retry_ms = backoff_delay(f->retry_ms, RETRY_MAX_MS, 1);
    } else if (failure == NULL) {
        json_object_clear(f->arguments);
    }
}

static bool was_applied(const struct definitions_file *f)
{
    const Flotilla__ClusterRecord *record = metadata_cluster(cluster_metadata(f->service->cluster));
    for (size_t i = 0; i < record->n_definitions_files; i++)
        if (strcmp(record->definitions_files[i], f->digest) == 0)
            return true;
    return false;
}

static void on_recorded(struct admin_req *req, int status)
{
    end_attempt(req->data, status != 0 ? req->error->message : NULL);
}

static void record_digest(struct definitions_file *f)
{
    if (was_applied(f) || f->is_stopped)
        end_attempt(f, NULL);
    else
        admin_record_definitions_file(&f->session, &f->req, f->digest, on_recorded);
}

static void on_applied(void *data, unsigned status, json_t *body)
{
    struct definitions_file *f = data;
    char text[DEFINITION_TEXT_SIZE];
    const json_t *warning;
    f->call = NULL;
    struct error error;
    bool has_failed = apply_check_response(status, body, &error) != 0;
    if (!f->is_stopped)
        monitor_set_definitions_failure(f->monitoring->monitor, has_failed ? error_describe(&error) : NULL);
    if (has_failed) {
        end_attempt(f, error_describe(&error));
        return;
    }
    for (size_t i = 0; (warning = json_array_get(json_object_get(body, "warnings"), i)) != NULL; i++)
        LOG(f->service->logger, LOG_WARN, "a part of definitions-file does not apply as written", "reason=%s",
            logger_quote(text, sizeof(text), json_string_value(warning)));
    LOG(f->service->logger, LOG_INFO, "applied definitions-file", "changes=%" JSON_INTEGER_FORMAT,
        json_integer_value(json_object_get(body, "done")));
    record_digest(f);
}

/* The switch counts too, because a small restore can end before this node has recorded its file. */
static bool awaits_archive(const struct definitions_file *f)
{
    const struct cluster *cluster = f->service->cluster;
    return cluster_role(cluster) == ROLE_STANDBY || cluster_role(cluster) == ROLE_RESTORING ||
           f->has_just_switched;
}

static void on_caught_up(struct admin_req *req, int status)
{
    struct definitions_file *f = req->data;
    if (status != 0 || f->is_stopped) {
        end_attempt(f, req->error->message);
    } else if (was_applied(f)) {
        LOG(f->service->logger, LOG_INFO, "definitions-file was applied before, and is skipped", "digest=%s",
            f->digest);
        monitor_set_definitions_failure(f->monitoring->monitor, NULL);
        end_attempt(f, NULL);
    } else if (awaits_archive(f)) {
        LOG(f->service->logger, LOG_INFO,
            "definitions-file is skipped, because the archive has the definitions", "digest=%s", f->digest);
        monitor_set_definitions_failure(f->monitoring->monitor, NULL);
        record_digest(f);
    } else {
        f->call = api_call_start(f->monitoring, operation_by_id("applyDefinitions"), &f->session,
                                 json_incref(f->arguments), TIMEOUT_MS, on_applied, f);
    }
}

static void on_timer(struct env_timer *timer)
{
    struct definitions_file *f = container_of(timer, struct definitions_file, timer);
    const struct cluster *cluster = f->service->cluster;
    bool is_ready =
        access_is_ready(&f->service->sessions) && (cluster_is_active(cluster) || awaits_archive(f));
    f->waited_ms += is_ready ? POLL_MS : 0;
    bool defers = cluster_controller(cluster) != cluster_self(cluster) && !awaits_archive(f);
    if (!is_ready || (defers && f->waited_ms < FOLLOWER_DELAY_MS)) {
        env_timer_start(f->service->env, timer, POLL_MS * NS_PER_MS, on_timer);
        return;
    }
    f->is_busy = true;
    admin_catch_up(&f->session, &f->req, on_caught_up);
}

void definitions_file_start(struct definitions_file *f, const struct monitoring *monitoring,
                            bool has_just_switched)
{
    struct service *service = f->service = monitoring->service;
    f->monitoring = monitoring;
    f->has_just_switched = has_just_switched;
    f->req.data = f;
    f->retry_ms = RETRY_MIN_MS;
    /* The users are skipped then, so the file must be applied again when access control is turned on. */
    if (service->config->security.access_control == ACCESS_OFF)
        f->digest[0] = '-';
    session_init_internal(&f->session, &service->sessions);
    env_timer_start(service->env, &f->timer, 0, on_timer);
}

void definitions_file_stop(struct definitions_file *f)
{
    if (f == NULL || f->service == NULL)
        return;
    f->is_stopped = true;
    env_timer_stop(f->service->env, &f->timer);
    if (f->call != NULL)
        async_cancel(&f->call->async);
}

void definitions_file_await(struct definitions_file *f, void (*done)(void *data), void *data)
{
    if (f == NULL || !f->is_busy) {
        done(data);
        return;
    }
    f->done = done;
    f->data = data;
}

void definitions_file_free(struct definitions_file *f)
{
    if (f != NULL)
        json_decref(f->arguments);
    free(f);
}
