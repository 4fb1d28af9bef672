/* All edges share one hash table, because most nodes have a single child. */
#include "node/frontend/nats/subjects/subject_trie.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct subject_trie_node {
    struct subject_trie_node *parent;
    struct subject_trie_node *any,
        *rest; /* The children for `*` and `>`, which saves two lookups per token. */
    struct list entries, children, sibling;
    UT_hash_handle hh;
    unsigned char key[];
};

static unsigned write_key(unsigned char *key, const struct subject_trie_node *parent,
                          struct subject_token token)
{
    memcpy(mempcpy(key, &parent, sizeof parent), token.text, token.size);
    return (unsigned)(sizeof parent + token.size);
}

/* Inlining would put the key into every frame of the recursive match. */
__attribute__((noinline)) static struct subject_trie_node *
find_child(const struct subject_trie *t, const struct subject_trie_node *parent, struct subject_token token)
{
    unsigned char key[sizeof parent + SUBJECT_MAX];
    struct subject_trie_node *child;
    if (token.size > SUBJECT_MAX || list_empty(&parent->children))
        return NULL;
    unsigned size = write_key(key, parent, token);
    HASH_FIND(hh, t->edges, key, size, child);
    return child;
}

static struct subject_trie_node *create_node(size_t key_size)
{
    struct subject_trie_node *n = memory_zalloc(sizeof *n + key_size);
    list_init(&n->entries);
    list_init(&n->children);
    return n;
}

static struct subject_trie_node *add_child(struct subject_trie *t, struct subject_trie_node *parent,
                                           struct subject_token token)
{
    struct subject_trie_node *n = create_node(sizeof parent + token.size);
    unsigned size = write_key(n->key, parent, token);
    HASH_ADD_KEYPTR(hh, t->edges, n->key, size, n);
    n->parent = parent;
    list_push(&parent->children, &n->sibling);
    if (token.wildcard == '*')
        parent->any = n;
    if (token.wildcard == '>')
        parent->rest = n;
    return n;
}

void subject_trie_add(struct subject_trie *t, const char *pattern, struct subject_trie_entry *entry)
{
    if (t->root == NULL)
        t->root = create_node(0);
    struct subject_trie_node *n = t->root;
    while (pattern != NULL) {
        struct subject_token token = subject_token_next(&pattern);
        struct subject_trie_node *child = find_child(t, n, token);
        n = child != NULL ? child : add_child(t, n, token);
    }
    entry->owner = n;
    list_push(&n->entries, &entry->node);
}

static void unlink_node(struct subject_trie *t, struct subject_trie_node *n)
{
    if (n == t->root) {
        t->root = NULL;
        return;
    }
    HASH_DEL(t->edges, n);
    list_remove(&n->sibling);
    if (n->parent->any == n)
        n->parent->any = NULL;
    if (n->parent->rest == n)
        n->parent->rest = NULL;
}

void subject_trie_remove(struct subject_trie *t, struct subject_trie_entry *entry)
{
    struct subject_trie_node *n = entry->owner;
    list_remove(&entry->node);
    while (n != NULL && list_empty(&n->entries) && list_empty(&n->children)) {
        struct subject_trie_node *parent = n->parent;
        unlink_node(t, n);
        free(n);
        n = parent;
    }
}

size_t subject_trie_cost(const char *pattern)
{
    size_t bytes = 0;
    while (pattern != NULL)
        bytes += sizeof(struct subject_trie_node) + sizeof(void *) + subject_token_next(&pattern).size;
    return bytes;
}

/* `subject` holds the tokens after those that led to `n`, or is NULL if there are none. */
static void match(const struct subject_trie *t, const struct subject_trie_node *n, const char *subject,
                  subject_trie_cb each, void *data)
{
    while (n != NULL && subject != NULL) {
        struct subject_token token = subject_token_next(&subject);
        match(t, n->rest, NULL, each, data);
        match(t, n->any, subject, each, data);
        n = token.wildcard == 0 ? find_child(t, n, token) : NULL;
    }
    if (n != NULL)
        LIST_FOR_EACH (node, &n->entries)
            each(data, LIST_ITEM(node, struct subject_trie_entry, node));
}

void subject_trie_match(const struct subject_trie *t, const char *subject, subject_trie_cb each, void *data)
{
    match(t, t->root, subject, each, data);
}

struct subject_trie_entry *subject_trie_find_below(const struct subject_trie *t, const char *pattern,
                                                   unsigned tokens)
{
    const struct subject_trie_node *n = t->root;
    for (; n != NULL && tokens > 0; tokens--)
        n = pattern != NULL ? find_child(t, n, subject_token_next(&pattern)) : NULL;
    if (n == NULL)
        return NULL;
    while (list_empty(&n->entries))
        n = LIST_ITEM(list_first(&n->children), struct subject_trie_node, sibling);
    return LIST_ITEM(list_first(&n->entries), struct subject_trie_entry, node);
}
