// The C++ SDK for picored handlers. wit/handler.wit documents each call.
//
// A call that fails throws a Failure, which ends the run in the right way unless the handler catches it. Any other
// exception is retried. Clocks and random numbers come from <chrono> and <random>.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace picored {

using Strings = std::vector<std::string>;
/// Attributes or headers. A key may occur more than once.
using Pairs = std::vector<std::pair<std::string, std::string>>;

struct Event {
    std::string id, kind;
    std::optional<std::string> app, member;
    std::string time;
    std::uint32_t attempt;
    std::string payload;
    Pairs attributes;
};

/// The result of a successful run: whether it changed anything, and a line for the event log.
struct Outcome {
    bool changed;
    std::string text;
    Pairs attributes = {};

    /// A DNS record that the run wrote or read.
    struct DnsRecord {
        std::string name;
        /// The larger of the TTL that was read and the one written.
        std::optional<std::chrono::seconds> ttl = {};
        /// The time that the provider may need to serve a change. It is added to `ttl`.
        std::chrono::seconds lag = {};
        /// The foreign addresses that stay in the record, and the published ones that the zone's operator has disabled.
        Strings foreign = {}, missing = {};
    };
    void report_dns_record(const DnsRecord &record);
    /// Reports a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes.
    void report_dns_warning(std::string_view warning);
};

/// A permission that a handler requests.
struct Want {
    std::string kind, value, reason;
};

struct Description {
    std::string name, version, summary;
    std::vector<Want> wants = {};
    Pairs attributes = {};
};

/// A handler defines these two functions.
Description describe();
Outcome handle(const Event &event);

/// Why a run fails.
struct Failure : std::runtime_error {
    explicit Failure(const std::string &reason, std::string kind = "") : runtime_error(reason), kind(std::move(kind)) {}
    /// The kind of the host's error, such as `too-large` or `check`; `status` for a response that is not 2xx.
    std::string kind;
};

/// The host retries after its backoff.
struct Retry : Failure {
    using Failure::Failure;
};

/// The host retries no sooner than after `delay`.
struct RetryAfter : Retry {
    RetryAfter(std::chrono::milliseconds delay, const std::string &reason, std::string kind = "")
        : Retry(reason, std::move(kind)), delay(delay) {}
    std::chrono::milliseconds delay;
};

/// The host does not retry before the next event.
struct Permanent : Failure {
    using Failure::Failure;
};

/// The first value of `key`.
std::optional<std::string> lookup(const Pairs &pairs, std::string_view key);
/// A JSON string, with its quotes.
std::string json_quoted(std::string_view text);
/// Untrusted bytes as one line, truncated for the log.
std::string one_line(std::string_view bytes);

enum class Level : std::uint8_t { trace, debug, info, warn, error, critical };
void log(Level level, std::string_view message);

/// The handler's `[handler.config]`.
namespace config {
Pairs all();
/// The value of `key`, unless it is missing or empty.
std::optional<std::string> optional(std::string_view key);
std::string required(std::string_view key);
std::uint32_t number(std::string_view key, std::uint32_t otherwise, std::uint32_t least, std::uint32_t most);
/// The failure to throw for a wrong value.
Permanent invalid(std::string_view key, std::string_view problem);
} // namespace config

/// This node's view of the cluster. All calls of a run see one snapshot.
namespace cluster {
struct Member {
    std::string name, status;
    Strings addresses;
    Pairs attributes;
    std::optional<std::string> tag(const std::string &key) const { return lookup(attributes, "tag:" + key); }
};

struct Endpoint {
    std::string member, address;
    std::uint16_t port;
    Pairs attributes;
    std::optional<std::string> tag(const std::string &key) const { return lookup(attributes, "tag:" + key); }
    /// `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches.
    std::string socket() const;
};

struct EndpointSet {
    std::string revision;
    std::vector<Endpoint> endpoints;
    Pairs attributes;
};

/// An application on one member.
struct Instance {
    std::string member;
    /// `healthy`, `failing`, `unreachable`, `maintenance`, `stopped` or `unknown`. Expect other values.
    std::string health;
    /// Whether `endpoints` lists the member.
    bool published;
    Pairs attributes;
    /// When this node first saw that health, in RFC 3339 with milliseconds, UTC.
    std::string since() const { return lookup(attributes, "since").value_or(""); }
    /// The error of the failed check, if this node knows it. Escape it, because it quotes the application.
    std::optional<std::string> reason() const { return lookup(attributes, "reason"); }
    std::optional<std::string> tag(const std::string &key) const { return lookup(attributes, "tag:" + key); }
};

Member node();
std::vector<Member> members();
Strings apps();
/// The application in the config key `key`, or else the only one that this handler sees.
std::string app(std::string_view key);
/// The endpoints to publish. Throws Retry if there are none.
EndpointSet endpoints(std::string_view app);
/// The health of an application on each member that has it, sorted by member. Throws Retry if no member has it.
std::vector<Instance> instances(std::string_view app);
std::string revision();
} // namespace cluster

/// HTTP within the operator's grants. Redirects are not followed.
namespace http {
struct Request {
    std::string method = "GET";
    std::string url;
    Pairs headers = {};
    std::string body = {};
};

struct Response {
    std::uint16_t status;
    /// The names are lower case.
    Pairs headers;
    std::string body;
};

/// Sends a request, and throws unless the status is 2xx.
Response send(const Request &request);
/// Sends a request, and returns the response with any status.
Response fetch(const Request &request);

/// Begins a request without waiting, and returns its number. Four are in flight at a time, until the run ends.
std::uint32_t start(const Request &request);
/// These wait for a started request, and end like `send` and `fetch`. Each request can be taken once.
Response finish(std::uint32_t id);
Response response(std::uint32_t id);
/// The number of one more started request that has ended; none after `limit`, also if no request is in flight.
std::optional<std::uint32_t> wait(std::chrono::milliseconds limit);
/// Frees a started request's place, and discards its response. It is not sent if it still waits for a place.
void cancel(std::uint32_t id);
} // namespace http

/// The files and actions that the operator grants on this node.
namespace local {
Strings files();
Strings actions();
/// The name in the config key `key`, or else the only one that is granted.
std::string file(std::string_view key);
std::string action(std::string_view key);
/// Replaces the text of a file, then runs its check and reload commands. Returns whether the text changed.
bool put(std::string_view file, std::string_view text);
/// Runs an action and waits until it ends.
void run(std::string_view action, const Strings &arguments = {});
/// Like `run`, but returns the action's standard output, without the white space at its end.
/// The action's section must have `share_output = true`.
std::string output(std::string_view action, const Strings &arguments = {});
} // namespace local

/// The cluster-wide values of `picored set`.
namespace values {
struct Value {
    std::string text, revision;
};

Strings keys();
std::optional<Value> get(std::string_view key);
} // namespace values

/// The handler's key-value data on this node. A run's writes are committed only if it succeeds.
namespace store {
std::optional<std::string> get(std::string_view key);
void set(std::string_view key, std::string_view value);
void erase(std::string_view key);
bool contains(std::string_view key);
Strings keys();
} // namespace store

} // namespace picored
