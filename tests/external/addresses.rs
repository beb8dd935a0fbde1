//! Three real nodes and PowerDNS while addresses change or half break, in network namespaces that the tests make.

use std::net::SocketAddr;

use picored_testkit::namespaces::Namespace;
use picored_testkit::node::{Node, is, program};
use picored_testkit::site::Setup;
use picored_testkit::tcp::Listener;
use picored_testkit::website::Website;

use crate::trio::{QUICK, Trio};

/// The test's own address on the public network.
const HUB: &str = "203.0.113.254";
/// Addresses that must never be published, and a lasting IPv6 address from which the kernel derives a temporary one.
const DISTRACTIONS: &str = "ip address add 10.0.0.2/24 dev eth0
ip address add 169.254.0.2/16 dev eth0
ip address add fd00::2/64 dev eth0
ip address add 2001:db8:dead::2/64 dev eth0 preferred_lft 0
echo 2 > /proc/sys/net/ipv6/conf/eth0/use_tempaddr
ip address add 2001:db8::2/64 dev eth0 mngtmpaddr valid_lft 9000 preferred_lft 9000
ip -6 address show temporary | grep inet6";

/// Gives a router a new public address, which it translates to and from that of the server behind it.
fn set_nat(router: &Namespace, public: &str) {
    router.run(&format!(
        "ip -4 address flush dev eth0; ip address add {public}/24 dev eth0
         nft 'flush ruleset
         add table ip nat
         add chain ip nat in {{ type filter hook prerouting priority -300; }}
         add rule ip nat in ip daddr {public} ip daddr set 192.168.0.3
         add chain ip nat out {{ type filter hook postrouting priority 100; }}
         add rule ip nat out ip saddr 192.168.0.3 ip saddr set {public}'"
    ));
}

/// Makes PowerDNS's API, which listens on loopback, reachable at [`HUB`]. Returns its URL there.
fn expose_api(trio: &Trio) -> String {
    let api: SocketAddr = trio.dns.origin().trim_start_matches("http://").parse().unwrap();
    Listener::at((HUB, 8081)).relay_to(api).origin()
}

/// A node that follows `source` for both `advertise` and `publish`.
fn following(trio: &Trio, name: &str, source: &str, website: &Website, api: &str) -> Setup {
    let mut setup = trio.site.setup(name, "0.0.0.0:7946").seed("203.0.113.1:7946");
    setup.node = format!("advertise = {source:?}");
    let handler = format!(
        "config = {{ api = {api:?}, zone = \"example.org\", record = \"www\" }}\n[[handler.http]]\nallow = {api:?}\n\
         methods = [\"GET\", \"PATCH\"]\nallow_private = [\"{HUB}/32\"]\n\
         auth = {{ header = \"X-API-Key\", secret = \"pdns\", allow_plaintext = true }}\n\
         [secrets]\npdns = {{ file = {:?} }}\n[governor]\nflap_hold = \"0s\"",
        trio.site.path("token")
    );
    setup.app(website, source, QUICK).handler_from("dns", "builtin:dns-powerdns", &handler)
}

#[tokio::test]
async fn the_record_follows_an_interface_and_a_nat() {
    let hub = Namespace::new();
    let _entered = hub.enter();
    hub.run(&format!("ip link add br0 type bridge; ip address add {HUB}/24 dev br0; ip link set br0 up"));
    let [web1, web2, router] = [1, 2, 3].map(|number| {
        let machine = hub.attach(&format!("p{number}"), &format!("203.0.113.{number}/24"));
        hub.run(&format!("ip link set p{number} master br0"));
        machine
    });
    let web3 = router.attach("lan", "192.168.0.3/24");
    router.run("ip address add 192.168.0.1/24 dev lan; echo 1 > /proc/sys/net/ipv4/ip_forward");
    set_nat(&router, "203.0.113.3");
    web3.run("ip route add default via 192.168.0.1");
    web2.run(DISTRACTIONS);

    let trio = Trio::new(100).await;
    let api = expose_api(&trio);
    let (website, _) = Website::switched_at(format!("{HUB}:80").parse().unwrap()).await;
    let start = |machine: &Namespace, name: &str, source: &str| -> Node<'_> {
        // As under the systemd unit, the daemon has no rights over the network.
        let mut command = machine.command("unshare");
        command.arg("--map-root-user").arg(program());
        trio.site.start_by(command, &following(&trio, name, source, &website, &api))
    };
    let nodes = [start(&web1, "web1", "auto"), start(&web2, "web2", "eth0"), start(&web3, "web3", "auto")];
    trio.until_record(&["203.0.113.1", "203.0.113.2", "203.0.113.3", "2001:db8::2"]).await;

    // Nothing changes on web3 itself.
    set_nat(&router, "203.0.113.33");
    trio.until_record(&["203.0.113.1", "203.0.113.2", "203.0.113.33", "2001:db8::2"]).await;

    web2.run(
        "ip address del 203.0.113.2/24 dev eth0; ip address add 203.0.113.22/24 dev eth0
         ip address add 2001:db8:2::2/64 dev eth0 mngtmpaddr valid_lft 9000 preferred_lft 9000",
    );
    trio.until_record(&["203.0.113.1", "203.0.113.22", "203.0.113.33", "2001:db8:2::2"]).await;
    let expected = ["203.0.113.1:7946", "203.0.113.22:7946", "203.0.113.33:7946"];
    for node in &nodes {
        node.shows("all members alive at their new addresses", |status| {
            status.members.iter().filter(|it| it.state == "alive").map(|it| &it.address).eq(expected).then_some(())
        })
        .await;
    }
    let changes = nodes[1].logged(|line| is(line, "picored::node", "address"));
    let published = changes.iter().filter_map(|line| line["text"].as_str()?.strip_prefix("eth0 in `publish` is "));
    for text in published {
        let address = text.trim_start_matches("now ").trim_start_matches("no longer ").split(',').next().unwrap();
        assert!(["203.0.113.2", "203.0.113.22", "2001:db8::2", "2001:db8:2::2"].contains(&address), "{text}");
    }
}

