//! Redacts secrets from text. Finds them verbatim, fully or partly percent-encoded, JSON-escaped, in hexadecimal, and
//! in base64 at any alignment, ignoring case. Escapes may be nested, as in a URL inside a URL.
//!
//! Other encodings and partial secrets are not detected. Each input byte is read only a few times, whatever the input,
//! so a server cannot stall the daemon with a crafted response. Applied to every response before a guest sees it, and
//! to all guest output before it is shown.

use std::collections::BTreeSet;
use std::ops::Range;
use std::ptr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use percent_encoding::{AsciiSet, percent_encode};
use zeroize::Zeroizing;

use super::sigv4::IN_QUERY;

/// The replacement for a secret.
pub(crate) const MARK: &[u8] = b"[secret]";
/// What the scheme `path` encodes.
const IN_SEGMENT: &AsciiSet = &IN_QUERY.remove(b':');
/// The shortest remainder of a truncated secret that is detected.
const MIN_FRAGMENT_BYTES: usize = 4;
/// The length of the needle prefix that is matched first: as many bytes as fit in a `u64`. No encoding of a secret is
/// shorter.
const HEAD: usize = 8;
const _: () = assert!(HEAD <= super::MIN_SECRET_BYTES);
/// How many layers of escapes are undone: the daemon's own, and two of a server.
const MAX_ESCAPE_DEPTH: usize = 3;
/// What a cut can leave of the longest escape, which is JSON's `\u0037` inside two more strings.
const MAX_ESCAPE_REST_BYTES: usize = 8;

/// The search patterns for one value, one per encoding.
pub(super) struct Needles(Vec<Needle>);

#[derive(Clone)]
struct Needle {
    /// Normalized with [`folded`].
    bytes: Zeroizing<Vec<u8>>,
    /// Whether the preceding and the following character also carry bits of the secret, as in base64.
    shares: (bool, bool),
}

impl Needles {
    pub(super) fn new(secret: &[u8]) -> Self {
        let hex = secret.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let hex = hex.map(|digit| b"0123456789abcdef"[usize::from(digit)]).collect();
        let plain = |bytes: Vec<u8>| Needle::new(Zeroizing::new(bytes), (false, false));
        let encoded = [0, 1, 2].map(|before| in_base64(secret, before));
        Self([plain(secret.to_vec()), plain(hex)].into_iter().chain(encoded).collect())
    }

    /// The patterns for several values.
    pub(super) fn of_each<'v>(values: impl IntoIterator<Item = &'v [u8]>) -> Self {
        Self(values.into_iter().flat_map(|value| Self::new(value).0).collect())
    }

    /// The patterns for all `parts` of one secret, and for each form in which a request carries them: a server may
    /// put a whole URL, body or header into base64 or hexadecimal.
    pub(super) fn of_parts<'p>(parts: impl IntoIterator<Item = &'p [u8]>) -> Self {
        let mut needles = Vec::new();
        for part in parts {
            let json = Zeroizing::new(serde_json::to_vec(&String::from_utf8_lossy(part)).unwrap_or_default());
            let percent = |set| percent_encode(part, set).flat_map(str::bytes).collect();
            let json = json.get(1..json.len().saturating_sub(1)).unwrap_or(part).to_vec();
            let mut forms = Zeroizing::new(vec![part.to_vec(), percent(IN_QUERY), percent(IN_SEGMENT), json]);
            forms.dedup();
            needles.extend(forms.iter().flat_map(|form| Self::new(form).0));
            // Inside the base64 of `Authorization: Basic`.
            needles.extend((0..3).flat_map(|before| Self::new(&base64_core(part, before)).0.into_iter().skip(1)));
        }
        Self(needles)
    }
}

/// Those patterns of `needles` that none of `texts` contains.
pub(super) fn absent_from(texts: &[&[u8]], needles: &[Arc<Needles>]) -> Needles {
    let mut present = BTreeSet::new();
    for text in texts {
        depths(text)
            .for_each(|depth| scan(text, needles, depth, |needle, _| _ = present.insert(ptr::from_ref(needle))));
    }
    let all = needles.iter().flat_map(|needles| &needles.0);
    Needles(all.filter(|needle| !present.contains(&ptr::from_ref(*needle))).cloned().collect())
}

