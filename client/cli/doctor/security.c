/* Checks the certificates, keys and secrets by loading them as the node does. */
#include "client/cli/doctor/doctor.h"
#include "node/config/identify.h"
#include "node/env/linux/production.h"
#include "node/security/keyring.h"

#include <unistd.h>

static int64_t wall_ms(void *env)
{
    return env_wall_ms(env);
}

static void add_finding(void *report, enum key_finding finding, const char *message)
{
    bool has_time = finding == KEY_EXPIRING || finding == KEY_CRL_DUE;
    doctor_advise(doctor_add(report, has_time ? DOCTOR_CONSIDER : DOCTOR_CHANGE, "security", "%s", message),
                  "%s", finding == KEY_REVOKED ? KEY_REPLACEMENT_ADVICE : KEY_RENEWAL_ADVICE);
}

static void check_credentials(struct doctor_report *r, const struct node_config *config)
{
    struct error error;
    struct metrics metrics;
    struct keyring *keyring;
    struct env *env = env_uv_create(0);
    struct logger *logger = logger_create(STDERR_FILENO, config->node_id, LOG_WARN, wall_ms, env);
    struct node_config node = *config;
    metrics_init(&metrics);
    (void)config_identify(env, &node, &error); /* doctor_disk reports its error. */
    if (keyring_open(env, logger, &metrics, &node, &keyring, &error) == 0) {
        size_t count = r->count;
        keyring_each_finding(keyring, add_finding, r);
        bool has_credentials =
            config->security.peer_security != PEER_SECURITY_OFF || config->security.tls_cert_file[0] != '\0';
        if (has_credentials && r->count == count) {
            doctor_add(r, DOCTOR_FINE, "security",
                       "the node's TLS credentials are valid, and not due for renewal");
        }
        keyring_close(keyring);
    } else {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "security", "%s", error_describe(&error)),
            "correct the file, or run doctor as the node's user if it is unreadable: the node would "
            "not start. `flotilla cert renew flotilla-cluster` renews the files of flotilla init");
    }
    metrics_close(&metrics);
    logger_destroy(logger);
    env_destroy(env);
}

void doctor_security(struct doctor_report *r, const struct node_config *config)
{
    const struct security_config *s = &config->security;
    check_credentials(r, config);
    if (s->peer_security == PEER_SECURITY_ACCEPT || s->peer_security == PEER_SECURITY_PREFER) {
        doctor_advise(
            doctor_add(r, DOCTOR_CONSIDER, "security", "the peer port still accepts plain text"),
            "continue to peer-security require; until then, anyone who reaches the port can pass as a node");
    }
}
