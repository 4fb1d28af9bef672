/* The command `flotilla completion`, which prints a completion script for bash, zsh or fish. The script lists
 * the commands of cli_command_at and reads each command's options from its --help-all at completion time. */
#include "client/cli/dispatch/commands.h"

#include <string.h>

/* ---- the names of topics, groups, queues and other objects ---- */

/* Prints the shell `case` branches that complete the names of topics, queues and so on. Each branch
 * consists of these parts, in order:
 * - `open`
 * - the commands whose first argument is such a name, separated by `between`
 * - `call`, followed by the flotilla arguments that list the names
 * - `end`
 *
 * Others choose these names, and bash's compgen would run a command substitution in one. Only names without
 * special characters are therefore offered. */
static void print_lists(const char *open, const char *between, const char *call, const char *end)
{
    static const char *const kinds[][2] = {{"TOPIC", "topic list --no-counts --timeout 500ms"},
                                           {"GROUP", "group list --no-counts --timeout 500ms"},
                                           {"TRANSACTIONAL_ID", "transaction list --timeout 500ms"},
                                           {"QUEUE", "queue list --no-counts --timeout 500ms"},
                                           {"SOURCE TARGET", "queue list --no-counts --timeout 500ms"},
                                           {"EXCHANGE", "exchange list --timeout 500ms"},
                                           {"VHOST", "vhost list --timeout 500ms"},
                                           {"SUBJECT", "schema list --timeout 500ms"},
                                           {"USER", "user list --timeout 500ms"},
                                           {"ROLE", "role list --timeout 500ms"},
                                           {"CONTEXT", "context list"}};
    for (size_t k = 0; k < CLI_COUNT(kinds); k++) {
        const char *before = open;
        for (size_t i = 0; cli_command_at(i) != NULL; i++) {
            const char *first = cli_command_at(i)->arguments + strspn(cli_command_at(i)->arguments, "[");
            if (strncmp(first, kinds[k][0], strlen(kinds[k][0])) == 0) {
                printf("%s'%s'", before, cli_command_at(i)->name);
                before = between;
            }
        }
        printf("%s %s </dev/null 2>/dev/null | awk 'NR > 1 && $1 ~ "
               "/^[A-Za-z0-9._:@=+-]+$/ { print $1 }'%s\n",
               call, kinds[k][1], end);
    }
}

/* ---- bash ---- */

static void print_bash(void)
{
    printf("# bash completion for flotilla: eval \"$(flotilla completion)\"\n"
           "_flotilla() {\n"
           "  local commands=(\n");
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        printf("    \"%s\"\n", cli_command_at(i)->name);
    }
    fputs("  )\n"
          "  local word=${COMP_WORDS[COMP_CWORD]} typed=\"${COMP_WORDS[*]:1:COMP_CWORD-1}\" command next=\n"
          "  if [[ $typed == help* ]]; then typed=${typed#help}; typed=${typed# }; fi\n"
          "  COMPREPLY=()\n"
          "  if [[ $word == -* ]]; then\n"
          "    for command in \"${commands[@]}\"; do\n"
          "      if [[ \"$typed \" == \"$command \"* ]]; then\n"
          "        COMPREPLY=($(compgen -W \"$(\"${COMP_WORDS[0]}\" $command --help-all | grep -oE -- "
          "'--[a-z0-9-]+')\" -- \"$word\"))\n"
          "      fi\n"
          "    done\n"
          "    return\n"
          "  fi\n"
          "  for command in \"${commands[@]}\"; do\n"
          "    [[ $command == \"${typed:+$typed }\"* ]] || continue\n"
          "    command=${command#\"${typed:+$typed }\"}\n"
          "    [[ \" $next \" == *\" ${command%% *} \"* ]] || next+=\" ${command%% *}\"\n"
          "  done\n"
          "  case $typed in\n",
          stdout);
    print_lists("  ", "|", ") next=$(\"${COMP_WORDS[0]}\"", ") ;;");
    fputs("  esac\n"
          "  COMPREPLY=($(compgen -W \"$next\" -- \"$word\"))\n"
          "}\n"
          "complete -o default -F _flotilla flotilla\n",
          stdout);
}

/* ---- descriptions for zsh and fish ---- */

/* Prints one tab-separated row: the words already typed, the next word, and its description. */
static void print_line(const char *typed, const char *word, size_t size, const char *summary, bool quoted)
{
    printf("%s\t%.*s\t", typed, (int)size, word);
    for (const char *at = summary; *at != 0; at++) {
        fputs(quoted && *at == '\'' ? "\\'" : (char[]){*at, 0}, stdout);
    }
    putchar('\n');
}

/* The prefix ends with a word. It may also be a command of its own, like "restore". */
static bool is_first_with_prefix(size_t index, size_t size)
{
    const char *name = cli_command_at(index)->name;
    for (size_t i = 0; i < index; i++) {
        const char *other = cli_command_at(i)->name;
        if (strncmp(other, name, size) == 0 && (other[size] == ' ' || other[size] == 0))
            return false;
    }
    return true;
}

/* Prints a row for each word of each command. The commands of a group are adjacent and share the group's row.
 */
