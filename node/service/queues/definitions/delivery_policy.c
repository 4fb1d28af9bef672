#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"
#include "schema/json_text.h"
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DELAY_MAX_S = 3600, RETRIES_MAX = 100 };

static const char *const growths[] = {"linear", "arithmetic", "geometric", "exponential"};
static const struct delivery_policy standard = {20, 20, 3, .content_type = "text/plain; charset=UTF-8"};

/* The readers return NULL, or the reason. They treat null as absent, as SNS does. */

static json_t *member(json_t *object, const char *name)
{
    json_t *value = json_object_get(object, name);
    return json_is_null(value) ? NULL : value;
}

static bool has_only(json_t *object, const char *const *names)
{
    size_t known = 0;
    for (; *names != NULL; names++)
        known += json_object_get(object, *names) != NULL;
    return json_is_object(object) && known == json_object_size(object);
}
#define HAS_ONLY(object, ...) has_only(object, (const char *const[]){__VA_ARGS__, NULL})

static bool read_number(json_t *object, const char *name, int min, int max, int fallback, int *number)
{
    json_t *value = member(object, name);
    bool is_valid =
        json_is_integer(value) && json_integer_value(value) >= min && json_integer_value(value) <= max;
    *number = is_valid ? (int)json_integer_value(value) : fallback;
    return is_valid || value == NULL;
}

static const char *read_retries(struct delivery_policy *p, json_t *retry)
{
    if (!HAS_ONLY(retry, "minDelayTarget", "maxDelayTarget", "numRetries", "numNoDelayRetries",
                  "numMinDelayRetries", "numMaxDelayRetries", "backoffFunction"))
        return "the retry policy has an unknown member";
    if (!read_number(retry, "minDelayTarget", 1, DELAY_MAX_S, standard.min_delay_s, &p->min_delay_s) ||
        !read_number(retry, "maxDelayTarget", 1, DELAY_MAX_S, standard.max_delay_s, &p->max_delay_s) ||
        p->min_delay_s > p->max_delay_s)
        return "minDelayTarget and maxDelayTarget must be an ascending pair from 1 to 3600";
    if (!read_number(retry, "numRetries", 0, RETRIES_MAX, standard.retries, &p->retries) ||
        !read_number(retry, "numNoDelayRetries", 0, RETRIES_MAX, 0, &p->immediate_retries) ||
        !read_number(retry, "numMinDelayRetries", 0, RETRIES_MAX, 0, &p->min_delay_retries) ||
        !read_number(retry, "numMaxDelayRetries", 0, RETRIES_MAX, 0, &p->max_delay_retries) ||
        p->immediate_retries + p->min_delay_retries + p->max_delay_retries > p->retries)
        return "numRetries must be from 0 to 100, and include the retries of all phases";
    json_t *function = member(retry, "backoffFunction");
    for (p->growth = GROWTH_LINEAR; p->growth <= GROWTH_EXPONENTIAL; p->growth++)
        if (function == NULL ||
            (json_is_string(function) && strcasecmp(json_string_value(function), growths[p->growth]) == 0))
            return NULL;
    p->growth = GROWTH_LINEAR;
    return "backoffFunction must be linear, arithmetic, geometric or exponential";
}

static const char *read_request(struct delivery_policy *p, json_t *request)
{
    const char *type = json_string_value(member(request, "headerContentType"));
    if (!HAS_ONLY(request, "headerContentType") || type == NULL || strchr(type, '/') == NULL ||
        strlen(type) >= sizeof p->content_type)
        return "the request policy needs headerContentType, such as application/json";
    strcpy(p->content_type, type);
    return NULL;
}

static const char *read_parts(struct delivery_policy *p, json_t *retry, json_t *throttle, json_t *request)
{
    const char *fault = retry != NULL ? read_retries(p, retry) : NULL;
    if (throttle != NULL && (!HAS_ONLY(throttle, "maxReceivesPerSecond") ||
                             !read_number(throttle, "maxReceivesPerSecond", 1, 1000000000, 0, &p->rate)))
        return "maxReceivesPerSecond must be 1 or more";
    return fault == NULL && request != NULL ? read_request(p, request) : fault;
}

static const char *read_own(struct delivery_policy *p, json_t *policy)
{
    if (!HAS_ONLY(policy, "healthyRetryPolicy", "sicklyRetryPolicy", "throttlePolicy", "requestPolicy",
                  "guaranteed"))
        return "expected a JSON object with healthyRetryPolicy, throttlePolicy and requestPolicy";
    if (member(policy, "sicklyRetryPolicy") != NULL || json_is_true(member(policy, "guaranteed")))
        return "sicklyRetryPolicy and guaranteed are not supported";
    return read_parts(p, member(policy, "healthyRetryPolicy"), member(policy, "throttlePolicy"),
                      member(policy, "requestPolicy"));
}

