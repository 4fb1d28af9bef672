/* Sends overlapping requests to the schema registry of a simulated node. Each line of the input is a request
 * of registry_client.h. After a line that begins with &, the next one follows immediately. Every request must
 * get a well-formed response, the state must survive a snapshot, and every stored schema must compile
 * unless it was imported. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/schemas/compiler.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/registry_client.h"
#include <stdlib.h>
#include <string.h>

enum { CLIENTS = 3, LINES_MAX = 32 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void await_response(struct registry_client *c)
{
    ASSERT(registry_client_wait(c) / 100 != 5);
}

static void check_state(const struct metadata *original, bool may_have_imports)
{
    struct metadata *m = metadata_create();
    struct bytes snapshot = {0};
    metadata_snapshot(original, &snapshot);
    ASSERT(metadata_restore(m, snapshot.data, snapshot.size) == 0);
    ASSERT(metadata_schema_bytes(m) == metadata_schema_bytes(original));
    for (size_t i = 0; i < metadata_schema_subject_count(m); i++) {
        const struct schema_subject *subject = metadata_schema_subject_at(m, i);
        for (size_t j = 0; j < subject->version_count; j++) {
            struct schema_problem problem;
            struct schema_unit *unit = schema_unit_create(m, subject->versions[j].schema);
            ASSERT(unit != NULL && (schema_unit_compile(unit, &problem) != NULL || may_have_imports));
            schema_unit_unref(unit);
        }
    }
    bytes_close(&snapshot);
    metadata_destroy(m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct local_nodes cluster;
    struct registry_client clients[CLIENTS];
    char *text = strndup(size > 0 ? (const char *)data : "", size), *rest = text;
    logged_in_nodes_open(&cluster, 1, NULL);
    for (unsigned i = 0; i < CLIENTS; i++)
        clients[i] = (struct registry_client){.cluster = &cluster};
    ASSERT(registry_client_call(clients, "POST /subjects/s/versions {'schema':'`int`'}") == 200);
    bool may_have_imports = strcasestr(text, "import") != NULL;
    for (unsigned i = 0; i < LINES_MAX && rest != NULL; i++) {
        struct registry_client *c = &clients[i % CLIENTS];
        const char *line = strsep(&rest, "\n");
        bool overlaps = line[0] == '&';
        await_response(c);
        registry_client_send(c, line + overlaps);
        if (!overlaps)
            await_response(c);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        await_response(&clients[i]);
    check_state(cluster_metadata(cluster.nodes[0]->cluster), may_have_imports);
    local_nodes_close(&cluster);
    free(text);
    return 0;
}
