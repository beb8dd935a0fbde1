//! The text that identifies a check in a stored drill.
//!
//! Its digest is on disk, and another digest ends what a drill has found. So the text of an unchanged config must stay the same
//! in every release. It began as the `Debug` output of 0.7.0, and is spelled out here so that no renamed field or updated
//! library changes it. Append a new setting only if it differs from its default.

use url::{Host, Url};

use crate::config::{
    AuthFormat, Check, CheckAuth, CheckMethod, CheckProtocol, CheckTls, ClientCert, ExecCheck, HttpCheck, HttpOptions,
    ProxyProtocol, SecretSource, TcpCheck, Trust,
};
use crate::protocol::node_state::ShortDigest;
use crate::types::digest::Digest;

/// Identifies `check` on all servers. It leaves the host out, because each server may check its own address.
pub(super) fn shared_digest(check: &Check) -> ShortDigest {
    let mut check = check.clone();
    match &mut check {
        Check::Http(http) => http.url.set_host(Some("localhost")).expect("an HTTP URL has a host"),
        Check::Tcp(tcp) => tcp.host.clear(),
        Check::Exec(_) | Check::Ttl(_) => {}
    }
    ShortDigest::new(Digest::of(of(&check).as_bytes()).bytes())
}

pub(super) fn of(check: &Check) -> String {
    match check {
        Check::Http(check) => http_text(check),
        Check::Tcp(TcpCheck { host, port, expect_body }) => {
            let greeting = expect_body.as_ref().map(|text| format!(", expect_body: {text:?}")).unwrap_or_default();
            format!("Tcp(TcpCheck {{ host: {host:?}, port: {port}{greeting} }})")
        }
        Check::Exec(ExecCheck { program, arguments, user, env }) => {
            format!(
                "Exec(ExecCheck {{ program: {program:?}, arguments: {arguments:?}, user: {user:?}, env: {env:?} }})"
            )
        }
        Check::Ttl(ttl) => format!("Ttl({ttl:?})"),
    }
}

fn http_text(check: &HttpCheck) -> String {
    let HttpCheck { url, method, headers, expect_status, expect_body, stream, tls, options } = check;
    let (url, tls, options) = (url_text(url), optional(tls.as_ref().map(tls_text)), options_text(options));
    let method = match method {
        CheckMethod::Get => "Get",
        CheckMethod::Head => "Head",
        CheckMethod::Options => "Options",
        CheckMethod::Post => "Post",
    };

    format!(
        "Http(HttpCheck {{ url: {url}, method: {method}, headers: {headers:?}, expect_status: {expect_status:?}, \
         expect_body: {expect_body:?}, stream: {stream}, tls: {tls}, options: {options} }})"
    )
}

fn options_text(options: &HttpOptions) -> String {
    let HttpOptions {
        protocol,
        socket,
        proxy_protocol,
        client_cert,
        auth,
        redirects,
        follows_within_site: _,
        reject_body,
        overlap,
    } = options;
    let protocol = match protocol {
        CheckProtocol::Http1 => "Http1".to_owned(),
        CheckProtocol::Http2 => "Http2".to_owned(),
        CheckProtocol::Grpc { service } => format!("Grpc {{ service: {service:?} }}"),
    };
    let proxy_protocol = match proxy_protocol {
        None => "None",
        Some(ProxyProtocol::V1) => "Some(V1)",
        Some(ProxyProtocol::V2) => "Some(V2)",
    };
    let client_cert = optional(client_cert.as_ref().map(client_cert_text));
    let auth = Vec::from_iter(auth.iter().map(auth_text)).join(", ");
    let redirects = optional(redirects.as_ref().map(trust_text));

    format!(
        "HttpOptions {{ protocol: {protocol}, socket: {socket:?}, proxy_protocol: {proxy_protocol}, client_cert: \
         {client_cert}, auth: [{auth}], redirects: {redirects}, reject_body: {reject_body:?}, overlap: {overlap} }}"
    )
}

