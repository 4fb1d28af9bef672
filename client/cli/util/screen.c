/* Redraws lines in place; see screen.h. */
#include "client/cli/util/screen.h"

#include "client/cli/base/cli.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

bool screen_is_available(void)
{
    return cli_is_terminal(stdout) && !cli_is_dumb_terminal();
}

FILE *screen_begin(struct screen *s)
{
    return s->stream = memory_checked(open_memstream(&s->text, &s->size));
}

/* Copies one line without the characters beyond `columns`, but with all its colours. Returns the next. */
static const char *put_line(FILE *out, const char *at, unsigned columns)
{
    for (unsigned column = 0; *at != '\n' && *at != '\0';) {
        size_t size = *at == '\033' ? strspn(at + 1, "[0123456789;") + 2 : 1;
        column += *at != '\033' && (*at & 0xc0) != 0x80;
        size = strnlen(at, size);
        if (*at == '\033' || column <= columns)
            fwrite(at, 1, size, out);
        at += size;
    }
    fputs("\033[K\n", out);
    return at + (*at == '\n');
}

void screen_show(struct screen *s)
{
    struct winsize size = {0};
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0)
        size = (struct winsize){.ws_row = 24, .ws_col = 80};
    fclose(s->stream);
    char *frame = NULL;
    size_t frame_size = 0;
    FILE *out = memory_checked(open_memstream(&frame, &frame_size));
    if (s->lines > 0)
        fprintf(out, "\r\033[%uA", s->lines);
    s->lines = 0;
    /* The cursor cannot return to a line that has scrolled away, and erasing from the last column would erase
     * its character. */
    for (const char *at = s->text; *at != '\0' && s->lines + 1 < size.ws_row; s->lines++)
        at = put_line(out, at, size.ws_col - 1u);
    fputs("\033[J", out);
    fclose(out);
    fwrite(frame, 1, frame_size, stdout);
    fflush(stdout);
    free(frame);
    free(s->text);
}

void screen_erase(struct screen *s)
{
    if (s->lines > 0) {
        screen_begin(s);
        screen_show(s);
    }
}
