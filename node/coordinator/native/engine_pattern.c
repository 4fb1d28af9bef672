/* Matches the members' subscription patterns against the topic list. Hundreds of patterns over ten thousand
 * topics take seconds, so the work is spread over several loop iterations before the group's transition, and
 * the results are cached until the topics change. */
#include "node/base/memory.h"
#include "node/coordinator/native/engine_internal.h"
#include <stdlib.h>
#include <string.h>

struct pattern {
    char *text;
    size_t checked_count; /* Number of topics checked so far. */
    uint64_t *matches;    /* Bitmap with one bit per topic. */
    bool is_needed;
    UT_hash_handle hh;
};

/* Returns true if `name` matches the pattern, in which `*` matches any sequence and `?` one character. */
bool topic_pattern_matches(const char *pattern, const char *name)
{
    const char *star = NULL, *resume = NULL;
    while (*name != '\0') {
        if (*pattern == '*') {
            star = ++pattern;
            resume = name;
        } else if (*pattern == '?' || *pattern == *name) {
            pattern++;
            name++;
        } else if (star != NULL) {
            pattern = star;
            name = ++resume;
        } else {
            return false;
        }
    }
    while (*pattern == '*')
        pattern++;
    return *pattern == '\0';
}

static struct pattern *find(const struct engine_group *g, const char *text)
{
    struct pattern *p;
    HASH_FIND_STR(g->patterns, text, p);
    return p;
}

const struct pattern *pattern_find(const struct engine_group *g, const char *text)
{
    return find(g, text);
}

bool pattern_has_topic(const struct pattern *p, size_t topic)
{
    return p->matches[topic / 64] >> topic % 64 & 1;
}

static struct pattern *create(struct engine_group *g, const char *text, size_t topics)
{
    struct pattern *p = memory_zalloc(sizeof(*p));
    p->text = memory_strdup(text);
    p->matches = memory_zalloc((topics / 64 + 1) * sizeof(p->matches[0]));
    HASH_ADD_KEYPTR(hh, g->patterns, p->text, strlen(p->text), p);
    return p;
}

static void destroy(struct engine_group *g, struct pattern *p)
{
    HASH_DEL(g->patterns, p);
    free(p->text);
    free(p->matches);
    free(p);
}

void patterns_clear(struct engine_group *g)
{
    while (g->patterns != NULL)
        destroy(g, g->patterns);
}

static bool match_topics(struct engine_group *g, const char *text, const struct engine_topics *topics)
{
    enum { TOPICS_PER_YIELD_CHECK = 64 }; /* Matching this many topics takes at most a millisecond. */
    if (text[0] == '\0')
        return true;
    struct pattern *p = find(g, text);
    if (p == NULL)
        p = create(g, text, topics->count);
    p->is_needed = true;
    while (p->checked_count < topics->count) {
        size_t i = p->checked_count++;
        if (!topics->items[i].internal && topic_pattern_matches(text, topics->items[i].name))
            p->matches[i / 64] |= (uint64_t)1 << i % 64;
        if (p->checked_count % TOPICS_PER_YIELD_CHECK == 0 &&
            g->engine->effects.should_yield(g->engine->data))
            return false;
    }
    return true;
}

bool patterns_match_topics(struct engine_group *g, const struct engine_topics *topics)
{
    const struct consumer_group *stored = group_table_find(g->engine->table, g->name);
    struct pattern *p, *next;
    for (const struct consumer_member *m = stored != NULL ? stored->members : NULL; m != NULL; m = m->hh.next)
        if (m->value != NULL && !match_topics(g, m->value->pattern, topics))
            return false;
    LIST_FOR_EACH (node, &g->events) {
        const struct event *event = LIST_ITEM(node, struct event, node);
        if (event->value != NULL && !match_topics(g, event->value->pattern, topics))
            return false;
    }
    HASH_ITER (hh, g->patterns, p, next) {
        if (!p->is_needed)
            destroy(g, p);
        else
            p->is_needed = false;
    }
    return true;
}
