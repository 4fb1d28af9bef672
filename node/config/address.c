/* Parses and formats host names and HOST:PORT pairs. */
#include "node/config/address.h"
#include "proto/error.h"
#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static bool is_name(const char *text)
{
    for (; *text != '\0'; text++)
        if (!isalnum((unsigned char)*text) && strchr(".-_", *text) == NULL)
            return false;
    return true;
}

/* Returns true for an IPv6 address, with or without a zone as in fe80::1%eth0. */
static bool is_ipv6_literal(const char *text)
{
    char literal[INET6_ADDRSTRLEN];
    struct in6_addr ignored;
    size_t size = strcspn(text, "%");
    if (size >= sizeof(literal))
        return false;
    memcpy(literal, text, size);
    literal[size] = '\0';
    return inet_pton(AF_INET6, literal, &ignored) == 1 && (text[size] == '\0' || is_name(text + size + 1));
}

static int reject(const char *text, const char *problem, struct error *error)
{
    return error_set(error, ERR_INVALID_CONFIG, "\"%.80s\" %s", text, problem);
}

static int check_no_scheme(const char *text, struct error *error)
{
    if (strstr(text, "://") == NULL)
        return 0;
    return reject(text, "contains a scheme; remove everything up to and including \"://\"", error);
}

int host_parse(const char *text, char host[ADDRESS_HOST_SIZE], struct error *error)
{
    size_t size = strlen(text);
    if (size >= ADDRESS_HOST_SIZE)
        return reject(text, "is too long; a host has at most 255 characters", error);
    int rv = check_no_scheme(text, error);
    if (rv != 0)
        return rv;
    bool in_brackets = size > 2 && text[0] == '[' && text[size - 1] == ']';
    snprintf(host, ADDRESS_HOST_SIZE, "%.*s", (int)(in_brackets ? size - 2 : size),
             in_brackets ? text + 1 : text);
    if (is_name(host) || is_ipv6_literal(host))
        return 0;
    const char *colon = strrchr(host, ':');
    if (colon != NULL && (colon == strchr(host, ':') || colon[-1] == ']'))
        return reject(text, "contains a port; give the host alone (to advertise another port, set listeners)",
                      error);
    return reject(text, "is not a host name or an IP address", error);
}

static bool parse_port(const char *text, uint16_t *port)
{
    char *end;
    unsigned long value = strtoul(text, &end, 10);
    *port = (uint16_t)value;
    return isdigit((unsigned char)text[0]) && *end == '\0' && value >= 1 && value <= UINT16_MAX;
}

int address_parse(const char *text, struct address *address, struct error *error)
{
    int rv = check_no_scheme(text, error);
    if (rv != 0)
        return rv;
    const char *bracket = text[0] == '[' ? strchr(text, ']') : NULL;
    const char *colon = strchr(bracket != NULL ? bracket : text, ':');
    if (colon != NULL && strchr(colon + 1, ':') != NULL)
        return reject(text, "is not HOST:PORT; write an IPv6 address in brackets, as in [2001:db8::1]:9092",
                      error);
    address->port = 0;
    if (colon != NULL && !parse_port(colon + 1, &address->port))
        return reject(text, "has an invalid port; use a number from 1 to 65535", error);
    /* The buffer holds one character more than a host may have, so host_parse can detect an overlong name. */
    char host[ADDRESS_HOST_SIZE + 1];
    snprintf(host, sizeof(host), "%.*s", colon != NULL ? (int)(colon - text) : ADDRESS_HOST_SIZE, text);
    return host_parse(host, address->host, error);
}

const char *address_format(const char *host, uint16_t port, char out[ADDRESS_TEXT_SIZE])
{
    bool ipv6 = strchr(host, ':') != NULL;
    snprintf(out, ADDRESS_TEXT_SIZE, "%s%.255s%s:%u", ipv6 ? "[" : "", host, ipv6 ? "]" : "", port);
    return out;
}

bool host_is_loopback(const char *host)
{
    struct in_addr ipv4;
    struct in6_addr ipv6;
    /* inet_aton also reads the short forms that resolvers accept, such as "127.1". */
    if (inet_aton(host, &ipv4) != 0)
        return ntohl(ipv4.s_addr) >> 24 == IN_LOOPBACKNET;
    if (inet_pton(AF_INET6, host, &ipv6) == 1)
        return IN6_IS_ADDR_LOOPBACK(&ipv6) ||
               (IN6_IS_ADDR_V4MAPPED(&ipv6) && ipv6.s6_addr[12] == IN_LOOPBACKNET);
    return strcasecmp(host, "localhost") == 0;
}

bool host_is_wildcard(const char *host)
{
    struct in6_addr ipv6;
    if (inet_pton(AF_INET6, host, &ipv6) == 1)
        return IN6_IS_ADDR_UNSPECIFIED(&ipv6);
    /* Resolvers also read "0" and "0.0" as 0.0.0.0. */
    return host[0] == '0' && host[strspn(host, "0.")] == '\0';
}
