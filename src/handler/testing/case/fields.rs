//! Mutation testing for case files: renames each field of the mocked responses and reruns the cases.
//!
//! The cases should catch a provider that renames a field or a handler that misspells one. If every case still passes
//! after a rename, then either a case is missing or the field is unused and the file must list it as `unread`.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use crate::handler::case::{Case, Cases, Exchange};
use crate::handler::compare::Difference;
use crate::handler::run::loaded::Loaded;

impl Loaded {
    /// Renames each response field in turn. Reports the fields that no case depends on, unless the file lists them as
    /// `unread`, and any unnecessary entries in `unread`.
    pub async fn test_fields(self: &Arc<Self>, file: &Cases) -> Vec<Difference> {
        // A case that already fails cannot detect a rename.
        let mut cases = Vec::new();
        for case in &file.cases {
            if self.test(case).await.is_empty() {
                cases.push(case);
            }
        }
        let (mut found, mut unread) = (Vec::new(), BTreeSet::new());
        for field in fields(&file.cases) {
            if self.detects_rename(&cases, &field).await {
                continue;
            }
            if !file.unread.contains(&field.path) {
                let place = format!("field {} in the answer to {}", field.path, field.request);
                found.push(Difference::new(place, "a case that fails without it", "none"));
            }
            unread.insert(field.path);
        }
        for path in file.unread.iter().filter(|path| !unread.contains(*path)) {
            found.push(Difference::new(format!("field {path}"), "unread", "read, or in no answer"));
        }
        found
    }

    async fn detects_rename(self: &Arc<Self>, cases: &[&Case], field: &Field) -> bool {
        for case in cases.iter().filter_map(|case| renamed(case, field)) {
            if !self.test(&case).await.is_empty() {
                return true;
            }
        }
        false
    }
}

/// A field in the responses to one kind of request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Field {
    /// Method and path.
    request: String,
    /// The dot-separated names from the root to the field. Arrays add no segment.
    path: String,
}

fn request(exchange: &Exchange) -> String {
    format!("{} {}", exchange.method, exchange.target.path())
}

/// Collects the fields of all responses.
fn fields(cases: &[Case]) -> BTreeSet<Field> {
    let mut found = BTreeSet::new();
    for exchange in cases.iter().flat_map(|case| &case.http) {
        let Ok(reply) = &exchange.answer.reply else { continue };
        visit_body(&reply.body, &mut |path| {
            found.insert(Field { request: request(exchange), path: path.to_owned() });
            false
        });
    }
    found
}

/// Returns the case with the field renamed in all its responses, or `None` if no response has it.
fn renamed(case: &Case, field: &Field) -> Option<Case> {
    let mut case = case.clone();
    let mut is_there = false;
    for exchange in case.http.iter_mut().filter(|exchange| request(exchange) == field.request) {
        let Ok(reply) = &mut exchange.answer.reply else { continue };
        let mut is_here = false;
        let body = visit_body(&reply.body, &mut |path| {
            is_here |= path == field.path;
            path == field.path
        });
        if let Some(body) = body.filter(|_| is_here) {
            reply.body = body.into_bytes();
            is_there = true;
        }
    }
    is_there.then_some(case)
}

/// Calls `renames` with the path of each field in a JSON body or a body with an XML declaration, and renames the field
/// if it returns true.
fn visit_body(body: &[u8], renames: &mut impl FnMut(&str) -> bool) -> Option<String> {
    let body = str::from_utf8(body).ok()?;
    if body.starts_with("<?xml") {
        return visit_elements(body, renames);
    }
    let mut value = serde_json::from_str(body).ok()?;
    visit(&mut value, "", renames);
    Some(value.to_string())
}

