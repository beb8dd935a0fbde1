// The source of throw.wasm, as handler.cpp of the C++ template. The config key `how` chooses what it throws.

#include "picored.hpp"

namespace {

std::string trace;

struct Guard {
    ~Guard() { trace += "destroyed "; }
};

[[gnu::noinline]] void descend(int depth) {
    const Guard guard;
    if (depth == 0) trace += std::to_string(std::vector<int>().at(1));
    if (depth > 0) descend(depth - 1);
}

} // namespace

picored::Description picored::describe() { return {"throw", "0.1.0", "Throws and catches"}; }

picored::Outcome picored::handle(const Event &) {
    if (config::required("how") == "number") throw 7;
    try {
        try {
            descend(1);
        } catch (const std::runtime_error &) {
            trace += "wrong ";
        } catch (...) {
            trace += "rethrown ";
            throw;
        }
    } catch (const std::logic_error &) {
        trace += "caught";
    }
    return {false, trace};
}
