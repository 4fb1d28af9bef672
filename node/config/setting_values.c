/* Parses and formats the values of settings, and formats their allowed ranges. */
#include "node/base/assert.h"
#include "node/config/settings.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct unit {
    const char *name;
    uint64_t factor;
};

static const struct unit duration_units[] = {{"d", 86400000}, {"h", 3600000}, {"min", 60000},
                                             {"s", 1000},     {"ms", 1},      {NULL, 0}};
static const struct unit no_units[] = {{"", 1}, {NULL, 0}};

/* Parses digits followed by one of the units. Returns false if the text is malformed or the value
 * overflows. */
static bool parse_quantity(const char *text, const struct unit *units, uint64_t *value)
{
    if (!isdigit((unsigned char)text[0]))
        return false;
    errno = 0;
    char *end;
    unsigned long long number = strtoull(text, &end, 10);
    if (errno != 0)
        return false;
    while (*end == ' ')
        end++;
    for (; units->name != NULL; units++)
        if (strcmp(end, units->name) == 0)
            return !__builtin_mul_overflow((uint64_t)number, units->factor, value);
    return false;
}

static void print_quantity(uint64_t value, enum setting_kind kind, char out[UNITS_TEXT_SIZE])
{
    if (kind == SETTING_SIZE)
        units_format_size(value, out);
    else if (kind == SETTING_DURATION)
        units_format_duration(value, out);
    else
        snprintf(out, UNITS_TEXT_SIZE, "%" PRIu64, value);
}

static void print_choices(const char *const *choices, char *out, size_t out_size)
{
    out[0] = '\0';
    for (size_t i = 0; choices[i] != NULL; i++) {
        size_t used = strlen(out);
        snprintf(out + used, out_size - used, "%s%s", i > 0 ? ", " : "", choices[i]);
    }
}

void setting_range(const struct setting *s, char *out, size_t out_size)
{
    char low[32], high[32];
    switch (s->kind) {
    case SETTING_TEXT:
        snprintf(out, out_size, "text of %s%zu characters", s->min > 0 ? "1 to " : "at most ",
                 s->capacity - 1);
        return;
    case SETTING_PATH:
        snprintf(out, out_size, "a path of %s%zu characters", s->min > 0 ? "1 to " : "at most ",
                 s->capacity - 1);
        return;
    case SETTING_CHOICE:
        print_choices(s->choices, out, out_size);
        return;
    case SETTING_CHOICES: {
        size_t used = (size_t)snprintf(out, out_size, "one or more of ");
        if (used < out_size)
            print_choices(s->choices, out + used, out_size - used);
        return;
    }
    case SETTING_HOST:
        snprintf(out, out_size, "a host name or an IP address");
        return;
    case SETTING_LISTENERS:
        snprintf(out, out_size, "NAME=PROTOCOL://HOST:PORT,... with 1 to %d listeners", LISTENERS_MAX);
        return;
    case SETTING_JOIN:
        snprintf(out, out_size, "HOST:PORT,... with 1 to %d nodes", CONFIG_PEERS_MAX);
        break;
    case SETTING_PEERS:
        snprintf(out, out_size, "ID@HOST:PORT,... with 1 to %d nodes", CONFIG_PEERS_MAX);
        return;
    case SETTING_SWITCH:
        snprintf(out, out_size, "true, false");
        return;
    case SETTING_CORES:
        snprintf(out, out_size, "%" PRIu64 " to %" PRIu64 ", auto", s->min, s->max);
        return;
    case SETTING_LEVEL:
        snprintf(out, out_size, "trace, debug, info, warn, error");
        return;
    default:
        print_quantity(s->min, s->kind, low);
        print_quantity(s->max, s->kind, high);
        snprintf(out, out_size, "%s to %s", low, high);
    }
}

/* ---- peers ---- */

static bool parse_port(const char *text, uint16_t *port)
{
    uint64_t value;
    if (!parse_quantity(text, no_units, &value) || value == 0 || value > 65535)
        return false;
    *port = (uint16_t)value;
    return true;
}

