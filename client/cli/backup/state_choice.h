/* Shows what a restore or a promotion will lose, and lets the user choose between the restore point and a
 * later, stale state. */
#ifndef CLI_BACKUP_STATE_CHOICE_H
#define CLI_BACKUP_STATE_CHOICE_H

#include <jansson.h>
#include <stdbool.h>

struct state_choice {
    bool allows_stale, discards_later, skips_damaged, accepts_loss, is_dry_run;
};

/* clang-format off */
#define STATE_CHOICE_OPTIONS(c) \
    {"allow-stale", 0, CLI_FLAG, &(c).allows_stale, NULL, \
     "take a later state in which partitions without a leader are older", 0, 0}, \
    {"discard-later", 0, CLI_FLAG, &(c).discards_later, NULL, \
     "take the restore point although there is such a state", 0, 0}, \
    {"skip-damaged", 0, CLI_FLAG, &(c).skips_damaged, NULL, \
     "leave out the partitions that need a damaged object", 0, 0}, \
    {"accept-data-loss", 0, CLI_FLAG, &(c).accepts_loss, NULL, \
     "do that even if the standby has records of them", 0, 0}, \
    {"dry-run", 0, CLI_FLAG, &(c).is_dry_run, NULL, "only show what would be lost", 0, 0}
/* clang-format on */

static inline bool state_choice_is_made(const struct state_choice *c)
{
    return c->allows_stale || c->discards_later;
}

/* Returns a copy of an operation's arguments with the choice. */
json_t *state_choice_arguments(const struct state_choice *c, const json_t *arguments, bool is_dry_run);
/* Asks on the terminal, and stores the choice. Returns false if the user makes none. */
bool state_choice_ask(struct state_choice *c, bool has_restore_point);
/* Prints the member `preview` of a dry run's result. */
void state_choice_print_preview(const json_t *status);
/* Prints the partitions of the member `stale` or, without it, the number `stale_partitions`. */
void state_choice_print_stale(const json_t *object);
/* Prints a warning if the member `contested` is true. */
void state_choice_print_contested(const json_t *object);
/* Prints a warning if the standby's feature level is above its primary's. */
void state_choice_print_level(const json_t *status);

#endif
