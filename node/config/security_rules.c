#include "node/config/security_rules.h"
#include "proto/error.h"
#include "proto/security/acl.h"
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

static bool is_set(const char *text)
{
    return text[0] != '\0';
}

void security_config_complete(struct security_config *s)
{
    if (!s->peer_security_is_set && s->peer_security == PEER_SECURITY_OFF &&
        (is_set(s->peer_cert_file) || is_set(s->peer_secret_file)))
        s->peer_security = PEER_SECURITY_REQUIRE;
    if (!s->access_control_is_set && s->access_control == ACCESS_OFF &&
        (is_set(s->tls_cert_file) || is_set(s->super_users) || is_set(s->initial_users_file) ||
         is_set(s->oauth_issuer)))
        s->access_control = ACCESS_ENFORCE;
}

bool security_is_world_writable(const char *path)
{
    /* stat follows symbolic links, such as those in Kubernetes volumes, whose own mode is always 0777. */
    struct stat status;
    return stat(path, &status) == 0 && S_ISREG(status.st_mode) && (status.st_mode & S_IWOTH) != 0;
}

/* ---- combinations of settings ---- */

/* A setting that is partial or has no effect is an error, because the operator who wrote it expects a
 * protection that the node would not provide. Each function returns the first problem, or NULL. */

static const char *peer_problem(const struct security_config *s)
{
    bool has_certificate = is_set(s->peer_cert_file), has_secret = is_set(s->peer_secret_file);
    if (has_certificate && !is_set(s->peer_key_file))
        return "peer-cert-file needs peer-key-file, the certificate's private key";
    if (has_certificate && !is_set(s->peer_ca_file))
        return "peer-cert-file needs peer-ca-file, with which the other nodes' certificates are verified";
    if (!has_certificate && is_set(s->peer_key_file))
        return "peer-key-file needs peer-cert-file, the certificate of that key";
    if (!has_certificate && is_set(s->peer_ca_file))
        return "peer-ca-file needs peer-cert-file and peer-key-file";
    if (s->peer_security == PEER_SECURITY_OFF && (has_certificate || has_secret))
        return "peer-security is off, so peer-cert-file or peer-secret-file would have no effect; "
               "set it to accept, prefer or require, or remove the files from the settings";
    if (s->peer_security != PEER_SECURITY_OFF && !has_certificate && !has_secret)
        return "peer-security needs peer-secret-file, or peer-cert-file, peer-key-file and peer-ca-file";
    return NULL;
}

static bool has_listener_with(const struct listener_list *list, enum listener_security security)
{
    for (unsigned i = 0; i < list->count; i++)
        if (list->items[i].advertised.security == security)
            return true;
    return false;
}

static const char *tls_problem(const struct security_config *s, const struct listener_list *listeners)
{
    bool has_certificate = is_set(s->tls_cert_file), has_client_ca = is_set(s->tls_client_ca_file);
    bool has_mtls = has_listener_with(listeners, LISTENER_MTLS);
    bool has_tls = has_mtls || has_listener_with(listeners, LISTENER_TLS);
    if (has_certificate && !is_set(s->tls_key_file))
        return "tls-cert-file needs tls-key-file, the certificate's private key";
    if (!has_certificate && is_set(s->tls_key_file))
        return "tls-key-file needs tls-cert-file, the certificate of that key";
    if (!has_certificate && has_tls)
        return "a listener with security tls or mtls needs tls-cert-file and tls-key-file";
    if (!has_certificate && has_client_ca)
        return "tls-client-ca-file needs tls-cert-file and tls-key-file";
    if (has_certificate && !has_tls)
        return "tls-cert-file has no effect, because every listener has security plaintext";
    if (has_mtls && !has_client_ca)
        return "a listener with security mtls needs tls-client-ca-file, with which clients are verified";
    if (s->tls_client_user != CERTIFICATE_SUBJECT && !has_client_ca)
        return "tls-client-user has no effect without tls-client-ca-file";
    if (is_set(s->crl_file) && !has_client_ca && !is_set(s->peer_ca_file))
        return "crl-file has no effect without tls-client-ca-file or peer-ca-file";
    if (has_client_ca && !has_mtls && s->access_control == ACCESS_OFF)
        return "tls-client-ca-file has no effect, because access-control is off and no listener has security "
               "mtls";
    return NULL;
}

