/* A page has a header, the positions of its cells in key order, free space, and the cells. All numbers have
 * two bytes. A cell has the sizes of its key and its value, and then both. In an inner page the value is a
 * child's number, the key is the child's lower bound, and the first key is ignored. */
#include "node/queue/stream/tree.h"

#include "node/base/assert.h"
#include "proto/util/minmax.h"

enum {
    COUNT = PAGE_RESERVED_BYTES,
    CELLS_START = COUNT + 2,
    USED = CELLS_START + 2, /* The bytes of the cells and their positions. */
    LEVEL = USED + 2,       /* 0 in a leaf. */
    POSITIONS = LEVEL + 2,
    CELL_HEADER = 4,
};

/* ---- one page ---- */

static unsigned get(const unsigned char *page, size_t at)
{
    return load_le16(page + at);
}

static void set(unsigned char *page, size_t at, size_t number)
{
    store_le16(page + at, (uint16_t)number);
}

struct entry {
    struct tree_key key;
    const unsigned char *value;
    size_t value_size;
};

static struct entry entry_at(const unsigned char *page, unsigned index)
{
    const unsigned char *cell = page + get(page, POSITIONS + 2 * index);
    return (struct entry){
        {cell + CELL_HEADER, get(cell, 0)}, cell + CELL_HEADER + get(cell, 0), get(cell, 2)};
}

static size_t entry_bytes(struct entry e)
{
    return 2 + CELL_HEADER + e.key.size + e.value_size;
}

static int compare_at(const unsigned char *page, unsigned index, struct tree_key key)
{
    struct tree_key own = entry_at(page, index).key;
    int order = memcmp(own.data, key.data, min_size(own.size, key.size));
    return order != 0 ? order : (own.size > key.size) - (own.size < key.size);
}

