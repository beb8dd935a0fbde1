// The SDK's HTTP client. An error that would recur is permanent; all others are retried, no sooner than the server
// asks.

#include <algorithm>
#include <charconv>
#include <map>
#include <strings.h>

#include "abi.hpp"

namespace picored::http {
namespace {

using abi::lend, abi::take;
using Result = picored_handler_http_result_response_error_t;

/// A request that `start` has begun and that has not been taken.
struct Started {
    std::string subject;
    std::optional<Result> result;
};

std::map<std::uint32_t, Started> started;

/// Names a request in a failure. The query is omitted, because it is long and may be confidential.
std::string subject_of(const Request &request) {
    return one_line(request.method + " " + request.url.substr(0, request.url.find_first_of("?#")));
}

/// Calls the host with a view of `request`. It adds a user agent, without which some servers refuse requests.
template <typename Call> auto with_view(const Request &request, Call call) {
    std::vector<contract_tuple2_string_string_t> headers;
    for (const auto &[name, value] : request.headers) headers.push_back({lend(name), lend(value)});
    const auto is_agent = [](const auto &header) { return strcasecmp(header.first.c_str(), "user-agent") == 0; };
    if (std::ranges::none_of(request.headers, is_agent))
        headers.push_back({lend("user-agent"), lend("picored-handler/0.1.0")});
    picored_handler_http_request_t view{lend(request.method),
                                        lend(request.url),
                                        {headers.data(), headers.size()},
                                        lend<contract_list_u8_t>(request.body)};
    return call(&view);
}

Response answered(const std::string &subject, const Result &result) {
    if (result.is_err) abi::fail(subject, result.val.err.kind, result.val.err.reason);
    return {result.val.ok.status, take(result.val.ok.headers), take(result.val.ok.body)};
}

/// The delay that a response asks for in seconds. A date is ignored, and the usual backoff applies.
std::optional<std::chrono::seconds> retry_after(const Response &response) {
    const std::string text = lookup(response.headers, "retry-after").value_or("");
    const char *end = text.data() + text.size();
    std::uint32_t seconds = 0;
    const auto parsed = std::from_chars(text.data(), end, seconds);
    if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
    return std::chrono::seconds(seconds);
}

Response checked(const std::string &subject, Response response) {
    const int status = response.status;
    if (status / 100 == 2) return response;
    std::string detail = one_line(response.body);
    if (const auto target = lookup(response.headers, "location"); target && status / 100 == 3)
        detail = "redirects are not followed, and it points to " + one_line(*target);
    const std::string reason = subject + ": status " + std::to_string(status) + (detail.empty() ? "" : ": ") + detail;
    if (const auto delay = retry_after(response); delay && (status == 429 || status == 503))
        throw RetryAfter(*delay, reason, "status");
    if (status == 408 || status == 429 || status / 100 == 5) throw Retry(reason, "status");
    throw Permanent(reason, "status");
}

} // namespace

Response send(const Request &request) { return checked(subject_of(request), fetch(request)); }

Response fetch(const Request &request) {
    Result result;
    result.is_err = !with_view(
        request, [&](auto view) { return picored_handler_http_fetch(view, &result.val.ok, &result.val.err); });
    return answered(subject_of(request), result);
}

std::uint32_t start(const Request &request) {
    const std::uint32_t id = with_view(request, picored_handler_http_start);
    started[id].subject = subject_of(request);
    return id;
}

Response finish(std::uint32_t id) {
    const std::string subject = started.at(id).subject;
    return checked(subject, response(id));
}

Response response(std::uint32_t id) {
    while (!started.at(id).result) wait(std::chrono::milliseconds::max());
    const Started request = std::move(started.extract(id).mapped());
    return answered(request.subject, *request.result);
}

std::optional<std::uint32_t> wait(std::chrono::milliseconds limit) {
    picored_handler_http_completion_t completion;
    const auto milliseconds = std::uint32_t(std::clamp<std::int64_t>(limit.count(), 0, UINT32_MAX));
    if (!picored_handler_http_wait(milliseconds, &completion)) return std::nullopt;
    started[completion.id].result = completion.outcome;
    return completion.id;
}

void cancel(std::uint32_t id) {
    picored_handler_http_cancel(id);
    auto request = started.extract(id);
    if (request && request.mapped().result) picored_handler_http_result_response_error_free(&*request.mapped().result);
}

} // namespace picored::http
