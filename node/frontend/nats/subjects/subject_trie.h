/* A trie of patterns, with one token per edge. A match visits only the nodes whose patterns agree with the
 * start of the subject, and each of them once.
 *
 * Invariant: every node has an entry or a child. A zeroed struct is an empty trie, which owns no memory. */
#ifndef FRONTEND_NATS_SUBJECTS_SUBJECT_TRIE_H
#define FRONTEND_NATS_SUBJECTS_SUBJECT_TRIE_H

#include "node/base/list.h"

struct subject_trie {
    struct subject_trie_node *root;  /* private from here */
    struct subject_trie_node *edges; /* All other nodes, by parent and token. */
};

/* The caller embeds this and keeps it in place until it is removed. The fields are private. */
struct subject_trie_entry {
    struct list node;
    struct subject_trie_node *owner;
};

/* `pattern` must be valid, and is copied. It may have any number of entries. */
void subject_trie_add(struct subject_trie *t, const char *pattern, struct subject_trie_entry *entry);
void subject_trie_remove(struct subject_trie *t, struct subject_trie_entry *entry);
/* Returns the most memory that adding the pattern takes, in bytes. */
size_t subject_trie_cost(const char *pattern);

typedef void (*subject_trie_cb)(void *data, struct subject_trie_entry *entry);
/* Calls `each`, which must not change the trie, for the entries that match the subject. */
void subject_trie_match(const struct subject_trie *t, const char *subject, subject_trie_cb each, void *data);
/* Returns an entry whose pattern has the same first `tokens` tokens as `pattern`, or NULL. */
struct subject_trie_entry *subject_trie_find_below(const struct subject_trie *t, const char *pattern,
                                                   unsigned tokens);

#endif
