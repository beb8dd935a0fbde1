//! Finds the lines of a template that match none of its file's shapes, by rendering it for made-up clusters.
//!
//! The clusters have this server's addresses, one more server, and every application, tag and value that the template
//! names. A branch that depends on a certain tag or value is not reached.

use std::collections::BTreeSet;
use std::sync::Arc;

use picored_core::config::{Config, Content, Handler, Source, TEMPLATE_KEY};
use picored_core::permissions::shape::{Shape, trim_line};
use picored_core::types::event::Event;
use picored_core::types::name::{AppName, NodeName, TagKey};
use picored_core::types::snapshot::{Endpoint, MemberInfo, MemberState, Snapshot, Unpublished, Value};
use picored_core::types::tag::{Tags, Text};

use super::scene;
use crate::handler::Loaded;

/// The text of every made-up tag and value. It is a number, so that a template can convert it.
const UNKNOWN: &str = "7357";
/// The name of the made-up server. It is in lower and upper case, so that it does not occur by chance.
const OTHER: &str = "otherServer";
/// The port of an application that this server does not have.
const PORT: u16 = 8080;
/// The starts of the calls that name an application.
const APP_FUNCTIONS: [&str; 3] = ["endpoints(", "servers(", "instances("];
/// The maximum number of lines that a warning lists.
const MAX_LISTED: usize = 50;

/// Whether `handler` is the stock handler that renders a template.
pub(crate) fn is_template(handler: &Handler) -> bool {
    matches!(&handler.source, Source::Builtin(name) if name == "template")
}

/// One warning with all lines that the handler's file would refuse, if there are any.
pub(crate) async fn warning(loaded: &Arc<Loaded>, config: &Config) -> Option<String> {
    let handler = Some(loaded.handler()).filter(|handler| is_template(handler))?;
    let (event, snapshots) = clusters(config, handler)?;
    let (mut file, mut refused) = (None, Vec::new());
    for snapshot in snapshots {
        let Ok((name, text)) = loaded.render(event.clone(), Arc::new(snapshot)).await else { continue };
        let Content::Lines(shapes) = &config.files.get(&name)?.content else { return None };
        // Both servers give the same line, which is listed once.
        for line in
            text.replace(OTHER, config.node.name.as_str()).split('\n').filter(|line| !trim_line(line).is_empty())
        {
            let shown = format!("{:?}", line.replace(UNKNOWN, "…"));
            let fits = |shape: &Shape| shape.could_match(line, UNKNOWN) || shape.could_match(trim_line(line), UNKNOWN);
            if !refused.contains(&shown) && !shapes.iter().any(fits) {
                refused.push(shown);
            }
        }
        file = Some(name);
    }
    let file = file.filter(|_| !refused.is_empty())?;
    let has_port_zero =
        refused.iter().any(|line| line.split(":0").skip(1).any(|rest| !rest.starts_with(char::is_numeric)));
    if refused.len() > MAX_LISTED {
        let more = refused.split_off(MAX_LISTED).len();
        refused.push(format!("and {more} more"));
    }
    Some(format!(
        "handler {}: its template gives lines that match no shape of the file {file}. Correct the template, or add \
         shapes to `lines`{}\n  {}",
        handler.name,
        if has_port_zero { "; against port 0, set `port` in [[app]]" } else { "" },
        refused.join("\n  ")
    ))
}

/// Clusters with and without the optional tags and values, in which the other server is published, on standby or down.
fn clusters(config: &Config, handler: &Handler) -> Option<(Event, [Snapshot; 4])> {
    let template = handler.config.get(TEMPLATE_KEY)?;
    let arguments = APP_FUNCTIONS.into_iter().flat_map(|function| quoted_after(template, function));
    let mut named: Vec<AppName> = arguments.filter_map(|word| AppName::new(word).ok()).collect();
    if named.is_empty() && config.apps.is_empty() {
        // A template may loop over `apps`.
        named.extend(AppName::new(UNKNOWN));
    }
    let own = config.apps.iter().map(|app| &app.name);
    let apps: BTreeSet<&AppName> = own.chain(&named).filter(|app| handler.sees(app)).collect();
    let (event, mut plain) = scene(config, handler, &apps)?;

    let other = NodeName::new(OTHER).expect("the name is valid");
    plain.members.push(MemberInfo { name: other.clone(), ..plain.node.clone() });
    plain.members.sort_by(|left, right| left.name.cmp(&right.name));
    for (name, set) in &mut plain.apps {
        if config.apps.iter().all(|app| app.name != *name) {
            set.endpoints.iter_mut().for_each(|endpoint| endpoint.port = PORT);
        }
        let copies: Vec<_> = set.endpoints.iter().map(|it| Endpoint { member: other.clone(), ..it.clone() }).collect();
        set.endpoints.extend(copies);
        set.endpoints.sort();
        let tags = plain.app_tags.get(&(name.clone(), plain.node.name.clone())).cloned();
        plain.app_tags.extend(tags.map(|tags| ((name.clone(), other.clone()), tags)));
    }

    let unknown = Text::new(UNKNOWN).expect("the text is valid");
    let mut with_values = plain.clone();
    let value = Value { text: unknown.clone(), revision: UNKNOWN.to_owned() };
    with_values.values.extend(handler.values.iter().map(|key| (key.clone(), value.clone())));
    with_values.members.iter_mut().filter(|it| it.name == other).for_each(|it| it.state = MemberState::Down);

    let mut with_standby = with_values.clone();
    for (snapshot, state) in [(&mut with_values, Unpublished::Failing), (&mut with_standby, Unpublished::Standby)] {
        for set in snapshot.apps.values_mut() {
            set.unpublished.extend(set.endpoints.extract_if(.., |it| it.member == other).map(|it| (it, state)));
        }
    }

    let mut with_tags = Snapshot { values: with_values.values.clone(), ..plain.clone() };
    let fields = template.split(".tags.").skip(1).filter_map(|rest| rest.split(|c: char| !is_field(c)).next());
    let keys = fields.chain(quoted_after(template, "tags[")).filter_map(|key| TagKey::new(key).ok());
    let tags: Tags = keys.filter(|key| handler.sees_tag(key)).map(|key| (key, unknown.clone())).collect();
    for member in with_tags.members.iter_mut().chain([&mut with_tags.node]) {
        member.tags = tags.clone().into_iter().chain(std::mem::take(&mut member.tags)).collect();
    }

    let mut clusters = [plain, with_values, with_standby, with_tags];
    for cluster in &mut clusters {
        cluster.derive_instances(event.time);
    }
    Some((event, clusters))
}

/// The texts in quotes that follow `start`, as in `endpoints("api")` and `tags["lb-pool"]`.
fn quoted_after<'t>(template: &'t str, start: &'t str) -> impl Iterator<Item = &'t str> {
    let arguments = template.split(start).skip(1);
    arguments.filter_map(|rest| rest.trim_start().strip_prefix(['"', '\''])?.split(['"', '\'']).next())
}

fn is_field(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}
