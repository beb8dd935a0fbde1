//! What a hostile handler can do with the schemes `hmac` and `jwt`. `tests/external/signing` verifies the signatures.

use std::collections::BTreeSet;

use picored_testkit::http::{Recorder, response};
use picored_testkit::support::{done, event, run, snapshot};

use super::rpc::{api, load};

fn hmac(keys: &str) -> String {
    format!("methods = ['GET', 'POST']\nauth = {{ scheme = 'hmac', secret = 'a', {keys} }}")
}

#[tokio::test]
async fn handler_cannot_set_the_signature_or_have_an_unclear_field_signed() {
    for (keys, call, words) in [
        ("message = '{path}', query = 'sign'", "'/?SIGN=x'", "the host's to set"),
        ("message = '{body}', form = 'sign'", "'/?sign=x', { method: 'POST', body: 'a=1' }", "the host's to set"),
        ("message = '{body}', json = 'sign'", "'/', { method: 'POST', body: '{\"Sign\":1}' }", "the host's to set"),
        ("message = '{query:t}', header = 'X-Sign'", "'/'", "lacks it"),
        ("message = '{query:t}', header = 'X-Sign'", "'/?t=1&T=2'", "more than once"),
        (
            "message = '{json:t}', header = 'X-Sign'",
            "'/', { method: 'POST', body: '{\"t\":1,\"t\":2}' }",
            "more than once",
        ),
        ("message = '{header:X-T}', header = 'X-Sign'", "'/', { headers: { 'x-t': '1', x_t: '2' } }", "more than once"),
    ] {
        let api = api();
        let said = done(run(&load(&api, "", &[call], &[&hmac(keys)]).await).await);
        assert!(said.contains(words) && api.seen().is_empty(), "{keys}, {call}: {said}");
    }
}

#[tokio::test]
async fn signature_replaces_the_handlers_header() {
    let api = api();
    let call = "'/', { headers: { 'x-sign': 'forged', x_sign: 'forged' } }";
    done(run(&load(&api, "", &[call], &[&hmac("message = '{path}', header = 'X-Sign'")]).await).await);

    let seen = &api.seen()[0];
    assert!(!seen.contains("forged") && seen.matches("x-sign: ").count() == 1, "{seen}");
}

#[tokio::test]
async fn dry_run_signs_its_reads_and_shows_no_signature() {
    let api = Recorder::start(|request| response(200, "", request.split(' ').nth(1).unwrap()));
    let calls = ["'/read'", "'/write', { method: 'POST' }"];
    let loaded = load(&api, "", &calls, &[&hmac("message = '{path}', query = 'sign'")]).await;
    let (end, recorded) = loaded.dry_run(event(), snapshot()).await;

    assert_eq!(done(end), "/read?sign=[secret]|");
    assert_eq!(api.seen().len(), 1);
    assert!(recorded.requests.iter().all(|request| !request.url.contains("sign")), "{recorded:?}");
}

#[tokio::test]
async fn many_requests_cost_one_signature_of_a_jwt() {
    let api = api();
    let auth = "auth = { scheme = 'jwt', algorithm = 'ES256', lifetime = '1h', secret = 'private' }";
    let loaded = load(&api, "", &["'/'"; 5], &[auth]).await;
    done(run(&loaded).await);
    done(run(&loaded).await);

    // No two signatures of ECDSA are equal.
    let requests = BTreeSet::from_iter(api.seen());
    assert_eq!((api.seen().len(), requests.len()), (10, 1));
    assert!(api.seen()[0].contains("authorization: Bearer eyJ"));
}
