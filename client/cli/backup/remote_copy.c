#include "client/cli/backup/remote_copy.h"
#include "client/cli/queues/display.h"
#include "client/cli/util/operation.h"

void remote_copy_print(const json_t *status)
{
    char done[DISPLAY_TEXT_SIZE], total[DISPLAY_TEXT_SIZE];
    const json_t *copy = json_object_get(status, "remote_copy"), *source;
    for (size_t i = 0; (source = json_array_get(json_object_get(copy, "sources"), i)) != NULL; i++)
        display_field(i == 0 ? "Depends on" : "", "%s, for remote records", json_string_value(source));
    if (copy == NULL)
        return;
    if (cli_member_is_true(copy, "old_keys"))
        display_field("Old keys", "still needed by remote records");
    if (cli_member_integer(copy, "total_bytes") > 0)
        display_field("Remote copy", "%s of %s",
                      cli_bytes(done, sizeof(done), (uint64_t)cli_member_integer(copy, "done_bytes")),
                      cli_bytes(total, sizeof(total), (uint64_t)cli_member_integer(copy, "total_bytes")));
    if (json_object_get(copy, "obstacle") != NULL)
        display_field("Copy delayed", "%s", cli_member_text(copy, "obstacle"));
}
