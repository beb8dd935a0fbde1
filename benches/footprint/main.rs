//! Measures a node's footprint: its memory right after five handlers ran, the run time and memory of a handler in each
//! language, the processor time and traffic of an idle node, and the memory of a status page that is not open.
//!
//! `cargo bench --bench footprint -- memory`, `-- languages`, `-- idle` and `-- page` run one measurement, and without an
//! argument all run. Each prints its results beside the limits, and fails above them. `--picored FILE` measures another
//! binary than the one that Cargo has just built.

mod idle;
mod memory;
mod page;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
struct Args {
    /// What to measure; all if left out
    #[arg(value_enum)]
    what: Option<What>,
    /// The number of handler runs before the memory is measured
    #[arg(long, default_value_t = 100)]
    deliveries: usize,
    /// The binary to measure
    #[arg(long, default_value = env!("CARGO_BIN_EXE_picored"))]
    picored: PathBuf,
    /// Given by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum What {
    Memory,
    Languages,
    Idle,
    Page,
}

fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    let is_wanted = |what| args.what.is_none_or(|only| only == what);
    let mut is_good = true;
    if is_wanted(What::Memory) {
        is_good &= memory::measure(&args.picored, args.deliveries)?;
    }
    if is_wanted(What::Languages) {
        is_good &= memory::measure_languages(&args.picored, args.deliveries)?;
    }
    if is_wanted(What::Idle) {
        is_good &= idle::measure(&args.picored)?;
    }
    if is_wanted(What::Page) {
        is_good &= page::measure(&args.picored)?;
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