/* Parses a peer such as "2@host:9292" or "2@[::1]:9292". Modifies `text`. Returns false if it is
 * malformed. */
static bool parse_peer(char *text, struct config_peer *peer)
{
    char *at = strchr(text, '@');
    char *colon = strrchr(text, ':');
    uint64_t id;
    if (at == NULL || colon == NULL || colon < at)
        return false;
    *at = *colon = '\0';
    if (!parse_quantity(text, no_units, &id) || id == 0 || id > 65535 || !parse_port(colon + 1, &peer->port))
        return false;
    if (host_parse(at + 1, peer->host, NULL) != 0 || peer->host[0] == '\0')
        return false;
    peer->id = (uint32_t)id;
    return true;
}

static int check_peer_unique(const struct node_config *config, const struct config_peer *peer,
                             struct error *error)
{
    for (unsigned i = 0; i < config->peer_count; i++) {
        const struct config_peer *other = &config->peers[i];
        if (other->id == peer->id) {
            return error_set(error, ERR_INVALID_CONFIG, "node %" PRIu32 " is listed twice", peer->id);
        }
        if (other->port == peer->port && strcmp(other->host, peer->host) == 0) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "nodes %" PRIu32 " and %" PRIu32 " have the same address %s:%u", other->id,
                             peer->id, peer->host, peer->port);
        }
    }
    return 0;
}

static int set_peers(struct node_config *config, const char *text, struct error *error)
{
    char copy[CONFIG_PEERS_MAX * 300];
    if (strlen(text) >= sizeof(copy)) {
        return error_set(error, ERR_INVALID_CONFIG, "the list is too long (%zu characters)", strlen(text));
    }
    memcpy(copy, text, strlen(text) + 1);
    config->peer_count = 0;
    char *rest = text[0] != '\0' ? copy : NULL, *item; /* An empty value overrides the list in a file. */
    while ((item = strsep(&rest, ",")) != NULL) {
        item += strspn(item, " ");
        struct config_peer peer = {0};
        char original[80];
        snprintf(original, sizeof(original), "%s", item);
        if (!parse_peer(item, &peer)) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "\"%s\" is not a peer; use ID@HOST:PORT, for example 2@10.0.0.2:9292", original);
        }
        if (config->peer_count == CONFIG_PEERS_MAX) {
            return error_set(error, ERR_INVALID_CONFIG, "more than %d peers", CONFIG_PEERS_MAX);
        }
        int rv = check_peer_unique(config, &peer, error);
        if (rv != 0)
            return rv;
        config->peers[config->peer_count++] = peer;
    }
    return 0;
}

static int set_join(struct node_config *config, const char *text, struct error *error)
{
    config->join_count = 0;
    do {
        char item[ADDRESS_TEXT_SIZE + 1];
        struct address address;
        text += strspn(text, " ");
        size_t size = strcspn(text, ",");
        snprintf(item, sizeof(item), "%.*s", (int)size, text);
        text += size;
        if (address_parse(item, &address, NULL) != 0 || address.host[0] == '\0' || address.port == 0) {
            return error_set(
                error, ERR_INVALID_CONFIG,
                "\"%.80s\" is not the address of a peer port; use HOST:PORT, for example 10.0.0.2:9292",
                item);
        }
        if (config->join_count == CONFIG_PEERS_MAX) {
            return error_set(error, ERR_INVALID_CONFIG,
                             "more than %d addresses; any one running node is enough", CONFIG_PEERS_MAX);
        }
        config->join[config->join_count++] = address;
    } while (*text++ == ',');
    return 0;
}

/* ---- other types ---- */

