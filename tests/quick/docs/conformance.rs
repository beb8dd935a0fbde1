//! The conformance cases keep up with the contract: their README gives each function a probe, and each probe has a case.

use std::collections::BTreeSet;

use picored::handler::case::Cases;

use super::assert_same;
use super::pages::{page, rows, spans};

const README: &str = "handlers-wasm/conformance/README.md";

/// The rows of the README's table of probes.
fn probes() -> Vec<Vec<String>> {
    rows(&page(README))
}

/// The functions of a WIT file, each with its interface.
fn functions(wit: &str) -> Vec<(&str, &str)> {
    let (mut interface, mut found) = ("", Vec::new());
    for line in wit.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        if let Some(rest) = line.strip_prefix("interface ") {
            interface = rest.trim_end_matches([' ', '{']);
        } else if let Some((name, _)) = line.split_once(": func(") {
            found.push((interface, name));
        }
    }
    found
}

#[test]
fn every_function_of_the_contract_has_a_probe() {
    let contract = page("wit/handler.wit");
    let mut real: BTreeSet<_> =
        functions(&contract).iter().map(|(interface, name)| format!("{interface}.{name}")).collect();
    let world = contract.split_once("world handler {").unwrap().1.split_once('}').unwrap().0;
    for import in world.lines().filter_map(|line| line.trim().strip_prefix("import wasi:")) {
        let (package, interface) = import.split_once('@').unwrap().0.split_once('/').unwrap();
        // Standard libraries call these, and each chooses its own functions.
        if ["clocks", "random"].contains(&package) {
            real.insert(interface.to_owned());
        } else {
            let wit = page(&format!("wit/deps/{package}/{interface}.wit"));
            real.extend(functions(&wit).iter().map(|(_, name)| format!("{package}.{name}")));
        }
    }
    let named = probes().iter().flat_map(|row| spans(&row[1])).map(ToOwned::to_owned).collect();
    assert_same(README, "functions", &named, &real);
}

#[test]
fn every_probe_has_a_case() {
    let cases = Cases::parse(&page("handlers-wasm/conformance/cases.toml")).unwrap().cases;
    let tested = cases.iter().map(|case| case.config["probe"].clone()).collect();
    let named = probes().iter().flat_map(|row| spans(&row[0])).map(ToOwned::to_owned).collect();
    assert_same(README, "probes", &named, &tested);
}
