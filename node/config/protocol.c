#include "node/config/protocol.h"
#include <stdio.h>
#include <string.h>

int protocol_index(const struct protocol_list *list, const char *name)
{
    for (unsigned i = 0; i < list->count; i++)
        if (strcmp(list->items[i]->name, name) == 0)
            return (int)i;
    return -1;
}

int protocol_index_of_setting(const struct protocol_list *list, const char *setting)
{
    for (unsigned i = 0; i < list->count; i++)
        if (strcmp(list->items[i]->port_setting, setting) == 0)
            return (int)i;
    return -1;
}

const char *protocol_names(const struct protocol_list *list, char out[PROTOCOL_NAMES_SIZE])
{
    out[0] = '\0';
    for (unsigned i = 0; i < list->count; i++) {
        size_t used = strlen(out);
        snprintf(out + used, PROTOCOL_NAMES_SIZE - used, "%s%s", i > 0 ? ", " : "", list->items[i]->name);
    }
    return out;
}

bool protocol_is_omitted(const struct protocol_list *list, const char *text, const char *suffix,
                         struct error *error)
{
    for (const char *const *name = list->omitted; *name != NULL; name++) {
        if (strncmp(text, *name, strlen(*name)) == 0 && strcmp(text + strlen(*name), suffix) == 0) {
            error_set(error, ERR_INVALID_CONFIG,
                      "this program was built without the protocol %s; remove it from the configuration, or "
                      "add it to the CMake option FLOTILLA_PROTOCOLS and build again",
                      *name);
            return true;
        }
    }
    return false;
}