fn auth_text(CheckAuth { header, format, secret, source }: &CheckAuth) -> String {
    let format = match format {
        AuthFormat::Prefixed(prefix) => format!("Prefixed({prefix:?})"),
        AuthFormat::Basic(user) => format!("Basic({user:?})"),
    };
    let source = match source {
        SecretSource::File(path) => format!("File({path:?})"),
        SecretSource::Env(name) => format!("Env({name:?})"),
        SecretSource::Credential(name) => format!("Credential({name:?})"),
    };
    format!("CheckAuth {{ header: {header:?}, format: {format}, secret: \"{secret}\", source: {source} }}")
}

fn client_cert_text(ClientCert { certificate, key }: &ClientCert) -> String {
    format!("ClientCert {{ certificate: {certificate:?}, key: {key:?} }}")
}

fn tls_text(CheckTls { server_name, trust }: &CheckTls) -> String {
    format!("CheckTls {{ server_name: {}, trust: {} }}", host_text(server_name), trust_text(trust))
}

fn trust_text(trust: &Trust) -> String {
    match trust {
        Trust::Platform => "Platform".to_owned(),
        Trust::CaFile(path) => format!("CaFile({path:?})"),
        Trust::Anyone => "Anyone".to_owned(),
    }
}

fn url_text(url: &Url) -> String {
    let (scheme, port, path, query) = (url.scheme(), url.port(), url.path(), url.query());
    let host = optional(url.host().map(|host| host_text(&host.to_owned())));
    format!(
        "Url {{ scheme: {scheme:?}, cannot_be_a_base: false, username: \"\", password: None, host: {host}, port: \
         {port:?}, path: {path:?}, query: {query:?}, fragment: None }}"
    )
}

fn host_text(host: &Host) -> String {
    match host {
        Host::Domain(name) => format!("Domain({name:?})"),
        Host::Ipv4(address) => format!("Ipv4({address})"),
        Host::Ipv6(address) => format!("Ipv6({address})"),
    }
}

fn optional(text: Option<String>) -> String {
    text.map_or_else(|| "None".to_owned(), |text| format!("Some({text})"))
}

#[cfg(test)]
mod tests {
    use crate::config::Config;
    use crate::types::digest::Digest;

    const CHECKS: &[&str] = &[
        "ttl = '1500ms'",
        "tcp = 'localhost:25'",
        "exec = ['/bin/test', 'é \"b\"'], user = 'www', env = { A = 'b' }",
        "grpc = '127.0.0.1:50051'",
        "http = 'http://127.0.0.1/', headers = { Host = 'www.example.org' }, follow_redirects = true",
        "http = 'http://localhost/', socket = '/run/a', expect_body = 'ok', reject_body = 'no', proxy_protocol = 'v1'",
        "http = 'https://[::1]:8443/a?b', method = 'HEAD', http2 = true, tls_skip_verify = true, proxy_protocol = 'v2'",
        "http = 'https://localhost/', ca_file = '/ca', client_cert = '/own', auth = { scheme = 'bearer', secret = 'a' }",
        "http = 'http://127.0.0.1/', method = 'POST', auth = { scheme = 'basic', user = 'u', secret = 'b' }",
        "http = 'http://127.0.0.1/', method = 'OPTIONS', auth = { header = 'X-Key', secret = 'c' }",
    ];

    /// Never renew this digest: an upgrade would then end the findings of stored drills.
    #[test]
    fn checks_have_the_text_that_0_7_0_gave_them() {
        let mut texts = Vec::new();
        for keys in CHECKS {
            let config = format!(
                "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n\
                 [secrets]\na.file = '/a'\nb.env = 'B'\nc.credential = 'c'\n\
                 [[app]]\nname = 'www'\npublish = ['192.0.2.1']\ncheck = {{ {keys} }}"
            );
            texts.push(super::of(&Config::parse(&config).unwrap().apps[0].check));
        }
        assert_eq!(Digest::of(texts.concat().as_bytes()).short(), "106e74e87d9c", "{texts:#?}");
    }
}
