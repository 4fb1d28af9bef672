/* Computes the rates of topics; see topic_usage.h. */
#include "client/cli/topics/topic_usage.h"

static void add_rates(const struct topic_usage *now, const struct topic_usage *before)
{
    json_t *by_id = json_object(), *topic;
    double seconds = (double)(now->measured_ns - before->measured_ns) / 1e9;
    for (size_t i = 0; (topic = json_array_get(cli_member(before->list, "items"), i)) != NULL; i++) {
        json_object_set(by_id, cli_member_text(topic, "id"), topic);
    }
    for (size_t i = 0; (topic = json_array_get(cli_member(now->list, "items"), i)) != NULL; i++) {
        int64_t from =
            cli_member_integer(json_object_get(by_id, cli_member_text(topic, "id")), "end_offsets");
        int64_t to = cli_member_integer(topic, "end_offsets");
        if (from >= 0 && to >= from) {
            json_object_set_new(topic, "records_per_s", json_real((double)(to - from) / seconds));
        }
    }
    json_decref(by_id);
}

int topic_usage_fetch(struct topic_usage *usage, struct flotilla_client *client, bool all,
                      const struct topic_usage *before, int timeout_ms, struct error *error)
{
    int rc =
        cli_client_call(client, "listTopics", json_pack("{sb sb}", "hide_internal", !all, "figures", true),
                        true, timeout_ms, &usage->list, error);
    usage->measured_ns = cli_now_ns();
    if (before != NULL) {
        add_rates(usage, before);
    }
    return rc;
}

void topic_usage_rate_cell(struct cli_table *table, const json_t *topic)
{
    const json_t *known = cli_member(topic, "records_per_s");
    double rate = json_number_value(known);
    if (rate > 0 && rate < 10) {
        cli_table_cell(table, "%.1f", rate);
    } else {
        cli_table_count(table, known != NULL ? (int64_t)(rate + 0.5) : -1);
    }
}
