/* Checks the settings of the node of `flotilla dev`; see dev_settings.h. */
#include "client/cli/local/dev_settings.h"

#include "node/app/frontends.h"
#include "node/config/settings.h"

#include <ctype.h>
#include <string.h>
#include <unistd.h>

#define PREFIX        "FLOTILLA_"
#define FOR_A_CLUSTER "dev runs one open node; for more, use `flotilla local start`"

enum { NAME_SIZE = 64, ADVICE_SIZE = NAME_SIZE + 32 };

/* The settings that the command chooses itself, or that would make its node part of a real cluster. */
static const struct {
    const char *name, *advice;
    bool is_allowed_as_option; /* A variable may be left over from a real cluster, but an option is not. */
} reserved[] = {
    {"config", "pass each setting with --node-option", false},
    {"data-dir", "use --dir", false},
    {"cores", "use --cores", false},
    {"listen-host", "use --listen-host", false},
    {"advertise-host", "use --advertise", false},
    {"listeners", "use --listener", false},
    {"peers", FOR_A_CLUSTER, false},
    {"join", FOR_A_CLUSTER, false},
    {"replaces", FOR_A_CLUSTER, false},
    {"tls-cert-file", "dev has no TLS; use `flotilla local start --secure`", false},
    {"archive", "it may name the archive of a real cluster; pass -o --archive=URL if you mean it", true},
};

/* Returns NULL if the command can obey the setting, and otherwise what to do instead. */
static const char *advice_for(const char *name, bool is_option, char buffer[ADVICE_SIZE])
{
    if (protocol_index_of_setting(&built_protocols, name) >= 0) {
        snprintf(buffer, ADVICE_SIZE, "use the option --%s of dev", name);
        return buffer;
    }
    for (size_t i = 0; i < CLI_COUNT(reserved); i++)
        if (strcmp(name, reserved[i].name) == 0 && !(is_option && reserved[i].is_allowed_as_option))
            return reserved[i].advice;
    return NULL;
}

/* Returns true for a variable such as FLOTILLA_LOG_LEVEL=info, and writes the name of its setting. */
static bool is_setting(const char *variable, char name[NAME_SIZE])
{
    int end = 0;
    if (sscanf(variable, PREFIX "%63[A-Z_]=%n", name, &end) != 1 || end == 0)
        return false;
    for (char *c = name; *c != 0; c++)
        *c = *c == '_' ? '-' : (char)tolower(*c);
    /* Kubernetes sets FLOTILLA_HTTP_PORT=tcp://... for a service named flotilla-http. */
    bool is_service_link = strstr(name, "-port") != NULL && strncmp(variable + end, "tcp://", 6) == 0;
    return !is_service_link && (strcmp(name, "config") == 0 || settings_contain(&built_protocols, name));
}

bool dev_settings_check(const struct cli_command *command, const struct cli_list *options)
{
    char name[NAME_SIZE], buffer[ADVICE_SIZE];
    const char *advice;
    bool ok = true;
    for (char **variable = environ; *variable != NULL; variable++) {
        if (is_setting(*variable, name) && (advice = advice_for(name, false, buffer)) != NULL) {
            cli_error(command, "unset the variable %.*s: %s", (int)strcspn(*variable, "="), *variable,
                      advice);
            ok = false;
        }
    }
    for (size_t i = 0; i < options->count; i++) {
        if (sscanf(options->items[i], "--%63[^=]", name) == 1 &&
            (advice = advice_for(name, true, buffer)) != NULL) {
            cli_error(command, "remove the node option --%s: %s", name, advice);
            ok = false;
        }
    }
    return ok;
}

void dev_settings_drop_other_variables(void)
{
    char name[NAME_SIZE], **kept = environ;
    for (char **variable = environ; *variable != NULL; variable++)
        if (strncmp(*variable, PREFIX, strlen(PREFIX)) != 0 || is_setting(*variable, name))
            *kept++ = *variable;
    *kept = NULL;
}
