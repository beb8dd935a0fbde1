// The conformance handler in C++. The README of the conformance cases specifies it.

#include <algorithm>
#include <array>
#include <format>
#include <iostream>
#include <random>

#include "picored.hpp"

using namespace picored;
using namespace std::chrono_literals;

namespace {

Pairs reports;

template <typename... Arguments>
void report(std::string key, std::format_string<Arguments...> format, Arguments &&...arguments) {
    reports.emplace_back(std::move(key), std::format(format, std::forward<Arguments>(arguments)...));
}

std::string join(const Strings &list) {
    std::string all;
    for (const auto &item : list) all += (all.empty() ? "" : ",") + item;
    return all;
}

std::string join(const Pairs &pairs) {
    Strings list;
    for (const auto &[key, value] : pairs) list.push_back(key + "=" + value);
    return join(list);
}

/// Reports what `call` returns, or the failure that it throws.
void report_call(std::string key, auto name, auto call) {
    try {
        report(key, "{} {}", name, call());
    } catch (const Failure &failure) {
        report(key, "{} {} {}", name, failure.kind, failure.what());
    }
}

http::Request request(std::uint32_t index, std::string body) {
    const auto url = std::format("{}/{}", config::required("url"), index);
    return {"POST", url, {{config::required("header"), "probe"}}, std::move(body)};
}

std::string summary(const http::Response &it) {
    return std::format("{} {} {}", it.status, it.body.size(), lookup(it.headers, "x-reply").value_or(""));
}

void probe_cluster() {
    auto members = cluster::members();
    members.insert(members.begin(), cluster::node());
    for (const auto &it : members)
        report("member", "{} {} {} {}", it.name, it.status, join(it.addresses), join(it.attributes));
    report("revision", "{}", cluster::revision());
    for (const auto &app : cluster::apps()) {
        try {
            const auto set = cluster::endpoints(app);
            report("app", "{} {} {}", app, set.revision, join(set.attributes));
            for (const auto &it : set.endpoints)
                report("endpoint", "{} {} {} {}", it.member, it.address, it.port, join(it.attributes));
        } catch (const Retry &failure) {
            report("app", "{} {}", app, failure.what());
        }
    }
}

void probe_system(const std::string &text) {
    const auto start = std::chrono::steady_clock::now();
    for (const Level level : {Level::debug, Level::warn, Level::error}) log(level, text);
    std::cout << text << '\n';
    report("wall", "{}", std::chrono::system_clock::now().time_since_epoch() > 1'577'836'800s);
    report("monotonic", "{}", std::chrono::steady_clock::now() >= start);
    std::random_device device;
    std::array<std::uint32_t, 4> first, second;
    std::ranges::generate(first, std::ref(device));
    std::ranges::generate(second, std::ref(device));
    report("random", "{} {}", sizeof first, first != second);
}

} // namespace

Description picored::describe() {
    return {"conformance",
            "1.2.3",
            "Calls every function ✓",
            {{"http", "POST {url}", "Sends the probes"},
             {"action", "*", "Runs the probes"},
             {"output", "*", "Reads their answers"}},
            {{"usual:ttl", "1-60"}}};
}

Outcome picored::handle(const Event &event) {
    const std::string probe = config::required("probe"), text = config::required("text");
    const std::uint32_t count = config::number("count", 1, 1, 8);
    if (probe == "event") {
        report("event", "{} {} {} {} {} {} {} {}", event.id, event.kind, event.app.value_or("-"),
               event.member.value_or("-"), event.time, event.attempt, event.payload.size(), join(event.attributes));
    } else if (probe == "cluster") {
        probe_cluster();
    } else if (probe == "instances") {
        for (const auto &it : cluster::instances(config::required("app")))
            report("instance", "{} {} {} {} {} {} {}", it.member, it.health, it.published, it.since(),
                   it.reason().value_or("-"), it.tag("weight").value_or("-"), join(it.attributes));
    } else if (probe == "fetch") {
        std::string body = text;
        for (std::uint32_t index = 0; index < count; index++) {
            report_call("http", index, [&] {
                const auto response = http::fetch(request(index, body));
                body = response.body;
                return summary(response);
            });
        }
    } else if (probe == "parallel") {
        for (std::uint32_t index = 0; index < count; index++) http::start(request(index, text));
        while (reports.size() < count)
            if (const auto id = http::wait(1s)) report_call("http", *id, [&] { return summary(http::response(*id)); });
    } else if (probe == "cancel") {
        for (std::uint32_t index = 0; index < count; index++) http::start(request(index, text));
        for (std::uint32_t id = 0; id < count; id++) http::cancel(id);
        report_call("http", count, [&] { return summary(http::fetch(request(count, text))); });
    } else if (probe == "send") {
        http::send({"POST", config::required("url")});
    } else if (probe == "local") {
        for (const auto &name : local::files()) report_call("file", name, [&] { return local::put(name, text); });
        for (const auto &name : local::actions()) {
            report_call("action", name, [&] {
                local::run(name, {"first", text});
                return "ok";
            });
        }
    } else if (probe == "output") {
        for (const auto &name : local::actions()) {
            report_call("output", name, [&] { return "ok " + local::output(name, {"first", text}); });
        }
    } else if (probe == "dns") {
        using std::chrono::seconds;
        Outcome outcome{false, text};
        outcome.report_dns_record({"www.example.org.", seconds(60), seconds(30), {"198.51.100.9"}, {"192.0.2.2"}});
        outcome.report_dns_warning(text);
        return outcome;
    } else if (probe == "values") {
        for (const auto &key : values::keys()) {
            const auto value = values::get(key);
            report("value", "{} {}", key, value ? value->text + " " + value->revision : "-");
        }
    } else if (probe == "config") {
        report("all", "{}", join(config::all()));
        for (const char *key : {"ascii:zone", "missing"}) report("get", "{}", config::optional(key).value_or("-"));
    } else if (probe == "keyvalue") {
        for (const char *key : {"old", "missing"}) report("get", "{}", store::get(key).value_or("-"));
        store::set("new", text);
        store::erase("old");
        for (const char *key : {"new", "old"}) report("exists", "{}", store::contains(key));
        report("keys", "{}", join(store::keys()));
    } else if (probe == "system") {
        probe_system(text);
    } else if (probe == "retry") {
        throw Retry(text);
    } else if (probe == "retry-after") {
        throw RetryAfter(90s, text);
    } else if (probe == "permanent") {
        throw Permanent(text);
    } else {
        throw config::invalid("probe", "is unknown");
    }
    return {probe == "local" || probe == "output", text, reports};
}
