/* Sends overlapping SQS requests to a simulated node. Each line of the input is "ACTION JSON", in which $
 * stands for the latest receipt handle. After a line that begins with &, the next one follows immediately.
 * Every request must get a well-formed response, and the node must still work afterwards. */
#include "node/base/assert.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CLIENTS = 3, LINES_MAX = 32, WAIT_MS = 1000, HANDLE_SIZE = 256 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_done(void *data)
{
    return ((const struct sqs_client *)data)->is_done;
}

static void run_line(struct sqs_client *c, char *line, char handle[HANDLE_SIZE])
{
    bool overlaps = line[0] == '&';
    const char *action = strsep(&line, " ") + overlaps;
    struct bytes body;
    bytes_init(&body);
    for (; line != NULL && *line != '\0'; line++)
        bytes_append(&body, *line == '$' ? handle : line, *line == '$' ? strlen(handle) : 1);
    sqs_client_send_bytes(c, action, body.data, body.size); /* This cancels the client's previous request. */
    bytes_close(&body);
    if (overlaps || !sim_run_until(c->cluster->sim, WAIT_MS * NS_PER_MS, is_done, c))
        return;
    ASSERT(strcmp(sqs_client_wait(c), "InternalFailure") != 0);
    const char *received;
    if (json_unpack(c->output, "{s[{ss}]}", "Messages", "ReceiptHandle", &received) == 0)
        snprintf(handle, HANDLE_SIZE, "%s", received);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct local_nodes cluster;
    struct sqs_client clients[CLIENTS];
    char handle[HANDLE_SIZE] = "", *text = strndup(size > 0 ? (const char *)data : "", size), *rest = text;
    logged_in_nodes_open(&cluster, 1, NULL);
    for (unsigned i = 0; i < CLIENTS; i++)
        clients[i] = (struct sqs_client){.cluster = &cluster};
    ASSERT(*sqs_client_call(clients, "CreateQueue", "{'QueueName': 'q'}") == '\0');
    for (unsigned i = 0; i < LINES_MAX && rest != NULL; i++)
        run_line(&clients[i % CLIENTS], strsep(&rest, "\n"), handle);
    ASSERT(*sqs_client_call(clients, "ListQueues", "{}") == '\0');
    for (unsigned i = 0; i < CLIENTS; i++)
        sqs_client_close(&clients[i]);
    local_nodes_close(&cluster);
    free(text);
    return 0;
}