#[test]
fn check_explains_sources_that_yield_no_address() {
    let machine = Namespace::new();
    machine.run("ip link add eth0 type veth peer name eth1; ip address add 10.0.0.5/24 dev eth0");
    let site = picored_testkit::site::Site::cold();
    let check = |node: &str, publish: &str| {
        let config = site.path("picored.toml");
        let text = format!(
            "[node]\nname = \"web1\"\n{node}\n[cluster]\nname = \"test\"\nkey_file = {:?}\nseeds = [\"10.0.0.6:7946\"]\n\
             [[app]]\nname = \"www\"\npublish = [{publish:?}]\ncheck = {{ ttl = \"1m\" }}\n",
            site.path("key")
        );
        std::fs::write(&config, text).unwrap();
        let output = machine.command(program()).args(["check", "--config"]).arg(config).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    const ETH0: &str = "advertise = \"eth0\"";
    for (node, publish, expected) in [
        (
            ETH0,
            "eth0",
            "eth0 has no public address: write \"auto\" behind a NAT, or \"eth0/private\" to publish 10.0.0.5",
        ),
        (ETH0, "eth1/ipv6", "eth1 has no public IPv6 address: temporary and link-local addresses do not count"),
        (ETH0, "auto", "all seeds have private addresses"),
        (ETH0, "eth0/24", "`publish` cannot have the option `/24` here"),
        ("advertise = \"web1:7946\"", "eth0/private", "`advertise`: this server has no interface web1"),
        ("advertise = \"eth0/ipv6\"", "eth0/private", "write bind = \"[::]:7946\""),
        ("advertise = \"eth0\"\nbind = \"10.0.0.5:7946\"", "eth0/private", "write bind = \"0.0.0.0:7946\""),
    ] {
        let said = check(node, publish);
        assert!(said.contains(expected), "{expected} in {said}");
    }
    let said = check(ETH0, "eth0/private");
    assert!(!said.contains("`publish`") && !said.contains("`advertise`"), "{said}");
}

#[tokio::test]
async fn broken_ipv6_leaves_while_ipv4_stays() {
    const ALL: [&str; 6] = ["192.0.2.1", "192.0.2.2", "192.0.2.3", "2001:db8::1", "2001:db8::2", "2001:db8::3"];
    let network = Namespace::new();
    let _entered = network.enter();
    let mut websites = Vec::new();
    for address in ALL {
        // Without `nodad`, an IPv6 address cannot be bound for a moment.
        let flag = if address.contains(':') { "nodad" } else { "" };
        network.run(&format!("ip address add {address} dev lo {flag}"));
        websites.push(Website::switched_at(SocketAddr::new(address.parse().unwrap(), 80)).await);
    }
    let trio = Trio::new(101).await;
    let keys = format!("{QUICK}\nobservers = 2\nobserve = \"http://www.example.org/health\"");
    let nodes = [0, 1, 2].map(|index| {
        let both = format!("{}\", \"{}", ALL[index], ALL[index + 3]);
        trio.site.start(&trio.with_dns(trio.bare(index).app(&trio.websites[index].0, &both, &keys), "\"www\""))
    });
    trio.until_record(&ALL).await;
    for observer in &nodes[..2] {
        let is_reached = |line: &_| is(line, "picored::health", "observed-up") && line["member"] == "web3";
        observer.logs("that it reaches both families of web3", 2, is_reached).await;
    }

    let set_ipv6 = |works: bool| websites[5].1.store(works, std::sync::atomic::Ordering::SeqCst);
    set_ipv6(false);
    trio.until_record(&ALL[..5]).await;
    nodes[0].shows("the withdrawn address", |status| status.members[2].apps[0].unreached_family.clone()).await;
    let (_, said, _) = nodes[0].told(&["status"]).await;
    assert!(said.contains("web1 and web2 cannot reach it over IPv6 (status 503"), "{said}");
    assert!(said.contains("; 2001:db8::3 is left out"), "{said}");
    set_ipv6(true);
    trio.until_record(&ALL).await;
}
