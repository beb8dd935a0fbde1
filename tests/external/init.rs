//! `picored init` on a machine with addresses and ports of its own. Needs `unshare`, `ip`, `openssl` and nginx: the machine
//! is a network namespace without any connection to the outside.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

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

/// Runs `init` with seeds on a machine whose public address it finds itself.
const JOINING: &str = r#"
ip link add v0 type veth peer name v1
ip link set v0 up
ip link set v1 up
ip address add 2e00:1::5/64 dev v0 nodad
ip -6 route add default dev v0
init() { "$0" init --yes --try=no --key key --seed 2e00:1::1 --out $1.toml "${@:2}" > $1.txt; }
init backend --check http://127.0.0.1:8080/health
init named --check http://127.0.0.1:8080/health --record www.example.org
init site --check-site https://www.example.org/
"#;

/// nginx has its default site on port 80, and sites on port 443 whose certificate is self-signed. It also plays PowerDNS.
/// As beside keepalived, any address may be bound, also those of the other server in the record.
const ORIGIN: &str = r#"
ip link set lo up
echo 1 | tee /proc/sys/net/ipv{4,6}/ip_nonlocal_bind
for address in 203.0.113.5 203.0.113.6 2001:db8::5; do ip address add $address dev lo; done
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=origin -keyout tls.key -out tls.crt \
    -addext subjectAltName=DNS:www.example.org,DNS:api.example.org
rrset() { echo "{\"name\": \"$1.example.org.\", \"type\": \"$2\", \"ttl\": 60, \"records\": [{\"content\": \"$3\", \"disabled\": false}]}"; }
rrsets="$(rrset '*' A 203.0.113.5), $(rrset '*' AAAA 2001:db8::5), $(rrset api A 203.0.113.6)"
pair() { echo "{\"name\": \"pair.example.org.\", \"type\": \"$1\", \"ttl\": 60, \"records\": [{\"content\": \"$2\", \"disabled\": false}, {\"content\": \"$3\", \"disabled\": false}]}"; }
rrsets="$rrsets, $(pair A 203.0.113.5 203.0.113.7), $(pair AAAA 2001:db8::5 2001:db8::7)"
cat > nginx.conf <<END
daemon off; master_process off; user root; pid nginx.pid; events {}
http {
    $(printf '%s_temp_path .;' client_body proxy fastcgi uwsgi scgi)
    access_log off; ssl_certificate tls.crt; ssl_certificate_key tls.key;
    server { listen 80; return 200 "Welcome to nginx"; }
    server { listen 443 ssl; listen [::]:443 ssl; return 200 "The website"; }
    server { listen 443 ssl; server_name api.example.org; return 404; }
    server { listen 8081; return 200 '{"name": "example.org.", "kind": "Native", "rrsets": [$rrsets]}'; }
}
END
/usr/sbin/nginx -e stderr -p "$PWD" -c nginx.conf &
trap "kill $!" EXIT
until [ -s nginx.pid ]; do sleep 0.05; done
echo a-token-for-this-test > pdns.key
init() { "$0" init --yes --try --key key --dns powerdns --record $1.example.org --out $1.toml "${@:2}" > $1.txt; }
init www
init api
init nameless
init pair
init typed --check-site https://typed.example.org/
"#;

/// Runs a script on a new machine, with picored as `$0`. Returns its directory.
fn run(script: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new("timeout")
        .args(["120", "unshare", "--map-root-user", "--net", "bash", "-ec", script, env!("CARGO_BIN_EXE_picored")])
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    dir
}

#[test]
fn origin_keeps_its_addresses_and_is_checked_over_https_if_its_certificate_has_the_name() {
    let dir = run(ORIGIN);
    let both = r#""203.0.113.5", "2001:db8::5""#;
    for (name, addresses, scheme, skips_verification, remark) in [
        ("www", both, "https", true, "its issuer is unknown"),
        ("api", r#""203.0.113.6""#, "https", true, "status 404"),
        ("nameless", both, "http", false, "may be the web server's default site"),
        ("pair", both, "http", false, "may be the web server's default site"),
        ("typed", both, "https", false, "add tls_skip_verify = true"),
    ] {
        let [config, said] =
            ["toml", "txt"].map(|kind| fs::read_to_string(dir.path().join(format!("{name}.{kind}"))).unwrap());
        assert!(config.contains(&format!("publish = [{addresses}]")), "{config}");
        assert!(
            config.contains(&format!("http = \"{scheme}://127.0.0.1/\"")) && !config.contains("expect_status"),
            "{config}"
        );
        assert_eq!(config.contains("tls_skip_verify"), skips_verification, "{config}");
        assert!(said.contains(remark), "{said}");
    }
}

#[test]
fn temporary_ipv6_address_is_never_the_default_and_gets_a_warning() {
    let dir = run(SCRIPT);
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let config = read("default.toml");
    for line in ["publish = [\"2e00:1::5\"]\n", "advertise = \"[2e00:1::5]:7946\"\n"] {
        assert!(config.contains(line), "{line} in {config}");
    }
    let warned = ["default.txt", "given.txt"].map(|name| read(name).contains("is a temporary IPv6 address"));
    assert_eq!(warned, [false, true]);
}

#[test]
fn script_that_names_neither_the_site_nor_its_addresses_gets_a_backend() {
    let dir = run(JOINING);
    for (name, app) in [("backend", "api"), ("named", "www"), ("site", "www")] {
        let [config, said] =
            ["toml", "txt"].map(|kind| fs::read_to_string(dir.path().join(format!("{name}.{kind}"))).unwrap());
        assert!(config.contains(&format!("[[app]]\nname = \"{app}\"\n")), "{config}");
        assert_eq!(said.contains("this server is a backend"), app == "api", "{said}");
    }
}
