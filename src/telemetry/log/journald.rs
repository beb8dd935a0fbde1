//! Levels for systemd's journal, so that `journalctl -p warning -u picored` finds warnings and errors.
//!
//! The journal reads `<3>` at the start of a line as its level. It also breaks long lines, and reads each part in the
//! same way. So nothing else in a line may look like a level, wherever the line is broken.

use std::os::fd::AsFd;

use tracing::Level;

use super::Format;

/// Whether `stream` is connected to the journal: `JOURNAL_STREAM` holds the device and inode of its socket.
pub fn is_journal(stream: impl AsFd) -> bool {
    std::env::var("JOURNAL_STREAM").is_ok_and(|named| is_named(stream, &named))
}

fn is_named(stream: impl AsFd, named: &str) -> bool {
    let Ok(found) = rustix::fs::fstat(stream) else { return false };
    named == format!("{}:{}", found.st_dev, found.st_ino)
}

/// The line with its level in front.
pub fn with_level(level: Level, format: Format, line: &str) -> String {
    let number = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        _ => 7,
    };
    let escaped = if format == Format::Json { r"\u003c" } else { r"\u{3c}" };
    let mut text = format!("<{number}>");
    let mut rest = line;
    while let Some(place) = rest.find('<') {
        let (before, after) = (&rest[..place], &rest[place + 1..]);
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let is_level = (1..=3).contains(&digits) && after.as_bytes().get(digits) == Some(&b'>');
        text.extend([before, if is_level { escaped } else { "<" }]);
        rest = after;
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_level_of_a_line_counts() {
        for (level, number) in
            [(Level::ERROR, 3), (Level::WARN, 4), (Level::INFO, 6), (Level::DEBUG, 7), (Level::TRACE, 7)]
        {
            assert_eq!(with_level(level, Format::Text, "a <b> <>\n"), format!("<{number}>a <b> <>\n"));
        }
        let forged = "<0>a <<007> <1234> <1";
        assert_eq!(with_level(Level::INFO, Format::Text, forged), r"<6>\u{3c}0>a <\u{3c}007> <1234> <1");
        let json = with_level(Level::INFO, Format::Json, r#"{"said":"<0>"}"#);
        let value: serde_json::Value = serde_json::from_str(json.strip_prefix("<6>").unwrap()).unwrap();
        assert_eq!((value["said"].as_str(), json.matches("<0>").count()), (Some("<0>"), 0));
    }

    #[test]
    fn journal_is_detected_by_its_socket() {
        use std::os::unix::fs::MetadataExt;
        let file = tempfile::tempfile().unwrap();
        let found = file.metadata().unwrap();
        let (device, inode) = (found.dev(), found.ino());
        assert!(is_named(&file, &format!("{device}:{inode}")));
        for other in ["".into(), format!("{device}:{}", inode + 1), format!("{}:{inode}", device + 1), "8".into()] {
            assert!(!is_named(&file, &other), "{other}");
        }
    }
}
