#include "node/config/webhook_hosts.h"
#include "node/config/address.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS          "0123456789"
#define NAME_CHARACTERS DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_"
#define SEPARATORS      ", "

struct entry {
    struct address address; /* The host of a wildcard is the suffix after the asterisk. */
    bool is_wildcard, allows_any_port;
};

/* Reads a host, which may be empty and keeps its brackets, and a port if there is one. Returns the remaining
 * text, or NULL. */
static const char *read_address(const char *text, struct address *address)
{
    size_t size = strspn(text, NAME_CHARACTERS);
    if (text[0] == '[') {
        size = 2 + strspn(text + 1, DIGITS "abcdefABCDEF:.");
        if (text[size - 1] != ']')
            return NULL;
    }
    if (size >= sizeof(address->host))
        return NULL;
    *address = (struct address){.port = 0};
    memcpy(address->host, text, size);
    text += size;
    if (text[0] != ':' || text[1] < '1' || text[1] > '9')
        return text;
    char *end;
    unsigned long port = strtoul(text + 1, &end, 10);
    address->port = (uint16_t)port;
    return port <= UINT16_MAX ? end : NULL;
}

/* Returns the text of the following entries, or NULL if this one is invalid. */
static const char *read_entry(const char *text, struct entry *e)
{
    e->is_wildcard = text[0] == '*';
    if ((text = read_address(text + e->is_wildcard, &e->address)) == NULL)
        return NULL;
    e->allows_any_port = e->address.port == 0 && strncmp(text, ":*", 2) == 0;
    text += e->allows_any_port ? 2 : 0;
    bool is_suffix = e->address.host[0] == '\0' || e->address.host[0] == '.';
    size_t separators = strspn(text, SEPARATORS);
    return is_suffix == e->is_wildcard && (separators > 0 || *text == '\0') ? text + separators : NULL;
}

int webhook_hosts_validate(const char *hosts, struct error *error)
{
    struct entry entry;
    for (const char *next; *hosts != '\0'; hosts = next) {
        if ((next = read_entry(hosts, &entry)) != NULL)
            continue;
        return error_set(
            error, ERR_INVALID_CONFIG,
            "webhook-hosts has the invalid entry '%.*s'; write hosts without a scheme or a path, as in "
            "hooks.example.com,*.example.org,10.0.0.7:8080,localhost:*",
            (int)strcspn(hosts, SEPARATORS), hosts);
    }
    return 0;
}

static bool read_url(const char *url, struct address *address, uint16_t *default_port)
{
    bool has_tls = strncmp(url, "https://", strlen("https://")) == 0;
    if (!has_tls && strncmp(url, "http://", strlen("http://")) != 0)
        return false;
    const char *path = read_address(url + strlen(has_tls ? "https://" : "http://"), address);
    if (path == NULL || address->host[0] == '\0' || (*path != '\0' && *path != '/' && *path != '?'))
        return false;
    *default_port = has_tls ? 443 : 80;
    if (address->port == 0)
        address->port = *default_port;
    return path[strspn(path, NAME_CHARACTERS "~!$&'()*+,;=:@/?%[]")] == '\0';
}

static bool matches(const struct entry *e, const struct address *address, uint16_t default_port)
{
    size_t size = strlen(address->host), entry_size = strlen(e->address.host);
    if (!e->allows_any_port && address->port != (e->address.port != 0 ? e->address.port : default_port))
        return false;
    return (e->is_wildcard ? size > entry_size : size == entry_size) &&
           strcasecmp(address->host + size - entry_size, e->address.host) == 0;
}

bool webhook_hosts_allow(const char *hosts, const char *url, struct url_verdict *verdict, struct error *error)
{
    struct address address;
    uint16_t default_port;
    *verdict = (struct url_verdict){.needs_public_address = true};
    if (!read_url(url, &address, &default_port)) {
        error_set(error, ERR_INVALID_CONFIG,
                  "the URL must have the form http[s]://HOST[:PORT][/PATH], without a user or a fragment; "
                  "percent-encode special characters in the path");
        return false;
    }

    verdict->port = address.port;
    bool is_allowed = false;
    for (struct entry e; (hosts = read_entry(hosts, &e)) != NULL;) {
        if (matches(&e, &address, default_port)) {
            is_allowed = true;
            verdict->needs_public_address &= e.is_wildcard;
        }
    }
    if (!is_allowed)
        error_set(error, ERR_INVALID_CONFIG,
                  "the node may not call %s:%u; add it to the setting webhook-hosts of every node",
                  address.host, address.port);
    return is_allowed;
}
