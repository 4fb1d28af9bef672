/* Lists all consumer groups; see group_list.h. */
#include "client/cli/topics/group_list.h"

static int fetch(struct flotilla_client *client, bool with_lag, int timeout_ms, json_t **list, char *error,
                 size_t error_size)
{
    return cli_client_call(client, "listGroups", json_pack("{sb}", "figures", with_lag), true, timeout_ms,
                           list, error, error_size);
}

int group_list_fetch(struct flotilla_client *client, bool with_lag, int timeout_ms, json_t **list,
                     char *error, size_t error_size)
{
    int rc = fetch(client, with_lag, timeout_ms, list, error, error_size);
    if (!cli_member_is_true(*list, "incomplete"))
        return rc;
    /* Only a list without figures waits for the coordinators. It is the result if they change again. */
    json_t *measured = NULL;
    json_decref(*list);
    rc = fetch(client, false, timeout_ms, list, error, error_size);
    if (rc == 0 && fetch(client, true, timeout_ms, &measured, error, error_size) == 0 &&
        !cli_member_is_true(measured, "incomplete")) {
        json_decref(*list);
        *list = json_incref(measured);
    }
    json_decref(measured);
    return rc;
}
