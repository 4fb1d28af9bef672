/* Fuzzes the NATS parser. An operation's size must not depend on how its bytes arrive, and its fields must
 * lie within it. A delivery has the syntax of a publish, so parsing one must return what was encoded. */
#include "node/base/assert.h"
#include "node/frontend/nats/operation.h"
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct nats_operation *op)
{
    static unsigned char encoded[NATS_DELIVERY_LINE_MAX_BYTES + NATS_OPERATION_MAX_BYTES];
    const struct nats_delivery delivery = {op->subject, op->reply, NULL, op->headers_size, op->payload_size};
    struct nats_operation parsed;
    size_t size = nats_delivery_line(&delivery, (char *)encoded);
    memcpy(encoded + (op->headers_size > 0), "PUB", 3);
    memcpy(encoded + size, op->payload, op->payload_size + 2);
    ASSERT(nats_operation_parse(encoded, size + op->payload_size + 2, &parsed) == NULL);
    ASSERT(strcmp(parsed.subject, op->subject) == 0 && strcmp(parsed.reply, op->reply) == 0);
    ASSERT(parsed.headers_size == op->headers_size && parsed.payload_size == op->payload_size);
}

static void check_operation(const uint8_t *data, size_t size)
{
    unsigned char *copy = memcpy(malloc(size), data, size); /* Its exact size exposes a read past the end. */
    struct nats_operation op;
    if (nats_operation_parse(copy, size, &op) == NULL) {
        const char *words[] = {op.subject, op.reply, op.group, op.sid};
        for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
            ASSERT(words[i] == NULL || (words[i][0] != '\0' && strpbrk(words[i], " \t\r\n") == NULL));
        if (op.verb == NATS_PUB || op.verb == NATS_HPUB)
            ASSERT(op.headers_size <= op.payload_size && op.payload + op.payload_size + 2 == copy + size);
        if (op.reply != NULL)
            check_round_trip(&op);
    }
    free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    while (size > 0) {
        size_t next = nats_operation_size(data, size, 0), bytewise = 0;
        for (size_t scanned = 0; bytewise == 0 && scanned < size; scanned++)
            bytewise = nats_operation_size(data, scanned + 1, scanned);
        ASSERT(next == bytewise && next <= NATS_OPERATION_MAX_BYTES);
        if (next == 0 || next > size)
            break;
        check_operation(data, next);
        data += next;
        size -= next;
    }
    return 0;
}
