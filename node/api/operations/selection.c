/* Turns the arguments of a selection into a selector; see selection.h. */
#include "node/api/operations/selection.h"
#include "node/service/data/search.h"
#include "proto/queue/death.h"
#include <string.h>

const struct field message_position_fields[] = {
    INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The queue's partition."),
    INTEGER_IN("offset", REQUIRED, 0, INT64_MAX - 1, "The position in the partition."),
    NAMED("MessagePosition"),
};

/* Appends a condition unless `value` is NULL, and returns the new end of `text`. */
static char *add_equality(const char *text, char *end, const char *header, const char *value)
{
    if (value == NULL)
        return end;
    end = stpcpy(stpcpy(stpcpy(end, end > text ? " AND \"" : "\""), header), "\" = '");
    for (; *value != '\0'; value++) {
        if (*value == '\'')
            *end++ = '\'';
        *end++ = *value;
    }
    return stpcpy(end, "'");
}

const char *selection_selector(struct api_call *call)
{
    const char *filter = api_string(call, "filter", ""), *reason = api_string(call, "reason", NULL),
               *id = api_string(call, "message_id", NULL);
    /* The filter must be valid by itself, or it could close its parentheses and escape the other conditions.
     */
    struct error error;
    if (search_check_filter(filter, &error) != 0) {
        api_fail(call, ERR_INVALID_SELECTOR, error_describe(&error));
        return NULL;
    }
    if (reason == NULL && id == NULL)
        return filter;
    if (reason != NULL && death_reason_parse(reason, strlen(reason)) == 0) {
        api_fail(call, ERR_INVALID_ARGUMENT, "reason must be " DEATH_REASON_NAMES);
        return NULL;
    }
    /* That is enough for the filter, an id of quotes, and the rest. */
    char *text = api_allocate(call, 4 * SELECTOR_TEXT_MAX);
    char *end = filter[0] != '\0' ? stpcpy(stpcpy(stpcpy(text, "("), filter), ")") : text;
    add_equality(text, add_equality(text, end, HEADER_DEAD_REASON, reason), HEADER_MESSAGE_ID, id);
    return text;
}
