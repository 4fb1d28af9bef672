/* Compares timestamps with a topic's retention; see expired_records.h. */
#include "client/cli/topics/expired_records.h"
#include "client/cli/util/connect.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char *setting(const struct flotilla_topic_info *topic, const char *name)
{
    for (size_t i = 0; i < topic->config_count; i++)
        if (strcmp(topic->config[i]->name, name) == 0 && topic->config[i]->value != NULL)
            return topic->config[i]->value;
    return "";
}

static int load(struct expiry_check *c, struct error *error)
{
    const struct flotilla_topic_info *topic = NULL;
    int64_t end;
    if (c->may_create) /* This request creates the topic. The next one reports a failure. */
        (void)flotilla_offset_list(c->client, c->topic, 0, FLOTILLA_OFFSET_END, c->timeout_ms, &end, NULL, 0);
    const int status =
        flotilla_topic_describe(c->client, c->topic, c->timeout_ms, &topic, LIBRARY_ERROR(error));
    if (status != 0 && status != FLOTILLA_ERR_TOPIC_DENIED)
        return library_result(error, status);

    c->is_loaded = true;
    c->retention_ms = -1;
    if (topic == NULL || topic->config_count == 0)
        cli_error(NULL, "warning: you may not read the settings of %s, so expired records go unnoticed",
                  c->topic);
    else if (strstr(setting(topic, "cleanup.policy"), "delete") != NULL &&
             strcmp(setting(topic, "message.timestamp.type"), "LogAppendTime") != 0)
        c->retention_ms = strtoll(setting(topic, "retention.ms"), NULL, 10);
    flotilla_result_free(topic);
    return 0;
}

int expiry_check_record(struct expiry_check *c, int64_t timestamp_ms, struct error *error)
{
    if (timestamp_ms < 0)
        return 0;
    const int status = c->is_loaded ? 0 : load(c, error);
    const int64_t age_ms = cli_wall_ms() - timestamp_ms;
    if (status != 0 || c->retention_ms < 0 || age_ms <= c->retention_ms)
        return status;

    char age[32], retention[32];
    return error_set(error, FLOTILLA_ERR_INVALID_ARGUMENT,
                     "it is %s old, and has already expired under the topic's retention of %s "
                     "(retention.ms=%" PRId64
                     "). Raise that with `flotilla topic alter %s --config retention.ms=-1`, "
                     "or remove the timestamps",
                     cli_duration(age, sizeof(age), age_ms),
                     cli_duration(retention, sizeof(retention), c->retention_ms), c->retention_ms, c->topic);
}
