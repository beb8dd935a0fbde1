// Converts between the SDK's types and those of contract.h. Only the SDK includes it.
#pragma once

#include <cstdlib>
#include <span>

#include "contract.h"
#include "picored.hpp"

namespace picored::abi {

/// Converts the items of a list that the host has allocated, and frees it.
template <typename List, typename Convert> auto take(List list, Convert convert) {
    std::vector<decltype(convert(*list.ptr))> items;
    items.reserve(list.len);
    for (auto &item : std::span(list.ptr, list.len)) items.push_back(convert(item));
    if (list.len > 0) std::free(list.ptr);
    return items;
}

inline std::string take(contract_list_u8_t bytes) {
    std::string copy(reinterpret_cast<const char *>(bytes.ptr), bytes.len);
    if (bytes.len > 0) std::free(bytes.ptr);
    return copy;
}

inline std::string take(contract_string_t text) { return take(contract_list_u8_t{text.ptr, text.len}); }

inline std::optional<std::string> take(contract_option_string_t text) {
    return text.is_some ? std::optional(take(text.val)) : std::nullopt;
}

inline Strings take(contract_list_string_t list) {
    return take(list, [](auto text) { return take(text); });
}

inline Pairs take(contract_list_tuple2_string_string_t list) {
    return take(list, [](auto pair) { return std::pair(take(pair.f0), take(pair.f1)); });
}

/// The result of a call without arguments.
template <typename T> T result_of(void (*call)(T *)) {
    T result;
    call(&result);
    return result;
}

/// A view for the host, which only reads it. `T` is contract_string_t or contract_list_u8_t.
template <typename T = contract_string_t> T lend(std::string_view text) {
    return {reinterpret_cast<std::uint8_t *>(const_cast<char *>(text.data())), text.size()};
}

/// Replaces invalid UTF-8, for which the host would stop the run.
std::string valid_utf8(std::string_view bytes);

/// Throws an error of the host. It is permanent if the same call would fail again.
[[noreturn]] void fail(const std::string &subject, contract_string_t kind, contract_string_t reason);

} // namespace picored::abi