/* Returns the first index in [low, high) whose key compares at least as `order`, or `high`. */
static unsigned search(const unsigned char *page, unsigned low, unsigned high, struct tree_key key, int order)
{
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (compare_at(page, middle, key) < order)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void clear_page(unsigned char *page, size_t page_size, unsigned level)
{
    set(page, COUNT, 0);
    set(page, CELLS_START, page_size);
    set(page, USED, 0);
    set(page, LEVEL, level);
}

/* The free space must suffice. */
static void put_entry(unsigned char *page, unsigned index, struct entry e)
{
    unsigned count = get(page, COUNT);
    size_t at = get(page, CELLS_START) - (entry_bytes(e) - 2);
    unsigned char *position = page + POSITIONS + 2 * index;
    memmove(position + 2, position, 2 * (size_t)(count - index));
    set(position, 0, at);
    set(page, at, e.key.size);
    set(page, at + 2, e.value_size);
    memcpy(page + at + CELL_HEADER, e.key.data, e.key.size);
    memcpy(page + at + CELL_HEADER + e.key.size, e.value, e.value_size);
    set(page, COUNT, count + 1);
    set(page, CELLS_START, at);
    set(page, USED, get(page, USED) + entry_bytes(e));
}

static void append_entries(unsigned char *page, const unsigned char *from)
{
    for (unsigned i = 0; i < get(from, COUNT); i++)
        put_entry(page, get(page, COUNT), entry_at(from, i));
}

/* Turns the space of deleted cells into free space, if less than `wanted` is free. */
static void make_room(unsigned char *page, size_t page_size, size_t wanted)
{
    unsigned char old[PAGE_SIZE_LARGE];
    if (POSITIONS + 2 * get(page, COUNT) + wanted <= get(page, CELLS_START))
        return;
    memcpy(old, page, page_size);
    clear_page(page, page_size, get(old, LEVEL));
    append_entries(page, old);
}

static void drop_entry(unsigned char *page, unsigned index)
{
    unsigned count = get(page, COUNT) - 1;
    unsigned char *position = page + POSITIONS + 2 * index;
    set(page, USED, get(page, USED) - entry_bytes(entry_at(page, index)));
    memmove(position, position + 2, 2 * (size_t)(count - index));
    set(page, COUNT, count);
}

static uint32_t child_at(const unsigned char *page, unsigned index)
{
    return load_le32(entry_at(page, index).value);
}

/* ---- searches ---- */

/* Returns a page of the path, which this step has already got. */
static struct cached_page *frame_at(const struct btree *t, unsigned level)
{
    struct cached_page *f = pager_get_if_cached(t->pager, t->path[level].page);
    ASSERT(f != NULL);
    return f;
}

/* Returns the leaf if the key belongs into that of the last search. */
static struct cached_page *search_again(struct btree *t, struct tree_key key)
{
    struct cached_page *f = NULL;
    for (unsigned level = 0; level < t->depth; level++)
        if ((f = pager_get_if_cached(t->pager, t->path[level].page)) == NULL)
            return NULL;
    if (f == NULL)
        return NULL;
    const unsigned char *page = f->buf->data;
    uint32_t *index = &t->path[t->depth - 1].index;
    unsigned count = get(page, COUNT), last = *index < count ? *index : count - 1;
    int order = compare_at(page, last, key);
    if (order == 0)
        *index = last;
    else if (order > 0)
        *index =
            !t->is_first_leaf && compare_at(page, 0, key) > 0 ? count + 1 : search(page, 0, last, key, 0);
    else if (last + 1 < count && compare_at(page, last + 1, key) >= 0)
        *index = last + 1;
    else
        *index = !t->is_last_leaf && compare_at(page, count - 1, key) < 0
                     ? count + 1
                     : search(page, last + 1, count, key, 0);
    return *index <= count ? f : NULL;
}

static void end_path(struct btree *t, unsigned depth)
{
    t->depth = depth;
    t->is_first_leaf = t->is_last_leaf = true;
    for (unsigned level = 0; level + 1 < depth; level++) {
        t->is_first_leaf &= t->path[level].index == 0;
        t->is_last_leaf &= t->path[level].index + 1 == get(frame_at(t, level)->buf->data, COUNT);
    }
}

/* Sets the path to the place where the key is or belongs. Returns the leaf, or NULL if a page is missing. */
static struct cached_page *seek(struct btree *t, struct tree_key key)
{
    struct cached_page *f = search_again(t, key);
    if (f != NULL)
        return f;
    t->depth = 0;
    uint32_t number = t->root;
    for (unsigned level = 0; (f = pager_get(t->pager, number)) != NULL; level++) {
        const unsigned char *page = f->buf->data;
        ASSERT(level < TREE_DEPTH_MAX);
        t->path[level].page = number;
        if (get(page, LEVEL) == 0) {
            t->path[level].index = search(page, 0, get(page, COUNT), key, 0);
            end_path(t, level + 1);
            return f;
        }
        t->path[level].index = search(page, 1, get(page, COUNT), key, 1) - 1;
        number = child_at(page, t->path[level].index);
    }
    return NULL;
}

static enum lookup found(struct cached_page *leaf, unsigned index, struct cell *cell)
{
    struct entry e = entry_at(leaf->buf->data, index);
    *cell = (struct cell){leaf, e.key, e.value, (size_t)(e.value - leaf->buf->data)};
    return LOOKUP_FOUND;
}

/* Moves the path to the nearest entry of the next or the previous leaf. */
static enum lookup enter_neighbor(struct btree *t, bool is_forward, struct cell *cell)
{
    if (is_forward ? t->is_last_leaf : t->is_first_leaf)
        return LOOKUP_NONE;
    unsigned depth = t->depth, level = depth - 2;
    while (t->path[level].index == (is_forward ? get(frame_at(t, level)->buf->data, COUNT) - 1 : 0))
        level--;
    t->path[level].index = is_forward ? t->path[level].index + 1 : t->path[level].index - 1;
    t->depth = 0;
    struct cached_page *f = frame_at(t, level);
    for (; level + 1 < depth; level++) {
        t->path[level + 1].page = child_at(f->buf->data, t->path[level].index);
        if ((f = pager_get(t->pager, t->path[level + 1].page)) == NULL)
            return LOOKUP_PENDING;
        t->path[level + 1].index = is_forward ? 0 : get(f->buf->data, COUNT) - 1;
    }
    end_path(t, depth);
    return found(f, t->path[level].index, cell);
}

enum lookup btree_find(struct btree *t, struct tree_key key, struct cell *cell)
{
    struct cached_page *leaf = t->root != NO_PAGE ? seek(t, key) : NULL;
    if (leaf == NULL)
        return t->root != NO_PAGE ? LOOKUP_PENDING : LOOKUP_NONE;
    unsigned index = t->path[t->depth - 1].index;
    bool is_equal = index < get(leaf->buf->data, COUNT) && compare_at(leaf->buf->data, index, key) == 0;
    return is_equal ? found(leaf, index, cell) : LOOKUP_NONE;
}

enum lookup btree_find_from(struct btree *t, struct tree_key key, struct cell *cell)
{
    struct cached_page *leaf = t->root != NO_PAGE ? seek(t, key) : NULL;
    if (leaf == NULL)
        return t->root != NO_PAGE ? LOOKUP_PENDING : LOOKUP_NONE;
    unsigned index = t->path[t->depth - 1].index;
    return index < get(leaf->buf->data, COUNT) ? found(leaf, index, cell) : enter_neighbor(t, true, cell);
}

enum lookup btree_find_before(struct btree *t, struct tree_key key, struct cell *cell)
{
    struct cached_page *leaf = t->root != NO_PAGE ? seek(t, key) : NULL;
    if (leaf == NULL)
        return t->root != NO_PAGE ? LOOKUP_PENDING : LOOKUP_NONE;
    unsigned index = t->path[t->depth - 1].index;
    return index > 0 ? found(leaf, index - 1, cell) : enter_neighbor(t, false, cell);
}

unsigned char *cell_change(const struct cell *cell)
{
    return pager_change(cell->frame) + cell->position;
}

/* ---- insertion ---- */

static struct cached_page *add_page(struct btree *t, unsigned level)
{
    struct cached_page *f = pager_allocate(t->pager);
    clear_page(f->buf->data, t->pager->page_size, level);
    return f;
}

/* Divides the entries of a page and a new one between that page and a new right neighbor. Ascending keys
 * leave full pages behind. */
static struct cached_page *split(struct btree *t, unsigned char *left, unsigned index, struct entry added)
{
    unsigned char old[PAGE_SIZE_LARGE];
    unsigned count = get(left, COUNT);
    struct cached_page *right = add_page(t, get(left, LEVEL));
    if (index == count && t->is_last_leaf) {
        put_entry(right->buf->data, 0, added);
        return right;
    }
    memcpy(old, left, t->pager->page_size);
    clear_page(left, t->pager->page_size, get(old, LEVEL));
    size_t half = (get(old, USED) + entry_bytes(added)) / 2;
    const bool follows_newest = index > 0 && get(old, POSITIONS + 2 * (index - 1)) == get(old, CELLS_START);
    for (unsigned i = 0; i <= count; i++) {
        unsigned char *to = get(left, USED) < half || (follows_newest && i < index) ? left : right->buf->data;
        const unsigned old_index = i < index ? i : i - 1;
        put_entry(to, get(to, COUNT), i == index ? added : entry_at(old, old_index));
    }
    return right;
}

void btree_insert(struct btree *t, struct tree_key key, const void *value, size_t value_size)
{
    const size_t page_size = t->pager->page_size;
    struct entry e = {key, value, value_size};
    unsigned char child[4];
    ASSERT(entry_bytes(e) <= (page_size - POSITIONS) / 3);
    if (t->root == NO_PAGE) {
        struct cached_page *leaf = add_page(t, 0);
        put_entry(leaf->buf->data, 0, e);
        t->root = leaf->number;
        return;
    }
    struct cached_page *leaf = seek(t, key);
    ASSERT(leaf != NULL);
    const unsigned depth = t->depth;
    for (unsigned level = depth; level-- > 0;) {
        unsigned char *page = pager_change(frame_at(t, level));
        unsigned index = t->path[level].index + (level + 1 < depth);
        if (POSITIONS + get(page, USED) + entry_bytes(e) <= page_size) {
            make_room(page, page_size, entry_bytes(e));
            put_entry(page, index, e);
            return;
        }
        struct cached_page *right = split(t, page, index, e);
        t->depth = 0;
        store_le32(child, right->number);
        e = (struct entry){entry_at(right->buf->data, 0).key, child, sizeof child};
    }
    struct cached_page *root = add_page(t, depth);
    put_entry(root->buf->data, 0, e);
    store_le32(child, t->root);
    put_entry(root->buf->data, 0, (struct entry){{"", 0}, child, sizeof child});
    t->root = root->number;
}

/* ---- deletion ---- */

/* Joins two neighbors if both are in memory and leave room. Returns true if the right one has become empty.
 */
static bool merge(struct btree *t, const unsigned char *parent, unsigned right_index)
{
    if (right_index == 0 || right_index == get(parent, COUNT))
        return false;
    struct cached_page *left = pager_get_if_cached(t->pager, child_at(parent, right_index - 1));
    struct cached_page *right = pager_get_if_cached(t->pager, child_at(parent, right_index));
    if (left == NULL || right == NULL ||
        get(left->buf->data, USED) + get(right->buf->data, USED) > t->pager->page_size / 4 * 3)
        return false;
    unsigned char *page = pager_change(left);
    make_room(page, t->pager->page_size, get(right->buf->data, USED));
    append_entries(page, right->buf->data);
    pager_free(right);
    return true;
}

/* Returns true if a leaf is gone. The path then leads to its entry in the parent. */
static bool shrink_leaf(struct btree *t, struct cached_page *leaf)
{
    if (get(leaf->buf->data, COUNT) == 0) {
        pager_free(leaf);
        return true;
    }
    if (t->depth == 1 || get(leaf->buf->data, USED) >= t->pager->page_size / 4)
        return false;
    const unsigned char *parent = frame_at(t, t->depth - 2)->buf->data;
    uint32_t *index = &t->path[t->depth - 2].index;
    if (merge(t, parent, *index))
        return true;
    if (!merge(t, parent, *index + 1))
        return false;
    ++*index;
    return true;
}

void btree_delete(struct btree *t, struct tree_key key)
{
    struct cached_page *f = seek(t, key);
    ASSERT(f != NULL);
    unsigned level = t->depth - 1;
    drop_entry(pager_change(f), t->path[level].index);
    if (!shrink_leaf(t, f))
        return;
    t->depth = 0;
    while (level-- > 0) {
        f = frame_at(t, level);
        unsigned char *page = pager_change(f);
        drop_entry(page, t->path[level].index);
        if (get(page, COUNT) > 0) {
            if (level == 0 && get(page, COUNT) == 1) {
                t->root = child_at(page, 0);
                pager_free(f);
            }
            return;
        }
        pager_free(f);
    }
    t->root = NO_PAGE;
}