fn in_base64(secret: &[u8], before: usize) -> Needle {
    Needle::new(base64_core(secret, before), (!before.is_multiple_of(3), !(before + secret.len()).is_multiple_of(3)))
}

/// Returns the base64 characters that depend only on the secret when `before` bytes precede it.
fn base64_core(secret: &[u8], before: usize) -> Zeroizing<Vec<u8>> {
    let mut whole = Zeroizing::new(vec![0; before]);
    whole.extend_from_slice(secret);
    let text = Zeroizing::new(STANDARD_NO_PAD.encode(&*whole));
    let (start, end) = (8 * before, 8 * whole.len());
    Zeroizing::new(text.as_bytes()[start.div_ceil(6)..end / 6].to_vec())
}

impl Needle {
    fn new(mut bytes: Zeroizing<Vec<u8>>, shares: (bool, bool)) -> Self {
        bytes.iter_mut().for_each(|byte| *byte = folded(*byte));
        Self { bytes, shares }
    }

    fn head(&self) -> u64 {
        self.bytes[..HEAD].iter().fold(0, |head, byte| shifted(head, *byte))
    }

    /// Extends a match to the adjacent characters that carry bits of the secret.
    fn widened(&self, text: &[u8], place: Range<usize>) -> Range<usize> {
        let is_digit =
            |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(byte));
        let before = self.shares.0 && is_digit(text[..place.start].last());
        let after = self.shares.1 && is_digit(text.get(place.end));
        place.start - usize::from(before)..place.end + usize::from(after)
    }
}

/// Replaces each secret in `text` with the marker. Returns `None` if there are none.
pub(super) fn without(text: &[u8], needles: &[Arc<Needles>]) -> Option<Vec<u8>> {
    // A `%` or `\` in the secret may appear literally or encoded, so search the whole text at each depth.
    let mut places: Vec<_> = depths(text).flat_map(|depth| find(text, needles, depth)).collect();
    places.sort_unstable_by_key(|place| place.start);
    if places.is_empty() {
        return None;
    }
    let (mut clean, mut kept) = (Vec::new(), 0);
    for Range { start, end } in places {
        // Several searches may have found the same match.
        if start >= kept {
            clean.extend_from_slice(&text[kept..start]);
            clean.extend_from_slice(MARK);
        }
        kept = kept.max(end);
    }
    clean.extend_from_slice(&text[kept..]);
    Some(clean)
}

/// Returns how many bytes at the start of `text` are the remainder of a truncated secret.
pub(super) fn cut_at_start(text: &[u8], needles: &[Arc<Needles>]) -> usize {
    // The cut may have gone through an escape. The `37` of `%37` would then hide all that follows it.
    let is_of_escape = |byte: &&u8| byte.is_ascii_hexdigit() || b"\\u".contains(byte);
    let longest = text.iter().take(MAX_ESCAPE_REST_BYTES).take_while(is_of_escape).count();
    let ends = (0..=longest).filter_map(|skipped| Some(skipped + remainder(&text[skipped..], needles)?));
    ends.max().unwrap_or(0)
}

/// The length of the end of a secret with which `text` begins.
fn remainder(text: &[u8], needles: &[Arc<Needles>]) -> Option<usize> {
    let ends = depths(text).map(|depth| {
        let (bytes, places): (Vec<u8>, Vec<Range<usize>>) = units(text, depth).unzip();
        let borders = borders(&bytes);
        let needles = needles.iter().flat_map(|needles| &needles.0);
        // The longest prefix of the text that is a proper suffix of each needle.
        let matched = needles.map(|needle| {
            needle.bytes[1..].iter().fold(0, |matched, byte| matched_after(&bytes, &borders, matched, *byte))
        });
        matched.max().filter(|matched| *matched >= MIN_FRAGMENT_BYTES).map(|matched| places[matched - 1].end)
    });
    ends.flatten().max()
}