static void print_table(bool quoted)
{
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        const char *name = cli_command_at(i)->name;
        for (size_t start = 0, end = 0; name[end] != 0; start = end + 1) {
            end = start + strcspn(name + start, " ");
            char typed[32];
            snprintf(typed, sizeof(typed), "%.*s", start > 0 ? (int)start - 1 : 0, name);
            if (name[end] == 0) {
                print_line(typed, name + start, end - start, cli_command_at(i)->summary, quoted);
            } else if (is_first_with_prefix(i, end)) {
                print_line(typed, name + start, end - start, "has sub-commands", quoted);
            }
        }
    }
}

static void print_names(void)
{
    for (size_t i = 0; cli_command_at(i) != NULL; i++) {
        printf("%s'%s'", i > 0 ? " " : "", cli_command_at(i)->name);
    }
}

/* The rules match the end of the options, the line of an option, and a line that lists connection options. */
#define OPTIONS_OF_HELP                                                                                      \
    "awk -v s='%s' '/^Examples/ { exit } "                                                                   \
    "/^  (-., |    )--[a-z]/ { $0 = substr($0, 7); name = $1; sub(/.*  /, \"\"); print name s $0; next } "   \
    "/^  --[a-z]/ { for (i = 1; i <= NF; i++) print $i s \"connection option\" }'"

static void print_zsh(void)
{
    printf("#compdef flotilla\n"
           "# zsh completion for flotilla: eval \"$(flotilla completion zsh)\", or as _flotilla in $fpath\n"
           "_flotilla() {\n"
           "  local typed=\"${(j: :)words[2,CURRENT-1]}\" name line\n"
           "  local -a names offered fields\n"
           "  names=(");
    print_names();
    printf(")\n"
           "  if [[ $words[CURRENT] == -* ]]; then\n"
           "    for name in $names; do\n"
           "      [[ \"$typed \" == \"$name \"* ]] || continue\n"
           "      offered=(${(f)\"$($words[1] ${=name} --help-all | " OPTIONS_OF_HELP ")\"})\n"
           "      _describe option offered\n"
           "      return\n"
           "    done\n"
           "  fi\n"
           "  while IFS= read -r line; do\n"
           "    fields=(\"${(@s:\t:)line}\")\n"
           "    [[ $fields[1] == \"$typed\" ]] && offered+=(\"$fields[2]:$fields[3]\")\n"
           "  done <<'TABLE'\n",
           ":");
    print_table(false);
    fputs("TABLE\n"
          "  case $typed in\n",
          stdout);
    print_lists("  ", "|", ") offered+=(${${(f)\"$($words[1]", ")\"}//:/\\\\:}) ;;");
    fputs("  esac\n"
          "  if (( $#offered )); then _describe command offered; else _files; fi\n"
          "}\n"
          "if [[ $funcstack[1] == _flotilla ]]; then _flotilla \"$@\"; else compdef _flotilla flotilla; fi\n",
          stdout);
}

static void print_fish(void)
{
    printf("# fish completion for flotilla: flotilla completion fish | source\n"
           "function __flotilla_offer\n"
           "  set -l words (commandline -opc)\n"
           "  set -l typed \"$words[2..-1]\"\n"
           "  if string match -q -- '-*' (commandline -ct)\n"
           "    for name in ");
    print_names();
    printf("\n"
           "      string match -q -- \"$name *\" \"$typed \"; or continue\n"
           "      $words[1] (string split ' ' $name) --help-all | " OPTIONS_OF_HELP "\n"
           "      return\n"
           "    end\n"
           "  end\n"
           "  for line in (__flotilla_table)\n"
           "    set -l fields (string split -m 1 \\t -- $line)\n"
           "    test \"$fields[1]\" = \"$typed\"; and echo $fields[2]\n"
           "  end\n"
           "  switch \"$typed\"\n",
           "\\t");
    print_lists("    case ", " ", "\n      $words[1]", "");
    fputs("  end\n"
          "end\n"
          "function __flotilla_table\n"
          "  echo '",
          stdout);
    print_table(true);
    fputs("'\n"
          "end\n"
          "complete -c flotilla -n 'count (__flotilla_offer) >/dev/null' -f -a '(__flotilla_offer)'\n",
          stdout);
}

/* ---- the command ---- */

static int run(const struct cli_command *self, int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*print)(void);
    } shells[] = {{"bash", print_bash}, {"zsh", print_zsh}, {"fish", print_fish}};
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, NULL, 0, argc, argv, &rest, 0, &count, 1);
    if (status != CLI_OK) {
        return status;
    }

    const char *shell = count == 1 ? rest[0] : "bash";
    for (size_t i = 0; i < sizeof(shells) / sizeof(shells[0]); i++) {
        if (strcmp(shells[i].name, shell) == 0) {
            shells[i].print();
            return CLI_OK;
        }
    }
    cli_error(self, "unsupported shell \"%s\"; use bash, zsh or fish", shell);
    return CLI_USAGE;
}

const struct cli_command completion_commands[] = {
    {
        .name = "completion",
        .arguments = "[bash|zsh|fish]",
        .summary = "Print a completion script for the shell",
        .examples = "  eval \"$(flotilla completion)\"\n"
                    "  eval \"$(flotilla completion zsh)\"\n"
                    "  flotilla completion fish | source",
        .run = run,
    },
    {0},
};
