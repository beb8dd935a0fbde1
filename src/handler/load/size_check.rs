//! Estimates from the bytes of a component or module how much host memory instantiating it takes.
//!
//! The limits of a run count a guest's memories, tables and core instances, but not the contents of those instances. A
//! module may have a million globals and components may be deeply nested, so a small file could use gigabytes of host
//! memory before the guest runs. The compiler process calls this before validation, so malformed input passes here.

use wasmparser::{
    ComponentAlias, ComponentExternalKind, ComponentInstance, ComponentOuterAliasKind, ComponentTypeRef, ElementItems,
    Encoding, Parser, Payload,
};

use crate::handler::runtime::limits::compiler::{COMPONENT_PARTS, INSTANCE_BYTES, TYPE_BYTES};

// Bytes per item in an instance, on a 64-bit host.
const IMPORT: u64 = 32;
const GLOBAL: u64 = 16;
const TAG: u64 = 16;
/// Each function that can be referenced has a record, and nearly all exports are functions.
const EXPORT: u64 = 32;
/// The pointer plus the record of the referenced function.
const ELEMENT: u64 = 8 + EXPORT;

/// One level in the stack of nested components being parsed.
#[derive(Default)]
struct Scope {
    /// The number of its parts, including those of the components it instantiates.
    parts: u64,
    /// The number of parts of each component in its index space; `None` for a component supplied from outside.
    components: Vec<Option<u64>>,
}

/// Checks that instances of `component` stay within the [`compiler`](crate::handler::runtime::limits::compiler) limits.
///
/// # Errors
/// A one-line message that names the exceeded limit.
pub(crate) fn check(component: &[u8]) -> Result<(), String> {
    let mut scopes: Vec<Scope> = Vec::new();
    let mut encoding = vec![];
    let (mut module, mut types) = (0_u64, 0);
    for payload in Parser::new(0).parse_all(component) {
        let Ok(payload) = payload else { return Ok(()) };
        types += match &payload {
            Payload::TypeSection(section) => section.range().len(),
            Payload::CoreTypeSection(section) => section.range().len(),
            Payload::ComponentTypeSection(section) => section.range().len(),
            _ => 0,
        };
        if types > TYPE_BYTES {
            return Err(format!("it has {types} or more bytes of types; the limit is {TYPE_BYTES}"));
        }
        match payload {
            Payload::Version { encoding: found, .. } => {
                encoding.push(found);
                match found {
                    Encoding::Module => module = 0,
                    Encoding::Component => scopes.push(Scope::default()),
                }
            }
            Payload::ImportSection(section) => add(&mut module, section.into_imports().count(), IMPORT),
            Payload::GlobalSection(section) => add(&mut module, section.count() as usize, GLOBAL),
            Payload::TagSection(section) => add(&mut module, section.count() as usize, TAG),
            Payload::ExportSection(section) => add(&mut module, section.count() as usize, EXPORT),
            Payload::ElementSection(section) => {
                for element in section.into_iter().flatten() {
                    let count = match element.items {
                        ElementItems::Functions(items) => items.count(),
                        ElementItems::Expressions(_, items) => items.count(),
                    };
                    add(&mut module, count as usize, ELEMENT);
                }
            }
            Payload::End(_) if encoding.pop() == Some(Encoding::Component) => {
                let done = scopes.pop().map_or(0, |scope| scope.parts);
                if let Some(outer) = scopes.last_mut() {
                    outer.components.push(Some(done.saturating_add(1)));
                }
            }
            other => component_section(other, &mut scopes)?,
        }
        if module > INSTANCE_BYTES {
            return Err(format!(
                "a module of it has too many imports, globals, exports or elements: an instance takes {module} bytes of the \
                 host, and the limit is {INSTANCE_BYTES}"
            ));
        }
        if let Some(scope) = scopes.last().filter(|scope| scope.parts > COMPONENT_PARTS) {
            return Err(format!(
                "it is made of {} or more instances, functions and types; the limit is {COMPONENT_PARTS}",
                scope.parts
            ));
        }
    }
    Ok(())
}

fn add(sum: &mut u64, count: usize, each: u64) {
    *sum = sum.saturating_add((count as u64).saturating_mul(each));
}

/// Counts a section of the innermost of `scopes`.
fn component_section(section: Payload<'_>, scopes: &mut [Scope]) -> Result<(), String> {
    let Some((scope, outer)) = scopes.split_last_mut() else { return Ok(()) };
    match section {
        Payload::InstanceSection(section) => add(&mut scope.parts, section.count() as usize, 1),
        Payload::ComponentCanonicalSection(section) => add(&mut scope.parts, section.count() as usize, 1),
        Payload::ComponentTypeSection(section) => add(&mut scope.parts, section.count() as usize, 1),
        Payload::ComponentImportSection(section) => {
            let components =
                section.into_iter().flatten().filter(|one| matches!(one.ty, ComponentTypeRef::Component(_)));
            scope.components.extend(components.map(|_| None));
        }
        Payload::ComponentAliasSection(section) => {
            for alias in section.into_iter().flatten() {
                match alias {
                    ComponentAlias::InstanceExport { kind: ComponentExternalKind::Component, .. } => {
                        scope.components.push(None);
                    }
                    ComponentAlias::Outer { kind: ComponentOuterAliasKind::Component, count, index } => {
                        let from = (count as usize).checked_sub(1).and_then(|up| outer.iter().rev().nth(up));
                        let found = from.unwrap_or(scope).components.get(index as usize).copied().flatten();
                        scope.components.push(found);
                    }
                    _ => {}
                }
            }
        }
        Payload::ComponentExportSection(section) => {
            for export in section.into_iter().flatten().filter(|one| one.kind == ComponentExternalKind::Component) {
                let found = scope.components.get(export.index as usize).copied().flatten();
                scope.components.push(found);
            }
        }
        Payload::ComponentInstanceSection(section) => {
            for instance in section.into_iter().flatten() {
                let ComponentInstance::Instantiate { component_index, .. } = instance else { continue };
                match scope.components.get(component_index as usize) {
                    Some(Some(parts)) => scope.parts = scope.parts.saturating_add(*parts),
                    Some(None) => return Err("it instantiates a component that it is handed, of unknown size".into()),
                    None => {}
                }
            }
        }
        _ => {}
    }
    Ok(())
}
