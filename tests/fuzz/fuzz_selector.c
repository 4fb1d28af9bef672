/* Fuzzes selectors. The input's first line is the selector, and the rest serves as the record's key, header
 * and body. A selector and its negation must never both match. The line is also compiled as an Erlang term,
 * and as a filter policy of SNS.
 */
#include "node/base/assert.h"
#include "node/selector/attributes.h"
#include "node/selector/filter_policy.h"
#include "node/selector/json_reader.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "tests/unit/selector/helper_plain.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

/* A filter must read at least what another parser does. That one overlooks some zero bytes. */
static void compare_parsers(const char *text, size_t size)
{
    struct json_reader reader = {.text = text, .size = size};
    struct json_item root;
    json_t *tree = json_loadb(text, size, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
    json_reader_root(&reader, &root);
    ASSERT(json_reader_finish(&reader) || tree == NULL || memchr(text, 0, size) != NULL);
    json_reader_close(&reader);
    json_decref(tree);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if the text is invalid. */
static bool matches(const char *text, const struct record *record)
{
    struct selector *selector;
    struct error error = {0};
    int status = selector_compile(text, &selector, &error);
    ASSERT(status == 0 || (status == ERR_INVALID_SELECTOR && error.message[0] != '\0'));
    bool result = status == 0 && matches_plain(selector, record);
    selector_destroy(selector);
    return result;
}

/* The first byte of `value` is the AMQP type of the rest. */
static void evaluate_term(const uint8_t *term, size_t size, const uint8_t *value, size_t value_size)
{
    const uint8_t types[] = {value[0], 'I'};
    const struct record_header headers[] = {{"a", 1, value + 1, value_size - 1},
                                            {"n", 1, (const uint8_t *)"10", 2},
                                            {HEADER_TYPES, strlen(HEADER_TYPES), types, sizeof types}};
    struct selector *selector;
    struct error error = {0};
    char *text = memory_dup(term, size); /* The copy exposes a read beyond the end. */
    int status = selector_compile_term(text, size, &selector, &error);
    free(text);
    ASSERT(status == 0 || (status == ERR_INVALID_SELECTOR && error.message[0] != '\0'));
    if (status == 0)
        (void)selector_matches(selector, &(struct record){.headers = headers, .header_count = 3});
    selector_destroy(selector);
}

#define TYPE(text)                                                                                           \
    {                                                                                                        \
        HEADER_DATA_TYPE, strlen(HEADER_DATA_TYPE), (const uint8_t *)text, strlen(text)                      \
    }

/* A limit on the cost may end the evaluation, but must not change a complete one. */
static void evaluate_policy(const struct filter_policy *policy, const struct record *record)
{
    struct filter_input full = {record, .cost_max = UINT32_MAX};
    bool matches = filter_policy_matches(policy, &full);
    struct filter_input exact = {record, .cost_max = full.cost}, half = {record, .cost_max = full.cost / 2};
    ASSERT(filter_policy_matches(policy, &exact) == matches && exact.cost == full.cost);
    (void)filter_policy_matches(policy, &half);
    ASSERT(full.cost == 0 || half.cost > half.cost_max);
    filter_input_close(&full);
    filter_input_close(&exact);
    filter_input_close(&half);
}

/* `value` is the record's body, and its attributes of several types. */
static void compile_policy(const uint8_t *text, size_t size, const uint8_t *value, size_t value_size)
{
    const struct record_header headers[] = {{"s", 1, value, value_size},
                                            {"n", 1, value, value_size},
                                            {"a", 1, value, value_size},
                                            TYPE("n Number"),
                                            TYPE("a String.Array")};
    const struct record record = {
        .value = value, .value_size = value_size, .headers = headers, .header_count = 5};
    for (enum filter_scope scope = FILTER_ATTRIBUTES; scope <= FILTER_BODY; scope++) {
        struct error error = {0};
        struct filter_policy *policy = filter_policy_compile((const char *)text, size, scope, &error);
        ASSERT((policy == NULL) == (error.message[0] != '\0'));
        if (policy != NULL)
            evaluate_policy(policy, &record);
        filter_policy_destroy(policy);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *rest = size > 0 ? memchr(data, '\n', size) : NULL;
    if (rest == NULL)
        return 0;
    char *text = strndup((const char *)data, (size_t)(rest++ - data));
    size_t rest_size = size - (size_t)(rest - data);
    const struct record_header headers[] = {{"a", 1, rest, rest_size}, {"n", 1, (const uint8_t *)"10", 2}};
    const struct record record = {INT64_MAX, -1, rest, rest_size, rest, rest_size, headers, 2, 0};
    if (matches(text, &record)) {
        char negated[SELECTOR_TEXT_MAX + sizeof "NOT ()"];
        snprintf(negated, sizeof negated, "NOT (%s)", text);
        ASSERT(!matches(negated, &record));
    }
    if (text[0] != '\0' && rest_size > 0)
        evaluate_term(data, size - rest_size - 1, rest, rest_size);
    compile_policy(data, size - rest_size - 1, rest, rest_size);
    compare_parsers((const char *)rest, rest_size);
    free(text);
    return 0;
}
