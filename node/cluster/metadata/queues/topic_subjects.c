#include "node/cluster/metadata/queues/topic_subjects.h"

#include "node/cluster/metadata/queues/streams.h"
#include "proto/error.h"
#include "proto/queue/advisory.h"
#include "proto/subject.h"

bool subject_list_parse(struct subject_list *list, const char *setting)
{
    list->count = 0;
    if (strlen(setting) >= sizeof list->text)
        return false;
    for (char *rest = strcpy(list->text, setting); rest != NULL;) {
        const char *pattern = strsep(&rest, " ");
        if (list->count == TOPIC_SUBJECTS_MAX || !subject_pattern_is_valid(pattern))
            return false;
        list->patterns[list->count++] = pattern;
    }
    return true;
}

static bool any_overlaps(const char *const *patterns, size_t count, const char *pattern)
{
    for (size_t i = 0; i < count; i++)
        if (subject_patterns_overlap(patterns[i], pattern))
            return true;
    return false;
}

bool subject_list_overlaps(const struct subject_list *list, const char *pattern)
{
    return any_overlaps(list->patterns, list->count, pattern);
}

/* A stream has one sequence, from which only the oldest messages disappear. Its name is a token of subjects.
 */
static bool can_capture(const struct topic_meta *topic)
{
    return topic->partition_count == 1 && !topic->internal && !topic_config_compacts(&topic->config) &&
           strchr(topic->name, '.') == NULL;
}

bool topic_captures(const struct topic_meta *topic)
{
    return topic != NULL && can_capture(topic) && topic->config.captures_subjects;
}

bool topic_has_subjects(const struct topic_meta *topic)
{
    return topic_captures(topic) || settings_get_text(&topic->settings, TOPIC_REPUBLISH) != NULL;
}

const char *republish_transform(const char *setting)
{
    size_t size = strlen(REPUBLISH_HEADERS_ONLY);
    return strncmp(setting, REPUBLISH_HEADERS_ONLY, size) == 0 ? setting + size : setting;
}

/* Returns true for a token of a destination that a function such as "$1" or "{{wildcard(1)}}" replaces. */
static bool is_function(struct subject_token token)
{
    return (token.size > 1 && token.text[0] == '$' &&
            strspn(token.text + 1, "0123456789") == token.size - 1) ||
           (token.size > 4 && strncmp(token.text, "{{", 2) == 0);
}

bool republish_pattern(const char *setting, char pattern[SUBJECT_MAX + 1])
{
    const char *space = strchr(republish_transform(setting), ' ');
    if (space == NULL || strlen(space + 1) > SUBJECT_MAX)
        return false;
    char *end = pattern;
    for (const char *rest = space + 1; rest != NULL;) {
        struct subject_token token = subject_token_next(&rest);
        end = is_function(token) ? mempcpy(end, "*", 1) : mempcpy(end, token.text, token.size);
        *end++ = rest != NULL ? '.' : '\0';
    }
    return subject_pattern_is_valid(pattern);
}

/* Returns true if the consumers of `source`, which may be "*", can have to wait for those of `topic`. */
static bool can_block(const struct topic_meta *topic, const struct subject_list *subjects, const char *source)
{
    for (size_t i = 0; i < subjects->count && topic_awaits_queues(&topic->config); i++)
        if (advisory_pattern_takes_moves(subjects->patterns[i], source))
            return true;
    return false;
}

struct overlap_search {
    const struct topic_meta *topic;
    struct subject_list wanted;
    char republished[SUBJECT_MAX + 1]; /* A pattern, or empty. */
    bool is_found, would_copy, can_block, would_chain;
};

static void search_topic(void *data, const struct topic_meta *other)
{
    struct overlap_search *search = data;
    const char *setting = topic_setting(other, TOPIC_SUBJECTS);
    if (setting == NULL || strcmp(other->name, search->topic->name) == 0)
        return;
    struct subject_list taken;
    subject_list_parse(&taken, setting);
    for (size_t i = 0; i < taken.count && !search->is_found; i++)
        search->is_found = subject_list_overlaps(&search->wanted, taken.patterns[i]);
    /* Every cycle has two such neighbors, or a stream that blocks itself. */
    if (search->can_block && can_block(other, &taken, "*"))
        search->would_chain |= can_block(other, &taken, search->topic->name) ||
                               can_block(search->topic, &search->wanted, other->name);
    char republished[SUBJECT_MAX + 1];
    const char *republish = topic_setting(other, TOPIC_REPUBLISH);
    search->would_copy |=
        (search->republished[0] != '\0' && subject_list_overlaps(&taken, search->republished)) ||
        (republish != NULL && republish_pattern(republish, republished) &&
         subject_list_overlaps(&search->wanted, republished));
}

static const char *check_republish(const char *setting, struct overlap_search *search)
{
    if (!republish_pattern(setting, search->republished))
        return "the destination of republish is invalid";
    if (subject_list_overlaps(&search->wanted, search->republished))
        return "the destination of republish forms a cycle with the stream's subjects";
    return NULL;
}

/* Parses the setting into `list`. Returns NULL, or the problem. */
static const char *check_alone(const struct topic_meta *topic, const char *setting, struct subject_list *list)
{
    if (!can_capture(topic))
        return "a stream's topic must have one partition, no compaction and no dot in its name, and cannot "
               "be internal";
    if (!subject_list_parse(list, setting))
        return "expected 1 to 256 valid subjects, separated by single spaces";
    for (size_t i = 1; i < list->count; i++)
        if (any_overlaps(list->patterns, i, list->patterns[i]))
            return "two of the subjects overlap";
    return NULL;
}

int topic_subjects_check(const struct metadata *m, const struct topic_meta *topic, const char *setting,
                         const char *republish, const char **reason)
{
    struct overlap_search search = {.topic = topic};
    *reason = check_alone(topic, setting, &search.wanted);
    if (*reason == NULL && republish != NULL)
        *reason = check_republish(republish, &search);
    if (*reason != NULL)
        return ERR_INVALID_CONFIG;
    search.can_block = can_block(topic, &search.wanted, "*");
    metadata_each_topic(m, search_topic, &search);
    if (search.would_chain || can_block(topic, &search.wanted, topic->name)) {
        *reason = "work-queue or interest streams with discard new would capture their own or each other's "
                  "advisories, and could stop forever when full; name other streams in the subjects, or use "
                  "discard old or retention limits";
        return ERR_INVALID_CONFIG;
    }
    *reason = search.is_found ? "the subjects overlap with those of another topic"
                              : "a stream would capture the destination of another one's republish, and "
                                "streams cannot copy each other";
    return search.is_found ? ERR_IN_USE : search.would_copy ? ERR_INVALID_CONFIG : 0;
}
