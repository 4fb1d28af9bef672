/* The names of the headers that store properties; see message.h. */
#include "proto/amqp/message.h"

#define TEXT(literal)                                                                                        \
    {                                                                                                        \
        literal, sizeof(literal) - 1                                                                         \
    }

static const struct amqp_text property_headers[AMQP_PROPERTIES] = {
    [AMQP_CONTENT_TYPE] = TEXT(HEADER_CONTENT_TYPE),
    [AMQP_CONTENT_ENCODING] = TEXT("content-encoding"),
    [AMQP_DELIVERY_MODE] = TEXT("delivery-mode"),
    [AMQP_PRIORITY] = TEXT(HEADER_PRIORITY),
    [AMQP_CORRELATION_ID] = TEXT(HEADER_CORRELATION_ID),
    [AMQP_REPLY_TO] = TEXT(HEADER_REPLY_TO),
    [AMQP_EXPIRATION] = TEXT(HEADER_TTL),
    [AMQP_MESSAGE_ID] = TEXT(HEADER_MESSAGE_ID),
    [AMQP_SENT_AT] = TEXT("timestamp"),
    [AMQP_MESSAGE_TYPE] = TEXT("type"),
    [AMQP_USER_ID] = TEXT(HEADER_USER),
    [AMQP_APP_ID] = TEXT("app-id"),
    [AMQP_CLUSTER_ID] = TEXT("cluster-id"),
};

struct amqp_text amqp_property_header(enum amqp_property property)
{
    return property_headers[property];
}

enum amqp_property amqp_property_of_header(struct amqp_text name)
{
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++)
        if (p != AMQP_HEADERS && amqp_text_equals(name, property_headers[p]))
            return p;
    return AMQP_PROPERTIES;
}
