/* Stores the notes of users and of the cluster; see notes.h. */
#include "node/cluster/metadata/access/notes.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static int compare_note(const void *key, const void *item)
{
    const Flotilla__NoteRecord *a = key, *b = item;
    int order = strcmp(a->user, b->user);
    return order != 0 ? order : strcmp(a->name, b->name);
}

static size_t first_of(const struct access_tables *t, const char *user)
{
    return sorted_set_position(&t->notes, &(Flotilla__NoteRecord){.user = (char *)user, .name = ""},
                               compare_note);
}

/* Returns NULL after the last note of the user, which may be NULL for all. */
static Flotilla__NoteRecord *note_at(const struct access_tables *t, const char *user, size_t index)
{
    Flotilla__NoteRecord *note = index < t->notes.count ? t->notes.items[index] : NULL;
    return note != NULL && (user == NULL || strcmp(note->user, user) == 0) ? note : NULL;
}

void metadata_each_note(const struct metadata *m, const char *user,
                        void (*each)(void *data, const Flotilla__NoteRecord *note), void *data)
{
    const Flotilla__NoteRecord *note;
    for (size_t i = user != NULL ? first_of(&m->access, user) : 0; (note = note_at(&m->access, user, i)); i++)
        each(data, note);
}

const Flotilla__NoteRecord *metadata_note(const struct metadata *m, const char *user, const char *name)
{
    return sorted_set_find(&m->access.notes,
                           &(Flotilla__NoteRecord){.user = (char *)user, .name = (char *)name}, compare_note);
}

static const char *check_rules(const Flotilla__NoteRecord *note)
{
    for (size_t i = 0; i < note->n_rules; i++) {
        const struct acl rule = acl_decode(note->rules[i]);
        const char *fault = acl_check(&rule);
        if (fault != NULL)
            return fault;
    }
    return NULL;
}

const char *notes_check(const struct access_tables *t, const Flotilla__NoteRecord *note)
{
    if (note->text[0] == '\0')
        return NULL;
    const Flotilla__NoteRecord *former = sorted_set_find(&t->notes, note, compare_note);
    size_t freed_bytes = former != NULL ? flotilla__note_record__get_packed_size(former) : 0;
    if (former == NULL && note_at(t, note->user, first_of(t, note->user) + USER_NOTES_MAX - 1) != NULL)
        return "the user has reached its limit of 1024 permissions";
    if (t->note_bytes - freed_bytes + flotilla__note_record__get_packed_size(note) > NOTES_BYTES_MAX)
        return "the cluster has reached its limit of 16 MiB of permissions; delete unused ones";
    return check_rules(note);
}

/* Returns true if the rule at `index` is borrowed, in which case the next one repeats it. */
static bool is_borrowed(const Flotilla__NoteRecord *note, size_t index)
{
    if (index + 1 == note->n_rules)
        return false;
    const struct acl a = acl_decode(note->rules[index]), b = acl_decode(note->rules[index + 1]);
    return a.resource == b.resource && a.pattern == b.pattern && a.operation == b.operation &&
           a.permission == b.permission && strcmp(a.name, b.name) == 0 && strcmp(a.host, b.host) == 0 &&
           strcmp(a.principal, b.principal) == 0;
}

static void change_owned_rules(struct acl_table *acls, const Flotilla__NoteRecord *note,
                               bool (*change)(struct acl_table *t, const struct acl *rule))
{
    for (size_t i = 0; i < note->n_rules; i++) {
        const struct acl rule = acl_decode(note->rules[i]);
        if (is_borrowed(note, i))
            i++;
        else
            (void)change(acls, &rule);
    }
}

void note_add_owned_rules(const Flotilla__NoteRecord *note, struct acl_table *rules)
{
    change_owned_rules(rules, note, acl_table_add);
}

static void remove_rule(void *acls, const struct acl *rule)
{
    (void)acl_table_remove(acls, rule);
}

static void free_note(void *note)
{
    flotilla__note_record__free_unpacked(note, NULL);
}

static void remove_note(struct access_tables *t, Flotilla__NoteRecord *note, bool spares_shared_rules)
{
    struct acl_table *unshared = acl_table_create();
    const Flotilla__NoteRecord *other;
    sorted_set_remove(&t->notes, note, compare_note);
    change_owned_rules(unshared, note, acl_table_add);
    for (size_t i = first_of(t, note->user); spares_shared_rules && (other = note_at(t, note->user, i)); i++)
        change_owned_rules(unshared, other, acl_table_remove);
    acl_table_each(unshared, NULL, remove_rule, t->acls);
    acl_table_destroy(unshared);
    t->note_bytes -= flotilla__note_record__get_packed_size(note);
    free_note(note);
}

