#include "node/config/security_rules.h"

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
