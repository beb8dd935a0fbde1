//! The systemd service that runs a config, and its files.

use std::io;
use std::path::{Path, PathBuf};

const LOCAL_UNITS: &str = "/etc/systemd/system";
pub(in crate::cli) const PACKAGED_UNIT: &str = "/usr/lib/systemd/system/picored.service";
const UNITS: [&str; 3] = ["picored.service", "picored-apply.socket", "picored-apply@.service"];

/// Whether a systemd service runs the config at `main`.
pub(in crate::cli) fn has_service(main: &Path) -> bool {
    Service::find(main).is_ok_and(|service| service.is_some())
}

/// The systemd service that runs a config on this server.
pub(in crate::cli) struct Service {
    /// The program, unless a package provides it.
    pub(in crate::cli) program: Option<PathBuf>,
    /// The units that no package provides, and their drop-ins.
    pub(in crate::cli) units: Vec<PathBuf>,
}

impl Service {
    /// The service that runs the config at `main`, if there is one.
    pub(in crate::cli) fn find(main: &Path) -> io::Result<Option<Self>> {
        let local = |name: &str| Some(Path::new(LOCAL_UNITS).join(name)).filter(|path| path.exists());
        let by_hand = local(UNITS[0]);
        let unit = std::fs::read_to_string(by_hand.as_deref().unwrap_or(Path::new(PACKAGED_UNIT))).unwrap_or_default();
        if !unit.split_whitespace().any(|word| Path::new(word) == main) {
            return Ok(None);
        }
        let program = by_hand.map(|_| std::env::current_exe()).transpose()?;

        let mut units: Vec<_> = UNITS.into_iter().filter_map(local).collect();
        if let Some(drop_ins) = local("picored.service.d") {
            for entry in drop_ins.read_dir()? {
                units.push(entry?.path());
            }
        }
        units.retain(|path| path.is_file());
        units.sort();
        Ok(Some(Self { program, units }))
    }
}
