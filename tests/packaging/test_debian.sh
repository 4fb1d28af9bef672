#!/usr/bin/env bash
# test_debian.sh BUILD_DIR: installs, runs, upgrades, removes and purges the Debian packages on a host with systemd.
# Skipped (77) where no host can be booted; the packages' contents are checked in any case.
set -euo pipefail
self=$(realpath "$0") build=$(realpath "$1")
. "$(dirname "$self")/hosts.sh"
. "$(dirname "$self")/hardening.sh"

has() { dpkg-deb -c "$1"_*.deb | grep -E " \./$2$" >/dev/null || fail "$1 has no $2"; }

packages_are_complete() {
    local depends module package
    has flotilla-node usr/sbin/flotillad
    has flotilla-node usr/lib/systemd/system/flotilla.service
    has flotilla-node usr/share/man/man8/flotillad.8
    has flotilla-node usr/share/flotilla/alerts.yml
    has flotilla-node usr/share/flotilla/dashboard.json
    has flotilla-tool usr/bin/flotilla
    has flotilla-tool usr/share/bash-completion/completions/flotilla
    has flotilla-tool usr/share/zsh/vendor-completions/_flotilla
    has flotilla-tool usr/share/fish/vendor_completions.d/flotilla.fish
    has libflotilla1 '.*/libflotilla\.so\.1 -> .*'
    has libflotilla-dev usr/include/flotilla.h
    has libflotilla-dev usr/include/flotilla_queues.h
    has libflotilla-dev usr/include/flotilla_schemas.h
    has libflotilla-dev usr/include/flotilla_transactions.h
    has libflotilla-dev '.*/flotilla\.pc'
    has flotilla-node usr/share/doc/flotilla-node/NOTICE
    depends=$(dpkg-deb -f flotilla-node_*.deb Depends)
    [[ $depends == *libuv* && $depends != *libraft* ]] || fail "flotilla-node must depend on libuv but not on libraft: $depends"
    [[ $depends == *libssl* && $depends == *libcjose* && $depends == *libcurl* ]] || fail "flotilla-node lacks a dependency: $depends"
    [[ $depends != *libjq* ]] || fail "flotilla-node runs no jq expression and must not depend on libjq: $depends"
    depends=$(dpkg-deb -f flotilla-tool_*.deb Depends)
    [[ $depends == *libjq* ]] || fail "flotilla-tool must depend on libjq: $depends"
    for package in flotilla-node flotilla-tool libflotilla1 libflotilla-dev; do dpkg-deb -x "$package"_*.deb unpacked; done
    # pkg-config fails if a module that flotilla.pc requires is missing, even when the program links dynamically.
    depends=$(dpkg-deb -f libflotilla-dev_*.deb Depends)
    for module in $(pkg-config --print-requires-private "$(find unpacked -name flotilla.pc)"); do
        package=$(dpkg -S "*/pkgconfig/$module.pc" | cut -d: -f1)
        [[ $depends == *"$package"* ]] || fail "libflotilla-dev must depend on $package: $depends"
    done
    check_hardening "$build" unpacked/usr/sbin/flotillad unpacked/usr/bin/flotilla "$(find unpacked -name libflotilla.so.1)"
    rm -r unpacked
}

unit() { on host systemctl show --value --property "$1" flotilla; }
unit_is() { [ "$(unit "$1")" = "$2" ]; }
expect_unit() { unit_is "$1" "$2" || fail "the unit's $1 is $(unit "$1"), not $2"; }
journal_has() { on host journalctl --unit flotilla --grep "$1"; }
expect_record() {
    [ "$(on host flotilla consume greetings --from beginning --exit-at-end --format %s)" = hello ] || fail "the record was not read back"
}

install_does_not_start_node() {
    quietly on host dpkg --install ./*.deb
    expect_unit ActiveState inactive
}

started_node_serves_clients() {
    quietly on host timeout 60 systemctl enable --now flotilla
    expect_unit Type notify
    quietly on host flotilla topic create greetings --partitions 1 --replicas 1
    quietly on host flotilla produce greetings <<<hello
    expect_record
}

node_runs_unprivileged_and_confined() {
    local process
    process=/proc/$(unit MainPID)
    [ "$(on host stat -c %U "$process" /var/lib/flotilla/journal | uniq)" = flotilla ] || fail "the process or its data belongs to another user"
    quietly on host grep -E '^CapBnd:\s0+$' "$process/status"
    ! on host touch "$process/root/etc/intruder" 2>/dev/null || fail "the node can write outside of its data directory"
}

node_restarts_after_crash() {
    on host systemctl kill --signal KILL flotilla
    wait_until "the node has restarted" unit_is NRestarts 1
    wait_until "the node is running" unit_is SubState running
    expect_record
}

node_starts_after_reboot() {
    host_reboot host
    expect_unit SubState running
    expect_record
}

upgrade_keeps_process_and_settings() {
    local pid
    pid=$(unit MainPID)
    echo "# the operator's" >>host/root/etc/flotilla/flotilla.yaml
    quietly on host dpkg --install ./*.deb
    expect_unit MainPID "$pid"
    expect_unit UnitFileState enabled
    quietly grep "the operator's" host/root/etc/flotilla/flotilla.yaml
}

node_shuts_down_cleanly() {
    on host systemctl stop flotilla
    expect_unit Result success
    wait_until "the journal reports the shutdown" journal_has 'msg="stopped"'
}

invalid_setting_prevents_start() {
    echo "no-such: setting" >>host/root/etc/flotilla/flotilla.yaml
    ! on host timeout 60 systemctl start flotilla 2>/dev/null || fail "systemctl did not report the failure"
    expect_unit SubState failed
    wait_until "the journal names the unknown setting" journal_has no-such
    sed -i /no-such/d host/root/etc/flotilla/flotilla.yaml
    quietly on host systemctl start flotilla
}

remove_stops_node_and_keeps_data() {
    quietly on host dpkg --remove flotilla-node
    expect_unit MainPID 0
    [ -e host/root/var/lib/flotilla/journal ] || fail "removing the package removed its data"
    [ ! -e host/root/usr/sbin/flotillad ] || fail "the program is still there"
}

purge_deletes_all_files() {
    local left
    on host mount --bind /var/lib/flotilla /var/lib/flotilla # simulates a dedicated data disk
    quietly on host dpkg --purge flotilla-node flotilla-tool libflotilla-dev libflotilla1
    on host umount /var/lib/flotilla
    quietly on host rmdir /var/lib/flotilla
    left=$(find host/upper/{etc,usr,var} -name '*flotilla*' ! -type c) # overlayfs marks a removed file with a device node
    [ -z "$left" ] || fail "left behind: $left"
    ! on host getent passwd flotilla || fail "the user is still there"
}

if [ -z "${WITH_HOSTS:-}" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    make_packages "$build"
    packages_are_complete
    with_hosts "$self" "$build"
    exit
fi

host_create host
host_boot host || skip "systemd does not boot here"
trap '[ $? -eq 0 ] || on host journalctl --unit flotilla --lines 30' EXIT
for stage in install_does_not_start_node started_node_serves_clients node_runs_unprivileged_and_confined node_restarts_after_crash \
    node_starts_after_reboot upgrade_keeps_process_and_settings node_shuts_down_cleanly \
    invalid_setting_prevents_start remove_stops_node_and_keeps_data purge_deletes_all_files; do
    echo "${stage//_/ }"
    $stage
done