/* A rate is a setting of each subscription's queue, which a change of the topic does not reach. */
static const char *read_default(struct delivery_policy *p, json_t *policy)
{
    json_t *http = member(policy, "http");
    if (!HAS_ONLY(policy, "http") ||
        (http != NULL && !HAS_ONLY(http, "defaultHealthyRetryPolicy", "defaultThrottlePolicy",
                                   "defaultRequestPolicy", "disableSubscriptionOverrides")))
        return "expected a JSON object whose member http has defaultHealthyRetryPolicy and "
               "defaultRequestPolicy";
    const char *fault =
        read_parts(p, member(http, "defaultHealthyRetryPolicy"), member(http, "defaultThrottlePolicy"),
                   member(http, "defaultRequestPolicy"));
    if (p->rate != 0 || json_is_true(member(http, "disableSubscriptionOverrides")))
        return "defaultThrottlePolicy and disableSubscriptionOverrides are not supported; set the "
               "DeliveryPolicy of "
               "each subscription instead";
    return fault;
}

static int overlay(struct delivery_policy *p, const char *text,
                   const char *(*read)(struct delivery_policy *, json_t *), struct error *error)
{
    if (text == NULL)
        return 0;

    json_t *policy = json_text_load_small(text, 0);
    const char *fault = read(p, policy);
    json_decref(policy);
    return fault != NULL ? error_set(error, ERR_INVALID_ARGUMENT, "DeliveryPolicy: %s.", fault) : 0;
}

int delivery_policy_parse(struct delivery_policy *p, const char *text, struct error *error)
{
    *p = standard;
    return overlay(p, text, read_own, error);
}

int delivery_policy_parse_default(struct delivery_policy *p, const char *text, struct error *error)
{
    *p = standard;
    return overlay(p, text, read_default, error);
}

struct delivery_policy delivery_policy_in_effect(const struct exchange_meta *topic,
                                                 const struct subscription *s)
{
    /* Both texts were checked when they were set. */
    struct delivery_policy p;
    (void)delivery_policy_parse_default(
        &p, queue_setting_value(topic->set, topic->set_count, SETTING_DELIVERY_POLICY), NULL);
    (void)overlay(&p, s != NULL ? s->arguments[SUBSCRIPTION_DELIVERY] : NULL, read_own, NULL);
    return p;
}

json_t *delivery_policy_describe(const struct delivery_policy *p, bool is_for_topic)
{
    json_t *retry =
        json_pack("{si si si si si si ss}", "minDelayTarget", p->min_delay_s, "maxDelayTarget",
                  p->max_delay_s, "numRetries", p->retries, "numMaxDelayRetries", p->max_delay_retries,
                  "numNoDelayRetries", p->immediate_retries, "numMinDelayRetries", p->min_delay_retries,
                  "backoffFunction", growths[p->growth]);
    json_t *request = json_pack("{ss}", "headerContentType", p->content_type);
    json_t *policy = is_for_topic
                         ? json_pack("{s{so sb so}}", "http", "defaultHealthyRetryPolicy", retry,
                                     "disableSubscriptionOverrides", false, "defaultRequestPolicy", request)
                         : json_pack("{so sn so? so sb}", "healthyRetryPolicy", retry, "sicklyRetryPolicy",
                                     "throttlePolicy",
                                     p->rate != 0 ? json_pack("{si}", "maxReceivesPerSecond", p->rate) : NULL,
                                     "requestPolicy", request, "guaranteed", false);
    char *text = json_dumps(policy, JSON_COMPACT);
    json_t *result = json_string(text);
    free(text);
    json_decref(policy);
    return result;
}

int64_t delivery_policy_delay_ms(const struct delivery_policy *p, uint32_t attempt)
{
    if (attempt > (uint32_t)p->retries)
        return -1;
    if ((int)attempt <= p->immediate_retries)
        return 0;
    /* The retries between the phases of the shortest and of the longest delay grow from one to the other. */
    int step = (int)attempt - 1 - p->immediate_retries - p->min_delay_retries;
    int steps = p->retries - p->immediate_retries - p->min_delay_retries - p->max_delay_retries;
    double min = 1000.0 * p->min_delay_s, max = 1000.0 * p->max_delay_s;
    if (step >= steps || step <= 0)
        return (int64_t)(step >= steps ? max : min);
    double share = (double)step / (steps - 1);
    if (p->growth == GROWTH_EXPONENTIAL)
        return (int64_t)fmin(max, ldexp(min, step));
    if (p->growth == GROWTH_GEOMETRIC)
        return llround(min * pow(max / min, share));
    return llround(min + (max - min) * share * (p->growth == GROWTH_ARITHMETIC ? (step + 1.0) / steps : 1));
}
