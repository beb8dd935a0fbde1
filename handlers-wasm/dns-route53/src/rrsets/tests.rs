//! Pages as Route 53 lists them, and the batches that must follow.

use picored_handler::record::Wanted;

use super::*;

fn target(published: &[&str], claimed: &[&str]) -> Target {
    let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    let wanted = Wanted::new(addresses(published), addresses(claimed));
    Target { zone: "example.org.".into(), record: "www.example.org.".into(), ttl: 60, wanted }
}

fn page(sets: &str) -> Result<Page, Failure> {
    let answer = format!(
        "<?xml version=\"1.0\"?>\n<ListResourceRecordSetsResponse xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\">\
         <ResourceRecordSets>{sets}</ResourceRecordSets><IsTruncated>false</IsTruncated><MaxItems>20</MaxItems>\
         </ListResourceRecordSetsResponse>"
    );
    Page::read(answer.as_bytes())
}

fn simple(kind: &str, ttl: u32, value: &str) -> String {
    format!(
        "<ResourceRecordSet><Name>www.example.org.</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>\
         <ResourceRecord><Value>{value}</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>"
    )
}

fn alias(kind: &str) -> String {
    format!(
        "<ResourceRecordSet><Name>www.example.org.</Name><Type>{kind}</Type><AliasTarget><HostedZoneId>Z2</HostedZoneId>\
         <DNSName>lb.example.net.</DNSName><EvaluateTargetHealth>false</EvaluateTargetHealth></AliasTarget>\
         </ResourceRecordSet>"
    )
}

fn changes(target: &Target, sets: &str) -> String {
    let sets = page(sets).unwrap().sets;
    let update = target.compare(&read(target, &sets).unwrap());
    let batch = batch(&sets, &update.changes.iter().map(|plan| (target, plan)).collect::<Vec<_>>());
    let changes = batch.split_once("<Changes>").unwrap().1.split_once("</Changes>").unwrap().0;
    changes.to_string()
}

#[test]
fn replacement_deletes_the_set_exactly_as_read() {
    let target = target(&["2001:db8::2"], &["2001:db8::1"]);
    let found = simple("AAAA", 300, "2001:DB8:0:0::1");
    let expected = format!(
        "<Change><Action>DELETE</Action>{found}</Change><Change><Action>CREATE</Action>{}</Change>",
        simple("AAAA", 60, "2001:db8::2")
    );
    assert_eq!(changes(&target, &found), expected);
}

#[test]
fn set_is_only_created_or_only_deleted() {
    let found = format!("{}{}", simple("A", 60, "192.0.2.1"), simple("AAAA", 60, "2001:db8::1"));
    let gone = format!("<Change><Action>DELETE</Action>{}</Change>", simple("AAAA", 60, "2001:db8::1"));
    assert_eq!(changes(&target(&["192.0.2.1"], &["2001:db8::1"]), &found), gone);
    let made = format!("<Change><Action>CREATE</Action>{}</Change>", simple("A", 60, "192.0.2.1"));
    assert_eq!(changes(&target(&["192.0.2.1"], &[]), ""), made);
}

#[test]
fn non_simple_set_is_refused_in_a_used_family() {
    let sets = page(&alias("AAAA")).unwrap().sets;
    assert!(read(&target(&["192.0.2.1"], &[]), &sets).is_ok(), "the application never had an IPv6 address");
    let weighted = simple("AAAA", 60, "2001:db8::1")
        .replace("<TTL>", "<SetIdentifier>one</SetIdentifier><Weight>10</Weight><TTL>");
    for (set, part) in [(alias("AAAA"), "AliasTarget"), (weighted, "SetIdentifier")] {
        let sets = page(&set).unwrap().sets;
        let Err(Failure::Permanent(reason)) = read(&target(&["192.0.2.1", "2001:db8::1"], &[]), &sets) else {
            panic!("{part} taken")
        };
        let expected = "replace it at Route 53 by one with simple routing first";
        let problem = format!("the AAAA record of `www.example.org` is not a simple one but has {part}");
        assert_eq!(reason, format!("{problem}: {expected}"));
    }
}

#[test]
fn missing_element_is_named() {
    let set = simple("A", 60, "192.0.2.1");
    for (sets, problem) in [
        (set.replace("Name>", "Label>"), "ResourceRecordSet has no Name"),
        (set.replace("Value>", "Content>"), "ResourceRecord has no Value"),
        (set.replace("60", "an hour"), "TTL is `an hour`"),
    ] {
        let Err(Failure::Permanent(reason)) = page(&sets) else { panic!("{problem}") };
        assert_eq!(reason, format!("unexpected answer from Route 53: {problem}"));
    }
    let Err(Failure::Retry(reason)) = Page::read(b"<html") else { panic!("taken") };
    assert!(reason.starts_with("the answer is not XML: "), "{reason}");
}

#[test]
fn octal_escapes_in_names_are_decoded() {
    let target = Target { record: "*.example.org.".into(), ..target(&["192.0.2.1"], &[]) };
    assert!(is_own(&target, "\\052.example.org.") && !is_own(&target, "www.example.org."));
}
