"""The config of the nginx that listens in the application's place on the standby."""

import re
from dataclasses import dataclass
from pathlib import Path

from common import (
    GATE_CLOSED,
    HEADER,
    HOME_LINK,
    NAME,
    PAGES,
    RUN,
    SOURCE_SOCKET,
    STATE,
    STORE_SOCKET,
    SUSPENDED,
    Failure,
    Site,
)
from links import TRACKED_URL

NGINX_CONFIG = STATE / "nginx.conf"
PATIENT_SECONDS = 20
GATE_WAIT_SECONDS = 3
PAGE_START = "<!doctype html><meta name=viewport content=width=device-width>"
UNAVAILABLE = (
    f"{PAGE_START}<title>Back soon</title><p>For now, only the <a href=/>public pages</a> of this site can be read. "
    "If you have sent something, go back and keep it for later."
)
UNCERTAIN = (
    f"{PAGE_START}<title>No answer</title><p>The site has not answered, but it may have received what you sent. "
    "Check that before you send it again."
)


@dataclass
class Check:
    """What the operator's check requests and expects."""

    url: str
    seconds: int
    status: int
    body: str


def nginx_text(text: str) -> str:
    """A string for a directive that expands variables. nginx has no escape for a dollar sign."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("$", "${dollar}") + '"'


def nginx_path(path: Path | str) -> str:
    if re.search(r'["$\\\n]', str(path)):
        raise Failure(f"nginx cannot read {str(path)!r}: rename it without quotes, dollar signs and backslashes")
    return f'"{path}"'


def listen_on(ipv4: str, ipv6: str, port: str) -> str:
    addresses = Path("/proc/net/if_inet6")
    has_ipv6 = addresses.exists() and " lo\n" in addresses.read_text()
    return f"listen {ipv4}:{port};" + (f" listen [{ipv6}]:{port};" if has_ipv6 else "")


def http_server(other: str) -> str:
    return f"""server {{
        {listen_on("*", "::", "80")}
        location / {{ return 307 https://$host$request_uri; }}
        # The active server may renew its certificate while the standby is in DNS.
        location ~ ^/\\.well-known/acme-challenge/[\\w-]+\\z {{
            if ($http_standby_pages) {{ return 503; }}
            if (-f {GATE_CLOSED}) {{ return 503; }}
            limit_except GET {{ deny all; }}
            proxy_pass http://{other}:80$uri;
            proxy_read_timeout 10s;
            proxy_set_header Host $site;
            proxy_set_header {HEADER} passed;
            proxy_set_header Cookie "";
            proxy_set_header Authorization "";
        }}
    }}"""


def probe_server(name: str, seconds: int, site: str, other: str, url: str) -> str:
    """Answers 204 if the active server answers the URL in time, and otherwise 503."""
    return f"""server {{
        listen unix:{RUN}/{name}.sock;
        add_header Cache-Control "max-age=2, stale-while-revalidate={seconds + 3}" always;
        location / {{
            auth_request /ask;
            auth_request_set $probed $upstream_status;
            error_page 401 403 500 = @verdict;
            try_files /nothing @verdict;
        }}
        location = /ask {{
            set $check_url {nginx_text(url)};
            proxy_pass https://{other}$check_url;
            proxy_connect_timeout 2s;
            proxy_read_timeout {seconds}s;
            proxy_set_header Host {site};
            proxy_set_header User-Agent {NAME};
            proxy_set_header {HEADER} probe;
        }}
        # An error of the application itself is an answer. Its administrator may still be able to log in and repair it.
        location @verdict {{
            if ($probed ~ ^50[24]$) {{ return 503; }}
            return 204;
        }}
    }}"""


def nginx_config(site: Site, check: Check, port: int, certificate: tuple[Path, Path] | None) -> str:
    """With a certificate and its key, nginx takes the web server's place. Without, it listens behind the web server."""
    other = f"[{site.other}]" if ":" in site.other else site.other
    listen = listen_on("127.0.0.1", "::1", str(port))
    if certificate:
        listen = f"""{listen_on("*", "::", "443 ssl")}
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate {nginx_path(certificate[0])};
        ssl_certificate_key {nginx_path(certificate[1])};"""
    # With the default paths, this nginx would take the directories of the system's nginx away from their owner.
    temporary = " ".join(f"{it}_temp_path {RUN}/temp;" for it in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])

    return f"""user {NAME};
pid {RUN}/nginx.pid;
error_log stderr crit;
worker_rlimit_nofile 16384;
worker_shutdown_timeout 1h;
events {{ worker_connections 8192; }}
http {{
    {temporary}
    access_log off;
    server_tokens off;
    default_type text/html;
    types {{ }}
    keepalive_time 30s;
    map_hash_bucket_size 512;
    geo $dollar {{ default "$"; }}

    # The active server applies its own limits.
    client_max_body_size 0;
    large_client_header_buffers 4 32k;
    underscores_in_headers on;
    proxy_buffer_size 32k;
    proxy_buffers 8 32k;

    proxy_cache_path {PAGES} keys_zone=pages:16m inactive=10y use_temp_path=off;
    proxy_cache_path {RUN}/probe keys_zone=probe:64k use_temp_path=off;

    # A web server in front may send its name for the application, such as 127.0.0.1, instead of the site's.
    map $host $site {{ default {site.name}; ~\\.[a-z][a-z0-9-]*$ $host; }}
    map $request_uri $saved_url {{ default $request_uri; "~{TRACKED_URL.pattern}" $1; }}
    map $http_upgrade $upgrade {{ default ""; ~*^websocket$ websocket; }}
    map $upgrade $connection_option {{ default upgrade; "" close; }}

    # A cancelled server's address may belong to a stranger, who must not get the visitors' cookies.
    proxy_ssl_verify on;
    proxy_ssl_verify_depth 4;
    proxy_ssl_trusted_certificate {nginx_path(site.ca_file)};
    proxy_ssl_protocols TLSv1.2 TLSv1.3;
    proxy_ssl_server_name on;
    proxy_ssl_name $site;
    proxy_ssl_session_reuse off;
    proxy_http_version 1.1;
    proxy_connect_timeout 3s;
    proxy_redirect off;
    # Even a GET can be a write, so no request is sent twice.
    proxy_next_upstream off;

    {http_server(other) if certificate else ""}

    server {{
        {listen}
        recursive_error_pages on;
        proxy_set_header Host $site;
        proxy_set_header {HEADER} passed;
        proxy_set_header X-Forwarded-For {"$remote_addr" if certificate else "$http_x_forwarded_for"};
        proxy_set_header Upgrade $upgrade;
        proxy_set_header Connection $connection_option;
        proxy_ignore_headers X-Accel-Redirect X-Accel-Buffering;
        proxy_request_buffering off;
        proxy_read_timeout 1h;
        proxy_send_timeout 1h;
        proxy_socket_keepalive on;

        # These statuses only select a location.
        location / {{
            error_page 590 = @unavailable;
            error_page 591 = @check;
            error_page 592 = @saved;
            error_page 593 = @read;
            error_page 594 = @patient;
            error_page 595 = @closed;
            if (-f {SUSPENDED}) {{ return 590; }}
            # This server must not count as the primary, and no crawl may take its copies for the site.
            if ($http_standby_pages ~ ^(primary|crawl)$) {{ return 590; }}
            if ($http_standby_pages = check) {{ return 591; }}
            # During a switchover both servers are standbys, and must not pass a request back and forth.
            if ($http_standby_pages) {{ return 592; }}
            if (-f {GATE_CLOSED}) {{ return 595; }}
            if ($request_method ~ ^(GET|HEAD)$) {{ return 593; }}
            return 594;
        }}
        location @check {{
            error_page 590 = @unavailable;
            if (!-f {HOME_LINK}) {{ return 590; }}
            return {check.status} {nginx_text(check.body)};
        }}
        # The active server can write the record a moment before this one has opened. So a request waits, and looks again.
        # Of nginx's usual modules, only a failed login can cause a delay.
        location @closed {{
            error_page 401 = @closed_again;
            error_page 596 = @test_visit;
            if ($http_user_agent ~ ^picored/) {{ return 596; }}
            auth_request /.standby-pages-wait;
            auth_delay {GATE_WAIT_SECONDS}s;
        }}
        location = /.standby-pages-wait {{ internal; return 401; }}
        location @closed_again {{
            error_page 590 = @unavailable;
            error_page 593 = @read;
            error_page 594 = @patient;
            if (-f {GATE_CLOSED}) {{ return 590; }}
            if ($request_method ~ ^(GET|HEAD)$) {{ return 593; }}
            return 594;
        }}
        # With 503, picored's test visits would raise an alert, its drill would refuse, and its observers would keep this
        # server out of DNS. Anybody can claim to be picored, so these requests are not passed on either.
        location @test_visit {{
            error_page 590 = @unavailable;
            error_page 592 = @saved;
            set $is_test_visit 1;
            if ($request_method != GET) {{ return 590; }}
            if ($uri ~ ^/picored-drill-) {{ return 404; }}
            if ($site = {site.name}) {{ return 592; }}
            if ($uri = /) {{ return 307 https://{site.name}/; }}
            return 590;
        }}
        location @read {{
            auth_request /.standby-pages-quick;
            proxy_pass https://{other};
            proxy_buffering off;
            proxy_intercept_errors on;
            error_page 500 502 503 504 = @saved;
            add_header {HEADER} passed always;
        }}
        # No saved page can replace these requests, so they also wait for an overloaded application.
        location @patient {{
            auth_request /.standby-pages-patient;
            proxy_pass https://{other};
            proxy_buffering off;
            error_page 500 502 504 = @failed;
            add_header {HEADER} passed always;
        }}
        # Retry-After would invite the client to repeat a write that may have arrived.
        location @failed {{
            error_page 590 = @unavailable;
            if ($request_method ~ ^(GET|HEAD)$) {{ return 590; }}
            if ($upstream_connect_time !~ [0-9]) {{ return 590; }}
            return 502 "{UNCERTAIN}";
        }}
        location @saved {{
            set $passed_to $upstream_addr;
            error_page 500 502 503 590 = @not_saved;
            if ($request_method !~ ^(GET|HEAD)$) {{ return 590; }}
            if ($site != {site.name}) {{ return 590; }}
            # A program that logs in would take the public page for all that it has.
            if ($http_authorization) {{ return 590; }}
            proxy_cache pages;
            proxy_cache_key $saved_url;
            proxy_pass http://unix:{RUN}/missing.sock;
            proxy_intercept_errors on;
            add_header Cache-Control no-store;
            add_header {HEADER} saved;
        }}
        location @not_saved {{
            error_page 590 = @unavailable;
            error_page 594 = @patient;
            if ($http_standby_pages) {{ return 590; }}
            if ($is_test_visit) {{ return 200; }}
            if ($passed_to) {{ return 590; }}
            return 594;
        }}
        # Never 404, which a search engine or a sync client would take for a deletion.
        location @unavailable {{
            add_header Retry-After 120 always;
            add_header Cache-Control no-store always;
            add_header {HEADER} unavailable always;
            return 503 "{UNAVAILABLE}";
        }}
        # A timeout cannot tell a hanging application from a slow export. So requests get an hour, but are passed on only
        # while the page of the operator's check answers. The result of that probe is cached for a moment.
        location ~ ^/\\.standby-pages-(?<probe>quick|patient)$ {{
            internal;
            proxy_pass http://unix:{RUN}/$probe.sock:/;
            proxy_pass_request_headers off;
            proxy_pass_request_body off;
            proxy_set_header Content-Length "";
            proxy_cache probe;
            proxy_cache_key $probe;
        }}
    }}

    {probe_server("quick", check.seconds, site.name, other, check.url)}

    {probe_server("patient", max(check.seconds, PATIENT_SECONDS), site.name, other, check.url)}

    server {{
        listen unix:{RUN}/missing.sock;
        return 503;
    }}

    # Only this server fills the cache, and only with what the crawler hands it. No visitor's answer can get in.
    server {{
        listen unix:{STORE_SOCKET};
        location / {{
            proxy_pass http://unix:{SOURCE_SOCKET};
            proxy_cache pages;
            proxy_cache_key $http_saved_url;
            proxy_cache_bypass 1;
            proxy_cache_valid 200 301 302 303 307 308 10y;
        }}
    }}
}}
"""
