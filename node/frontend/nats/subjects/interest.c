/* Sets of interests; see interest.h. */
#include "node/frontend/nats/subjects/interest.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { TEXT_SIZE_MAX = 2 * (SUBJECT_MAX + 1) + USER_NAME_MAX + 1 + ROLE_LIST_SIZE + SESSION_PEER_SIZE };

bool interest_key_is_valid(const struct interest_key *key)
{
    return subject_pattern_is_valid(key->pattern) && strlen(key->group) <= SUBJECT_MAX &&
           strlen(key->user) <= USER_NAME_MAX && strlen(key->roles) < ROLE_LIST_SIZE &&
           strlen(key->host) < SESSION_PEER_SIZE;
}

/* Copies the strings to `text`, points the key to the copies, and returns their total size. */
static unsigned move_key(struct interest_key *key, char *text)
{
    const char **fields[] = {&key->pattern, &key->group, &key->user, &key->roles, &key->host};
    char *at = text;
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        const char *original = *fields[i];
        *fields[i] = at;
        at = stpcpy(at, original) + 1;
    }
    return (unsigned)(at - text);
}

size_t interest_cost(const struct interest *interest)
{
    return sizeof *interest + interest->hh.keylen + subject_trie_cost(interest->key.pattern);
}

struct interest *interest_obtain(struct interest_set *set, const struct interest_key *key)
{
    char text[TEXT_SIZE_MAX];
    struct interest_key copy = *key;
    struct interest *interest;
    unsigned size = move_key(&copy, text);
    HASH_FIND(hh, set->table, text, size, interest);
    if (interest != NULL || set->bytes >= INTEREST_BYTES_MAX)
        return interest;
    interest = memory_zalloc(sizeof *interest + size);
    interest->key = *key;
    interest->set = set;
    move_key(&interest->key, interest->text);
    list_init(&interest->subscriptions);
    HASH_ADD_KEYPTR(hh, set->table, interest->text, size, interest);
    subject_trie_add(set->trie, key->pattern, &interest->entry);
    set->bytes += interest_cost(interest);
    return interest;
}

void interest_remove(struct interest *interest)
{
    struct interest_set *set = interest->set;
    if (set->reservations != NULL && interest->key.user[0] != '\0')
        inbox_reserve(set->reservations, interest->key.pattern, interest->key.user);
    set->bytes -= interest_cost(interest);
    subject_trie_remove(set->trie, &interest->entry);
    HASH_DEL(set->table, interest);
    free(interest);
}

void interest_set_clear(struct interest_set *set)
{
    while (set->table != NULL)
        interest_remove(set->table);
}
