/* The table of settings, and the functions that parse and format one setting. */
#ifndef CONFIG_SETTINGS_H
#define CONFIG_SETTINGS_H

#include "node/config/config.h"

enum setting_kind {
    SETTING_TEXT,
    SETTING_PATH,     /* Text. In a configuration file, a relative path is relative to that file. */
    SETTING_CHOICE,   /* Stored as an enum, whose value is the index in `choices`. */
    SETTING_CHOICES,  /* A list, stored as unsigned with bit n for `choices[n]`. */
    SETTING_HOST,     /* Stored as char[ADDRESS_HOST_SIZE]. */
    SETTING_PORT,     /* Stored as uint16_t. */
    SETTING_NUMBER,   /* Stored as uint32_t. */
    SETTING_SIZE,     /* Stored as uint64_t bytes. Accepts KiB, MiB and GiB. */
    SETTING_DURATION, /* Stored as uint64_t milliseconds. Accepts ms, s, min, h and d. */
    SETTING_SWITCH,   /* Stored as bool. Accepts true and false. */
    SETTING_LEVEL,    /* Stored as enum log_level. */
    SETTING_CORES,    /* A SETTING_NUMBER, or "auto" for CONFIG_CORES_AUTO. */
    SETTING_PEERS,
    SETTING_JOIN,
    SETTING_LISTENERS,
};

struct setting {
    /* The key in the file, in kebab-case. The flag is --name and the variable is FLOTILLA_NAME. */
    const char *name;
    enum setting_kind kind;
    size_t field;               /* Offset of the field in struct node_config. */
    size_t capacity;            /* Size of the field. For text this includes the terminator. */
    const char *const *choices; /* The names of a SETTING_CHOICE(S), followed by NULL. */
    uint64_t min, max;
    const char *default_value; /* The default as text, or "" if there is none. */
    const char *derived;       /* Describes the behavior if the default is empty. */
    const char *help;
};

enum { SETTINGS_MAX = 160 };

/* All settings, including the protocols' ports. The items point into the struct, so it must not be copied. */
struct settings_table {
    struct setting items[SETTINGS_MAX];
    size_t count;
    /* Private. */
    char listeners_help[640];
    struct port_texts {
        char default_value[8], derived[32], help[160];
    } ports[PROTOCOLS_MAX];
};

void settings_table_init(struct settings_table *t, const struct protocol_list *protocols);
bool settings_contain(const struct protocol_list *protocols, const char *name);
/* Returns the setting with this name, or NULL if there is none or it is a protocol's port. */
const struct setting *settings_find(const char *name);

/* Parses `text` into the setting's field. Returns 0, or ERR_INVALID_CONFIG and a message with the value and
 * the allowed range. The caller adds the setting's name. */
int setting_set(const struct setting *s, struct node_config *config, const char *text, struct error *error);
/* Returns the value in the syntax of setting_set, or "" if it is not set. The caller frees it. */
char *setting_format(const struct setting *s, const struct node_config *config);
/* Formats the allowed values, for example "64KiB to 1GiB" or "trace, debug, info, warn, error". */
void setting_range(const struct setting *s, char *out, size_t out_size);

/* The source of a setting's current value. A later source may override an earlier one, but one source must
 * not set it twice. */
enum setting_source { SOURCE_DEFAULT, SOURCE_FILE, SOURCE_ENVIRONMENT, SOURCE_FLAG };
struct settings_state {
    struct node_config *config;
    enum setting_source source[SETTINGS_MAX];
};
/* Sets a setting by name. Returns 0, or ERR_INVALID_CONFIG and a message that begins with `origin`, such as
 * "flotilla.yaml line 3" or "the command line". */
int settings_assign(struct settings_state *state, const char *name, const char *text,
                    enum setting_source source, const char *origin, struct error *error);
enum setting_source settings_source(const struct settings_state *state, const char *name);

/* Applies the settings in the YAML file at `path`. Returns 0, or ERR_INVALID_CONFIG and a message. */
int config_file_load(struct settings_state *state, const char *path, struct error *error);

#endif
