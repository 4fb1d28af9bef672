/* Derives a user's credentials from a password on a worker thread, because that takes milliseconds. */
#include "node/config/config.h"
#include "node/env/costly_job.h"
#include "node/security/scram_server.h"
#include "node/service/access/access_admin.h"
#include "node/service/access/authority.h"
#include "node/service/access/imported_users.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/security/password_length.h"
#include "proto/util/memory.h"
#include <openssl/crypto.h>
#include <stdlib.h>
#include <string.h>

struct password_job {
    struct costly_job work;
    const struct session *session;
    struct admin_req *req;
    admin_cb cb;
    struct password_change request;
    struct credential_change changes[SCRAM_MECHANISMS];
    uint8_t salts[SCRAM_MECHANISMS][SCRAM_SALT_SIZE], salted_passwords[SCRAM_MECHANISMS][SCRAM_KEY_MAX];
};

static void salt_password(struct costly_job *work)
{
    struct password_job *job = container_of(work, struct password_job, work);
    const char *password = job->request.password;
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++) {
        const struct credential_change *c = &job->changes[i];
        scram_salt_password(c->mechanism, password, strlen(password), c->salt, c->salt_size, c->iterations,
                            job->salted_passwords[i]);
    }
}

static void fail_at_stop(const struct session *session, struct admin_req *req, admin_cb cb)
{
    admin_req_begin(session, req, cb);
    async_complete(&req->async, ERR_SHUTTING_DOWN);
}

static void on_password_salted(struct costly_job *work)
{
    struct password_job *job = container_of(work, struct password_job, work);
    if (job->session->service->is_stopped)
        fail_at_stop(job->session, job->req, job->cb);
    else
        admin_alter_user(job->session, job->req, job->request.user, job->request.condition, job->changes,
                         SCRAM_MECHANISMS, job->cb);
    explicit_bzero(job->salted_passwords, sizeof(job->salted_passwords));
    free(job);
}

static void store_credentials(const struct session *session, struct admin_req *req,
                              const struct password_change *change, admin_cb cb)
{
    const Flotilla__UserRecord *user = metadata_user(view_metadata(session->service), change->user);
    const struct credential_change *changes = change->credentials;
    struct credential_change pair[SCRAM_MECHANISMS];
    size_t count = change->credential_count;
    if (count == 1 && user != NULL) {
        pair[0] = changes[0];
        pair[1] = (struct credential_change){
            pair[0].mechanism == SCRAM_SHA_256 ? SCRAM_SHA_512 : SCRAM_SHA_256, .remove = true};
        changes = pair;
        count += user_verifier(user, pair[1].mechanism).mechanism != 0;
    }
    admin_alter_user(session, req, change->user, change->condition, changes, count, cb);
}

void admin_set_password(const struct session *session, struct admin_req *req,
                        const struct password_change *change, admin_cb cb)
{
    int64_t length = change->password != NULL ? (int64_t)password_length(change->password) : change->length;
    if (length >= 0 && length < session->service->config->security.min_password_length) {
        admin_reject_password(session, req, change, cb);
        return;
    }
    if (change->password == NULL) {
        store_credentials(session, req, change, cb);
        return;
    }
    /* A client without the right must not occupy a worker. The empty change records and reports the denial.
     */
    if (!authority_manages_user(session, change->user)) {
        admin_alter_user(session, req, change->user, change->condition, NULL, 0, cb);
        return;
    }
    struct password_job *job = memory_alloc(sizeof(*job));
    *job = (struct password_job){.session = session, .req = req, .cb = cb, .request = *change};
    env_random_bytes(session->service->env, job->salts, sizeof(job->salts));
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++)
        job->changes[i] =
            (struct credential_change){.mechanism = SCRAM_SHA_256 + i,
                                       .iterations = change->iterations,
                                       .salt = job->salts[i],
                                       .salt_size = SCRAM_SALT_SIZE,
                                       .salted_password = job->salted_passwords[i],
                                       .salted_password_size = scram_key_size(SCRAM_SHA_256 + i)};
    costly_job_start(session->service->env, &job->work, turn_owner_of(session->account),
                     (uint64_t)change->iterations * SCRAM_MECHANISMS * SCRAM_ITERATION_COST, salt_password,
                     on_password_salted);
}

