//! Shows a request of a test case as the daemon would send it with an `auth`, so that an author can compare it with a vendor's
//! example. The keys are made up, so nothing is redacted. Called by `stub`.

use http_body_util::BodyExt;
use picored_core::permissions::policy::{AuthScheme, Target};
use picored_core::types::time::Wall;

use super::client::Message;
use crate::handler::egress::secrets::{Secrets, auth};
use crate::handler::egress::{EgressError, Kind};
use crate::handler::text::clean;

/// How much of a signed text or a body is shown, in bytes.
const MAX_SHOWN_BYTES: usize = 4 << 10;

/// One line for each text that is signed, and for each part of `unsigned` that changes.
pub(super) async fn lines(
    keys: &[(AuthScheme, String)],
    target: &Target,
    unsigned: &Message,
    now: Wall,
) -> Result<Vec<String>, EgressError> {
    let (secrets, auths) = Secrets::made_up(keys).map_err(|error| Kind::Denied.because(error.to_string()))?;
    let mut signed = unsigned.clone();
    let signatures = auth::attach(&secrets, &auths, target, &mut signed, now).await?;

    let quoted = |text: &[u8]| format!("{:?}", String::from_utf8_lossy(text));
    let mut lines = Vec::from_iter(signatures.messages.iter().map(|text| format!("signs {}", quoted(text))));
    if signed.uri() != unsigned.uri() {
        lines.push(format!("goes to {}", signed.uri()));
    }
    for (name, value) in signed.headers().iter().filter(|(name, value)| unsigned.headers().get(*name) != Some(value)) {
        lines.push(format!("has the header {name}: {}", String::from_utf8_lossy(value.as_bytes())));
    }

    let Ok(before) = unsigned.body().clone().collect().await.map(|it| it.to_bytes());
    let Ok(after) = signed.into_body().collect().await.map(|it| it.to_bytes());
    if after != before {
        lines.push(format!("has the body {}", String::from_utf8_lossy(&after)));
    }
    Ok(lines.iter().map(|line| clean(line, MAX_SHOWN_BYTES)).collect())
}