/// The search state for one needle.
struct Search<'n> {
    needle: &'n Needle,
    /// See [`borders`]. Computed only once the needle's head is seen, which most texts do not contain.
    borders: Vec<usize>,
    /// The number of bytes matched so far. Below `HEAD`, only the head is searched for.
    matched: usize,
}

/// Finds all needles in `text` with `depth` layers of escapes undone. Returns the matches in order, with overlapping ones merged.
fn find(text: &[u8], needles: &[Arc<Needles>], depth: usize) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    scan(text, needles, depth, |needle, place| {
        let mut place = needle.widened(text, place);
        while let Some(before) = found.pop_if(|before| before.end > place.start) {
            place = before.start.min(place.start)..before.end.max(place.end);
        }
        found.push(place);
    });
    found
}

/// Reports each match, in the order of their ends.
fn scan(text: &[u8], needles: &[Arc<Needles>], depth: usize, mut report: impl FnMut(&Needle, Range<usize>)) {
    let needles = needles.iter().flat_map(|needles| &needles.0);
    let mut searches: Vec<Search<'_>> =
        needles.map(|needle| Search { needle, borders: Vec::new(), matched: 0 }).collect();
    searches.sort_unstable_by_key(|search| search.needle.head());
    let heads = Zeroizing::new(searches.iter().map(|search| search.needle.head()).collect::<Vec<u64>>());
    let longest = searches.iter().map(|search| search.needle.bytes.len()).max().unwrap_or(0);
    // A ring buffer with the text offsets of the most recent decoded bytes.
    let mut starts = vec![0; longest.next_power_of_two()];
    let last_place = starts.len() - 1;
    let mut begun: Vec<usize> = Vec::new();
    let mut last_bytes = 0;
    for (number, (byte, place)) in units(text, depth).enumerate() {
        starts[number & last_place] = place.start;
        begun.retain(|index| {
            let Search { needle, borders, matched } = &mut searches[*index];
            *matched = matched_after(&needle.bytes, borders, *matched, byte);
            *matched >= HEAD
        });
        last_bytes = shifted(last_bytes, byte);
        let first = heads.partition_point(|head| *head < last_bytes);
        for index in (first..heads.len()).take_while(|index| heads[*index] == last_bytes) {
            let Search { needle, borders: known, matched } = &mut searches[index];
            if *matched < HEAD {
                if known.is_empty() {
                    *known = borders(&needle.bytes);
                }
                *matched = HEAD;
                begun.push(index);
            }
        }
        for Search { needle, matched, .. } in begun.iter().map(|index| &searches[*index]) {
            if *matched == needle.bytes.len() {
                report(needle, starts[(number + 1 - matched) & last_place]..place.end);
            }
        }
    }
}

fn shifted(last_bytes: u64, byte: u8) -> u64 {
    (last_bytes << 8) | u64::from(byte)
}

/// One Knuth-Morris-Pratt step: returns the matched length of `pattern` after `byte`, given `matched` before it.
fn matched_after(pattern: &[u8], borders: &[usize], mut matched: usize, byte: u8) -> usize {
    while pattern.get(matched) != Some(&byte) {
        if matched == 0 {
            return 0;
        }
        matched = borders[matched - 1];
    }
    matched + 1
}

/// The KMP failure function: for each prefix of `pattern`, the length of its longest proper prefix that is also a
/// suffix.
fn borders(pattern: &[u8]) -> Vec<usize> {
    let (mut borders, mut matched) = (vec![0], 0);
    for byte in pattern.iter().skip(1) {
        matched = matched_after(pattern, &borders, matched, *byte);
        borders.push(matched);
    }
    borders
}

