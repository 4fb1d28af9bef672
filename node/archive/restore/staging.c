/* Keeps the file restore/state, and moves the restored files into place. Each step of a switch can be
 * repeated, and the state that orders it is removed last. */
#include "node/archive/restore/staging.h"
#include "node/base/assert.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/format.h"
#include "node/storage/journal/journal_format.h"
#include "node/storage/text_file.h"
#include "proto/directory_advice.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { STATE_MAX_BYTES = 256 };

static const char *const step_names[STAGING_STEPS] = {"absent", "filling", "sealed", "switching",
                                                      "discarding"};

struct paths {
    struct env *env;
    const char *data;
    char staging[FORMAT_PATH_MAX];
};

static struct paths paths_of(struct env *env, const char *data_dir)
{
    struct paths p = {.env = env, .data = data_dir};
    format_path(p.staging, data_dir, "restore");
    return p;
}

static int unless_missing(int status)
{
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* ---- state files ---- */

static int read_state(struct env *env, const char *directory, const char *name, struct staging_state *state)
{
    char path[FORMAT_PATH_MAX], step[16], *text;
    struct rpc_restore job;
    *state = (struct staging_state){0};
    format_path(path, directory, name);
    int status = text_file_read(env, FILE_RESTORE_STATE, path, STATE_MAX_BYTES, &text);
    if (status != 0)
        return unless_missing(status);
    int count = sscanf(text, "job=%" SCNx64 " version=%" SCNu64 " step=%15s", &job.id, &job.version, step);
    free(text);
    for (enum staging_step i = STAGING_FILLING; count == 3 && i < STAGING_STEPS; i++)
        if (strcmp(step, step_names[i]) == 0)
            *state = (struct staging_state){i, job};
    return state->step != STAGING_ABSENT ? 0 : ERR_CORRUPT;
}

static int write_state(const struct paths *p, struct staging_state state)
{
    char line[STATE_MAX_BYTES];
    struct bytes lines;
    int size = snprintf(line, sizeof line, "job=%016" PRIx64 " version=%" PRIu64 " step=%s\n", state.job.id,
                        state.job.version, step_names[state.step]);
    bytes_init(&lines);
    bytes_append(&lines, line, (size_t)size);
    int status = text_file_write(p->env, FILE_RESTORE_STATE, p->staging, "state", "state.new", &lines);
    bytes_close(&lines);
    return status;
}

/* The state goes first, so that it never describes the remains of an interrupted deletion. */
static int erase(const struct paths *p)
{
    char path[FORMAT_PATH_MAX];
    format_path(path, p->staging, "state");
    int status = unless_missing(env_remove(p->env, path));
    if (status == 0)
        status = env_dir_sync(p->env, p->staging);
    if (status == 0)
        status = env_dir_remove(p->env, p->staging);
    return status == 0 ? env_dir_sync(p->env, p->data) : unless_missing(status);
}

static int create(const struct paths *p)
{
    char groups[FORMAT_PATH_MAX];
    format_path(groups, p->data, STAGING_GROUPS);
    int status = env_dir_create(p->env, p->staging);
    if (status == 0)
        status = env_dir_create(p->env, groups);
    if (status == 0)
        status = env_dir_sync(p->env, p->staging);
    return status == 0 ? env_dir_sync(p->env, p->data) : status;
}

int staging_change(struct env *env, const char *data_dir, struct staging_state from, struct staging_state to)
{
    struct paths p = paths_of(env, data_dir);
    if (to.step == STAGING_ABSENT)
        return erase(&p);
    int status = 0;
    if (from.step == STAGING_ABSENT || from.job.id != to.job.id) {
        status = erase(&p);
        if (status == 0)
            status = create(&p);
    }
    return status == 0 ? write_state(&p, to) : status;
}

/* ---- the switch ---- */

static int sync_both(const struct paths *p)
{
    int status = env_dir_sync(p->env, p->data);
    return status == 0 ? env_dir_sync(p->env, p->staging) : status;
}

static void ignore_entry(void *data, const char *name)
{
    (void)data;
    (void)name;
}

static int replace_groups(const struct paths *p)
{
    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX], wal[FORMAT_PATH_MAX];
    format_path(from, p->data, STAGING_GROUPS);
    format_path(to, p->data, "groups");
    format_path(wal, p->data, "wal");
    int status = env_dir_list(p->env, from, ignore_entry, NULL);
    if (status != 0)
        return unless_missing(status); /* An earlier attempt has moved the directory. */
    status = unless_missing(env_dir_remove(p->env, wal));
    if (status == 0)
        status = unless_missing(env_dir_remove(p->env, to));
    if (status == 0)
        status = env_dir_sync(p->env, p->data);
    return status == 0 ? env_rename(p->env, from, to) : status;
}

