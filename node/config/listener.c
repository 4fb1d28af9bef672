/* Parses and validates listener definitions. */
#include "node/base/assert.h"
#include "node/config/listener.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

#define WHITESPACE " \t\r\n"

enum key { KEY_NAME, KEY_PROTOCOL, KEY_BIND, KEY_ADVERTISE, KEY_SECURITY, KEYS };
enum { COMPACT_FORM_SIZE = 2 * ADDRESS_TEXT_SIZE + 128 };

static const char *const key_names[KEYS] = {"name", "protocol", "bind", "advertise", "security"};
static const char *const security_names[LISTENER_SECURITIES] = {"plaintext", "tls", "mtls"};

void endpoint_set_protocol(struct endpoint *endpoint, const struct protocol *protocol)
{
    ASSERT(strlen(protocol->name) < sizeof(endpoint->protocol));
    strcpy(endpoint->protocol, protocol->name);
    endpoint->redirects = protocol->redirects;
}

const char *listener_security_name(enum listener_security security)
{
    ASSERT(security < LISTENER_SECURITIES);
    return security_names[security];
}

const struct listener_config *listener_list_first(const struct listener_list *list, const char *protocol)
{
    for (unsigned i = 0; i < list->count; i++)
        if (strcmp(list->items[i].advertised.protocol, protocol) == 0)
            return &list->items[i];
    return NULL;
}

/* ---- keys ---- */

/* Returns the index of `text` in `choices`, or ERR_INVALID_CONFIG and a message that lists them. */
static int choose(const char *kind, const char *text, const char *const *choices, int count,
                  struct error *error)
{
    for (int i = 0; i < count; i++)
        if (strcmp(text, choices[i]) == 0)
            return i;
    error_set(error, ERR_INVALID_CONFIG, "%s \"%.40s\" is not supported; allowed:", kind, text);
    for (int i = 0; i < count; i++)
        error_append(error, "%s %s", i > 0 ? "," : "", choices[i]);
    return ERR_INVALID_CONFIG;
}

static int set_name(struct endpoint *endpoint, const char *name, struct error *error)
{
    size_t size = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_");
    if (size == 0 || size >= sizeof(endpoint->name) || name[size] != '\0') {
        return error_set(
            error, ERR_INVALID_CONFIG,
            "\"%.40s\" is not a listener name; use 1 to %d lower-case letters, digits, '-' and '_'", name,
            LISTENER_NAME_SIZE - 1);
    }
    memcpy(endpoint->name, name, size + 1);
    return 0;
}

static int set_advertised(struct address *address, const char *text, struct error *error)
{
    int rv = address_parse(text, address, error);
    if (rv != 0 || !host_is_wildcard(address->host))
        return rv;
    return error_set(
        error, ERR_INVALID_CONFIG,
        "clients cannot connect to the wildcard address %.40s; advertise a name or address of this host",
        address->host);
}

static int set_protocol(struct listener_draft *draft, const char *name, struct error *error)
{
    char names[PROTOCOL_NAMES_SIZE];
    int index = protocol_index(draft->protocols, name);
    if (index >= 0) {
        endpoint_set_protocol(&draft->listener.advertised, draft->protocols->items[index]);
        return 0;
    }
    if (!protocol_is_omitted(draft->protocols, name, "", error))
        error_set(error, ERR_INVALID_CONFIG, "protocol \"%.40s\" is not supported; allowed: %s", name,
                  protocol_names(draft->protocols, names));
    return ERR_INVALID_CONFIG;
}

int listener_draft_set(struct listener_draft *draft, const char *key, const char *value, struct error *error)
{
    struct listener_config *l = &draft->listener;
    int index = choose("key", key, key_names, KEYS, error), choice;
    if (index < 0)
        return index;
    if (draft->keys_seen & 1u << index) {
        return error_set(error, ERR_INVALID_CONFIG, "\"%s\" is set twice for one listener", key);
    }
    draft->keys_seen |= 1u << index;
    switch (index) {
    case KEY_NAME:
        return set_name(&l->advertised, value, error);
    case KEY_BIND:
        return address_parse(value, &l->bind, error);
    case KEY_ADVERTISE:
        return set_advertised(&l->advertised.address, value, error);
    case KEY_PROTOCOL:
        return set_protocol(draft, value, error);
    default:
        if ((choice = choose(key, value, security_names, LISTENER_SECURITIES, error)) < 0)
            return choice;
        l->advertised.security = (enum listener_security)choice;
        l->security_is_set = true;
        return 0;
    }
}

