/* Tests how the management API matches paths. */
#include "node/frontend/common/api/operation_match.h"
#include "node/frontend/management/management.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

static const struct api_operation *route(const char *method, const char *pattern, const char *suffix)
{
    static struct http_request request;
    char allowed[HTTP_ALLOW_SIZE];
    snprintf(request.path, sizeof request.path, "%s%s", pattern, suffix);
    request.method = method;
    return api_route(&management_dialect, &request, allowed);
}

/* Hop ends the path of a purge with a slash, and takes a 404 for success. */
TEST(test_final_slash_is_ignored_with_every_method)
{
    const struct api_operation *o;
    unsigned deletions = 0;
    for (size_t i = 0; (o = management_dialect.operation_at(i)) != NULL; i++) {
        if (route(o->method, o->path, "") != o)
            continue;
        assert_ptr_equal(route(o->method, o->path, "/"), o);
        deletions += strcmp(o->method, "DELETE") == 0;
    }
    assert_in_range(deletions, 10, 100);
    assert_null(route("DELETE", "/api/queues/%2F", "/"));
}
