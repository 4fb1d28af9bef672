#include "proto/queue/exchange_delay.h"

#include "proto/amqp/message.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int64_t exchange_delay_of(const struct record *record)
{
    const struct record_header *h = message_header(record, HEADER_X_DELAY);
    char text[32], *end;
    if (h == NULL)
        h = message_header(record, HEADER_MAPPED_DELAY);
    if (h == NULL || h->value_size == 0 || h->value_size >= sizeof text || h->value[0] < '0' ||
        h->value[0] > '9' || message_header(record, HEADER_DELAYED_UNTIL) != NULL)
        return 0;
    memcpy(text, h->value, h->value_size);
    text[h->value_size] = '\0';
    const double delay_ms = strtod(text, &end); /* Some clients send every number as a double. */
    if (end != text + h->value_size)
        return 0;
    return delay_ms < (double)AMQP_DURATION_MAX_MS ? (int64_t)delay_ms : AMQP_DURATION_MAX_MS;
}

size_t exchange_delay_mark(struct record_header *headers, size_t count, int64_t until_ms,
                           char text[EXCHANGE_DELAY_TEXT_SIZE])
{
    const size_t size = (size_t)snprintf(text, EXCHANGE_DELAY_TEXT_SIZE, "%" PRId64, until_ms);
    const unsigned char *value = (const unsigned char *)text;
    size_t due = 0;
    int64_t due_ms;
    while (due < count && !message_header_has_name(&headers[due], HEADER_DUE))
        due++;
    if (due == count || !message_header_number(&headers[due], &due_ms) || due_ms < until_ms)
        headers[due] = (struct record_header){HEADER_DUE, strlen(HEADER_DUE), value, size};
    count += due == count;
    headers[count] = (struct record_header){HEADER_DELAYED_UNTIL, strlen(HEADER_DELAYED_UNTIL), value, size};
    return count + 1;
}

bool exchange_delay_holds(const struct record *record, int64_t now_ms)
{
    int64_t until_ms;
    return message_header_number(message_header(record, HEADER_DELAYED_UNTIL), &until_ms) &&
           until_ms > now_ms && message_header(record, HEADER_DUE) != NULL;
}