/* ---- the list ---- */

static int check_unique(const struct listener_list *list, const struct endpoint *endpoint,
                        struct error *error)
{
    for (unsigned i = 0; i < list->count; i++) {
        const struct endpoint *other = &list->items[i].advertised;
        if (strcmp(other->protocol, endpoint->protocol) == 0 && strcmp(other->name, endpoint->name) == 0) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "two %s listeners are named \"%s\"; rename one of them", endpoint->protocol,
                             endpoint->name);
        }
    }
    return 0;
}

int listener_list_add(struct listener_list *list, const struct listener_draft *draft, struct error *error)
{
    struct listener_config listener = draft->listener;
    if (!(draft->keys_seen & 1u << KEY_NAME))
        strcpy(listener.advertised.name, LISTENER_DEFAULT_NAME);
    if (!(draft->keys_seen & 1u << KEY_PROTOCOL)) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "listener \"%s\" has no protocol; add one, as in \"protocol: kafka\"",
                         listener.advertised.name);
    }
    if (listener.bind.port == 0) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "listener \"%s\" has no port to bind; give its address as HOST:PORT or :PORT",
                         listener.advertised.name);
    }
    if (list->count == LISTENERS_MAX) {
        return error_set(error, ERR_INVALID_CONFIG, "a node can have at most %d listeners", LISTENERS_MAX);
    }
    int rv = check_unique(list, &listener.advertised, error);
    if (rv == 0)
        list->items[list->count++] = listener;
    return rv;
}

/* ---- the compact form ---- */

static int parse_options(struct listener_draft *draft, char *options, struct error *error)
{
    int rv = 0;
    while (rv == 0 && options != NULL) {
        char *value = strsep(&options, "&");
        const char *key = strsep(&value, "=");
        if (value == NULL) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "\"%.40s\" is not KEY=VALUE, as in advertise=example.org:9092", key);
        }
        rv = listener_draft_set(draft, key, value, error);
    }
    return rv;
}

/* Parses one listener. Overwrites the separators in `text`. */
static int parse_compact_form(struct listener_list *list, const struct protocol_list *protocols, char *text,
                              struct error *error)
{
    struct listener_draft draft = {.protocols = protocols};
    char *scheme_end = strstr(text, "://");
    if (scheme_end == NULL) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "\"%.80s\" is not a listener; use NAME=PROTOCOL://HOST:PORT, for example "
                         "outside=kafka://0.0.0.0:19092?advertise=example.org:31092",
                         text);
    }
    *scheme_end = '\0';
    char *options = scheme_end + strlen("://");
    const char *bind = strsep(&options, "?");
    int rv = 0;
    if (strchr(text, '=') != NULL)
        rv = listener_draft_set(&draft, "name", strsep(&text, "="), error);
    if (rv != 0 || (rv = listener_draft_set(&draft, "protocol", text, error)) != 0 ||
        (rv = listener_draft_set(&draft, "bind", bind, error)) != 0 ||
        (rv = parse_options(&draft, options, error)) != 0)
        return rv;
    return listener_list_add(list, &draft, error);
}

int listener_list_parse(struct listener_list *list, const struct protocol_list *protocols, const char *text,
                        struct error *error)
{
    while (*(text += strspn(text, "," WHITESPACE)) != '\0') {
        char item[COMPACT_FORM_SIZE];
        size_t size = strcspn(text, "," WHITESPACE);
        if (size >= sizeof(item)) {
            return error_set(error, ERR_INVALID_CONFIG, "\"%.40s...\" is too long for a listener", text);
        }
        memcpy(item, text, size);
        item[size] = '\0';
        int rv = parse_compact_form(list, protocols, item, error);
        if (rv != 0)
            return rv;
        text += size;
    }
    return 0;
}
