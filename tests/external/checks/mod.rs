//! Each kind of check against nginx, HAProxy and gRPC's own server, and three nodes that keep PowerDNS current with them.

mod servers;

use std::fs;
use std::process::Command;

use picored::checks::Mistake;
use picored_testkit::site::{Site, free_address};

use self::servers::{CA, SECRET, assert_verdicts, client_certificate, config, grpc, haproxy, nginx, prober};
use crate::trio::{QUICK, Trio};

const BASIC: &str = "auth = { scheme = 'basic', user = 'probe', secret = 'key' }";
const BEARER: &str = "auth = { scheme = 'bearer', secret = 'key' }";

/// The keys with which the test certificate is trusted.
fn trusted() -> String {
    format!("ca_file = {CA:?}, headers = {{ Host = 'localhost' }}")
}

/// nginx's directives that demand [`BASIC`]. Only its content phase is protected, so `return` cannot serve the page.
fn protected(site: &Site) -> String {
    let users = site.write_private("users", &format!("probe:{{PLAIN}}{SECRET}\n"));
    format!("auth_basic site; auth_basic_user_file {users:?}; stub_status;")
}

#[tokio::test]
async fn nginx_is_checked_over_sockets_proxy_protocol_and_http2() {
    let site = Site::new();
    let [proxied, h2c, h2, https, plain] = [(); 5].map(|()| free_address("127.0.70.1"));
    let (socket, proxied_socket) = (site.path("web.sock"), site.path("proxied.sock"));
    fs::write(site.path("large"), "a".repeat(160_000) + "Fatal error" + &"b".repeat(400_000) + "beyond").unwrap();
    let servers = format!(
        "server {{ listen unix:{}; listen unix:{} proxy_protocol; listen {proxied} proxy_protocol;
           listen {h2c} http2; listen {h2} ssl http2; listen {https} ssl; listen {plain};
           root {:?}; gzip on; gzip_types *; location /large {{}} location /down {{ return 503; }}
           location / {{ return 200 '$server_protocol $request_method $host to $proxy_protocol_server_addr:$proxy_protocol_server_port'; }} }}",
        socket.display(),
        proxied_socket.display(),
        site.path(""),
    );
    let _nginx = nginx(&site, "nginx", &servers, plain).await;
    let (trusted, gzip) = (trusted(), "headers = { Accept-Encoding = 'gzip' }");
    let rows = [
        (format!("http = 'http://shop.test/', socket = {socket:?}, expect_body = 'HTTP/1.1 GET shop.test'"), ""),
        (format!("http = 'http://localhost/down', socket = {socket:?}"), "status 503"),
        (format!("http = 'http://localhost/', socket = {:?}", site.path("none")), "none: it does not exist"),
        (format!("http = 'http://localhost/', socket = {proxied_socket:?}, proxy_protocol = 'v1'"), ""),
        (format!("http = 'http://localhost/', socket = {proxied_socket:?}, proxy_protocol = 'v2'"), ""),
        (format!("http = 'http://{proxied}/', proxy_protocol = 'v1', expect_body = 'to {proxied}'"), ""),
        (format!("http = 'http://{proxied}/', proxy_protocol = 'v2', expect_body = 'to {proxied}'"), ""),
        (format!("http = 'http://{proxied}/'"), "connection"),
        (format!("http = 'http://{h2c}/', http2 = true, method = 'POST', expect_body = 'HTTP/2.0 POST'"), ""),
        (format!("http = 'http://{h2c}/', http2 = true, method = 'HEAD'"), ""),
        (format!("http = 'http://{h2c}/down', http2 = true"), "status 503"),
        (format!("http = 'http://{h2c}/large', http2 = true, reject_body = 'beyond'"), ""),
        (
            format!("http = 'http://{h2c}/large', http2 = true, {gzip}, reject_body = 'Fatal'"),
            "body contains \"Fatal\"",
        ),
        (format!("http = 'https://{h2}/', http2 = true, {trusted}, expect_body = 'HTTP/2.0 GET localhost'"), ""),
        (format!("http = 'https://{https}/', http2 = true, {trusted}"), "does not offer HTTP/2"),
        (
            format!("http = 'http://{plain}/large', expect_body = 'aaa', reject_body = 'Fatal'"),
            "body contains \"Fatal\"",
        ),
        (format!("http = 'http://{plain}/large', {gzip}, expect_body = 'aaa', reject_body = 'beyond'"), ""),
        (format!("grpc = '{h2c}'"), "the response is not gRPC (HTTP status 200)"),
    ];
    assert_verdicts(&site, &rows).await;

    for (keys, expected) in [
        (format!("http = 'http://{proxied}/'"), Some("add proxy_protocol = \"v1\"")),
        (format!("http = 'http://{plain}/', proxy_protocol = 'v1'"), Some("leave out `proxy_protocol`")),
        (format!("http = 'http://{h2c}/'"), Some("add http2 = true")),
        (format!("http = 'http://{plain}/', http2 = true"), Some("leave out `http2`")),
        (format!("http = 'http://{plain}/down'"), None),
    ] {
        let (prober, app) = prober(&site, &keys);
        let remedy = prober.diagnose(&app).await.map(|mistake| match mistake {
            Mistake::Setting { remedy, .. } => remedy,
            Mistake::Redirect(_) | Mistake::DeadEnd(_) => "a redirect",
        });
        assert_eq!(remedy, expected, "{keys}");
    }
}

