//! `tags` of `[node]` and of each `[[app]]`. They travel by gossip, so their total size is limited.

use toml::Spanned;
use toml::de::DeValue;

use super::super::error::{Findings, Reported, all};
use super::super::raw::{Table, Text, as_scalar, wrong_type};
use super::at_most;
use super::value::parse_name;
use crate::protocol::node_state::ShortDigest;
use crate::types::name::TagKey;
use crate::types::tag::{self, MAX_TAG_BYTES, MAX_TAGS, MAX_TEXT_LEN, Tags};

/// Reads the `tags` of the sections of one config, and adds up their size.
#[derive(Debug, Default)]
pub struct TagReader {
    bytes: usize,
}

impl TagReader {
    /// Counts an application that the node only observes. Its digest shares a datagram with the node's tags.
    pub(super) fn reserve_for_observed(&mut self, table: &Table<'_>, findings: &mut Findings) {
        let had_room = self.bytes <= MAX_TAG_BYTES;
        self.bytes += size_of::<ShortDigest>();
        if had_room && self.bytes > MAX_TAG_BYTES {
            let message = format!(
                "the tags and the apps that this server only observes take {} bytes up to here, the limit is {MAX_TAG_BYTES}",
                self.bytes
            );
            findings.report(table.place(), message, "use fewer or shorter tags");
        }
    }

    /// The tags of `section`.
    pub fn read(&mut self, section: &Table<'_>, findings: &mut Findings) -> Result<Tags, Reported> {
        let Some(table) = section.table("tags", "`tags`", None, findings)? else { return Ok(Tags::new()) };
        let entries: Vec<_> = table.entries().collect();
        at_most(MAX_TAGS, "tags", entries.iter().map(|(key, _)| key.span()), findings)?;
        let tags = all(entries.iter().map(|(key, value)| tag(key, value, findings)))?;
        let had_room = self.bytes <= MAX_TAG_BYTES;
        self.bytes += tags.iter().map(|(key, text)| key.as_str().len() + text.as_str().len()).sum::<usize>();
        if had_room && self.bytes > MAX_TAG_BYTES {
            let message = format!(
                "the tags of this server and its apps have {} bytes up to here, the limit is {MAX_TAG_BYTES}",
                self.bytes
            );
            return Err(findings.report(table.place(), message, "leave some out, or use shorter keys and texts"));
        }
        Ok(tags.into_iter().collect())
    }
}

fn tag(key: &Text<'_>, value: &Spanned<DeValue<'_>>, findings: &mut Findings) -> Result<(TagKey, tag::Text), Reported> {
    let key: TagKey = parse_name("tags", key, findings)?;
    let Some(text) = as_scalar(value.get_ref()) else {
        let help = "give each tag one text, and put a key that has a `.` in quotes";
        return Err(wrong_type(key.as_str(), value, "a single value", help, findings));
    };
    let text = tag::Text::new(&text).map_err(|error| {
        let help = format!("write 1 to {MAX_TEXT_LEN} letters, digits and `._:/+=@-`, with no `-` first");
        findings.report(value.span(), format!("the tag `{key}` is not valid: {error}"), help)
    })?;
    Ok((key, text))
}