static const char *oauth_problem(const struct security_config *s)
{
    if (is_set(s->oauth_roles_prefix) && !is_set(s->oauth_roles_claim))
        return "oauth-roles-prefix has no effect without oauth-roles-claim";
    if (is_set(s->oauth_roles_separator) && !is_set(s->oauth_roles_claim))
        return "oauth-roles-separator has no effect without oauth-roles-claim";
    if (!is_set(s->oauth_issuer)) {
        bool has_other = is_set(s->oauth_audience) || is_set(s->oauth_jwks_url) || is_set(s->oauth_ca_file) ||
                         is_set(s->oauth_user_prefix) || is_set(s->oauth_roles_claim) ||
                         is_set(s->oauth_client_id) || is_set(s->oauth_client_secret_file) ||
                         (is_set(s->oauth_user_claim) && strcmp(s->oauth_user_claim, "sub") != 0);
        return has_other ? "the other oauth settings have no effect without oauth-issuer" : NULL;
    }
    if (!is_set(s->oauth_audience))
        return "oauth-issuer needs oauth-audience; otherwise tokens for other services would be accepted";
    if (is_set(s->oauth_client_secret_file) && !is_set(s->oauth_client_id))
        return "oauth-client-secret-file has no effect without oauth-client-id";
    if (!is_set(s->oauth_jwks_url) && !is_set(s->oauth_client_id))
        return "oauth-issuer needs oauth-jwks-url, from which the issuer's keys are fetched";
    return NULL;
}

static const char *otlp_problem(const struct node_config *c)
{
    const char *url = c->otlp_endpoint;
    const bool is_https = strncmp(url, "https://", strlen("https://")) == 0;
    if (!is_set(url))
        return is_set(c->otlp_headers_file) || is_set(c->otlp_ca_file)
                   ? "the other otlp settings have no effect without otlp-endpoint"
                   : NULL;
    if (!is_https && strncmp(url, "http://", strlen("http://")) != 0)
        return "otlp-endpoint must begin with http:// or https://, as in http://jaeger:4318";
    const char *host = strstr(url, "//") + 2;
    if (strcspn(host, ":/") == 0 || strpbrk(url, "@?# ") != NULL)
        return "otlp-endpoint needs a host, and takes no user or query; put credentials into "
               "otlp-headers-file";
    return is_set(c->otlp_ca_file) && !is_https ? "otlp-ca-file has no effect unless otlp-endpoint is https"
                                                : NULL;
}

/* Rejects entries that look valid but would match no user, such as those copied from Kafka's super.users. */
static const char *super_users_problem(const char *list)
{
    for (const char *entry = list; *entry != '\0'; entry += *entry == ';') {
        size_t size = strcspn(entry, ";");
        if (size > 0 && (entry[0] == ' ' || entry[size - 1] == ' '))
            return "a name in super-users begins or ends with a space; separate the names by semicolons only";
        if (strncmp(entry, ACL_USER_PREFIX, strlen(ACL_USER_PREFIX)) == 0)
            return "super-users takes user names without the prefix " ACL_USER_PREFIX;
        if (size == 1 && entry[0] == '*')
            return "super-users has no wildcard; list each user";
        /* The subject of a certificate has commas too, but an equals sign precedes them. */
        if (entry[strcspn(entry, ",=;")] == ',')
            return "super-users separates names with semicolons, not commas, as in admin;bob";
        entry += size;
    }
    return NULL;
}

#define NEEDS_ACCESS_CONTROL                                                                                 \
    " has no effect while access-control is off; set access-control to permissive or enforce"

static const char *audit_problem(const struct security_config *s)
{
    const bool has_other_destination = (s->audit_destinations & ~(1u << AUDIT_TO_FILE)) != 0;
    if (!s->audit_log && is_set(s->audit_log_file))
        return "audit-log-file has no effect, because audit-log is false";
    if (!s->audit_log && has_other_destination)
        return "audit-log-destinations has no effect, because audit-log is false";
    if (s->access_control == ACCESS_OFF && has_other_destination)
        return "audit-log-destinations" NEEDS_ACCESS_CONTROL;
    if (!(s->audit_destinations & 1u << AUDIT_TO_FILE) && is_set(s->audit_log_file))
        return "audit-log-file has no effect; add file to audit-log-destinations";
    if (!(s->audit_destinations & 1u << AUDIT_TO_SYSLOG) &&
        (is_set(s->audit_syslog_socket) || s->audit_syslog_format != SYSLOG_RFC3164))
        return "audit-syslog-socket and audit-syslog-format have no effect; add syslog to "
               "audit-log-destinations";
    return NULL;
}

