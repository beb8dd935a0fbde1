//! JSON Web Tokens: their keys, their encoding, and the tokens of the scheme `jwt`.
//!
//! A token is used until shortly before it expires. So however many requests a guest makes, the daemon computes one slow RSA
//! signature in half a lifetime at most. Errors never quote a key.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use picored_core::permissions::policy::{Auth, Jwt, JwtAlgorithm};
use picored_core::types::time::Wall;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value as Json, json};
use zeroize::Zeroizing;

use super::Secrets;
use super::auth::value;
use super::tokens::Token;
use super::value::Value;
use crate::handler::egress::{EgressError, Kind};
use crate::sys::uptime::uptime;

const RSA_FORM: &str = "RS256 needs an RSA key of 2048 to 4096 bits in PEM format, without a password";
const P256_FORM: &str = "ES256 needs a P-256 key in PEM format without a password, which starts with BEGIN PRIVATE KEY. \
                         `openssl pkcs8 -topk8 -nocrypt -in FILE` converts other forms";

/// A key that is ready to sign.
pub(super) enum Signer {
    Hs256(hmac::Key),
    Rs256(RsaKeyPair),
    Es256(EcdsaKeyPair),
}

/// Validates a private key in PEM format, and returns its DER encoding as one line of base64.
pub(super) fn normalize(pem: &[u8], algorithm: JwtAlgorithm) -> Result<Zeroizing<String>, &'static str> {
    let key = PrivateKeyDer::from_pem_slice(pem).map(Zeroizing::new).map_err(|_| form(algorithm))?;
    let line = Zeroizing::new(STANDARD.encode(key.secret_der()));
    Signer::of_private_key(line.as_bytes(), algorithm)?;
    Ok(line)
}

const fn form(algorithm: JwtAlgorithm) -> &'static str {
    if matches!(algorithm, JwtAlgorithm::Es256) { P256_FORM } else { RSA_FORM }
}

/// The token for `auth`, which is issued `now` unless an earlier one is still good.
pub(super) async fn token(secrets: &Secrets, auth: &Auth, scheme: &Jwt, now: Wall) -> Result<Arc<Token>, EgressError> {
    let series = secrets.tokens(&auth.secret).series(&auth.scheme);
    let mut current = series.current.lock().await;
    let source = value(secrets, &auth.secret)?;
    let requested_at = uptime();
    if let Some(token) = current.usable(&source, None, requested_at) {
        return Ok(token);
    }

    let unusable = |advice| Kind::Denied.because(format!("the secret {}: {advice}", auth.secret));
    let text = issue(scheme, &source, now.0 / 1000).map_err(unusable)?;
    let token = Arc::new(Token { text, source, requested_at, lifetime: scheme.lifetime });
    // The other two parts are no secret, so the signature alone would give the token away.
    series.record(&token, token.text.rsplit('.').next().map(str::as_bytes));
    current.replace(token.clone());
    Ok(token)
}

fn issue(scheme: &Jwt, secret: &Value, now: u64) -> Result<Zeroizing<String>, &'static str> {
    let signer = match scheme.algorithm {
        JwtAlgorithm::Hs256 => Signer::Hs256(hmac::Key::new(hmac::HMAC_SHA256, &secret.key(scheme.secret_encoding)?)),
        algorithm => Signer::of_private_key(secret.bytes(), algorithm)?,
    };

    let mut claims = json!(scheme.claims);
    claims["iat"] = now.into();
    claims["exp"] = (now + scheme.lifetime.as_secs()).into();
    signer.encode(scheme.key_id.as_deref(), &claims)
}

impl Signer {
    /// Reads the result of [`normalize`].
    pub(super) fn of_private_key(line: &[u8], algorithm: JwtAlgorithm) -> Result<Self, &'static str> {
        let der = Zeroizing::new(STANDARD.decode(line).map_err(|_| form(algorithm))?);
        let signer = match (algorithm, PrivateKeyDer::try_from(der.as_slice())) {
            (JwtAlgorithm::Rs256, Ok(PrivateKeyDer::Pkcs8(_))) => RsaKeyPair::from_pkcs8(&der).map(Self::Rs256),
            // GitHub issues its keys in this form.
            (JwtAlgorithm::Rs256, Ok(PrivateKeyDer::Pkcs1(_))) => RsaKeyPair::from_der(&der).map(Self::Rs256),
            (JwtAlgorithm::Es256, Ok(PrivateKeyDer::Pkcs8(_))) => {
                EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &der, &SystemRandom::new()).map(Self::Es256)
            }
            _ => return Err(form(algorithm)),
        };
        signer.map_err(|_| form(algorithm))
    }

    const fn algorithm(&self) -> JwtAlgorithm {
        match self {
            Self::Hs256(_) => JwtAlgorithm::Hs256,
            Self::Rs256(_) => JwtAlgorithm::Rs256,
            Self::Es256(_) => JwtAlgorithm::Es256,
        }
    }

    /// The signed token with these `claims`.
    pub(super) fn encode(&self, key_id: Option<&str>, claims: &Json) -> Result<Zeroizing<String>, &'static str> {
        let mut header = json!({ "alg": self.algorithm().as_str(), "typ": "JWT" });
        if let Some(id) = key_id {
            header["kid"] = id.into();
        }

        let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = Zeroizing::new(self.sign(signed.as_bytes()).map_err(|_| form(self.algorithm()))?);
        Ok(Zeroizing::new(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(&*signature))))
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, ring::error::Unspecified> {
        match self {
            Self::Hs256(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            Self::Rs256(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature)?;
                Ok(signature)
            }
            Self::Es256(pair) => Ok(pair.sign(&SystemRandom::new(), message)?.as_ref().to_vec()),
        }
    }
}