/// The depths at which `text` reads differently: each layer of escapes makes it shorter.
fn depths(text: &[u8]) -> impl Iterator<Item = usize> {
    let has_escapes = text.iter().any(|byte| matches!(byte, b'%' | b'\\'));
    let length = move |depth| units(text, depth).count();
    (0..=MAX_ESCAPE_DEPTH).take_while(move |depth| *depth == 0 || (has_escapes && length(*depth) < length(depth - 1)))
}

/// Yields the decoded and normalized bytes of a text, each with its range in the input.
fn units(text: &[u8], depth: usize) -> impl Iterator<Item = (u8, Range<usize>)> {
    let mut end = 0;
    let units = std::iter::from_fn(move || {
        let (byte, length) = decoded(&text[end..], depth)?;
        end += length;
        Some((folded(byte), end - length..end))
    });
    // Skip line breaks: base64 may be wrapped, and secrets are always a single line.
    units.filter(|(byte, _)| !matches!(byte, b'\r' | b'\n'))
}

/// Undoes `depth` layers of escapes on the next byte, if any. Returns it with the number of input bytes consumed.
fn decoded(text: &[u8], depth: usize) -> Option<(u8, usize)> {
    let first = *text.first()?;
    if depth == 0 || !matches!(first, b'%' | b'\\') {
        return Some((first, 1));
    }
    let (first, start) = decoded(text, depth - 1)?;
    let mut end = start;
    let mut next = || decoded(&text[end..], depth - 1).inspect(|(_, length)| end += length).map(|(byte, _)| byte);
    let found = match first {
        b'%' => hex_byte(&mut next),
        b'\\' => match next() {
            Some(b'u') => hex_byte(&mut next).filter(|high| *high == 0).and_then(|_| hex_byte(&mut next)),
            escaped => escaped.filter(|byte| b"\"\\/'".contains(byte)),
        },
        _ => None,
    };
    Some(found.map_or((first, start), |byte| (byte, end)))
}

/// Reads two hexadecimal digits.
fn hex_byte(next: &mut impl FnMut() -> Option<u8>) -> Option<u8> {
    let mut digit = || char::from(next()?).to_digit(16);
    u8::try_from(digit()? * 16 + digit()?).ok()
}

