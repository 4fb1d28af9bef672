/* Tests that the build's options make {0} clear a whole union; see CMakeLists.txt. */
#include <string.h>

#include "tests/runner/c_test.h"

/* Has the shape that protobuf-c gives to a oneof of a number and a message. */
struct message {
    int member_case;
    union {
        int number;
        void *nested;
    };
};

[[gnu::noinline]] static void message_init(struct message *m)
{
    *m = (struct message){0, {0}};
}

TEST(test_zero_initializer_clears_a_member_that_is_larger_than_the_first)
{
    struct message m;

    memset(&m, 0xa5, sizeof(m));
    message_init(&m);
    assert_null(m.nested);
}