static int set_text(const struct setting *s, void *field, const char *text, struct error *error)
{
    size_t size = strlen(text);
    for (size_t i = 0; i < size; i++) {
        if ((unsigned char)text[i] < 0x20 || text[i] == 0x7f) {
            return error_set(error, ERR_INVALID_CONFIG, "the value holds a control character");
        }
    }
    if (size < s->min || size >= s->capacity) {
        char range[64];
        setting_range(s, range, sizeof(range));
        return error_set(error, ERR_INVALID_CONFIG, "the value has %zu characters; allowed: %s", size, range);
    }
    memcpy(field, text, size + 1);
    return 0;
}

static int set_choice(const struct setting *s, void *field, const char *text, struct error *error)
{
    ASSERT(s->capacity == sizeof(unsigned));
    for (unsigned i = 0; s->choices[i] != NULL; i++) {
        if (strcmp(text, s->choices[i]) == 0) {
            memcpy(field, &i, sizeof(i));
            return 0;
        }
    }
    char range[96];
    setting_range(s, range, sizeof(range));
    return error_set(error, ERR_INVALID_CONFIG, "\"%.40s\" is not supported; allowed: %s", text, range);
}

static int set_choices(const struct setting *s, void *field, const char *text, struct error *error)
{
    unsigned mask = 0, index = 0;
    do {
        char item[48];
        text += strspn(text, " ");
        snprintf(item, sizeof(item), "%.*s", (int)strcspn(text, ","), text);
        int rv = set_choice(s, &index, item, error);
        if (rv != 0)
            return rv;
        mask |= 1u << index;
        text += strcspn(text, ",");
    } while (*text++ == ',');
    memcpy(field, &mask, sizeof(mask));
    return 0;
}

static int set_level(struct node_config *config, const char *text, struct error *error)
{
    int level = log_level_parse(text);
    if (level < 0) {
        return error_set(error, ERR_INVALID_CONFIG,
                         "\"%.40s\" is not a log level; allowed: trace, debug, info, warn, error", text);
    }
    config->log_level = (enum log_level)level;
    return 0;
}

static int set_switch(bool *field, const char *text, struct error *error)
{
    bool on = strcmp(text, "true") == 0;
    if (!on && strcmp(text, "false") != 0) {
        return error_set(error, ERR_INVALID_CONFIG, "\"%.40s\" is neither true nor false", text);
    }
    *field = on;
    return 0;
}

static const char *expected_form(enum setting_kind kind)
{
    if (kind == SETTING_SIZE)
        return "a size such as 64KiB or 16MiB";
    return kind == SETTING_DURATION ? "a duration such as 100ms or 10s" : "a whole number";
}

static void store_number(const struct setting *s, void *field, uint64_t value)
{
    if (s->kind == SETTING_PORT)
        *(uint16_t *)field = (uint16_t)value;
    else if (s->kind == SETTING_NUMBER || s->kind == SETTING_CORES)
        *(uint32_t *)field = (uint32_t)value;
    else
        *(uint64_t *)field = value;
}

static bool parse_value(enum setting_kind kind, const char *text, uint64_t *value)
{
    int64_t bytes;
    if (kind != SETTING_SIZE)
        return parse_quantity(text, kind == SETTING_DURATION ? duration_units : no_units, value);
    if (!units_parse_size(text, &bytes))
        return false;
    *value = (uint64_t)bytes;
    return true;
}

static int set_number(const struct setting *s, void *field, const char *text, struct error *error)
{
    char range[64];
    uint64_t value;
    setting_range(s, range, sizeof(range));
    if (!parse_value(s->kind, text, &value)) {
        return error_set(error, ERR_INVALID_CONFIG, "\"%.40s\" is not %s; allowed: %s", text,
                         expected_form(s->kind), range);
    }
    if (value < s->min || value > s->max) {
        return error_set(error, ERR_INVALID_CONFIG, "%.40s is out of range; allowed: %s", text, range);
    }
    store_number(s, field, value);
    return 0;
}