static void insert_copy(struct access_tables *t, const Flotilla__NoteRecord *note)
{
    size_t size = flotilla__note_record__get_packed_size(note);
    uint8_t *packed = memory_alloc(size + 1);
    flotilla__note_record__pack(note, packed);
    Flotilla__NoteRecord *copy = memory_checked(flotilla__note_record__unpack(NULL, size, packed));
    free(packed);
    sorted_set_insert(&t->notes, copy, compare_note, copy);
    t->note_bytes += size;
}

/* Stores a note, which also borrows its rules that are in `existing`, but not in `owned`. That may be NULL.
 */
static void insert_marked(struct access_tables *t, const Flotilla__NoteRecord *note,
                          const struct acl_table *existing, const struct acl_table *owned)
{
    Flotilla__NoteRecord marked = *note;
    marked.rules = memory_alloc((2 * note->n_rules + 1) * sizeof(*marked.rules));
    marked.n_rules = 0;
    for (size_t i = 0; i < note->n_rules; i++) {
        const struct acl rule = acl_decode(note->rules[i]);
        marked.rules[marked.n_rules++] = note->rules[i];
        if (is_borrowed(note, i))
            marked.rules[marked.n_rules++] = note->rules[++i];
        else if (acl_table_contains(existing, &rule) && (owned == NULL || !acl_table_contains(owned, &rule)))
            marked.rules[marked.n_rules++] = note->rules[i];
    }
    insert_copy(t, &marked);
    free(marked.rules);
}

/* Stores a note, which borrows the rules that exist although no note owns them. */
static void insert_borrowing(struct access_tables *t, const Flotilla__NoteRecord *note)
{
    struct acl_table *owned = acl_table_create();
    const Flotilla__NoteRecord *other;
    for (size_t i = first_of(t, note->user); (other = note_at(t, note->user, i)); i++)
        note_add_owned_rules(other, owned);
    insert_marked(t, note, t->acls, owned);
    acl_table_destroy(owned);
}

static int compare_name(const void *key, const void *item)
{
    return strcmp(key, item);
}

void notes_disown_rules(struct access_tables *t, const Flotilla__AclList *created)
{
    struct acl_table *rules = acl_table_create();
    struct sorted_set users = {0};
    for (size_t i = 0; i < created->n_rules; i++) {
        const struct acl rule = acl_decode(created->rules[i]);
        const char *user = rule.principal + strlen(ACL_USER_PREFIX);
        (void)acl_table_add(rules, &rule);
        if (sorted_set_find(&users, user, compare_name) == NULL)
            sorted_set_insert(&users, user, compare_name, (char *)user);
    }
    for (size_t k = 0; k < users.count; k++) {
        Flotilla__NoteRecord *note;
        for (size_t i = first_of(t, users.items[k]); (note = note_at(t, users.items[k], i)) != NULL; i++) {
            sorted_set_remove(&t->notes, note, compare_note);
            t->note_bytes -= flotilla__note_record__get_packed_size(note);
            insert_marked(t, note, rules, NULL);
            free_note(note);
        }
    }
    sorted_set_clear(&users, NULL);
    acl_table_destroy(rules);
}

void notes_set_without_rules(struct access_tables *t, const Flotilla__NoteRecord *note)
{
    Flotilla__NoteRecord *former = sorted_set_find(&t->notes, note, compare_note);
    if (former != NULL)
        remove_note(t, former, true);
    if (note->text[0] != '\0')
        insert_borrowing(t, note);
}

void notes_set(struct access_tables *t, const Flotilla__NoteRecord *note)
{
    notes_set_without_rules(t, note);
    if (note->text[0] != '\0')
        change_owned_rules(t->acls, note, acl_table_add);
}

/* Returns the rest of the text, or NULL if it lacks the prefix. */
static const char *after(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

const char *note_owning_vhost(const Flotilla__NoteRecord *note)
{
    return note->user[0] == '\0' ? after(note->name, "vhost ") : NULL;
}

void notes_remove_vhost(struct access_tables *t, const char *vhost)
{
    char scope[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, "", scope);
    for (size_t i = t->notes.count; i-- > 0;) {
        Flotilla__NoteRecord *note = t->notes.items[i];
        const char *name = after(note->name, "vhost "), *exchange = after(note->name, "exchange ");
        if ((name != NULL && strcmp(name, vhost) == 0) ||
            (exchange != NULL && after(exchange, scope) != NULL)) {
            remove_note(t, note, true);
            t->version++;
        }
    }
}

void notes_remove_user(struct access_tables *t, const char *user)
{
    for (Flotilla__NoteRecord *note; (note = note_at(t, user, first_of(t, user))) != NULL;)
        remove_note(t, note, false);
}

bool notes_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_notes; i++) {
        const Flotilla__NoteRecord *note = snapshot->notes[i];
        if (check_rules(note) != NULL || sorted_set_find(&t->notes, note, compare_note) != NULL)
            return false;
        insert_copy(t, note);
    }
    return true;
}

void notes_close(struct access_tables *t)
{
    sorted_set_clear(&t->notes, free_note);
}
