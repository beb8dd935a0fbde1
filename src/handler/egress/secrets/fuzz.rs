//! Feeds seeded, mutated input to the code that parses a guest's requests and redacts a server's responses.
//!
//! Nothing may panic, and each result is compared with what a standard parser reads.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use picored_core::permissions::policy::FieldPlace;
use serde_json::Value as Json;

use super::compressed::Coding;
use super::redact::Needles;
use super::{Known, Secrets, insert};
use crate::fuzzing::mutations::mutations;
use crate::handler::egress::fields::{FORM_TYPE, Fields, Found};

const SECRET: &str = "s3cr3t/K+y&=\"100%";
const PIECES: [&str; 14] = [
    "&do=b",
    "&key=",
    ";",
    "%",
    "%25",
    "\\",
    "\\u00",
    "\"",
    "{",
    "}",
    ",\"do\":\"b\"",
    ",\"p\":{}",
    "\"key\":1,",
    "\r\n",
];

fn known() -> Known {
    Known(vec![Arc::new(Needles::of_parts([SECRET.as_bytes()]))])
}

fn contains(text: &[u8], part: &str) -> bool {
    text.windows(part.len()).any(|window| window == part.as_bytes())
}

#[test]
fn mutated_forms_are_read_and_extended_as_a_server_reads_them() {
    let values = |form: &[u8], name: &str| -> Vec<String> {
        url::form_urlencoded::parse(form).filter(|(own, _)| own == name).map(|(_, value)| value.into()).collect()
    };
    let (headers, mut accepted) = ([("content-type".to_owned(), FORM_TYPE.into())], 0);
    for (seed, body) in mutations(b"zone=a.org&do=a&text=x%20y+z", &PIECES, 1000) {
        let found = Fields { query: "", headers: &headers, body: &body }.find(FieldPlace::Form, "do");
        if let (Found::Value(value), Ok(sent)) = (found, insert::in_form(&body, "", "key", SECRET.as_bytes())) {
            assert_eq!([values(&sent, "do"), values(&sent, "key")], [[&*value], [SECRET]], "seed {seed}");
            accepted += 1;
        }
    }
    assert!(accepted > 1000, "{accepted}");
}

#[test]
fn mutated_json_is_read_and_extended_as_a_server_reads_it() {
    let mut accepted = 0;
    for (seed, body) in mutations(br#"{"id": 1, "p": {"l": [true, "}\""], "do": "a"}, "z": null}"#, &PIECES, 3000) {
        let found = Fields { query: "", headers: &[], body: &body }.find(FieldPlace::Json, "/p/do");
        let sent = insert::in_json(&body, "/p/key", SECRET.as_bytes());
        let Ok(mut expected) = serde_json::from_slice::<Json>(&body) else { continue };
        if let Found::Value(value) = found {
            let read = &expected["p"]["do"];
            assert_eq!(value, read.as_str().map_or(read.to_string(), str::to_owned), "seed {seed}");
            accepted += 1;
        }
        if let Ok(sent) = sent {
            expected["p"]["key"] = SECRET.into();
            assert_eq!(serde_json::from_slice::<Json>(&sent).unwrap(), expected, "seed {seed}");
        }
    }
    assert!(accepted > 3000, "{accepted}");
}

#[test]
fn no_secret_survives_in_a_mutated_response() {
    let forms = [
        SECRET.to_owned(),
        percent_encode(SECRET.as_bytes(), NON_ALPHANUMERIC).to_string(),
        Json::from(SECRET).to_string(),
        STANDARD.encode(SECRET),
        HEXLOWER.encode(SECRET.as_bytes()),
    ];
    let known = known();
    for (seed, text) in mutations(forms.join(" and ").as_bytes(), &PIECES, 250) {
        let clean = known.scrub_bytes(&text).unwrap_or(text);
        assert!(!forms.iter().any(|form| contains(&clean, form)), "seed {seed}: {}", clean.escape_ascii());
    }
}

#[tokio::test]
async fn mutated_compressed_response_is_redacted_or_refused() {
    let (known, secrets, mut accepted) = (known(), Secrets::none(), 0);
    for coding in [Coding::Gzip, Coding::Zlib, Coding::Raw] {
        let sample = coding.compress(format!("you sent {SECRET}; ").repeat(3).as_bytes()).unwrap();
        for (seed, body) in mutations(&sample, &PIECES, 100) {
            let (size, clean) = secrets.scrub_compressed(&known, coding, &Bytes::from(body.clone()), 150).await;
            assert!(size <= 151, "seed {seed}");
            let Ok(clean) = clean else { continue };
            let mut content = Vec::new();
            coding.decompress(&clean.unwrap_or(body), 150, &mut content).unwrap();
            assert!(!contains(&content, SECRET), "seed {seed}");
            accepted += 1;
        }
    }
    assert!(accepted > 200, "{accepted}");
}
