// The SDK's calls of the host, except for HTTP.

#include <algorithm>
#include <charconv>

#include "abi.hpp"

namespace picored {

using abi::lend, abi::result_of, abi::take;

namespace {

/// The name in the config key `key`, or else the only one of `granted`, which the handler's section has in `list`.
std::string choose(std::string_view key, const std::string &list, const Strings &granted) {
    if (const auto name = config::optional(key)) {
        if (std::ranges::contains(granted, *name)) return *name;
        throw config::invalid(key, "`" + *name + "` is not in this handler's `" + list + "`");
    }
    if (granted.empty())
        throw Permanent("this handler has no " + list + ": add " + list + " = [\"NAME\"] to its section");
    if (granted.size() > 1) throw config::invalid(key, "is needed, since this handler has several " + list);
    return granted.front();
}

cluster::Member take_member(picored_handler_cluster_member_t it) {
    return {take(it.name), take(it.status), take(it.addresses), take(it.attributes)};
}

template <typename Call, typename... Arguments> void call_config(Call call, Arguments... arguments) {
    wasi_config_store_error_t error;
    if (!call(arguments..., &error)) throw Retry("the config could not be read: " + take(error.val.upstream));
}

template <typename Call, typename... Arguments> void call_store(Call call, Arguments... arguments) {
    wasi_keyvalue_store_error_t error;
    if (call(arguments..., &error)) return;
    throw Retry("key-value store: " +
                (error.tag == WASI_KEYVALUE_STORE_ERROR_OTHER ? take(error.val.other) : "no access"));
}

wasi_keyvalue_store_borrow_bucket_t bucket() {
    static const auto opened = [] {
        auto name = lend("default");
        wasi_keyvalue_store_own_bucket_t own;
        call_store(wasi_keyvalue_store_open, &name, &own);
        return wasi_keyvalue_store_borrow_bucket(own);
    }();
    return opened;
}

} // namespace

void log(Level level, std::string_view message) {
    const std::string valid = abi::valid_utf8(message);
    auto context = lend(""), text = lend(valid);
    wasi_logging_logging_log(std::to_underlying(level), &context, &text);
}

Pairs config::all() {
    contract_list_tuple2_string_string_t pairs;
    call_config(wasi_config_store_get_all, &pairs);
    return take(pairs);
}

std::optional<std::string> config::optional(std::string_view key) {
    auto name = lend(key);
    contract_option_string_t value;
    call_config(wasi_config_store_get, &name, &value);
    return value.is_some && value.val.len > 0 ? take(value) : std::nullopt;
}

std::string config::required(std::string_view key) {
    if (auto value = optional(key)) return *value;
    throw Permanent("config key `" + std::string(key) + "` is missing: set it in the handler's config");
}

std::uint32_t config::number(std::string_view key, std::uint32_t otherwise, std::uint32_t least, std::uint32_t most) {
    const auto text = optional(key);
    if (!text) return otherwise;
    std::uint32_t value = 0;
    const char *end = text->data() + text->size();
    const auto parsed = std::from_chars(text->data(), end, value);
    if (parsed.ec == std::errc() && parsed.ptr == end && value >= least && value <= most) return value;
    throw invalid(key, "`" + *text + "` is not a number from " + std::to_string(least) + " to " + std::to_string(most));
}

Permanent config::invalid(std::string_view key, std::string_view problem) {
    return Permanent("config key `" + std::string(key) + "`: " + std::string(problem));
}

std::string cluster::Endpoint::socket() const {
    return (address.contains(':') ? "[" + address + "]" : address) + ":" + std::to_string(port);
}

cluster::Member cluster::node() { return take_member(result_of(picored_handler_cluster_node)); }

std::vector<cluster::Member> cluster::members() {
    return take(result_of(picored_handler_cluster_members), take_member);
}

Strings cluster::apps() { return take(result_of(picored_handler_cluster_apps)); }

std::string cluster::app(std::string_view key) { return choose(key, "apps", apps()); }

cluster::EndpointSet cluster::endpoints(std::string_view app) {
    contract_string_t name = lend(app), reason;
    picored_handler_cluster_endpoint_set_t set;
    if (!picored_handler_cluster_endpoints(&name, &set, &reason)) throw Retry(take(reason));
    const auto endpoint = [](auto it) {
        return Endpoint{take(it.member), take(it.address), it.port, take(it.attributes)};
    };
    return {take(set.revision), take(set.endpoints, endpoint), take(set.attributes)};
}

std::vector<cluster::Instance> cluster::instances(std::string_view app) {
    contract_string_t name = lend(app), reason;
    picored_handler_cluster_list_instance_t list;
    if (!picored_handler_cluster_instances(&name, &list, &reason)) throw Retry(take(reason));
    const auto instance = [](auto it) {
        return Instance{take(it.member), take(it.health), it.published, take(it.attributes)};
    };
    return take(list, instance);
}

std::string cluster::revision() { return take(result_of(picored_handler_cluster_revision)); }

Strings local::files() { return take(result_of(picored_handler_local_files)); }

Strings local::actions() { return take(result_of(picored_handler_local_actions)); }

std::string local::file(std::string_view key) { return choose(key, "files", files()); }

std::string local::action(std::string_view key) { return choose(key, "actions", actions()); }

bool local::put(std::string_view file, std::string_view text) {
    auto name = lend(file), content = lend(text);
    picored_handler_local_error_t error;
    bool changed;
    if (picored_handler_local_put(&name, &content, &changed, &error)) return changed;
    abi::fail("file `" + std::string(file) + "`", error.kind, error.reason);
}

void local::run(std::string_view action, const Strings &arguments) {
    std::vector<contract_string_t> views;
    for (const auto &argument : arguments) views.push_back(lend(argument));
    auto name = lend(action);
    contract_list_string_t list{views.data(), views.size()};
    picored_handler_local_error_t error;
    if (picored_handler_local_run(&name, &list, &error)) return;
    abi::fail("action `" + std::string(action) + "`", error.kind, error.reason);
}

std::string local::output(std::string_view action, const Strings &arguments) {
    std::vector<contract_string_t> views;
    for (const auto &argument : arguments) views.push_back(lend(argument));
    auto name = lend(action);
    contract_list_string_t list{views.data(), views.size()};
    contract_string_t text;
    picored_handler_local_error_t error;
    if (picored_handler_local_output(&name, &list, &text, &error)) return take(text);
    abi::fail("action `" + std::string(action) + "`", error.kind, error.reason);
}

Strings values::keys() { return take(result_of(picored_handler_values_keys)); }

std::optional<values::Value> values::get(std::string_view key) {
    auto name = lend(key);
    picored_handler_values_value_t value;
    if (!picored_handler_values_get(&name, &value)) return std::nullopt;
    return Value{take(value.text), take(value.revision)};
}

std::optional<std::string> store::get(std::string_view key) {
    auto name = lend(key);
    contract_option_list_u8_t value;
    call_store(wasi_keyvalue_store_method_bucket_get, bucket(), &name, &value);
    return value.is_some ? std::optional(take(value.val)) : std::nullopt;
}

void store::set(std::string_view key, std::string_view value) {
    auto name = lend(key);
    auto bytes = lend<contract_list_u8_t>(value);
    call_store(wasi_keyvalue_store_method_bucket_set, bucket(), &name, &bytes);
}

void store::erase(std::string_view key) {
    auto name = lend(key);
    call_store(wasi_keyvalue_store_method_bucket_delete, bucket(), &name);
}

bool store::contains(std::string_view key) {
    auto name = lend(key);
    bool exists;
    call_store(wasi_keyvalue_store_method_bucket_exists, bucket(), &name, &exists);
    return exists;
}

Strings store::keys() {
    // The host returns all keys in one page.
    wasi_keyvalue_store_key_response_t page;
    call_store(wasi_keyvalue_store_method_bucket_list_keys, bucket(), nullptr, &page);
    return take(page.keys);
}

} // namespace picored
