# Sourced by the tests of the packages: checks that their programs and libraries are hardened.

# Prints the protections that an ELF file lacks. The probes against stack clashes have no symbol, so the compiler's
# recorded options show them.
missing_hardening() {
    local elf
    elf=$(readelf --wide --file-header --program-headers --dynamic --dyn-syms --string-dump=.GCC.command.line "$1" 2>/dev/null)
    grep -q 'Type: *DYN' <<<"$elf" || echo pie
    grep -q GNU_RELRO <<<"$elf" || echo relro
    grep -q BIND_NOW <<<"$elf" || echo now
    grep -q 'GNU_STACK.* RW ' <<<"$elf" || echo noexecstack
    grep -q __stack_chk_fail <<<"$elf" && grep -q -- -fstack-protector-strong <<<"$elf" || echo stack-protector
    grep -q -- -fstack-clash-protection <<<"$elf" || echo stack-clash
    grep -q __explicit_bzero_chk <<<"$elf" || echo fortify
}

# check_hardening BUILD_DIR FILE...
check_hardening() {
    local control file missing
    grep -q '^CMAKE_BUILD_TYPE:STRING=\(Release\|RelWithDebInfo\|MinSizeRel\|\)$' "$1/CMakeCache.txt" &&
        grep -q '^FLOTILLA_SANITIZE:STRING=$' "$1/CMakeCache.txt" || return 0
    control=$(mktemp)
    cc -x c -o "$control" -no-pie -fno-stack-protector -U_FORTIFY_SOURCE -Wl,-z,norelro,-z,lazy,-z,execstack - <<<'int main(void) { return 0; }'
    missing=$(missing_hardening "$control" | xargs)
    rm "$control"
    [ "$missing" = "pie relro now noexecstack stack-protector stack-clash fortify" ] || fail "a program without hardening lacks only: $missing"
    for file in "${@:2}"; do
        missing=$(missing_hardening "$file" | xargs)
        [ -z "$missing" ] || fail "$file is not hardened: it lacks $missing"
    done
}