#[tokio::test]
async fn nginx_gets_secrets_only_at_the_origin_of_the_check() {
    let site = Site::new();
    let [other, https, web] = [(); 3].map(|()| free_address("127.0.71.1"));
    let echo = "return 200 '$host [$http_authorization$http_x_key$http_x_plain]';";
    let servers = format!(
        "server {{ listen {other}; listen {https} ssl; location / {{ {echo} }} }}
         server {{ listen {web}; location /basic {{ {0} }} location /echo {{ {echo} }}
           location /both {{ if ($http_x_key != {SECRET}) {{ return 403; }} {0} }}
           location /same {{ return 302 /basic; }}
           location /port {{ return 302 http://{other}/; }}
           location /name {{ return 302 http://shop.test:$server_port/echo; }}
           location /upgrade {{ return 301 https://localhost:{1}/; }}
           location /guarded {{ return 302 http://shop.test:$server_port/basic; }}
           location /loop {{ return 302 /loop; }}
           location /leak {{ return 302 http://$http_x_key.test:$server_port/basic; }} }}",
        protected(&site),
        https.port(),
    );
    let _nginx = nginx(&site, "nginx", &servers, web).await;
    let both = "auth = [{ user = 'probe', secret = 'key' }, { header = 'X-Key', secret = 'key' }]";
    let follow = format!("{both}, headers = {{ X-Plain = 'plain' }}, follow_redirects = true");
    let rows = [
        (format!("http = 'http://{web}/basic', {BASIC}"), ""),
        (format!("http = 'http://{web}/basic', auth = {{ user = 'probe', secret = 'wrong' }}"), "status 401"),
        (format!("http = 'http://{web}/echo', {BEARER}, expect_body = '[Bearer {SECRET}]'"), ""),
        (format!("http = 'http://{web}/both', {both}"), ""),
        (format!("http = 'http://{web}/both', {BASIC}"), "status 403"),
        (format!("http = 'http://{web}/same', expect_status = '200'"), "status 302"),
        (format!("http = 'http://{web}/same'"), ""),
        (format!("http = 'http://{web}/same', follow_redirects = true"), "after a redirect: status 401"),
        (format!("http = 'http://{web}/same', {follow}, expect_body = 'Active connections'"), ""),
        (format!("http = 'http://{web}/port', {follow}, expect_body = '127.0.71.1 []'"), ""),
        (format!("http = 'http://{web}/name', {follow}, expect_body = 'shop.test []'"), ""),
        (format!("http = 'http://{web}/upgrade', {follow}, ca_file = {CA:?}, expect_body = 'localhost []'"), ""),
        (format!("http = 'http://{web}/upgrade', {follow}"), "the server's certificate"),
        (format!("http = 'http://{web}/loop', {follow}"), "more than 5 redirects"),
        (format!("http = 'http://{web}/guarded', {follow}"), "which gets no secrets: status 401"),
        (format!("http = 'http://{web}/leak', {follow}"), "to another origin with a secret in the URL"),
    ];
    assert_verdicts(&site, &rows).await;

    let (prober, app) = prober(&site, &format!("http = 'http://{web}/leak', {both}"));
    let redacted = format!("http://[secret].test:{}/basic", web.port());
    assert_eq!(prober.diagnose(&app).await, Some(Mistake::DeadEnd(redacted)));
    let (prober, app) = self::prober(&site, &format!("http = 'http://{web}/basic', {BASIC}"));
    site.write_private("secret", "rotated-too-early");
    assert_eq!(prober.probe(&app).await, Err("status 401".into()), "the file is read again");
}

#[tokio::test]
async fn haproxy_gets_a_proxy_header_then_a_client_certificate_then_http2() {
    let site = Site::new();
    let [secure, other] = [(); 2].map(|()| free_address("127.0.72.1"));
    let ((certificate, key), (new_certificate, new_key)) =
        (client_certificate(&site, "old"), client_certificate(&site, "new"));
    let read = |paths: [&std::path::Path; 2]| paths.map(|path| fs::read_to_string(path).unwrap()).concat();
    let clients = site.write_private("clients.pem", &read([&certificate, &new_certificate]));
    let bundle = site.write_private("bundle.pem", &read([&new_key, &new_certificate]));
    let tls = format!("accept-proxy ssl crt {:?} alpn h2,http/1.1 ca-file {clients:?} verify", site.path("server.pem"));
    let frontend = format!(
        "frontend web\nbind {secure} {tls} required\nbind {other} {tls} optional\n\
         http-request redirect location https://localhost:{}/ if {{ path /away }}\n\
         http-request return content-type text/plain lf-string \"client=%[ssl_c_s_dn(cn)];HTTP/%[req.ver] %[dst]\"",
        other.port()
    );
    let _haproxy = haproxy(&site, &frontend, &[secure, other]).await;
    let (base, files) = (
        format!("proxy_protocol = 'v2', {}", trusted()),
        format!("client_cert = {certificate:?}, client_key = {key:?}"),
    );
    let old = format!("http = 'https://{secure}/', {base}, {files}, expect_body = 'client=old;HTTP/1.1 127.0.72.1'");
    let rows = [
        (old.clone(), ""),
        (old.replace("'v2'", "'v1'"), ""),
        (
            format!(
                "http = 'https://{secure}/', {base}, client_cert = {bundle:?}, http2 = true, expect_body = 'new;HTTP/2'"
            ),
            "",
        ),
        (
            format!(
                "http = 'https://{secure}/away', {base}, {files}, follow_redirects = true, expect_body = 'client=;'"
            ),
            "",
        ),
    ];
    assert_verdicts(&site, &rows).await;
    let (anonymous, app) = prober(&site, &format!("http = 'https://{secure}/', {base}"));
    assert!(anonymous.probe(&app).await.is_err());

    let (prober, app) = prober(&site, &old);
    fs::rename(new_certificate, certificate).unwrap();
    assert_eq!(prober.probe(&app).await, Ok(()), "the old pair stays until the key has followed");
    fs::rename(new_key, key).unwrap();
    assert!(prober.probe(&app).await.unwrap_err().starts_with("body does not contain \"client=old"));
}

#[tokio::test]
async fn grpc_health_is_that_of_the_named_service() {
    let site = Site::new();
    let [plain, secure] = [(); 2].map(|()| free_address("127.0.73.1"));
    let (certificate, key) = client_certificate(&site, "probe");
    let _server = grpc(&site, plain, secure, &certificate).await;
    let private = format!("grpc = '{plain}', service = 'private'");
    let rows = [
        (format!("grpc = '{plain}'"), ""),
        (format!("grpc = 'http://{plain}', service = '{}'", "a".repeat(200)), ""),
        (format!("grpc = 'http://localhost', socket = {:?}", site.path("grpc.sock")), ""),
        (format!("grpc = 'https://{secure}', {}, client_cert = {certificate:?}, client_key = {key:?}", trusted()), ""),
        (format!("grpc = '{plain}', service = 'shop.Orders'"), "the server reports NOT_SERVING"),
        (format!("grpc = '{plain}', service = 'shop.Order'"), "does not know the service \"shop.Order\""),
        (format!("{private}, {BEARER}"), ""),
        (format!("{private}, auth = {{ scheme = 'token', secret = 'key' }}"), "UNAUTHENTICATED"),
    ];
    assert_verdicts(&site, &rows).await;
    for keys in [format!("grpc = 'https://{secure}', {}", trusted()), format!("grpc = '{secure}'")] {
        let (prober, app) = prober(&site, &keys);
        assert!(prober.probe(&app).await.is_err(), "{keys}");
    }
}

#[test]
fn picored_check_explains_unusable_sockets_and_certificates() {
    let site = Site::new();
    let ((certificate, key), (_, other_key)) = (client_certificate(&site, "one"), client_certificate(&site, "other"));
    let (missing, https) = (site.path("missing"), format!("http = 'https://{}/'", free_address("127.0.74.1")));
    for (keys, is_valid, expected) in [
        (
            format!("http = 'http://localhost/', socket = {missing:?}"),
            true,
            "does not exist: is the application running?",
        ),
        (format!("http = 'http://localhost/', socket = {key:?}"), true, "is not a socket"),
        (format!("{https}, client_cert = {missing:?}"), false, "missing cannot be read"),
        (
            format!("{https}, client_cert = {certificate:?}"),
            false,
            "has no private key in PEM format: set `client_key`",
        ),
        (format!("{https}, client_cert = {key:?}"), false, "has no certificate in PEM format"),
        (format!("{https}, client_cert = {certificate:?}, client_key = {other_key:?}"), false, "does not belong to"),
    ] {
        let path = site.write_private("picored.toml", &config(&site, &keys));
        let output =
            Command::new(env!("CARGO_BIN_EXE_picored")).args(["check", "--config"]).arg(path).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() == is_valid && text.contains(expected), "{keys}\n{text}");
    }
}

#[tokio::test]
async fn three_nodes_follow_their_checks_into_powerdns_and_show_no_secret() {
    let trio = Trio::new(75).await;
    let site = &trio.site;
    let [web, plain, secure] = [(); 3].map(|()| free_address("127.0.76.1"));
    let (socket, page) = (site.path("web.sock"), site.write_private("page", "Welcome"));
    let (certificate, key) = client_certificate(site, "probe");
    let servers = format!(
        "server {{ listen unix:{} proxy_protocol; location /basic {{ {} }}
           location / {{ if (-f {:?}) {{ return 302 http://$http_x_key.test/basic; }} return 302 /basic; }} }}
         server {{ listen {web} ssl http2; ssl_verify_client on; ssl_client_certificate {certificate:?}; root {:?}; }}",
        socket.display(),
        protected(site),
        site.path("leak"),
        site.path(""),
    );
    let (_nginx, grpc) = (nginx(site, "nginx", &servers, web).await, grpc(site, plain, secure, &certificate).await);
    let checks = [
        format!(
            "http = 'http://localhost/', socket = {socket:?}, proxy_protocol = 'v2', follow_redirects = true, \
             auth = [{{ user = 'probe', secret = 'key' }}, {{ header = 'X-Key', secret = 'key' }}]"
        ),
        format!(
            "http = 'https://{web}/page', {}, http2 = true, overlap = true, reject_body = 'Fatal error', \
             client_cert = {certificate:?}, client_key = {key:?}",
            trusted()
        ),
        format!("grpc = '{plain}', service = 'private', {BEARER}"),
    ];
    let secret = site.write_private("secret", SECRET);
    let start = |(index, check): (usize, &String)| {
        let app = format!("[[app]]\nname = 'www'\npublish = ['192.0.2.{}']\ncheck = {{ {check} }}\n{QUICK}", index + 1);
        let setup = trio.bare(index).in_cluster(&format!("[secrets.key]\nfile = {secret:?}\n{app}"));
        site.start(&trio.with_dns(setup, "'www'"))
    };
    let nodes: Vec<_> = checks.iter().enumerate().map(start).collect();
    trio.until_record(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;

    fs::write(&page, "<b>Fatal error</b>: no database").unwrap();
    trio.until_record(&["192.0.2.1", "192.0.2.3"]).await;
    drop(grpc);
    trio.until_record(&["192.0.2.1"]).await;
    fs::write(&page, "Welcome").unwrap();
    fs::write(site.path("leak"), "").unwrap();
    trio.until_record(&["192.0.2.2"]).await;

    // The other nodes have the reason by gossip.
    for node in &nodes {
        let reason = "redirected to another origin with a secret in the URL";
        let status =
            node.shows("the reason", |it| serde_json::to_string(it).ok().filter(|it| it.contains(reason))).await;
        let log = serde_json::to_string(&node.logged(|_| true)).unwrap();
        assert!(!status.contains(SECRET) && !log.contains(SECRET), "{status}\n{log}");
    }
}
