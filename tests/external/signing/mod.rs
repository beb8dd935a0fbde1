//! The schemes `hmac` and `jwt` against imitations of vendors, which verify the signatures with Python's library and Authlib.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use picored::handler::{Limits, Secrets};
use picored_core::config::Config;
use picored_testkit::script_engine;
use picored_testkit::support::{done, run};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

const ALIYUN_BODY: &str = r#"{ body: Object.entries({ Action: "SendSms", Param: '{"a":"ü *"}' }).map(([name, value]) =>
    `${name}=${encodeURIComponent(value).replace("*", "%2A")}`).join("&") }"#;

/// The path of a vendor, the handler's options for `fetch`, the secret, and the other keys of `auth`.
const VENDORS: [(&str, &str, &str, &str); 12] = [
    (
        "nextcloud",
        r#"{ headers: { "X-Nextcloud-Talk-Bot-Random": "abc" }, body: JSON.stringify({ message: 'web1 "down"\n' }) }"#,
        "text",
        r#"scheme = "hmac", message = "{header:X-Nextcloud-Talk-Bot-Random}{json:message}", header = "X-Nextcloud-Talk-Bot-Signature""#,
    ),
    (
        "dingtalk?timestamp=1700000000000",
        r#"{ body: "{}" }"#,
        "text",
        r#"scheme = "query", parameter = "access_token", secret = "token" },
           { scheme = "hmac", message = "{query:timestamp}\n{secret}", encoding = "base64", query = "sign""#,
    ),
    (
        "feishu",
        r#"{ body: JSON.stringify({ timestamp: 1700000000, text: "down" }) }"#,
        "text",
        r#"scheme = "hmac", message = "", key = "{json:timestamp}\n{secret}", encoding = "base64", json = "sign""#,
    ),
    (
        "aliyun",
        ALIYUN_BODY,
        "text",
        r#"scheme = "hmac", hash = "sha1", key = "{secret}&", message = "POST&%2F&{body:percent}", encoding = "base64", form = "Signature""#,
    ),
    (
        "azure",
        r#"{ headers: { "x-ms-date": "Mon, 04 Jan 2027 08:00:00 GMT" }, body: '["ü"]' }"#,
        "base64",
        r#"scheme = "hmac", message = "POST\n{length}\napplication/json\nx-ms-date:{header:x-ms-date}\n/api/logs", secret_encoding = "base64", encoding = "base64", header = "Authorization", prefix = "SharedKey workspace:""#,
    ),
    (
        "exoscale",
        r#"{ body: '{"name":"a"}' }"#,
        "text",
        r#"scheme = "hmac", message = "{method} {path}\n{body}\n\n\n{expires}", encoding = "base64", header = "Authorization", prefix = "EXO2-HMAC-SHA256 credential=EXO1,expires={expires},signature=""#,
    ),
    (
        "wide",
        r#"{ body: new URLSearchParams({ action: "a b&c" }) }"#,
        "text",
        r#"scheme = "hmac", hash = "sha512", message = "{form:action}", encoding = "upper-hex", header = "X-Sign""#,
    ),
    ("notify", "{}", "text", r#"scheme = "jwt", algorithm = "HS256", claims.iss = "service-id", lifetime = "30s""#),
    (
        "ghost",
        "{}",
        "hex",
        r#"scheme = "jwt", algorithm = "HS256", secret_encoding = "hex", key_id = "key-id", claims.aud = "/admin/", lifetime = "5m", prefix = "Ghost ""#,
    ),
    ("rs256", "{}", "rsa", r#"scheme = "jwt", algorithm = "RS256", claims.iss = 1234"#),
    ("rs256", "{}", "rsa-pkcs1", r#"scheme = "jwt", algorithm = "RS256", claims.iss = 1234"#),
    ("es256", "{}", "ec", r#"scheme = "jwt", algorithm = "ES256", claims.access = { topics = ["*"], write = true }"#),
];

struct Vendors {
    folder: TempDir,
    origin: String,
    _server: Child,
}

impl Vendors {
    async fn start() -> Self {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let folder = tempfile::tempdir().unwrap();
        let mut server = Command::new(root.join("target/tools/authlib/bin/python"))
            .arg(root.join("tests/external/signing/vendors.py"))
            .arg(folder.path())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("Authlib is missing: run .ci/install");
        let port = BufReader::new(server.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
        Self { folder, origin: format!("http://127.0.0.1:{port}"), _server: server }
    }

    /// The status of the answer, and of its text only the lines that could show a signature or a key.
    async fn ask(&self, path: &str, options: &str, secret: &str, auth: &str) -> String {
        let origin = &self.origin;
        let at = self.folder.path().display();
        let script = format!(
            "export default async () => {{
               const answer = await fetch('{origin}/{path}', {{ method: 'POST', ...{options} }});
               const lines = (await answer.text()).split('\\n').filter((it) => /sign|authorization|decoded/i.test(it));
               return `${{answer.status}} ${{lines.join(' | ')}}`;
             }};"
        );
        fs::write(self.folder.path().join("job.js"), script).unwrap();

        let config = Config::parse(&format!(
            "node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\n\
             secrets = {{ key.file = '{at}/{secret}', token.file = '{at}/token' }}\n\
             [[handler]]\nname = 'tested'\nsource = 'file:{at}/job.js'\ntimeout = '60s'\n\
             [[handler.http]]\nallow = '{origin}'\nmethods = ['POST']\nallow_private = ['127.0.0.1/32']\n\
             auth = [{{ {auth}, secret = 'key' }}]"
        ))
        .unwrap_or_else(|errors| panic!("{errors}"));
        let host = script_engine::host(Limits::default());
        host.replace_secrets(Secrets::read(&config.secrets, &config.handlers).unwrap());
        done(run(&host.load(&config.handlers[0]).await.unwrap()).await)
    }
}

#[tokio::test]
async fn each_vendor_accepts_its_signature_and_no_handler_sees_it() {
    let vendors = Vendors::start().await;
    for (path, options, secret, auth) in VENDORS {
        let said = vendors.ask(path, options, secret, auth).await;
        let (echo, key) = said.split_once("decoded key: ").unwrap();
        assert!(said.starts_with("200 ") && echo.contains("[secret]"), "{path}: {said}");

        // Every signature, and each part of a JWT, is longer than this.
        let words = echo.split(|c: char| !c.is_ascii_alphanumeric());
        assert!(words.map(str::len).max().unwrap() < 16, "{path}: {said}");
        assert_eq!(key == "[secret]", auth.contains("secret_encoding"), "{path}: {said}");
    }
}

#[tokio::test]
async fn each_vendor_refuses_another_key() {
    let vendors = Vendors::start().await;
    for (path, options, _, auth) in VENDORS.into_iter().filter(|(_, _, secret, _)| *secret == "text") {
        let said = vendors.ask(path, options, "wrong", auth).await;
        assert!(said.starts_with("401 "), "{path}: {said}");
    }
}
