//! `picored init` on a machine with temporary IPv6 addresses. Needs `unshare` and `ip`: the machine is a network
//! namespace without any connection to the outside.

use std::fs;
use std::process::Command;

/// Runs `init` once the kernel prefers a temporary address: first with the default, then with that address.
const SCRIPT: &str = r#"
ip link add v0 type veth peer name v1
echo 2 > /proc/sys/net/ipv6/conf/v0/use_tempaddr
echo 0 > /proc/sys/net/ipv6/conf/v0/accept_dad
ip link set v0 up
ip link set v1 up
ip address add 2e00:1::5/64 dev v0 mngtmpaddr nodad
ip -6 route add default dev v0
source_address() { ip -6 route get 2001:db8::1 | sed 's/.* src \([^ ]*\).*/\1/'; }
until ip -6 address show temporary | grep -F "inet6 $(source_address)/" > /dev/null; do sleep 0.05; done
"$0" init --yes --try=no --key key --out default.toml > default.txt
"$0" init --yes --try=no --key key --out given.toml --publish "$(source_address)" > given.txt
"#;

#[test]
fn temporary_ipv6_address_is_never_the_default_and_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new("timeout")
        .args(["120", "unshare", "--map-root-user", "--net", "bash", "-ec", SCRIPT, env!("CARGO_BIN_EXE_picored")])
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let config = read("default.toml");
    for line in ["publish = [\"2e00:1::5\"]\n", "advertise = \"[2e00:1::5]:7946\"\n"] {
        assert!(config.contains(line), "{line} in {config}");
    }
    let warned = ["default.txt", "given.txt"].map(|name| read(name).contains("is a temporary IPv6 address"));
    assert_eq!(warned, [false, true]);
}
