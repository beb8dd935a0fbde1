//! Recognises the page that a web server shows after its installation. It is there whether or not an application runs.

/// How the titles of those pages begin.
const TITLES: [&str; 9] = [
    "Welcome to nginx",
    "Welcome to OpenResty",
    "Apache2 Debian Default Page",
    "Apache2 Ubuntu Default Page",
    "It works! Apache httpd",
    "Test Page for the Apache HTTP Server",
    "Test Page for the HTTP Server",
    "Test Page for the Nginx HTTP Server",
    "Caddy works!",
];

/// Whether a page with this title is a web server's welcome page.
pub(crate) fn is_welcome_page(title: &str) -> bool {
    TITLES.iter().any(|start| title.starts_with(start))
}