/* A data directory with replicas must have a journal at all times, or it does not open. */
static int replace_journal(const struct paths *p, bool discards)
{
    int status = 0;
    for (unsigned i = 0; status == 0 && i < JOURNAL_COPIES; i++) {
        char name[32], from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];
        snprintf(name, sizeof name, "journal%s", journal_copy_suffix[i]);
        format_path(from, p->staging, name);
        format_path(to, p->data, name);
        status = unless_missing(discards ? env_remove(p->env, to) : env_rename(p->env, from, to));
    }
    return status;
}

static int complete_switch(const struct paths *p, enum staging_step step)
{
    /* The replicas are replaced only under a durable order, which makes a restart complete the switch. */
    ASSERT(step == STAGING_SWITCHING || step == STAGING_DISCARDING);

    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];
    format_path(from, p->staging, "state");
    format_path(to, p->data, "restored");
    /* A process that was killed may not have synced its last step. */
    int status = sync_both(p);
    if (status == 0)
        status = replace_groups(p);
    if (status == 0)
        status = sync_both(p);
    if (status == 0)
        status = replace_journal(p, step == STAGING_DISCARDING);
    if (status == 0)
        status = sync_both(p);
    return status == 0 ? env_rename(p->env, from, to) : status;
}

static int begin_switch(const struct paths *p, struct staging_state *state, struct rpc_restore order)
{
    bool has_seal =
        state->step == STAGING_SEALED && state->job.id == order.id && state->job.version == order.version;
    struct staging_state from = has_seal ? *state : (struct staging_state){0};
    *state = (struct staging_state){has_seal ? STAGING_SWITCHING : STAGING_DISCARDING, order};
    return staging_change(p->env, p->data, from, *state);
}

int staging_open(struct env *env, const char *data_dir, struct rpc_restore order, struct staging *staging,
                 struct error *error)
{
    struct paths p = paths_of(env, data_dir);
    struct staging_state *state = &staging->state, completed;
    int status = read_state(env, p.staging, "state", state);
    if (status == ERR_CORRUPT)
        return error_set(
            error, status,
            "%s/state is corrupt, so the node cannot tell how far its restore is. " SET_ASIDE_ADVICE(
                "To continue while the other nodes are up"),
            p.staging);

    if (status == 0 && order.id != 0)
        status = begin_switch(&p, state, order);
    staging->has_just_switched = status == 0 && state->step >= STAGING_SWITCHING;
    if (staging->has_just_switched) {
        status = complete_switch(&p, state->step);
        *state = (struct staging_state){0};
    }
    /* The node acts on what it has read, so that must be durable. */
    if (status == 0)
        status = state->step == STAGING_ABSENT ? erase(&p) : sync_both(&p);
    if (status != 0)
        return error_set(error, status, "cannot use the restored data in %s: %s%s", p.staging,
                         error_text(status), data_dir_advice(status));

    /* The file matters only until the other nodes have switched, so damage must not stop the node. */
    (void)read_state(env, data_dir, "restored", &completed);
    staging->completed = completed.job;
    return 0;
}