static const char *access_problem(const struct security_config *s)
{
    if (audit_problem(s) != NULL)
        return audit_problem(s);
    if (s->access_control == ACCESS_ENFORCE && s->super_users[strspn(s->super_users, "; ")] == '\0')
        return "access-control is enforce, but super-users is empty, so no user could create users or ACLs; "
               "name an administrator in super-users";
    if (s->access_control != ACCESS_OFF)
        return super_users_problem(s->super_users);
    if (is_set(s->super_users))
        return "super-users" NEEDS_ACCESS_CONTROL;
    if (is_set(s->initial_users_file))
        return "initial-users-file" NEEDS_ACCESS_CONTROL;
    if (is_set(s->oauth_issuer))
        return "oauth-issuer" NEEDS_ACCESS_CONTROL;
    if (s->session_lifetime_ms != 0)
        return "session-lifetime" NEEDS_ACCESS_CONTROL;
    if (is_set(s->audit_log_file))
        return "audit-log-file" NEEDS_ACCESS_CONTROL;
    return NULL;
}

/* ---- exposed ports ---- */

/* Returns true if a socket bound to `host` is certain to be on loopback. The only name that can qualify is
 * "localhost", and it is resolved because /etc/hosts can map it to any address. */
static bool binds_loopback(const char *host)
{
    if (strcasecmp(host, "localhost") != 0)
        return host_is_loopback(host);
    struct addrinfo *found;
    if (getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0)
        return false;
    bool loopback = true;
    for (const struct addrinfo *a = found; a != NULL && loopback; a = a->ai_next) {
        char text[NI_MAXHOST];
        loopback = getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0 &&
                   host_is_loopback(text);
    }
    freeaddrinfo(found);
    return loopback;
}

bool security_find_exposure(const struct node_config *config, char exposure[SECURITY_EXPOSURE_SIZE])
{
    const struct security_config *s = &config->security;
    const char *peer_host = config_peer_bind_host(config);
    if (s->peer_security != PEER_SECURITY_REQUIRE && !binds_loopback(peer_host)) {
        snprintf(exposure, SECURITY_EXPOSURE_SIZE, "peer-port binds %s without peer-security: require",
                 peer_host);
        return true;
    }
    struct listener_list list;
    config_listeners(config, &list);
    for (unsigned i = 0; i < list.count; i++) {
        const struct listener_config *l = &list.items[i];
        char label[LISTENER_LABEL_SIZE];
        bool has_tls = l->advertised.security != LISTENER_PLAINTEXT,
             is_enforced = s->access_control == ACCESS_ENFORCE;
        if ((has_tls && is_enforced) || binds_loopback(l->bind.host))
            continue;
        snprintf(exposure, SECURITY_EXPOSURE_SIZE, "%s binds %s without %s",
                 config_listener_label(config, &l->advertised, label), l->bind.host,
                 has_tls       ? "access-control: enforce"
                 : is_enforced ? "TLS"
                               : "TLS and access-control: enforce");
        return true;
    }
    return false;
}

int security_config_check(const struct node_config *config, struct error *error)
{
    const struct security_config *s = &config->security;
    struct listener_list listeners;
    config_listeners(config, &listeners);
    const char *problems[] = {peer_problem(s), tls_problem(s, &listeners), oauth_problem(s),
                              otlp_problem(config), access_problem(s)};
    for (size_t i = 0; i < sizeof(problems) / sizeof(problems[0]); i++) {
        if (problems[i] != NULL) {
            return error_set(error, ERR_INVALID_CONFIG, "%s", problems[i]);
        }
    }
    char exposure[SECURITY_EXPOSURE_SIZE];
    if (s->insecure || !security_find_exposure(config, exposure))
        return 0;
    return error_set(
        error, ERR_INVALID_CONFIG,
        "%s, so anyone on the network could read, change or delete data. Run `flotilla init` to create keys "
        "and a secure configuration, or set `insecure: true` (--insecure true, FLOTILLA_INSECURE=true) to "
        "accept the risk",
        exposure);
}