/// Treats XML elements as fields. Markup characters in text or attribute values are not supported.
fn visit_elements(text: &str, renames: &mut impl FnMut(&str) -> bool) -> Option<String> {
    let (mut changed, mut open): (String, Vec<(&str, bool)>) = (String::new(), Vec::new());
    let mut parts = text.split('<');
    changed += parts.next()?;
    for part in parts {
        let (tag, after) = part.split_once('>')?;
        let name = tag.split([' ', '/']).next()?;
        let rename = |is_renamed| if is_renamed { "-renamed" } else { "" };
        changed += &if let Some(closed) = tag.strip_prefix('/') {
            let (_, is_renamed) = open.pop().filter(|(name, _)| *name == closed)?;
            format!("</{closed}{}>{after}", rename(is_renamed))
        } else if name.starts_with(['?', '!']) {
            format!("<{tag}>{after}")
        } else {
            let names: Vec<_> = open.iter().map(|(name, _)| *name).chain([name]).collect();
            let is_renamed = renames(&names.join("."));
            if !tag.ends_with('/') {
                open.push((name, is_renamed));
            }
            format!("<{name}{}{}>{after}", rename(is_renamed), &tag[name.len()..])
        };
    }
    open.is_empty().then_some(changed)
}

/// Calls `renames` with the path of each field in `value`, and renames the field if it returns true.
fn visit(value: &mut Value, path: &str, renames: &mut impl FnMut(&str) -> bool) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, path, renames)),
        Value::Object(entries) => {
            for (name, mut value) in std::mem::take(entries) {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                let name = if renames(&path) { format!("{name}-renamed") } else { name };
                visit(&mut value, &path, renames);
                entries.insert(name, value);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_field_is_renamed_in_every_occurrence() {
        let text = "[[case]]\nname = \"x\"\nexpect = { done = \"changed\" }\nhttp = [\n\
                    { request = \"GET http://a/\", body = '{\"a\": [{\"b\": 1}, {\"b\": {\"b\": 2}}], \"b\": 3}' },\n\
                    { request = \"GET http://a/\", body = 'b' },\n{ request = \"GET http://a/\", error = \"tls\" }]";
        let cases = Cases::parse(text).unwrap().cases;
        assert_eq!(fields(&cases).into_iter().map(|field| field.path).collect::<Vec<_>>(), ["a", "a.b", "a.b.b", "b"]);
        let body = |request: &str, path: &str| {
            let field = Field { request: request.into(), path: path.into() };
            renamed(&cases[0], &field)
                .map(|case| String::from_utf8(case.http[0].answer.reply.clone().unwrap().body).unwrap())
        };
        assert_eq!(body("GET /", "a.b").unwrap(), r#"{"a":[{"b-renamed":1},{"b-renamed":{"b":2}}],"b":3}"#);
        assert_eq!(body("GET /", "b").unwrap(), r#"{"a":[{"b":1},{"b":{"b":2}}],"b-renamed":3}"#);
        assert_eq!((body("GET /", "c"), body("PUT /", "b")), (None, None));
    }

    #[test]
    fn xml_element_is_renamed_in_every_occurrence() {
        let text = "<?xml version=\"1.0\"?>\n<a x=\"1\"><b>1</b><c/><b><c>2</c></b></a>";
        let rename = |field: &str| {
            let mut paths = Vec::new();
            let changed = visit_body(text.as_bytes(), &mut |path| {
                paths.push(path.to_owned());
                path == field
            });
            (paths.join(" "), changed.unwrap())
        };
        assert_eq!(rename("c"), ("a a.b a.c a.b a.b.c".to_owned(), text.to_owned()));
        assert_eq!(rename("a.b").1, text.replace("<b>", "<b-renamed>").replace("</b>", "</b-renamed>"));
        assert_eq!(rename("a.c").1, text.replace("<c/>", "<c-renamed/>"));
        for broken in ["<?xml", "<?xml?><a>", "<?xml?><a></b>", "<?xml?></a>"] {
            assert_eq!(visit_body(broken.as_bytes(), &mut |_| false), None, "{broken}");
        }
    }
}
