# shellcheck shell=bash
# The manual's tasks for Ansible take a new server to a running daemon. .ci/package runs this in .ci/boot.
export HOME=/root LC_ALL=C.UTF-8 ANSIBLE_PIPELINING=1
# Reading Debian's lists and indexing manual pages would take longer than this test.
rm -rf /var/lib/apt/lists/* /var/lib/man-db/auto-update
cd "$(mktemp -d)" || exit

cp /mnt/new/*.deb picored.deb
mkdir secrets
/mnt/picored keygen --out secrets/key > /dev/null
echo a-token-for-this-test > secrets/token
# This is the first of three servers, so no seed answers. Neither does the site or the provider.
cat > picored.toml <<'END'
[cluster]
name = "site"
key_file = "/etc/picored/key"
seeds = ["203.0.113.5", "203.0.113.6", "203.0.113.7"]
expect = 3

[[app]]
name = "www"
check = { http = "http://127.0.0.1:8080/health" }

[[handler]]
provider = "powerdns"
api = "http://127.0.0.1:8081"
zone = "example.org"
record = "www"
token_file = "/etc/picored/token"
END
hostname web1
ip address add 203.0.113.5/32 dev lo

# blocks LANGUAGE: the code from "One config for all servers" up to the play for a rolling change.
blocks() {
    sed -n '/^## One config for all/,/^### Roll a change/p' /mnt/other-installs.md | sed -n '/^```'"$1"'/,/^```$/ { /```/!p }'
}
blocks toml > local.toml.j2
blocks yaml > tasks.yml
echo '- { hosts: all, become: true, gather_facts: false, tasks: [import_tasks: tasks.yml] }' > play.yml
play() {
    ansible-playbook --inventory web1, --connection local --extra-vars ansible_python_interpreter=/usr/bin/python3 \
        play.yml > output 2>&1 || fail "$(cat output)"
}

play
systemctl is-enabled --quiet picored || fail "it does not start at boot"
picored members | grep 'web1 .*203.0.113.5:7946' > /dev/null || fail "no daemon runs with the drop-in"
! runuser -u nobody cat /etc/picored/token 2> /dev/null || fail "any user can read the token"

play
grep -q 'changed=0' output || fail "a second run changes something: $(cat output)"
echo "Ansible sets up and starts a new server, and a second run changes nothing"
