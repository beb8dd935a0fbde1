//! `picored maintenance --server` on three real nodes with PowerDNS.

use picored_testkit::site::free_address;
use picored_testkit::tcp::ask;

use crate::trio::Trio;

const NOTE: &str = "new disk & <b>\"RAM\"</b>";

#[tokio::test]
async fn maintenance_is_ordered_shown_and_ended_on_different_servers() {
    let trio = Trio::new(102).await;
    let page = free_address("127.0.102.2");
    let mut setups = [0, 1, 2].map(|index| trio.setup(index, ""));
    setups[1].node = format!("[web]\nlisten = \"{page}\"");
    let [web1, web2, web3] = [0, 1, 2].map(|index| trio.site.start(&setups[index]));
    trio.until_record(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    web1.shows("the application of web3", |status| status.members.get(2)?.apps.first().map(drop)).await;

    let (code, said, error) =
        web1.told(&["maintenance", "on", "--server", "web3", "--for", "2h", "--note", NOTE]).await;
    assert_eq!(code, Some(0), "{error}");
    trio.until_record(&["192.0.2.1", "192.0.2.2"]).await;

    let term = web2.shows("the note", |status| status.members.get(2)?.apps.first()?.maintenance.clone()).await;
    let until = term.until.unwrap()[..19].replace('T', " ");
    let (time, rest) = said.strip_prefix("www on web3 is in maintenance until ").expect(&said).split_at(8);
    assert!(time.split(':').map(str::len).eq([2, 2, 2]) && rest == format!(" UTC ({NOTE})\n"), "{said}");
    let words = format!("it is in maintenance until {until} UTC ({NOTE})");
    let (_, said, _) = web2.told(&["status"]).await;
    assert!(said.contains(&words), "{words} in {said}");
    let response = ask(page, &format!("GET /v1/site HTTP/1.1\r\nhost: {page}\r\nconnection: close\r\n\r\n")).await;
    assert!(response.contains(&words.replace('"', "\\\"")), "{words} in {response}");

    // A local order is confirmed only when everything is on the disk.
    assert_eq!(web3.told(&["hold", "web1"]).await.0, Some(0));
    drop(web3);
    let web3 = trio.site.start(&setups[2]);
    let own = |status: &picored_core::types::status::Status| {
        status.members.iter().find(|member| member.name == "web3")?.apps.first()?.maintenance.clone()
    };
    assert_eq!(web3.shows("its maintenance after a crash", own).await.note.as_deref(), Some(NOTE));
    let generation = web3.generation().await;
    web2.shows("web3 again", |status| picored_testkit::node::alive(status, "web3").filter(|it| *it >= generation))
        .await;

    let (code, _, error) = web2.told(&["maintenance", "off", "--server", "web9"]).await;
    assert!(code == Some(1) && error.contains("no server is named web9"), "{error}");
    let (_, said, error) = web2.told(&["maintenance", "off", "--server", "web3"]).await;
    assert_eq!(said, "www on web3 is no longer in maintenance\n", "{error}");
    trio.until_record(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
}
