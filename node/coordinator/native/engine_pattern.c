/* Matches the members' subscription patterns against the topic list. Hundreds of patterns over ten thousand
 * topics take seconds, so the work is spread over several loop iterations before the group's transition, and
 * the results are cached until the topics change. */
#include "node/coordinator/native/engine_internal.h"
#include "node/coordinator/native/topic_regex.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct pattern {
    char *text;
    size_t checked_count;   /* Number of topics checked so far. */
    uint64_t *matches;      /* Bitmap with one bit per topic. */
    struct bytes undecided; /* The indexes, as size_t, of the topics with REGEX_UNDECIDED. */
    bool is_needed;
    /* True if this node cannot compile the regular expression, or a member may describe an undecided topic.
     */
    bool is_too_complex;
    UT_hash_handle hh;
};

static enum pattern_syntax syntax_of(const Flotilla__MemberValue *member)
{
    return member->polls ? PATTERN_REGEX : PATTERN_GLOB;
}

static const char *text_of(const Flotilla__MemberValue *member)
{
    return member->polls ? member->regex : member->pattern;
}

static struct pattern *find(const struct engine_group *g, const Flotilla__MemberValue *member)
{
    struct pattern *p;
    HASH_FIND_STR(g->patterns[syntax_of(member)], text_of(member), p);
    return p;
}

const struct pattern *pattern_find(const struct engine_group *g, const Flotilla__MemberValue *member)
{
    return find(g, member);
}

bool pattern_has_topic(const struct pattern *p, size_t topic)
{
    return p->matches[topic / 64] >> topic % 64 & 1;
}

bool pattern_is_too_complex(const struct pattern *p)
{
    return p != NULL && p->is_too_complex;
}

static struct pattern *create(struct pattern **table, const char *text, size_t topics)
{
    struct pattern *p = memory_zalloc(sizeof(*p));
    p->text = memory_strdup(text);
    p->matches = memory_zalloc((topics / 64 + 1) * sizeof(p->matches[0]));
    HASH_ADD_KEYPTR(hh, *table, p->text, strlen(p->text), p);
    return p;
}

static void destroy(struct pattern **table, struct pattern *p)
{
    HASH_DEL(*table, p);
    free(p->text);
    free(p->matches);
    bytes_close(&p->undecided);
    free(p);
}

void patterns_clear(struct engine_group *g)
{
    for (size_t syntax = 0; syntax < PATTERN_SYNTAXES; syntax++)
        while (g->patterns[syntax] != NULL)
            destroy(&g->patterns[syntax], g->patterns[syntax]);
}

/* Continues to match the pattern, as a glob if `regex` is NULL. Returns false if the time slice ended. */
static bool check_topics(const struct engine *e, struct pattern *p, struct topic_regex *regex,
                         const struct engine_topics *topics)
{
    /* Matching a glob against 64 topics takes at most a millisecond. A regular expression can take longer for
     * one. */
    size_t topics_per_yield_check = regex != NULL ? 1 : 64;
    while (p->checked_count < topics->count) {
        size_t i = p->checked_count++;
        const struct engine_topic *topic = &topics->items[i];
        enum regex_result result = REGEX_DIFFERS;
        if (!topic->internal && regex != NULL)
            result = topic_regex_match(regex, topic->name);
        else if (!topic->internal && topic_pattern_matches(p->text, topic->name))
            result = REGEX_MATCHES;
        if (result == REGEX_UNDECIDED)
            bytes_append(&p->undecided, &i, sizeof i);
        p->matches[i / 64] |= (uint64_t)(result == REGEX_MATCHES) << i % 64;
        if (p->checked_count % topics_per_yield_check == 0 && e->effects.should_yield(e->data))
            return false;
    }
    return true;
}

/* Returns like check_topics. */
static bool check_regex(const struct engine *e, struct pattern *p, const struct engine_topics *topics)
{
    if (p->checked_count == topics->count || p->is_too_complex)
        return true;
    struct topic_regex *regex = topic_regex_create(p->text, NULL);
    p->is_too_complex = regex == NULL; /* A node with other limits accepted the expression. */
    bool is_complete = p->is_too_complex || check_topics(e, p, regex, topics);
    topic_regex_destroy(regex);
    return is_complete;
}

static bool may_describe_undecided(const struct pattern *p, const Flotilla__MemberValue *member,
                                   const struct engine_topics *topics)
{
    const size_t *indexes = (const size_t *)p->undecided.data;
    for (size_t i = 0; i < p->undecided.size / sizeof *indexes; i++)
        if (topics->may_describe_topic == NULL ||
            topics->may_describe_topic(topics->data, member, topics->items[indexes[i]].name))
            return true;
    return false;
}

static bool match_topics(struct engine_group *g, const Flotilla__MemberValue *member,
                         const struct engine_topics *topics)
{
    if (member == NULL || text_of(member)[0] == '\0')
        return true;
    struct pattern *p = find(g, member);
    if (p == NULL)
        p = create(&g->patterns[syntax_of(member)], text_of(member), topics->count);
    p->is_needed = true;
    if (syntax_of(member) == PATTERN_GLOB)
        return check_topics(g->engine, p, NULL, topics);
    if (!check_regex(g->engine, p, topics))
        return false;
    p->is_too_complex = p->is_too_complex || may_describe_undecided(p, member, topics);
    return true;
}

static void destroy_unneeded(struct pattern **table)
{
    struct pattern *p, *next;
    HASH_ITER (hh, *table, p, next) {
        if (!p->is_needed)
            destroy(table, p);
        else
            p->is_needed = false;
    }
}

bool patterns_match_topics(struct engine_group *g, const struct engine_topics *topics)
{
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    for (const struct consumer_member *m = stored != NULL ? stored->members : NULL; m != NULL; m = m->hh.next)
        if (!match_topics(g, m->value, topics))
            return false;
    LIST_FOR_EACH (node, &g->events) {
        if (!match_topics(g, LIST_ITEM(node, struct event, node)->value, topics))
            return false;
    }
    for (size_t syntax = 0; syntax < PATTERN_SYNTAXES; syntax++)
        destroy_unneeded(&g->patterns[syntax]);
    return true;
}
