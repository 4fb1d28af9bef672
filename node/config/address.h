/* Host names and HOST:PORT pairs as they appear in settings. These functions check only the syntax; they
 * never resolve a name. An IPv6 literal is written in brackets next to a port and is stored without them. */
#ifndef CONFIG_ADDRESS_H
#define CONFIG_ADDRESS_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Buffer sizes, including the terminator. */
enum { ADDRESS_HOST_SIZE = 256, ADDRESS_TEXT_SIZE = ADDRESS_HOST_SIZE + sizeof("[]:65535") };

struct address {
    char host[ADDRESS_HOST_SIZE];
    uint16_t port;
};

/* Parses a host name or an IP address; the empty string is valid. Returns 0, or ERR_INVALID_CONFIG and a
 * message if the text contains a scheme, a port or a character that no host has. */
int host_parse(const char *text, char host[ADDRESS_HOST_SIZE], struct error *error);
/* Parses "HOST:PORT", "HOST" or ":PORT". An omitted host is returned as "" and an omitted port as 0; an
 * explicit port 0 is an error. Returns 0, or ERR_INVALID_CONFIG and a message. */
int address_parse(const char *text, struct address *address, struct error *error);
/* Writes "host:port" or "[IPv6 literal]:port" and returns `out`. */
const char *address_format(const char *host, uint16_t port, char out[ADDRESS_TEXT_SIZE]);

/* Returns true for "localhost" and for a loopback address in any spelling. */
bool host_is_loopback(const char *host);
/* Returns true for 0.0.0.0 and ::, in any spelling. */
bool host_is_wildcard(const char *host);

#endif
