//! The WebAssembly proposals that guests may use, and build advice for components that use others.
//!
//! The engine enables exactly [`SERVED`], regardless of wasmtime's defaults. The compiler process calls [`explain`]
//! when it rejects a component.

use wasmparser::{Validator, WasmFeatures};

/// The supported features: WebAssembly 3.0 without threads, plus the component model.
///
/// Exceptions and GC objects live in wasmtime's GC heap. The run's limiter counts that heap as one more memory.
pub(crate) const SERVED: WasmFeatures = WasmFeatures::WASM2
    .union(WasmFeatures::EXCEPTIONS)
    .union(WasmFeatures::GC)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::FUNCTION_REFERENCES)
    .union(WasmFeatures::MEMORY64)
    .union(WasmFeatures::MULTI_MEMORY)
    .union(WasmFeatures::RELAXED_SIMD)
    .union(WasmFeatures::TAIL_CALL)
    .union(WasmFeatures::COMPONENT_MODEL);

/// Unsupported features that toolchains are known to use: the flags, a name, and how to build without them.
const KNOWN: [(WasmFeatures, &str, &str); 3] = [
    (
        WasmFeatures::CM_ASYNC
            .union(WasmFeatures::CM_ASYNC_STACKFUL)
            .union(WasmFeatures::CM_MORE_ASYNC_BUILTINS)
            .union(WasmFeatures::CM_THREADING)
            .union(WasmFeatures::CM_ERROR_CONTEXT),
        "the async ABI of components, as WASI 0.3 does",
        "build it for WASI 0.2 and export functions that are not async (Rust: --target wasm32-wasip2, no `async` in \
         wit_bindgen::generate!, and without the crates `wasip3` and `spin-sdk`, which import WASI 0.3; TinyGo: \
         -target=wasip2; Python: `def`, not `async def`; JavaScript: no `async` before `describe` and `handle`, and \
         --sync for componentize-qjs; C: no --async for wit-bindgen)",
    ),
    (
        WasmFeatures::LEGACY_EXCEPTIONS,
        "the legacy encoding of exceptions",
        "build it with the standard one (Clang 20 or later: -mllvm -wasm-use-legacy-eh=false; Rust: \
         -C llvm-args=-wasm-use-legacy-eh=false; Kotlin: -Xwasm-use-new-exception-proposal), or convert the module \
         with wasm-opt --translate-to-exnref",
    ),
    (
        WasmFeatures::THREADS.union(WasmFeatures::SHARED_EVERYTHING_THREADS),
        "threads or atomic instructions",
        "build it without them (Rust: --target wasm32-wasip2; C: no -pthread and no -matomics)",
    ),
];

/// Explains which unsupported proposals `component` needs and how to build without them. Returns `None` if it was
/// rejected for another reason.
pub(crate) fn explain(component: &[u8]) -> Option<String> {
    let is_valid = |features| Validator::new_with_features(features).validate_all(component).is_ok();
    let all = WasmFeatures::all();
    if is_valid(SERVED) || !is_valid(all) {
        return None;
    }
    let mut needed: Vec<String> = Vec::new();
    let mut others = all.difference(SERVED);
    for (features, name, remedy) in KNOWN {
        others = others.difference(features);
        if !is_valid(all.difference(features)) {
            needed.push(format!("it uses {name}, which handlers cannot use: {remedy}"));
        }
    }
    for (name, _) in others.iter_names().filter(|(_, feature)| !is_valid(all.difference(*feature))) {
        let name = name.to_lowercase().replace('_', "-");
        needed.push(format!(
            "it uses the proposal {name}, which handlers cannot use: switch it off in the compiler \
             (`wasm-tools validate --features=-{name}` finds the place)"
        ));
    }
    (!needed.is_empty()).then(|| needed.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";

    // The sections of a module with one function, whose body is `try end`.
    const TYPE: &[u8] = &[1, 4, 1, 0x60, 0, 0];
    const FUNCTION: &[u8] = &[3, 2, 1, 0];
    const LEGACY_TRY: &[u8] = &[10, 7, 1, 5, 0, 0x06, 0x40, 0x0b, 0x0b];

    /// Builds a component that contains a core module with these sections.
    fn with_module(sections: &[u8]) -> Vec<u8> {
        let module = [b"\0asm\x01\0\0\0", sections].concat();
        [COMPONENT, &[1, module.len() as u8], &module].concat()
    }

    #[test]
    fn unsupported_proposal_is_reported_with_build_advice() {
        for (component, name, remedy) in [
            ([COMPONENT, &[8, 2, 1, 0x1f]].concat(), "the async ABI", "wasm32-wasip2"),
            ([COMPONENT, &[8, 2, 1, 0x1f]].concat(), "the async ABI", "--sync for componentize-qjs"),
            ([COMPONENT, &[8, 2, 1, 0x1f]].concat(), "the async ABI", "the crates `wasip3` and `spin-sdk`"),
            (with_module(&[TYPE, FUNCTION, LEGACY_TRY].concat()), "legacy encoding", "-wasm-use-legacy-eh=false"),
            (with_module(&[5, 4, 1, 3, 1, 1]), "threads", "-pthread"),
            (with_module(&[5, 4, 1, 8, 1, 0]), "the proposal custom-page-sizes", "--features=-custom-page-sizes"),
        ] {
            let advice = explain(&component).unwrap();
            assert!(advice.starts_with("it uses ") && advice.contains(name) && advice.contains(remedy), "{advice}");
            assert_eq!(advice.matches("it uses").count(), 1, "{advice}");
        }
        let two = with_module(&[TYPE, FUNCTION, &[5, 4, 1, 3, 1, 1], LEGACY_TRY].concat());
        let advice = explain(&two).unwrap();
        assert!(advice.contains("exceptions") && advice.contains("threads"), "{advice}");
        assert_eq!(explain(b"nothing of the kind"), None);
    }

    #[test]
    fn standard_proposals_are_supported() {
        for supported in [
            with_module(&[5, 3, 1, 4, 1]),       // A 64-bit memory.
            with_module(&[5, 5, 2, 0, 1, 0, 1]), // Two memories.
            with_module(&[1, 4, 1, 0x60, 0, 0, 3, 2, 1, 0, 10, 6, 1, 4, 0, 0x12, 0, 0x0b]), // A tail call.
            with_module(&[1, 9, 2, 0x60, 0, 0, 0x60, 1, 0x63, 0, 0]), // A typed reference to a function.
            with_module(&[TYPE, &[13, 3, 1, 0, 0]].concat()), // An exception's tag.
            with_module(&[1, 6, 1, 0x50, 0, 0x60, 0, 0]), // A type that can have subtypes.
            with_module(&[1, 3, 1, 0x5f, 0]),    // A struct.
        ] {
            Validator::new_with_features(SERVED).validate_all(&supported).unwrap();
            assert_eq!(explain(&supported), None);
        }
    }
}