/// Maps equivalent bytes to one value: upper and lower case, the two base64 alphabets, and the two ways that form
/// encoding writes a space.
fn folded(byte: u8) -> u8 {
    match byte {
        b'-' | b' ' => b'+',
        b'_' => b'/',
        byte => byte.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    use super::*;

    const SECRET: &str = "s3cr3t/K+y~ 100%\\\"";

    fn scrubbed(text: &str) -> String {
        let needles = [Arc::new(Needles::new(SECRET.as_bytes()))];
        without(text.as_bytes(), &needles)
            .map_or_else(|| text.to_owned(), |clean| String::from_utf8_lossy(&clean).into_owned())
    }

    #[test]
    fn every_encoding_is_found() {
        let all_percent: String = SECRET.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let json = serde_json::to_string(SECRET).unwrap();
        let forms = [
            SECRET.to_owned(),
            SECRET.to_ascii_uppercase(),
            all_percent.clone(),
            all_percent.to_ascii_lowercase(),
            "s3cr3t%2FK%2By~%20100%25%5C%22".into(),
            "s3cr3t/K%2by~+100%25%5c%22".into(),
            json[1..json.len() - 1].to_owned(),
            "s3cr3t\\/K\\u002by~ 100%\\\\\\\"".into(),
            SECRET.bytes().map(|byte| format!("{byte:02x}")).collect(),
            SECRET.bytes().map(|byte| format!("{byte:02X}")).collect(),
        ];
        for form in forms {
            assert_eq!(scrubbed(&format!("a {form} b {form}")), "a [secret] b [secret]", "{form}");
            assert_eq!(scrubbed(&form), "[secret]");
        }
    }

    #[test]
    fn sent_form_is_found_when_it_is_encoded_again() {
        let needles = [Arc::new(Needles::of_parts([SECRET.as_bytes()]))];
        let encodings: [fn(&str) -> String; 4] = [
            |text| percent_encode(text.as_bytes(), IN_QUERY).to_string(),
            |text| serde_json::to_string(text).unwrap(),
            |text| STANDARD.encode(format!("a:{text}")),
            |text| text.bytes().map(|byte| format!("{byte:02x}")).collect(),
        ];
        let [percent, json, ..] = encodings;
        let twice = encodings[..3].iter().flat_map(|sent| encodings.map(|again| again(&sent(SECRET))));
        for form in twice.chain([percent(&percent(&percent(SECRET))), json(&percent(&json(SECRET)))]) {
            let clean = without(form.as_bytes(), &needles).unwrap_or_else(|| panic!("{form} is not redacted"));
            assert!(clean.len() <= MARK.len() + 16, "{form}: {}", String::from_utf8_lossy(&clean));
        }
    }

    #[test]
    fn base64_is_found_at_any_alignment() {
        for before in ["", "a", "ab", "user:", "abcd"] {
            for after in ["", "z", "zy", "zyx"] {
                let text = format!("{before}{SECRET}{after}");
                let standard = STANDARD.encode(&text);
                let wrapped: Vec<_> =
                    standard.as_bytes().chunks(7).map(|line| std::str::from_utf8(line).unwrap()).collect();
                for form in [
                    standard.clone(),
                    URL_SAFE_NO_PAD.encode(&text),
                    standard.replace('+', "%2B").replace('/', "%2f").replace('=', "%3D"),
                    wrapped.join("\r\n"),
                ] {
                    let shown = scrubbed(&form);
                    assert!(shown.contains("[secret]"), "{form}: {shown}");
                    let rest = shown.replace("[secret]", "").replace("%3D", "");
                    assert!(rest.len() <= 2 * (before.len() + after.len()) + 2, "{form}: {shown}");
                }
            }
        }
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        for text in ["", "s3cr3t", "%", "%2", "\\", "\\u00", "100%\\\"", "s3cr3t/K+y~ 100%\\", "é%zz\\x", "+++++"] {
            assert_eq!(scrubbed(text), text);
        }
        let needles = [Arc::new(Needles::new(SECRET.as_bytes()))];
        assert_eq!(without(&[0xff, 0, 0x80, b'%', b'\\'], &needles), None);
    }

    #[test]
    fn repeated_prefix_of_a_secret_is_scanned_in_linear_time() {
        // A naive search would take minutes.
        let secret = "a".repeat(4095) + "b";
        let needles = [Arc::new(Needles::new(secret.as_bytes()))];
        let text = "a".repeat(1 << 20);
        assert_eq!(without(text.as_bytes(), &needles), None);
        let clean = without(format!("{text}b, {secret}").as_bytes(), &needles).unwrap();
        assert_eq!(clean, ("a".repeat((1 << 20) - 4095) + "[secret], [secret]").into_bytes());
    }

    #[test]
    fn overlapping_secrets_are_redacted_as_one() {
        let needles = ["abcdabcdabcd", "dabcdxyz"].map(|secret| Arc::new(Needles::new(secret.as_bytes())));
        let clean = |text: &str| String::from_utf8(without(text.as_bytes(), &needles).unwrap()).unwrap();
        assert_eq!(clean("-abcdabcdabcdabcdxyz-dabcdxyz"), "-[secret]-[secret]");
        assert_eq!(clean("dabcdxyzdabcdxyz."), "[secret][secret].");
    }

    #[test]
    fn truncated_secret_is_found_at_the_start() {
        let needles = [Arc::new(Needles::new(b"correct-horse"))];
        assert_eq!(cut_at_start(b"t-horse and more", &needles), 7);
        assert_eq!(cut_at_start(b"%2Dhorse and more", &needles), 8);
        assert_eq!(cut_at_start(b"74%2Dhorse and more", &needles), 10, "the cut goes through an escape");
        assert_eq!(cut_at_start(b"rse and more", &needles), 0, "the fragment is too short");
        assert_eq!(cut_at_start(b"horses", &needles), 5);
        assert_eq!(cut_at_start(b"", &needles), 0);
    }
}
