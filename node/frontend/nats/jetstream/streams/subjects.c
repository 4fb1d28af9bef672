#include "node/frontend/nats/jetstream/streams/subjects.h"

#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/transform.h"
#include "proto/queue/advisory.h"
#include "proto/util/memory.h"

static const struct js_field transform_fields[] = {
    {"src", .type = JS_STRING}, {"dest", .type = JS_STRING}, {0}};
static const struct js_field republish_fields[] = {
    {"src", .type = JS_STRING}, {"dest", .type = JS_STRING}, {"headers_only", .type = JS_BOOLEAN}, {0}};

char *stream_transform_encode(const json_t *transform)
{
    const char *source = js_string(transform, "src"), *destination = js_string(transform, "dest");
    if (destination[0] == '\0')
        return NULL;
    const char *prefix = js_boolean(transform, "headers_only") ? REPUBLISH_HEADERS_ONLY : "";
    char *text = memory_alloc(strlen(prefix) + strlen(source) + strlen(destination) + 2);
    strcpy(stpcpy(stpcpy(stpcpy(text, prefix), source), " "), destination);
    return text;
}

json_t *stream_transform_decode(const char *stored_text)
{
    const char *text = stored_text != NULL ? republish_transform(stored_text) : "",
               *space = strchr(text, ' ');
    if (space == NULL)
        return NULL;
    return json_pack("{s:s%,s:s,s:o*}", "src", text, (size_t)(space - text), "dest", space + 1,
                     "headers_only", text != stored_text ? json_true() : NULL);
}

/* Returns true if a stream would acknowledge requests that are meant for a server. */
static bool captures_requests(const char *pattern)
{
    static const char *const events[] = {"$JS.EVENT.", "$SYS.ACCOUNT."};
    static const char *const requests[] = {"$JS.>", "$JSC.>", "$NRG.>", "$SYS.>"};
    for (size_t i = 0; i < sizeof events / sizeof *events; i++)
        if (strncmp(pattern, events[i], strlen(events[i])) == 0)
            return false;
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++)
        if (subject_patterns_overlap(pattern, requests[i]))
            return true;
    return false;
}

/* A consumer's leader stores these two advisories, and applies no transform. */
static bool transforms_advisories(const char *pattern, const json_t *transform)
{
    static const char *const stored[] = {"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.*.*",
                                         "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.*.*"};
    const char *source =
        subject_pattern_is_valid(js_string(transform, "src")) ? js_string(transform, "src") : ">";
    for (size_t i = 0; i < sizeof stored / sizeof *stored && *js_string(transform, "dest") != '\0'; i++)
        if (subject_patterns_overlap(pattern, stored[i]) && subject_patterns_overlap(source, stored[i]))
            return true;
    return false;
}

bool stream_check_subjects(const char *name, json_t *body, struct js_error *error)
{
    if (js_is_empty(json_object_get(body, "subjects")))
        json_object_set_new(body, "subjects", json_pack("[s]", name));
    const json_t *subjects = json_object_get(body, "subjects");
    for (size_t i = 0; i < json_array_size(subjects); i++) {
        const char *pattern = json_string_value(json_array_get(subjects, i));
        if (!subject_pattern_is_valid(pattern))
            return js_error_set(error, JS_STREAM_INVALID_CONFIG, "invalid subject '%.200s'", pattern);
        if (advisory_pattern_is_futile(pattern))
            return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                                "no event has the subject '%.200s'; only the consumer advisories "
                                "MAX_DELIVERIES, MSG_TERMINATED and MSG_NAKED and the metric ACK are sent",
                                pattern);
        if (transforms_advisories(pattern, json_object_get(body, "subject_transform")))
            return js_error_set(
                error, JS_STREAM_INVALID_CONFIG,
                "subject_transform cannot apply to consumer advisories; capture them in a stream without it");
        if (captures_requests(pattern) && !js_boolean(body, "no_ack"))
            return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                                "subjects that overlap with the JetStream or system API require no_ack");
    }
    return true;
}

static bool is_valid_transform(const json_t *transform)
{
    char *text = stream_transform_encode(transform);
    const char *source = js_string(transform, "src");
    bool is_valid = text == NULL || ((*source == '\0' || subject_pattern_is_valid(source)) &&
                                     js_transform_is_valid(republish_transform(text)));
    free(text);
    return is_valid;
}

bool stream_check_transforms(json_t *body, bool is_update, struct js_error *error)
{
    static const char problem[] = "is invalid, or uses a function other than wildcard and partition";
    json_t *transform = json_object_get(body, "subject_transform"),
           *republish = json_object_get(body, "republish");
    if (!js_fields_check(transform, transform_fields, JS_STREAM_INVALID_CONFIG, error) ||
        !js_fields_check(republish, republish_fields, JS_STREAM_INVALID_CONFIG, error))
        return false;
    if (json_is_object(republish) && *js_string(republish, "src") == '\0')
        json_object_set_new(republish, "src", json_string(">"));
    if (!is_valid_transform(republish))
        return js_error_set(error, JS_STREAM_INVALID_CONFIG, "republish %s", problem);
    return is_valid_transform(transform) ||
           js_error_set(error, is_update ? JS_STREAM_UPDATE_FAILED : JS_STREAM_CREATE_FAILED,
                        "subject_transform %s", problem);
}