int setting_set(const struct setting *s, struct node_config *config, const char *text, struct error *error)
{
    void *field = (char *)config + s->field;
    switch (s->kind) {
    case SETTING_TEXT:
    case SETTING_PATH:
        return set_text(s, field, text, error);
    case SETTING_CHOICE:
        return set_choice(s, field, text, error);
    case SETTING_CHOICES:
        return set_choices(s, field, text, error);
    case SETTING_HOST:
        return host_parse(text, field, error);
    case SETTING_LISTENERS:
        config->listeners.count = 0;
        return listener_list_parse(&config->listeners, config->protocols, text, error);
    case SETTING_JOIN:
        return set_join(config, text, error);
    case SETTING_PEERS:
        return set_peers(config, text, error);
    case SETTING_SWITCH:
        return set_switch(field, text, error);
    case SETTING_CORES:
        if (strcmp(text, "auto") != 0)
            return set_number(s, field, text, error);
        config->cores = CONFIG_CORES_AUTO;
        return 0;
    case SETTING_LEVEL:
        return set_level(config, text, error);
    default:
        return set_number(s, field, text, error);
    }
}

/* ---- formatting ---- */

static void format_listener(const struct listener_config *l, FILE *out)
{
    char text[ADDRESS_TEXT_SIZE];
    const struct endpoint *e = &l->advertised;
    fprintf(out, "%s%s=%s://%s", ftell(out) > 0 ? ", " : "", e->name, e->protocol,
            address_format(l->bind.host, l->bind.port, text));
    fprintf(out, "?advertise=%s&security=%s", address_format(e->address.host, e->address.port, text),
            listener_security_name(e->security));
}

static void format_number(const struct setting *s, const void *field, FILE *out)
{
    char text[UNITS_TEXT_SIZE];
    uint64_t value = s->capacity == sizeof(uint16_t)   ? *(const uint16_t *)field
                     : s->capacity == sizeof(uint32_t) ? *(const uint32_t *)field
                                                       : *(const uint64_t *)field;
    print_quantity(value, s->kind, text);
    if (value >= s->min && value <= s->max) /* Any other value marks a setting that is not set. */
        fprintf(out, "%s", text);
}

char *setting_format(const struct setting *s, const struct node_config *config)
{
    static const char *const levels[] = {"trace", "debug", "info", "warn", "error"};
    const void *field = (const char *)config + s->field;
    char text[ADDRESS_TEXT_SIZE];
    struct listener_list listeners;
    char *value;
    size_t size;
    FILE *out = open_memstream(&value, &size);
    ASSERT(out != NULL);
    switch (s->kind) {
    case SETTING_TEXT:
    case SETTING_PATH:
    case SETTING_HOST:
        fprintf(out, "%s", (const char *)field);
        break;
    case SETTING_CHOICE:
    case SETTING_LEVEL:
        fprintf(out, "%s", (s->kind == SETTING_LEVEL ? levels : s->choices)[*(const unsigned *)field]);
        break;
    case SETTING_CHOICES:
        for (unsigned i = 0, count = 0; s->choices[i] != NULL; i++)
            if (*(const unsigned *)field & 1u << i)
                fprintf(out, "%s%s", count++ > 0 ? ", " : "", s->choices[i]);
        break;
    case SETTING_SWITCH:
        fprintf(out, "%s", *(const bool *)field ? "true" : "false");
        break;
    case SETTING_LISTENERS:
        config_listeners(config, &listeners);
        for (unsigned i = 0; i < config->listeners.count; i++)
            format_listener(&listeners.items[i], out);
        break;
    case SETTING_JOIN:
        for (unsigned i = 0; i < config->join_count; i++)
            fprintf(out, "%s%s", i > 0 ? ", " : "",
                    address_format(config->join[i].host, config->join[i].port, text));
        break;
    case SETTING_PEERS:
        for (const struct config_peer *p = config->peers; p < config->peers + config->peer_count; p++)
            fprintf(out, "%s%" PRIu32 "@%s", ftell(out) > 0 ? ", " : "", p->id,
                    address_format(p->host, p->port, text));
        break;
    default:
        format_number(s, field, out);
    }
    fclose(out);
    return value;
}
