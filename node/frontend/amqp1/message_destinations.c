/* See message_destinations.h. */
#include "node/frontend/amqp1/message_destinations.h"

static const enum destination_kind jms_kinds[] = {DESTINATION_QUEUE, DESTINATION_TOPIC,
                                                  DESTINATION_TEMPORARY_QUEUE, DESTINATION_TEMPORARY_TOPIC};
enum { JMS_KINDS = sizeof(jms_kinds) / sizeof(jms_kinds[0]) };

enum destination_kind amqp1_annotated_kind(const struct amqp1_value *annotations, const char *key)
{
    const struct amqp1_value value = amqp1_map_find(annotations, key);
    int64_t n;
    return amqp1_value_number(&value, &n) && n >= 0 && n < JMS_KINDS ? jms_kinds[n] : DESTINATION_QUEUE;
}

uint8_t amqp1_jms_kind(enum destination_kind kind)
{
    for (uint8_t n = 0; n < JMS_KINDS; n++)
        if (jms_kinds[n] == kind)
            return n;
    return 0;
}

struct amqp_text amqp1_reply_to_text(const struct amqp1_sections *m, char buffer[DESTINATION_TEXT_SIZE])
{
    const struct amqp_text address = m->properties[PROPERTY_REPLY_TO].bytes;
    enum destination_kind kind = amqp1_annotated_kind(&m->values[SECTION_ANNOTATIONS], "x-opt-jms-reply-to");
    struct destination d;
    if (destination_parse(address.data, address.size, kind, &d, NULL) != 0)
        return address;
    destination_format(&d, buffer);
    return amqp_text_of(buffer);
}
