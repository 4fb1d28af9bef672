#include "proto/queue/exchange_type.h"
#include <string.h>

const char *exchange_type_name(enum exchange_type type)
{
    static const char *const names[] = {NULL,
                                        "direct",
                                        "fanout",
                                        "topic",
                                        "headers",
                                        EXCHANGE_SELECTOR_NAME,
                                        "x-consistent-hash",
                                        EXCHANGE_NOTIFICATION_NAME};
    return (unsigned)type <= EXCHANGE_NOTIFICATION ? names[type] : NULL;
}

enum exchange_type exchange_type_parse(const char *name)
{
    for (enum exchange_type type = EXCHANGE_DIRECT; type <= EXCHANGE_NOTIFICATION; type++)
        if (strcmp(name, exchange_type_name(type)) == 0)
            return type;
    return 0;
}
