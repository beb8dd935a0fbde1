//! The XML formats of Route 53: a page of record sets, and the batch that changes them. It sends nothing.
//!
//! Only simple sets are changed. An alias or a set with a routing policy is an error if the application has an address
//! of its type, because its owner must decide what to keep. Otherwise it is reported as foreign.

use std::fmt::Write as _;

use picored_handler::Failure;
use picored_handler::http::unlike;
use picored_handler::name::canonical;
use picored_handler::record::{Change, Family, Plan};
use picored_handler::rrset::{Found, Target};
use roxmltree::{Document, Node};

/// The elements of a simple set. A set with other elements is not simple.
const SIMPLE: [&str; 4] = ["Name", "Type", "TTL", "ResourceRecords"];

/// One page of the listing.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) sets: Vec<Rrset>,
    /// The start of the next page, if there is one.
    pub(crate) next: Option<Next>,
}

#[derive(Debug)]
pub(crate) struct Next {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) identifier: Option<String>,
}

/// The records of one name and type.
#[derive(Debug)]
pub(crate) struct Rrset {
    pub(crate) name: String,
    kind: String,
    ttl: u32,
    /// The values as listed, because a deletion must repeat them exactly.
    values: Vec<String>,
    /// The element that makes this set not simple.
    besides: Option<String>,
}

impl Page {
    /// Reads the API's answer.
    pub(crate) fn read(answer: &[u8]) -> Result<Self, Failure> {
        let broken = |problem: String| Failure::Retry(format!("the answer is not XML: {problem}"));
        let text = str::from_utf8(answer).map_err(|error| broken(error.to_string()))?;
        let document = Document::parse(text).map_err(|error| broken(error.to_string()))?;
        let root = document.root_element();
        let sets = elements(child(root, "ResourceRecordSets")?).map(Rrset::read).collect::<Result<_, _>>()?;
        let next = match text_of(root, "IsTruncated")? {
            "true" => Some(Next {
                name: text_of(root, "NextRecordName")?.to_string(),
                kind: text_of(root, "NextRecordType")?.to_string(),
                identifier: text_of(root, "NextRecordIdentifier").ok().map(str::to_string),
            }),
            _ => None,
        };
        Ok(Self { sets, next })
    }
}

impl Rrset {
    fn read(set: Node<'_, '_>) -> Result<Self, Failure> {
        let besides = elements(set).map(|part| part.tag_name().name()).find(|part| !SIMPLE.contains(part));
        let (ttl, values) = match besides {
            // An alias has neither.
            Some(_) => (0, Vec::new()),
            None => {
                let ttl = text_of(set, "TTL")?;
                let records = elements(child(set, "ResourceRecords")?);
                let values = records.map(|record| text_of(record, "Value").map(str::to_string));
                (ttl.parse().map_err(|_| odd(format!("TTL is `{ttl}`")))?, values.collect::<Result<_, _>>()?)
            }
        };
        let (name, kind) = (text_of(set, "Name")?.to_string(), text_of(set, "Type")?.to_string());
        Ok(Self { name, kind, ttl, values, besides: besides.map(str::to_string) })
    }
}

fn odd(problem: String) -> Failure {
    unlike("Route 53", problem)
}

fn elements<'a, 'input>(node: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    node.children().filter(Node::is_element)
}

fn child<'a, 'input>(node: Node<'a, 'input>, name: &str) -> Result<Node<'a, 'input>, Failure> {
    elements(node)
        .find(|child| child.tag_name().name() == name)
        .ok_or_else(|| odd(format!("{} has no {name}", node.tag_name().name())))
}

fn text_of<'a>(node: Node<'a, '_>, name: &str) -> Result<&'a str, Failure> {
    Ok(child(node, name)?.text().unwrap_or_default().trim())
}

/// Whether a listed name is the target's. The listing writes `*` as an octal escape.
pub(crate) fn is_own(target: &Target, name: &str) -> bool {
    canonical(&name.replace("\\052", "*")) == target.record
}

/// The addresses among the sets of the name.
pub(crate) fn read(target: &Target, sets: &[Rrset]) -> Result<Found, Failure> {
    // Any CNAME, simple or not, rules out addresses.
    let is_ours = |set: &Rrset| {
        let concerns = |family: &Family| family.name() == set.kind && target.wanted.concerns(*family);
        set.kind == "CNAME" || Family::ALL.iter().any(concerns)
    };
    if let Some((set, part)) = sets.iter().filter(|set| is_ours(set)).find_map(|set| Some((set, set.besides.as_ref()?)))
    {
        let problem = format!("the {} record of `{}` is not a simple one but has {part}", set.kind, target.label());
        return Err(Failure::Permanent(format!("{problem}: replace it at Route 53 by one with simple routing first")));
    }
    let simple = sets.iter().filter(|set| set.besides.is_none());
    target.find("Route 53", simple.map(|set| (set.kind.as_str(), set.ttl, set.values.iter().map(String::as_str))))
}

/// The type of a set that gives visitors of the name addresses which [`read`] has left out.
pub(crate) fn foreign_type<'a>(target: &Target, sets: &'a [Rrset]) -> Option<&'a str> {
    let not_simple = sets.iter().filter(|set| set.besides.is_some() && is_own(target, &set.name));
    not_simple.map(|set| set.kind.as_str()).find(|kind| matches!(*kind, "A" | "AAAA"))
}

/// The batch for the sets that differ. A deletion repeats the set's values, so the whole batch fails if they have
/// changed.
pub(crate) fn batch(sets: &[Rrset], plans: &[(&Target, &Plan)]) -> String {
    let mut changes = String::new();
    for (target, plan) in plans {
        let kind = plan.family.name();
        if let Some(old) = sets.iter().find(|set| set.kind == kind && is_own(target, &set.name)) {
            push(&mut changes, "DELETE", &target.record, kind, old.ttl, &old.values);
        }
        if plan.change != Change::Delete {
            let values: Vec<String> = plan.values.iter().map(ToString::to_string).collect();
            push(&mut changes, "CREATE", &target.record, kind, plan.ttl, &values);
        }
    }
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <ChangeResourceRecordSetsRequest xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\">\
         <ChangeBatch><Changes>{changes}</Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
    )
}

fn push(changes: &mut String, action: &str, name: &str, kind: &str, ttl: u32, values: &[String]) {
    let records: String = values
        .iter()
        .map(|value| format!("<ResourceRecord><Value>{}</Value></ResourceRecord>", escaped(value)))
        .collect();
    write!(
        changes,
        "<Change><Action>{action}</Action><ResourceRecordSet><Name>{}</Name><Type>{kind}</Type><TTL>{ttl}</TTL>\
         <ResourceRecords>{records}</ResourceRecords></ResourceRecordSet></Change>",
        escaped(name)
    )
    .expect("writing to a String cannot fail");
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests;
