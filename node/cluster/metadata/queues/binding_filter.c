#include "node/cluster/metadata/queues/binding_filter.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/binding_filter.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static const struct record_header *argument(const struct binding_meta *b, const char *name)
{
    return message_header(&(struct record){.headers = b->arguments, .header_count = b->argument_count}, name);
}

static bool is_text(const struct record_header *h)
{
    return h->value_size > 0 && memchr(h->value, 0, h->value_size) == NULL;
}

int binding_compile_filter(enum exchange_type source, const struct binding_meta *binding,
                           struct selector **selector, struct error *error)
{
    const struct record_header *text = argument(binding, BINDING_FILTER),
                               *origin = argument(binding, BINDING_NO_LOCAL);
    *selector = NULL;
    if (text == NULL && origin == NULL)
        return 0;
    if (source != EXCHANGE_DIRECT && source != EXCHANGE_FANOUT && source != EXCHANGE_TOPIC)
        return error_set(error, ERR_INVALID_SELECTOR,
                         "a selector or no-local needs a direct, fanout or topic exchange");
    if ((text != NULL && !is_text(text)) || (origin != NULL && !is_text(origin)))
        return error_set(error, ERR_INVALID_SELECTOR,
                         BINDING_FILTER " and " BINDING_NO_LOCAL " must be text that is not empty");
    if (text == NULL)
        return 0;
    char *terminated = memory_checked(strndup((const char *)text->value, text->value_size));
    int rc = selector_compile_as(BINDING_FILTER_SYNTAX, terminated, selector, error);
    free(terminated);
    return rc;
}

bool binding_skips_origin(const struct binding_meta *binding, const struct record *record)
{
    const struct record_header *skipped = argument(binding, BINDING_NO_LOCAL),
                               *origin = skipped != NULL ? message_header(record, HEADER_ORIGIN) : NULL;
    return origin != NULL && origin->value_size >= skipped->value_size &&
           memcmp(origin->value, skipped->value, skipped->value_size) == 0;
}
