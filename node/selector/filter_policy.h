/* The filter policies of Amazon SNS ("Amazon SNS message filtering" in its Developer Guide): conditions,
 * written as JSON, on a record's attributes or on its JSON body.
 *
 *      {"store": ["north", {"prefix": "eu-"}], "price": [{"numeric": [">", 0, "<=", 100]}]}
 *
 * The metadata log depends on which policies are valid, so that is part of the format. A compiled policy is
 * immutable. */
#ifndef SELECTOR_FILTER_POLICY_H
#define SELECTOR_FILTER_POLICY_H

#include "proto/batch.h"
#include "proto/error.h"

enum { FILTER_POLICY_BYTES_MAX = 16 * 1024 };

enum filter_scope { FILTER_ATTRIBUTES, FILTER_BODY };

struct filter_policy;

/* Returns NULL, with the reason, if the text is not a valid policy. `reason` may be NULL if its size is 0. */
struct filter_policy *filter_policy_compile(const char *text, size_t size, enum filter_scope scope,
                                            struct error *error);
void filter_policy_destroy(struct filter_policy *policy); /* Accepts NULL. */

/* A record for any number of policies, which parse it only once. The private fields start out zeroed. */
struct filter_input {
    const struct record *record;
    uint64_t cost, cost_max; /* In estimated nanoseconds. */

    /* Private, by scope. */
    struct json_t *values[2];
    bool is_parsed[2], is_too_costly[2];
};
/* Parses what the policy needs, unless that is done, so that the caller can charge this shared work
 * separately. Returns false if that exceeds `cost_max`, or did so for an earlier policy. */
bool filter_input_prepare(struct filter_input *input, const struct filter_policy *policy);
/* Adds its work to `cost`. It stops as soon as that exceeds `cost_max`, and the result is then meaningless.
 */
bool filter_policy_matches(const struct filter_policy *policy, struct filter_input *input);
void filter_input_close(struct filter_input *input);

#endif
