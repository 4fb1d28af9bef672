/* Corrects the steps for the ACLs that are also rules of permissions. The other parts of the planner compare
 * with the present ACLs, but a step that sets or ends a permission changes those too. */
#include "node/api/definitions/job.h"

#include "node/api/permissions/permissions.h"
#include "node/service/access/imported_users.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

static bool is_pruned(const struct apply_job *job, enum definition_kind kind, const char *name)
{
    const struct definition *d =
        definitions_find_name(&job->current, kind, kind == KIND_VHOST ? name : DEFAULT_VHOST, name);
    return d != NULL && d->is_pruned;
}

/* Returns true if the file does not define the cluster's permission, and the plan does not delete it. */
static bool is_left_alone(const void *data, const Flotilla__PermissionRecord *record)
{
    const struct apply_job *job = data;
    char name[PERMISSION_NAME_SIZE], title[DEFINITION_TEXT_SIZE + PERMISSION_NAME_SIZE];
    const struct definition *user =
        definitions_find_name(&job->wanted, KIND_USER, DEFAULT_VHOST, record->user);
    json_t *permission = permission_from_record(record);
    snprintf(title, sizeof(title), PERMISSION_TITLE_FORMAT, record->user, permission_name(permission, name));
    json_decref(permission);
    return (user == NULL || definition_get(user, name) == NULL) && !is_pruned(job, KIND_PERMISSION, title) &&
           !is_pruned(job, KIND_USER, record->user) && !is_pruned(job, KIND_VHOST, record->vhost);
}

static void add_rules_of_user(const struct definition *user, struct acl_table *rules,
                              struct allowance *allowance)
{
    enum { RULE_BYTES = 1536 }; /* With the longest names. */
    for (size_t i = 0; i < user->property_count && !allowance_has_ended(allowance); i++) {
        if (!permission_is_name(user->properties[i].name))
            continue;
        json_t *permission = json_loads(user->properties[i].value, 0, NULL), *differences = json_array();
        const size_t before = acl_table_count(rules);
        (void)permission_translate(user->name, permission, rules, differences);
        (void)allowance_take(allowance, RULE_BYTES * (acl_table_count(rules) - before));
        json_decref(differences);
        json_decref(permission);
    }
}

/* Returns the rules of the permissions that exist after the plan. The caller destroys the table. */
static struct acl_table *lasting_rules(const struct apply_job *job)
{
    struct acl_table *rules = acl_table_create();
    permission_copies_add_rules(&job->permissions, is_left_alone, job, rules);
    for (size_t i = 0; i < job->wanted.count; i++)
        if (job->wanted.items[i]->kind == KIND_USER)
            add_rules_of_user(job->wanted.items[i], rules, NULL);
    return rules;
}

void apply_job_count_shared_rules(struct apply_job *job)
{
    if (job->mistakes.count > 0 || !definitions_cover(&job->wanted, KIND_ACL, job->prunes))
        return;
    struct acl_table *rules = acl_table_create();
    for (size_t i = 0; i < job->wanted.count; i++)
        if (job->wanted.items[i]->kind == KIND_USER)
            add_rules_of_user(job->wanted.items[i], rules, &job->allowance);
    acl_table_destroy(rules);
}

static void set_action(struct apply_plan *plan, struct step *step, enum step_action action)
{
    plan->totals[step->action]--;
    plan->totals[action]++;
    step->action = action;
}

/* Returns true if the step now takes over a rule from a permission, by creating it explicitly. */
static bool correct_step(struct apply_job *job, struct step *step, const struct acl_table *lasting)
{
    struct definition *present = definitions_find(&job->current, step->definition);
    const bool lasts = acl_table_contains(lasting, &step->definition->rule);
    char title[DEFINITION_TEXT_SIZE];
    if (step->action == STEP_DELETE && lasts) {
        /* Without one of its deny rules, the permission or the user's other ACLs would grant more. */
        present->kept_because = "it belongs to a permission of the user";
        present->is_pruned = false;
        set_action(&job->plan, step, STEP_KEEP);
    }
    if (step->action != STEP_UNCHANGED || !present->is_derived)
        return false;
    if (lasts) /* The permission remains its owner, so that a later change of the permission revokes it. */
        apply_job_warn(job, definitions_format(&job->current,
                                               "%s belongs to a permission of the user, and ends with "
                                               "it; to keep it, create it with flotilla acl",
                                               definition_title(present, title)));
    else
        set_action(&job->plan, step, STEP_CREATE);
    return !lasts;
}

static void add_role_rules(const struct definitions *set, struct acl_table *rules)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct definition *d = set->items[i];
        if (d->kind == KIND_ACL && !d->is_pruned && acl_role_of(d->rule.principal) != NULL)
            (void)acl_table_add(rules, &d->rule);
    }
}

/* The name may be mistyped. It is no mistake, because an export contains a role that has lost its last rule.
 */
static void warn_about_empty_role(struct apply_job *job)
{
    struct acl_table *rules = acl_table_create();
    acl_table_add_builtin_roles(rules);
    add_role_rules(&job->current, rules);
    add_role_rules(&job->wanted, rules);
    for (size_t i = 0; i < job->wanted.count; i++) {
        const struct definition *d = job->wanted.items[i];
        if (d->kind == KIND_ACL && d->rule.resource == ACL_ROLE && !acl_table_has_role(rules, d->rule.name)) {
            apply_job_warn(job, definitions_format(&job->current,
                                                   "the role %s has users but no rules; check its name",
                                                   d->rule.name));
            break;
        }
    }
    acl_table_destroy(rules);
}

void apply_job_plan_shared_rules(struct apply_job *job)
{
    struct apply_plan *plan = &job->plan;
    warn_about_empty_role(job);
    if (!definitions_cover(&job->current, KIND_ACL, false))
        return;
    struct acl_table *lasting = lasting_rules(job);
    struct step *others = memory_alloc((plan->count + 1) * sizeof(*others));
    size_t taken_count = 0, other_count = 0;
    /* The takeovers move to the front, so that a listed rule is never absent. They change no right. */
    for (size_t i = 0; i < plan->count; i++) {
        struct step *step = &plan->steps[i];
        if (step->definition->kind == KIND_ACL && correct_step(job, step, lasting))
            plan->steps[taken_count++] = *step;
        else
            others[other_count++] = *step;
    }
    for (size_t i = 0; i < other_count; i++)
        plan->steps[taken_count + i] = others[i];
    free(others);
    acl_table_destroy(lasting);
}
