/* Tests the intrusive list. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/list.h"

struct item {
    int value;
    struct list node;
};

static void assert_order(const struct list *head, const int *values, int n)
{
    int i = 0;
    LIST_FOR_EACH (node, head) {
        assert_true(i < n);
        assert_int_equal(LIST_ITEM(node, struct item, node)->value, values[i]);
        i++;
    }
    assert_int_equal(i, n);
}

TEST(test_list_keeps_order_when_pushed_at_both_ends)
{
    struct list head;
    struct item items[3] = {{.value = 1}, {.value = 2}, {.value = 3}};
    list_init(&head);
    assert_true(list_empty(&head));
    list_push(&head, &items[1].node);
    list_push(&head, &items[2].node);
    list_push_front(&head, &items[0].node);
    assert_order(&head, (int[]){1, 2, 3}, 3);
    assert_ptr_equal(list_first(&head), &items[0].node);
    assert_ptr_equal(list_last(&head), &items[2].node);
}

TEST(test_removing_queue_node_twice_is_harmless)
{
    struct list head;
    struct item items[3] = {{.value = 1}, {.value = 2}, {.value = 3}};
    list_init(&head);
    for (int i = 0; i < 3; i++)
        list_push(&head, &items[i].node);
    list_remove(&items[1].node);
    list_remove(&items[1].node);
    assert_order(&head, (int[]){1, 3}, 2);
}

TEST(test_list_move_transfers_all_nodes)
{
    struct list from;
    struct list to;
    struct item items[2] = {{.value = 1}, {.value = 2}};
    list_init(&from);
    list_init(&to);
    list_move(&from, &to);
    assert_true(list_empty(&to));
    list_push(&from, &items[0].node);
    list_push(&from, &items[1].node);
    list_move(&from, &to);
    assert_true(list_empty(&from));
    assert_order(&to, (int[]){1, 2}, 2);
}
