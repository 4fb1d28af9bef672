/* Fuzzes selectors. The input's first line is the selector, and the rest serves as the record's key, header
 * and body. A selector and its negation must never both match. */
#include "node/base/assert.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if the text is invalid. */
static bool matches(const char *text, const struct record *record)
{
    struct selector *selector;
    char message[200] = "";
    int status = selector_compile(text, &selector, message, sizeof message);
    ASSERT(status == 0 || (status == ERR_INVALID_SELECTOR && message[0] != '\0'));
    bool result = status == 0 && selector_matches(selector, record);
    selector_destroy(selector);
    return result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *rest = size > 0 ? memchr(data, '\n', size) : NULL;
    if (rest == NULL)
        return 0;
    char *text = strndup((const char *)data, (size_t)(rest++ - data));
    size_t rest_size = size - (size_t)(rest - data);
    const struct record_header headers[] = {{"a", 1, rest, rest_size}, {"n", 1, (const uint8_t *)"10", 2}};
    const struct record record = {INT64_MAX, -1, rest, rest_size, rest, rest_size, headers, 2};
    if (matches(text, &record)) {
        char negated[SELECTOR_TEXT_MAX + sizeof "NOT ()"];
        snprintf(negated, sizeof negated, "NOT (%s)", text);
        ASSERT(!matches(negated, &record));
    }
    free(text);
    return 0;
}
