//! The private keys with which authors sign handlers and operators sign changes to a cluster.
//!
//! The files have minisign's format, so either program can use the other's keys. Only the command line reads them.

use std::fs::{self, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use minisign::{KeyPair, PublicKey, SecretKey};
use zeroize::Zeroizing;

use super::folder::make_folder_of;
use crate::sys::small_file;

/// The environment variable that replaces the password prompt.
pub(in crate::cli) const PASSWORD_VARIABLE: &str = "PICORED_KEY_PASSWORD";
const MAX_KEY_BYTES: usize = 16 << 10;

/// How a new key is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Password {
    /// Encrypt it with a password from the environment or the terminal.
    Ask,
    /// Store it unencrypted.
    None,
}

/// A decrypted private key.
pub(in crate::cli) struct SigningKey {
    secret: SecretKey,
    public: PublicKey,
}

impl SigningKey {
    /// Reads a key file, and asks for its password if it has one.
    pub(in crate::cli) fn open(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let text = small_file::read_text(path, MAX_KEY_BYTES).map(Zeroizing::new);
        let text = text.with_context(|| format!("cannot read the signing key {shown}"))?;
        let bytes = text.lines().nth(1).and_then(|line| BASE64_STANDARD.decode(line.trim()).ok()).map(Zeroizing::new);
        let mut secret = bytes.and_then(|bytes| SecretKey::from_bytes(&bytes).ok()).with_context(|| {
            format!(
                "{shown} is not a private signing key: name the file without `.pub`, or make one with `picored keygen \
                 --signing --out FILE`"
            )
        })?;
        if secret.is_encrypted() {
            let password = password(&format!("Password of {shown}: "))?
                .with_context(|| format!("{shown} has a password: use a terminal, or set {PASSWORD_VARIABLE}"))?;
            secret = SecretKey::from_box(secret.to_box(None)?, Some(password))
                .map_err(|error| anyhow!("cannot decrypt {shown}: {}", error.to_string().to_lowercase()))?;
        }
        Ok(Self { public: PublicKey::from_secret_key(&secret)?, secret })
    }

    /// Returns the text of a `.minisig` file. The signature covers `trusted_comment` too, which must be one line.
    pub(in crate::cli) fn sign(&self, bytes: &[u8], trusted_comment: &str) -> anyhow::Result<String> {
        if trusted_comment.contains(char::is_control) {
            bail!("the comment of a signature must be one line: {trusted_comment:?}");
        }
        let untrusted = Some("signature made by picored");
        let signature = minisign::sign(Some(&self.public), &self.secret, bytes, Some(trusted_comment), untrusted);
        Ok(signature.context("cannot sign: the key file is damaged")?.into_string())
    }

    /// The public key in base64, as in the last line of its `.pub` file.
    pub(in crate::cli) fn public(&self) -> String {
        self.public.to_base64()
    }
}

/// The path of the public key that [`create`] writes beside a private one.
pub(in crate::cli) fn public_path(private: &Path) -> PathBuf {
    private.with_added_extension("pub")
}

/// Writes a new private key to `path` and its public key to [`public_path`], and returns the public key in base64.
/// Neither file may exist.
pub(in crate::cli) fn create(path: &Path, protection: Password) -> anyhow::Result<String> {
    let public_path = public_path(path);
    if let Some(taken) = [path, &public_path].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        bail!("{} exists already and was not changed: name another file, or move this one away", taken.display());
    }
    let KeyPair { pk, sk } = match protection {
        Password::Ask => KeyPair::generate_encrypted_keypair(Some(new_password()?)),
        Password::None => KeyPair::generate_unencrypted_keypair(),
    }?;
    make_folder_of(path)?;
    write_new(path, 0o600, &Zeroizing::new(sk.to_box(Some("picored signing key"))?.into_string()))?;
    write_new(&public_path, 0o644, &pk.to_box()?.into_string()).inspect_err(|_| drop(fs::remove_file(path)))?;
    Ok(pk.to_base64())
}

fn write_new(path: &Path, mode: u32, text: &str) -> anyhow::Result<()> {
    let context = || format!("cannot write {}", path.display());
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).with_context(context)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path))).with_context(context)
}

fn new_password() -> anyhow::Result<String> {
    let Some(first) = password("Password for the new key: ")?.filter(|password| !password.is_empty()) else {
        bail!("the key needs a password: type one at a terminal, set {PASSWORD_VARIABLE}, or use --no-password");
    };
    if password("The same password again: ")?.as_ref() != Some(&first) {
        bail!("the passwords differ: nothing was written");
    }
    Ok(first)
}

/// The password from the environment, or else from the terminal; `None` if there is neither.
fn password(prompt: &str) -> anyhow::Result<Option<String>> {
    if let Some(password) = std::env::var_os(PASSWORD_VARIABLE) {
        return password.into_string().map(Some).map_err(|_| anyhow!("{PASSWORD_VARIABLE} is not UTF-8"));
    }
    if !io::stdin().is_terminal() && !io::stderr().is_terminal() {
        return Ok(None);
    }
    rpassword::prompt_password(prompt).map(Some).context("cannot read the password from the terminal")
}
