/* Fuzzes the receipts of detached leases. The input is parsed as text, and also supplies the numbers of a
 * receipt, which must parse to the same numbers exactly if they are valid. */
#include "node/base/assert.h"
#include "node/service/queues/consume/leases.h"
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_valid(struct lease_ref ref)
{
    return ref.message.offset >= 0 && ref.message.delivery > 0;
}

static void check_text(const char *text)
{
    struct lease_ref ref;
    if (lease_receipt_parse(text, &ref))
        ASSERT(is_valid(ref) && strlen(text) < LEASE_RECEIPT_SIZE &&
               text[strspn(text, "0123456789abcdef-")] == '\0');
}

static void check_numbers(struct lease_ref ref)
{
    struct lease_ref parsed;
    char text[LEASE_RECEIPT_SIZE];
    lease_receipt_format(ref, text);
    bool is_accepted = lease_receipt_parse(text, &parsed);
    ASSERT(is_accepted == is_valid(ref));
    if (is_accepted)
        ASSERT(parsed.queue_id == ref.queue_id && parsed.message.partition == ref.message.partition &&
               parsed.message.offset == ref.message.offset &&
               parsed.message.delivery == ref.message.delivery);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    char *text = strndup((const char *)data, size);
    check_text(text);
    free(text);
    struct lease_ref ref = {0};
    memcpy(&ref, data, size < sizeof(ref) ? size : sizeof(ref));
    check_numbers(ref);
    return 0;
}
