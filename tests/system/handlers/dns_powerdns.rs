//! The committed `dns-powerdns` components in the real host, alone and against the embedded server.

use picored_testkit::powerdns_suite::{component_tests, server_tests};

component_tests!(rust, Rust);
component_tests!(javascript, JavaScript);
component_tests!(c, C);

server_tests!(rust_at_embedded, Rust, Embedded);
server_tests!(javascript_at_embedded, JavaScript, Embedded);
server_tests!(c_at_embedded, C, Embedded);
