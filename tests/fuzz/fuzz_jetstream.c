/* Fuzzes JetStream's API on a simulated node. Each line of the input is an operation, a space and a body.
 * Every request must get a JSON object or headers in response. The last one is still pending when the node
 * stops. */
#include "node/base/assert.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/nats_client.h"
#include <jansson.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { LINES_MAX = 32, LAST_REQUEST_STEP_NS = 50000 };

static struct local_nodes cluster;
static struct nats_client client;

static void send_request(char *line, bool waits)
{
    char subject[SUBJECT_MAX];
    snprintf(subject, sizeof subject, "$JS.API.%s", strsep(&line, " "));
    const char *body = line != NULL ? line : "";
    if (!subject_pattern_is_valid(subject))
        return;
    if (!waits || strstr(subject, "MSG.NEXT") != NULL) { /* A pull has any number of responses. */
        nats_client_publish(&client, subject, "unread", NULL, body);
        return;
    }
    json_t *response = json_loads(nats_client_request(&client, subject, NULL, body), 0, NULL);
    ASSERT(json_is_object(response) || client.headers[0] != '\0');
    json_decref(response);
    nats_client_publish(&client, "s.x", NULL, "A: 1\r\n", "body");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    logged_in_nodes_open(&cluster, 1, nats_enable);
    nats_client_open(&client, &cluster, 0, NULL);
    char *text = memcpy(memory_zalloc(size + 1), data, size), *rest = text;
    for (unsigned i = 0; i < LINES_MAX && rest != NULL; i++) {
        char *line = strsep(&rest, "\n");
        send_request(line, rest != NULL);
    }
    free(text);
    sim_run_for(cluster.sim, size % 64 * LAST_REQUEST_STEP_NS);
    nats_client_close(&client);
    local_nodes_close(&cluster);
    return 0;
}
