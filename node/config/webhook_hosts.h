/* The setting webhook-hosts, which limits the URLs that clients can make a node call. It is a list of HOST,
 * HOST:PORT or HOST:*, separated by commas. A HOST may be `*`, or begin with `*.`. Without a port, an entry
 * allows the default port of each scheme.
 *
 * Attacks on such lists rely on a URL that the check and the HTTP client read differently. The check
 * therefore accepts only a part of RFC 3986 that has one reading: the scheme, a host without escapes, an
 * optional port, and printable ASCII after a slash or a question mark. All functions are pure. */
#ifndef CONFIG_WEBHOOK_HOSTS_H
#define CONFIG_WEBHOOK_HOSTS_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns 0, or ERR_INVALID_CONFIG and a message. */
int webhook_hosts_validate(const char *hosts, struct error *error);

struct url_verdict {
    /* True if only a wildcard allows the host. Others may control such a name, and point it at any address.
     */
    bool needs_public_address;
    uint16_t port;
};
/* Returns false, with ERR_INVALID_CONFIG in `error`, if the list does not allow the URL. The message names
 * the host, but omits the path, which may hold a token. */
bool webhook_hosts_allow(const char *hosts, const char *url, struct url_verdict *verdict,
                         struct error *error);

#endif
