/* Sends overlapping requests to the management API of a simulated node. Each line of the input is a request
 * of registry_client.h. After a line that begins with &, the next one follows immediately, and a request that
 * begins with ! loses its client. Every request must end with a well-formed response. */
#include "node/base/assert.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/registry_client.h"
#include <stdlib.h>
#include <string.h>

enum { CLIENTS = 3, LINES_MAX = 32 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct local_nodes cluster;
    struct registry_client clients[CLIENTS];
    char *text = strndup(size > 0 ? (const char *)data : "", size), *rest = text;
    logged_in_nodes_open(&cluster, 1, NULL);
    for (unsigned i = 0; i < CLIENTS; i++)
        clients[i] = (struct registry_client){.cluster = &cluster};
    ASSERT(registry_client_call(clients, "PUT /api/queues/%2F/q {}") == 201);
    for (unsigned i = 0; i < LINES_MAX && rest != NULL; i++) {
        struct registry_client *c = &clients[i % CLIENTS];
        const char *line = strsep(&rest, "\n");
        (void)registry_client_wait(c);
        registry_client_send(c, line + (line[0] == '&' || line[0] == '!'));
        if (line[0] == '!' && c->response.cancel != NULL)
            c->response.cancel(&c->response);
        if (line[0] != '&')
            (void)registry_client_wait(c);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        (void)registry_client_wait(&clients[i]);
    local_nodes_close(&cluster);
    free(text);
    return 0;
}
