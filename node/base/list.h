/* An intrusive circular doubly-linked list. Each element embeds a `struct list` node, and the list head is a
 * node that points to itself when the list is empty. */
#ifndef BASE_LIST_H
#define BASE_LIST_H

#include <stdbool.h>
#include <stddef.h>

struct list {
    struct list *next;
    struct list *prev;
};

static inline void list_init(struct list *q)
{
    q->next = q;
    q->prev = q;
}
static inline bool list_empty(const struct list *q)
{
    return q->next == q;
}
static inline void list_push(struct list *head, struct list *node) /* Appends at the tail. */
{
    node->prev = head->prev;
    node->next = head;
    head->prev->next = node;
    head->prev = node;
}
static inline void list_push_front(struct list *head, struct list *node)
{
    node->next = head->next;
    node->prev = head;
    head->next->prev = node;
    head->next = node;
}
/* Unlinks the node and reinitializes it, so removing it twice is harmless. */
static inline void list_remove(struct list *node)
{
    node->prev->next = node->next;
    node->next->prev = node->prev;
    list_init(node);
}
static inline struct list *list_first(const struct list *head)
{
    return head->next;
}
static inline struct list *list_last(const struct list *head)
{
    return head->prev;
}
/* Moves all nodes from `from` to `to`, which must not contain any nodes. */
static inline void list_move(struct list *from, struct list *to)
{
    if (list_empty(from)) {
        list_init(to);
        return;
    }
    to->next = from->next;
    to->prev = from->prev;
    to->next->prev = to;
    to->prev->next = to;
    list_init(from);
}
#define LIST_ITEM(node, type, member) ((type *)((char *)(node)-offsetof(type, member)))
/* The current node must not be removed inside the loop. */
#define LIST_FOR_EACH(node, head) for (struct list *node = (head)->next; node != (head); node = node->next)

#endif
