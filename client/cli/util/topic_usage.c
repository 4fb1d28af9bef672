/* Computes the size and the rate of topics; see topic_usage.h. */
#include "client/cli/util/topic_usage.h"

#include <stdlib.h>
#include <string.h>

static int compare_name_with_topic(const void *name, const void *topic)
{
    return strcmp(name, (*(const struct flotilla_topic_info *const *)topic)->name);
}

/* Returns the topic's entry in `list`, or NULL. An earlier topic with the same name does not count. */
static const struct flotilla_topic_info *find(const struct flotilla_topics *list,
                                              const struct flotilla_topic_info *topic)
{
    const struct flotilla_topic_info *const *found =
        bsearch(topic->name, list->topics, list->count, sizeof(*list->topics), compare_name_with_topic);
    return found != NULL && memcmp((*found)->id, topic->id, sizeof(topic->id)) == 0 ? *found : NULL;
}

static double rate_of(const struct flotilla_topic_info *before, const struct flotilla_topic_info *now,
                      uint64_t elapsed_ns)
{
    int64_t added = 0;
    bool is_known = false;
    for (size_t i = 0; i < before->partition_count && i < now->partition_count; i++) {
        int64_t from = before->partitions[i]->high_watermark, to = now->partitions[i]->high_watermark;
        if (from >= 0 && to >= from) {
            added += to - from;
            is_known = true;
        }
    }
    return is_known && elapsed_ns > 0 ? (double)added * 1e9 / (double)elapsed_ns : -1;
}

struct topic_usage topic_usage_of(const struct flotilla_topics *before, const struct flotilla_topics *now,
                                  size_t index)
{
    struct topic_usage usage = {.topic = now->topics[index], .rate = -1};
    bool is_complete = true;
    for (size_t i = 0; i < usage.topic->partition_count; i++) {
        const struct flotilla_partition_info *p = usage.topic->partitions[i];
        usage.leaderless += p->leader_id == 0;
        usage.records += p->high_watermark - p->log_start_offset;
        usage.size_bytes += p->size_bytes;
        is_complete = is_complete && p->high_watermark >= 0;
    }
    if (!is_complete) {
        usage.records = usage.size_bytes = -1;
    }
    const struct flotilla_topic_info *earlier = before != NULL ? find(before, usage.topic) : NULL;
    if (earlier != NULL) {
        usage.rate = rate_of(earlier, usage.topic, now->measured_ns - before->measured_ns);
    }
    return usage;
}

void topic_usage_cells(struct cli_table *table, const struct topic_usage *usage)
{
    char text[32];
    cli_table_count(table, usage->records);
    cli_table_cell(table, "%s",
                   usage->size_bytes >= 0 ? cli_bytes(text, sizeof(text), (uint64_t)usage->size_bytes) : "-");
    if (usage->rate > 0 && usage->rate < 10) {
        cli_table_cell(table, "%.1f", usage->rate);
    } else {
        cli_table_count(table, usage->rate >= 0 ? (int64_t)(usage->rate + 0.5) : -1);
    }
}

json_t *topic_usage_json(const struct topic_usage *usage)
{
    return json_pack("{s:o, s:o, s:o}", "records", cli_json_number(usage->records), "size_bytes",
                     cli_json_number(usage->size_bytes), "records_per_second",
                     usage->rate >= 0 ? json_real(usage->rate) : json_null());
}
