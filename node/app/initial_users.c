/* Parses initial-users-file; see initial_users.h. */
#include "node/app/initial_users.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/metadata/record.h"
#include "node/config/security_rules.h"
#include "node/security/names.h"
#include "node/storage/small_file.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { FILE_BYTES_MAX = 1 << 20 };

static bool is_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

/* Removes the blanks at both ends of the text from `start` to `end`, terminates it, and returns its start. */
static char *trim(char *start, char *end)
{
    while (start < end && is_blank(*start))
        start++;
    while (start < end && is_blank(end[-1]))
        end--;
    *end = '\0';
    return start;
}

/* Returns NULL, or the reason why the verifier cannot be added. */
static const char *add_verifier(struct initial_users *users, const char *name,
                                const struct scram_verifier *verifier)
{
    size_t at = 0;
    while (at < users->count && strcmp(users->items[at]->name, name) != 0)
        at++;
    if (at == INITIAL_USERS_MAX)
        return "the file has more than 100 users; create the others with flotilla user create";
    struct user_draft d;
    Flotilla__VerifierRecord record = verifier_encode(verifier);
    user_draft_init(&d, users->items[at]);
    if (user_verifier(&d.record, verifier->mechanism).mechanism != 0)
        return "an earlier line has the same user and mechanism";
    d.record.name = (char *)name;
    user_draft_set_verifier(&d, verifier->mechanism, &record);
    users->items[at] = definition_replace(users->items[at], &d.record.base);
    users->count += at == users->count;
    return NULL;
}

/* Returns NULL, or the reason why the line is invalid. */
static const char *parse_line(struct initial_users *users, char *start, char *end)
{
    if (memchr(start, '\0', (size_t)(end - start)) != NULL)
        return "the line contains a zero byte";
    char *line = trim(start, end);
    if (line[0] == '\0' || line[0] == '#')
        return NULL;
    /* A name may contain blanks, but a verifier may not. */
    char *text = line + strlen(line);
    while (text > line && !is_blank(text[-1]))
        text--;
    if (text == line)
        return "expected a user name and a verifier, separated by a space";
    const char *name = trim(line, text - 1);
    if (!user_name_is_valid(name))
        return "a user name must be " USER_NAME_RULE;
    struct scram_verifier verifier;
    if (!scram_verifier_parse(text, &verifier))
        return "expected a verifier such as SCRAM-SHA-256$ITERATIONS:SALT$STORED-KEY:SERVER-KEY, with "
               "4096 to 16384 iterations; the file must not contain passwords";
    return add_verifier(users, name, &verifier);
}

/* Parses `size` bytes that end with a newline. Returns NULL, or the reason why line `*number` is invalid. */
static const char *parse(struct initial_users *users, char *text, size_t size, unsigned *number)
{
    const char *fault = NULL;
    for (char *start = text; start < text + size && fault == NULL; ++*number) {
        char *end = memchr(start, '\n', (size_t)(text + size - start));
        fault = parse_line(users, start, end);
        start = end + 1;
    }
    return fault;
}

static bool is_world_writable(struct env *env, const char *path)
{
    struct env_file *file;
    if (env_file_open(env, path, ENV_READ, &file) != 0)
        return false;
    unsigned permissions = env_file_permissions(file);
    env_file_close(env, file);
    return (permissions & S_IWOTH) != 0;
}

int initial_users_read(struct initial_users *users, struct env *env, const char *path, struct error *error)
{
    struct bytes content;
    unsigned number = 0;
    bytes_init(&content);
    int status = small_file_read(env, path, FILE_BYTES_MAX, &content);
    bytes_append(&content, "\n", 1);
    const char *fault = status == 0 ? parse(users, (char *)content.data, content.size, &number) : NULL;
    bytes_close(&content);
    if (status != 0)
        error_set(error, ERR_INVALID_CONFIG, "cannot read initial-users-file %s: %s", path,
                  error_text(status));
    else if (is_world_writable(env, path))
        error_set(error, ERR_INVALID_CONFIG, "initial-users-file %s: " WORLD_WRITABLE_REASON, path);
    else if (fault != NULL)
        error_set(error, ERR_INVALID_CONFIG, "initial-users-file %s, line %u: %s", path, number, fault);
    else if (users->count == 0)
        error_set(error, ERR_INVALID_CONFIG,
                  "initial-users-file %s has no users; add one or remove the setting", path);
    else
        return 0;
    return ERR_INVALID_CONFIG;
}

void initial_users_close(struct initial_users *users)
{
    for (size_t i = 0; i < users->count; i++)
        definition_free(users->items[i]);
}
