//! Three nodes whose DNS handler has a short section, with Debian's PowerDNS.

use crate::trio::Trio;

#[tokio::test]
async fn short_section_keeps_the_record_with_a_grant_for_one_zone() {
    let trio = Trio::new(154).await;
    let section = format!(
        "provider = \"powerdns\"\napi = {:?}\nzone = \"example.org\"\nrecord = \"www\"\ntoken_file = {:?}",
        trio.dns.origin(),
        trio.site.path("token"),
    );
    let setups = [0, 1, 2].map(|index| trio.with_app(trio.bare(index), index, "").short_handler(&section));
    let _nodes = setups.each_ref().map(|setup| trio.site.start(setup));
    trio.until_record(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    trio.set_healthy(1, false);
    trio.until_record(&["192.0.2.1", "192.0.2.3"]).await;

    let config = trio.site.path("inspected.toml");
    let head = "node = { name = \"a\", bind = \"127.0.0.1:0\" }\ncluster = { name = \"a\" }";
    std::fs::write(&config, format!("{head}\n[[handler]]\n{section}")).unwrap();
    let mut inspect = tokio::process::Command::new(env!("CARGO_BIN_EXE_picored"));
    let output = inspect.args(["handler", "inspect", "--handler", "dns", "--config"]).arg(config).output().await;
    let said = String::from_utf8(output.unwrap().stdout).unwrap();
    let grant = "  methods = [\"GET\", \"PATCH\"]\n  paths = [\"/api/v1/servers/localhost/zones/example.org\"]\n";
    assert!(said.contains(grant), "{said}");
}
