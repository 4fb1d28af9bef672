#include "client/cli/backup/state_choice.h"
#include "client/cli/queues/display.h"
#include "client/cli/util/operation.h"
#include "proto/lost_records.h"
#include <inttypes.h>
#include <strings.h>

json_t *state_choice_arguments(const struct state_choice *c, const json_t *arguments, bool is_dry_run)
{
    json_t *copy = json_deep_copy(arguments);
    json_object_set_new(copy, "allow_stale", json_boolean(c->allows_stale));
    json_object_set_new(copy, "discard_later", json_boolean(c->discards_later));
    json_object_set_new(copy, "skip_damaged", json_boolean(c->skips_damaged));
    json_object_set_new(copy, "accept_data_loss", json_boolean(c->accepts_loss));
    json_object_set_new(copy, "dry_run", json_boolean(is_dry_run));
    return copy;
}

bool state_choice_ask(struct state_choice *c, bool has_restore_point)
{
    char line[256];
    fputs(!has_restore_point ? "Take the later state (l)? [l/N] "
                             : "Take the later state (l), the restore point (r), or neither? [l/r/N] ",
          stderr);
    if (fgets(line, sizeof(line), stdin) == NULL)
        return false;
    c->allows_stale = strcasecmp(line, "l\n") == 0;
    c->discards_later = has_restore_point && strcasecmp(line, "r\n") == 0;
    return state_choice_is_made(c);
}

void state_choice_print_stale(const json_t *object)
{
    char time[DISPLAY_TEXT_SIZE];
    const json_t *stale = cli_member(object, "stale"), *p;
    int64_t left =
        stale != NULL ? cli_member_integer(stale, "count") : cli_member_integer(object, "stale_partitions");
    for (size_t i = 0; (p = json_array_get(json_object_get(stale, "partitions"), i)) != NULL; i++, left--) {
        int64_t time_ms = cli_member_integer(p, "time_ms");
        display_field(i == 0 ? "Stale" : "", "%s, %s%s", cli_member_text(p, "name"),
                      time_ms > 0 ? "as of " : "possibly empty",
                      time_ms > 0 ? display_exact_time(time, time_ms) : "");
    }
    if (left > 0)
        display_field(stale == NULL ? "Stale" : "", "%" PRId64 " %spartition(s)", left,
                      stale == NULL ? "" : "more ");
}

void state_choice_print_contested(const json_t *object)
{
    if (cli_member_is_true(object, "contested"))
        display_field("Warning", "two clusters claim the archive, so this may be the state of a copy, "
                                 "without production's records");
}

void state_choice_print_level(const json_t *status)
{
    if (cli_member_is_true(status, "raises_feature_level"))
        display_field("Warning", "this standby has a higher feature level than its primary; after a "
                                 "promotion, the old site needs this version to fail back");
}

static void print_time(const char *label, int64_t time_ms)
{
    char time[DISPLAY_TEXT_SIZE], age[DISPLAY_TEXT_SIZE];
    int64_t age_ms = cli_wall_ms() - time_ms;
    display_field(label, "%s (%s ago)", display_exact_time(time, time_ms),
                  cli_duration(age, sizeof(age), age_ms > 0 ? age_ms : 0));
}

void state_choice_print_preview(const json_t *status)
{
    char span[DISPLAY_TEXT_SIZE];
    const json_t *preview = cli_member(status, "preview"), *stale = json_object_get(preview, "stale");
    if (preview == NULL) {
        printf("the state has been chosen already; see `flotilla restore status`\n");
        return;
    }
    int64_t point_ms = cli_member_integer(preview, "restore_point_ms");
    if (point_ms > 0)
        print_time("Restore point", point_ms);
    else
        display_field("Restore point", "none is in the window");
    state_choice_print_contested(preview);
    state_choice_print_level(status);
    if (cli_member_is_true(preview, "damaged"))
        display_field("Warning", "the archive has a damaged object, which that restore point may need");
    if (!cli_member_is_true(preview, "final") || !cli_member_is_true(status, "standby") || stale != NULL)
        display_field("Offsets", OFFSET_JUMP_NOTICE);
    if (stale == NULL) {
        display_field("Loses", "%s",
                      cli_member_is_true(preview, "final") ? "nothing, because the primary is demoted"
                                                           : "whatever was acknowledged after that");
        return;
    }
    int64_t later_ms = cli_member_integer(stale, "time_ms");
    if (point_ms > 0)
        display_field("Loses", "whatever was acknowledged after that, of which the archive has %s",
                      cli_duration(span, sizeof(span), later_ms - point_ms));
    if (point_ms > 0 && cli_member_is_true(status, "standby"))
        display_field("Needs", "a new download of each partition that has changed since");
    print_time("Later state", later_ms);
    state_choice_print_stale(preview);
    display_field(
        "Loses",
        "whatever was acknowledged after those times; transactions with a stale partition may be split");
}
