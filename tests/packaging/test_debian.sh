#!/usr/bin/env bash
# test_debian.sh BUILD_DIR: the life of the Debian packages on a host with systemd, from installing to purging.
# Skipped (77) where no host can be booted; the packages are built and looked at in any case.
set -euo pipefail
self=$(realpath "$0") build=$(realpath "$1")
. "$(dirname "$self")/hosts.sh"

has() { dpkg-deb -c "$1"_*.deb | grep -E " \./$2$" >/dev/null || fail "$1 has no $2"; }

packages_are_complete() {
    local depends
    has flotilla-node usr/sbin/flotillad
    has flotilla-node usr/lib/systemd/system/flotilla.service
    has flotilla-node usr/share/man/man8/flotillad.8
    has flotilla-tool usr/bin/flotilla
    has flotilla-tool usr/share/bash-completion/completions/flotilla
    has flotilla-tool usr/share/zsh/vendor-completions/_flotilla
    has flotilla-tool usr/share/fish/vendor_completions.d/flotilla.fish
    has libflotilla0 '.*/libflotilla\.so\.0 -> .*'
    has libflotilla-dev usr/include/flotilla.h
    has libflotilla-dev '.*/flotilla\.pc'
    has flotilla-node usr/share/doc/flotilla-node/NOTICE
    depends=$(dpkg-deb -f flotilla-node_*.deb Depends)
    [[ $depends == *libuv* && $depends != *libraft* ]] || fail "flotilla-node must depend on libuv but not on libraft: $depends"
}

unit() { on host systemctl show --value --property "$1" flotilla; }
unit_is() { [ "$(unit "$1")" = "$2" ]; }
expect_unit() { unit_is "$1" "$2" || fail "the unit's $1 is $(unit "$1"), not $2"; }
journal_has() { on host journalctl --unit flotilla --grep "$1"; }
expect_record() {
    [ "$(on host flotilla consume greetings --from beginning --exit-at-end --format %s)" = hello ] || fail "what was sent is not read"
}

installing_starts_nothing() {
    quietly on host dpkg --install ./*.deb
    expect_unit ActiveState inactive
}

it_serves_once_started() {
    quietly on host timeout 60 systemctl enable --now flotilla
    expect_unit Type notify
    quietly on host flotilla topic create greetings --partitions 1 --replicas 1
    quietly on host flotilla produce greetings <<<hello
    expect_record
}

it_runs_as_its_own_user_and_confined() {
    local process
    process=/proc/$(unit MainPID)
    [ "$(on host stat -c %U "$process" /var/lib/flotilla/journal | uniq)" = flotilla ] || fail "node or data are another user's"
    quietly on host grep -E '^CapBnd:\s0+$' "$process/status"
    ! on host touch "$process/root/etc/intruder" 2>/dev/null || fail "it can write outside of its data directory"
}

it_comes_back_after_a_crash() {
    on host systemctl kill --signal KILL flotilla
    wait_until "it is restarted" unit_is NRestarts 1
    wait_until "it runs again" unit_is SubState running
    expect_record
}

it_comes_back_after_a_reboot() {
    host_reboot host
    expect_unit SubState running
    expect_record
}

an_upgrade_leaves_it_running_and_keeps_its_settings() {
    local pid
    pid=$(unit MainPID)
    echo "# the operator's" >>host/root/etc/flotilla/flotilla.yaml
    quietly on host dpkg --install ./*.deb
    expect_unit MainPID "$pid"
    expect_unit UnitFileState enabled
    quietly grep "the operator's" host/root/etc/flotilla/flotilla.yaml
}

it_stops_in_order() {
    on host systemctl stop flotilla
    expect_unit Result success
    wait_until "the journal tells of the stop" journal_has 'msg="stopped"'
}

a_mistake_in_the_settings_keeps_it_down() {
    echo "no-such: setting" >>host/root/etc/flotilla/flotilla.yaml
    ! on host timeout 60 systemctl start flotilla 2>/dev/null || fail "systemctl does not tell that it failed"
    expect_unit SubState failed
    wait_until "the journal names the mistake" journal_has no-such
    sed -i /no-such/d host/root/etc/flotilla/flotilla.yaml
    quietly on host systemctl start flotilla
}

removing_stops_it_and_keeps_the_data() {
    quietly on host dpkg --remove flotilla-node
    expect_unit MainPID 0
    [ -e host/root/var/lib/flotilla/journal ] || fail "removing the package removed its data"
    [ ! -e host/root/usr/sbin/flotillad ] || fail "the program is still there"
}

purging_leaves_nothing() {
    local left
    on host mount --bind /var/lib/flotilla /var/lib/flotilla # as if the data had a disk of its own
    quietly on host dpkg --purge flotilla-node flotilla-tool libflotilla-dev libflotilla0
    on host umount /var/lib/flotilla
    quietly on host rmdir /var/lib/flotilla
    left=$(find host/upper/{etc,usr,var} -name '*flotilla*' ! -type c) # a device there stands for a file that was removed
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
for stage in installing_starts_nothing it_serves_once_started it_runs_as_its_own_user_and_confined it_comes_back_after_a_crash \
    it_comes_back_after_a_reboot an_upgrade_leaves_it_running_and_keeps_its_settings it_stops_in_order \
    a_mistake_in_the_settings_keeps_it_down removing_stops_it_and_keeps_the_data purging_leaves_nothing; do
    echo "${stage//_/ }"
    $stage
done