static bool derives_from(const struct scram_verifier *stored, const struct credential_change *c)
{
    struct scram_verifier derived = {.mechanism = stored->mechanism};
    size_t size = scram_key_size(stored->mechanism);
    if (c->mechanism != stored->mechanism || c->salted_password_size != size)
        return false;
    scram_verifier_set_keys(&derived, c->salted_password);
    return CRYPTO_memcmp(derived.stored_key, stored->stored_key, size) == 0;
}

static int authorize_for_user(const struct session *session, const char *user)
{
    bool is_delegate = !authorize_permits(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME) &&
                       authority_manages_user(session, user);
    return is_delegate ? 0 : authorize(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

int admin_check_password(const struct session *session, const char *name,
                         const struct credential_change *credentials, size_t count,
                         struct password_verdict *verdict)
{
    int status = authorize_for_user(session, name);
    const Flotilla__UserRecord *user = metadata_user(view_metadata(session->service), name);
    if (status != 0 || user == NULL)
        return status != 0 ? status : ERR_NOT_FOUND;
    *verdict = (struct password_verdict){.matches = count > 0 && user->n_verifiers > 0};
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++) {
        const struct scram_verifier stored = user_verifier(user, i + 1);
        bool is_matched = stored.mechanism == 0;
        for (size_t k = 0; k < count && k < SCRAM_MECHANISMS && !is_matched; k++)
            is_matched = derives_from(&stored, &credentials[k]);
        verdict->matches &= is_matched;
        verdict->salts[i] =
            (struct scram_verifier){stored.mechanism, stored.iterations, .salt_size = stored.salt_size};
        memcpy(verdict->salts[i].salt, stored.salt, stored.salt_size);
    }
    return 0;
}

/* ---- imported passwords ---- */

struct import_job {
    struct costly_job work;
    const struct session *session;
    struct admin_req *req;
    admin_cb cb;
    const char *user;
    enum user_condition condition;
    struct password_hash hash;
    struct imported_password imported;
};

static void salt_hash(struct costly_job *work)
{
    struct import_job *job = container_of(work, struct import_job, work);
    scram_derive_keys(&job->imported.verifier, job->hash.digest, password_digest_size(job->hash.algorithm));
    explicit_bzero(&job->hash, sizeof(job->hash));
}

static void on_hash_salted(struct costly_job *work)
{
    struct import_job *job = container_of(work, struct import_job, work);
    if (job->session->service->is_stopped)
        fail_at_stop(job->session, job->req, job->cb);
    else
        admin_store_imported(job->session, job->req, job->user, job->condition, &job->imported, job->cb);
    free(job);
}

void admin_import_password(const struct session *session, struct admin_req *req, const char *user,
                           enum user_condition condition, const struct password_hash *hash, admin_cb cb)
{
    struct imported_password imported = {
        hash->algorithm, .verifier = {SCRAM_SHA_256, SCRAM_ITERATIONS_MIN, .salt_size = SCRAM_SALT_SIZE}};
    if (!authority_manages_user(session, user)) {
        admin_alter_user(session, req, user, condition, NULL, 0, cb);
        return;
    }
    if (hash->algorithm == PASSWORD_NONE) {
        admin_store_imported(session, req, user, condition, &imported, cb);
        return;
    }
    memcpy(imported.salt, hash->salt, sizeof(imported.salt));
    env_random_bytes(session->service->env, imported.verifier.salt, SCRAM_SALT_SIZE);
    struct import_job *job = memory_alloc(sizeof(*job));
    *job = (struct import_job){.session = session, req, cb, user, condition, *hash, imported};
    costly_job_start(session->service->env, &job->work, turn_owner_of(session->account),
                     SCRAM_ITERATIONS_MIN * SCRAM_ITERATION_COST, salt_hash, on_hash_salted);
}

int admin_read_imported(const struct session *session, const char *name, struct imported_password *imported)
{
    int status = authorize_for_user(session, name);
    const Flotilla__UserRecord *user = metadata_user(view_metadata(session->service), name);
    if (status != 0 || user == NULL)
        return status != 0 ? status : ERR_NOT_FOUND;
    *imported = user_imported(user);
    return 0;
}
