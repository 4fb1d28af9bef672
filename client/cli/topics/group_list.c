/* Lists all consumer groups; see group_list.h. */
#include "client/cli/topics/group_list.h"

static int fetch(struct flotilla_client *client, bool with_lag, int timeout_ms, json_t **list,
                 struct error *error)
{
    return cli_client_call(client, "listGroups", json_pack("{sb}", "figures", with_lag), true, timeout_ms,
                           list, error);
}

int group_list_fetch(struct flotilla_client *client, bool with_lag, int timeout_ms, json_t **list,
                     struct error *error)
{
    int rc = fetch(client, with_lag, timeout_ms, list, error);
    if (!cli_member_is_true(*list, "incomplete"))
        return rc;
    /* Only a list without figures waits for the coordinators. It is the result if they change again. */
    json_t *measured = NULL;
    json_decref(*list);
    rc = fetch(client, false, timeout_ms, list, error);
    if (rc == 0 && fetch(client, true, timeout_ms, &measured, NULL) == 0 &&
        !cli_member_is_true(measured, "incomplete")) {
        json_decref(*list);
        *list = json_incref(measured);
    }
    json_decref(measured);
    return rc;
}
