# shellcheck shell=bash
# The service starts without user namespaces, and has its own whenever the kernel allows one. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
process() { echo "/proc/$(systemctl show --value --property MainPID picored)"; }
has_own_namespace() { [ "$(readlink "$(process)/ns/user")" != "$(readlink /proc/1/ns/user)" ]; }

systemctl start picored
has_own_namespace || fail "the daemon has no user namespace"
grep -qz '^GLIBC_TUNABLES=.*tcache_count=0' "$(process)/environ" || fail "the allocator's cache is on"
grep -q ^MemAvailable: "$(process)/root/proc/meminfo" || fail "the compiler's memory guard cannot read /proc/meminfo"

# The kernel's setting is shared with the real machine, so only the unit's probe is made to fail.
mount --bind /bin/false "$(command -v unshare)"
for _ in first second; do
    systemctl restart picored || fail "it does not start without user namespaces"
    ! has_own_namespace || fail "the daemon still needs a user namespace"
done
[ "$(grep -cP '^(NoNewPrivs:\t1|Seccomp:\t2|CapBnd:\t0+)$' "$(process)/status")" = 3 ] || fail "other hardening is lost"

umount "$(command -v unshare)"
systemctl restart picored
has_own_namespace || fail "the user namespace does not return"
echo "the service has a user namespace exactly while the kernel allows one"
