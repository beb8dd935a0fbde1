//! The text of the script: checks first, then the copies, the start, and the wait for the join.
//!
//! The steps form one `&&` list in a subshell, so they also stop at the first failure if they are pasted into a terminal, and
//! leave no password there. Each step accepts its own earlier result, so the script can be run again after a failure.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use picored_core::types::digest::Digest;

use super::logins;
use crate::cli::common::service::{PACKAGED_UNIT, Service};
use crate::storage::config_file;
use crate::storage::state_dir::StateDir;
use crate::sys::shell::shell_word;

/// How long the script waits for the join.
const JOIN_SECONDS: u32 = 40;
/// The exit code with which the new server asks for the program. A failure of `ssh` or `sudo` has another one.
const NEEDS_PROGRAM: u8 = 3;
/// The usual reason why this program does not run on a server with the same processor. A static program has none.
const LIBRARY_HINT: &str = match cfg!(target_feature = "crt-static") {
    true => "",
    false => " It needs a C library as new as that of the machine that built it, but a static build needs none.",
};

/// The start of that key's line in the new server's drop-in.
const BIND: &str = "bind = ";

/// Stops a script that has passed through a terminal. That adds a carriage return to each line, and mixes the warnings in.
/// The `#` hides the second line's own carriage return.
pub(super) const TERMINAL_GUARD: &str = "line_end=\n\
    test -z \"$line_end\" || { echo 'this script was damaged by a terminal: save it again, with ssh and not ssh -t' >&2; exit 1; } #\n";

/// All that the script depends on.
pub(super) struct Script {
    /// The user who logs in and becomes root by `sudo`, unless root logs in.
    pub(super) user: Option<String>,
    /// This server's gossip address.
    pub(super) from: SocketAddr,
    pub(super) to: IpAddr,
    /// The main config file.
    pub(super) main: PathBuf,
    pub(super) service: Option<Service>,
    /// The files that both servers have, except the program.
    pub(super) copied: Vec<PathBuf>,
    /// The drop-in that `standby set-up` writes on both servers, if the site has a standby.
    pub(super) standby_path: Option<PathBuf>,
    /// The path of the new server's own drop-in.
    pub(super) own_path: PathBuf,
    pub(super) own_text: String,
    /// The path and text of the drop-in for refusing connections, if it is wanted and this server has none to copy.
    pub(super) new_refusal: Option<(PathBuf, String)>,
    /// Whether the new server is to refuse connections.
    pub(super) refuses: bool,
    /// The new server's state directory.
    pub(super) state_dir: PathBuf,
}

impl Script {
    pub(super) fn text(&self) -> String {
        let mut steps = Vec::from_iter(self.standby_path.as_deref().map(|path| self.require_standby(path)));
        steps.push(self.refuse_other_drop_in());
        match self.copied_program() {
            Some(program) => steps.extend([self.provide_program(program), self.add_user()]),
            None => steps.push(self.require_program()),
        }
        steps.push(self.copy_files());
        if self.state_dir.is_absolute() {
            steps.push(self.mark_as_newcomer());
        }
        steps.push(write_drop_in(&self.own_path, &self.own_text, &self.bind_secondary_address()));
        steps.extend(self.new_refusal.iter().map(|(path, text)| write_drop_in(path, text, "")));

        let heading = match self.copied_program() {
            Some(_) => "Run this on a computer that can log in to both servers.",
            None => "Install picored on the new server, then run this on a computer that can log in to both.",
        };
        let logins = logins::text(&self.login(self.from.ip()), &self.login(self.to));
        format!("# {heading}\n(\n{logins}\n{}\n\n{}\n)\n", steps.join("\n\n"), self.start())
    }

    /// Stops unless the new server is the standby. A replacement or a third server whose application runs without the data
    /// would pass its check, and get the visitors at the active server's next failure.
    fn require_standby(&self, drop_in: &Path) -> String {
        let drop_in = shell_word(drop_in);
        let probe = shell_word(format!(
            r#"test -e {drop_in} || {{
    echo "nothing was copied, because the new server would get visitors without having the data of the site." \
      "Make it the standby first, see: picored help standby" >&2
    exit 1
  }}"#
        ));
        format!("on_new {probe} < /dev/null &&")
    }

    /// Stops if the new server was set up with another name or other addresses. Its `bind` may have been adapted there.
    fn refuse_other_drop_in(&self) -> String {
        let path = shell_word(&self.own_path);
        let compared: String = self.own_text.split_inclusive('\n').filter(|line| !line.starts_with(BIND)).collect();
        let sum = Digest::of(compared.as_bytes());
        let compare = shell_word(format!(
            r#"if test -e {path} -o -L {path} && test "$(sed "/^{BIND}/d" {path} | sha256sum | cut -c -64)" != {sum}; then
    echo "nothing was copied, because the new server has a different" {path}. \
      "Remove that file, or to start over, see Uninstall in: picored help install" >&2
    exit 1
  fi"#
        ));
        format!("on_new {compare} < /dev/null &&")
    }

    /// Keeps a program that runs on the new server. Otherwise copies this one, and tries it before it gets its name.
    /// The copy belongs to root (`tar -o`), whoever owns the original.
    fn provide_program(&self, path: &Path) -> String {
        let program = shell_word(path);
        let folder = shell_word(path.parent().unwrap_or(path));
        let name = shell_word(path.file_name().unwrap_or_default());
        let system = rustix::system::uname();
        let processor = system.machine().to_string_lossy();
        let remedy = format!(r#""Install picored there as" {program} "(picored help install), and run this again""#);

        let probe = shell_word(format!(
            r#"if version=$({program} --version 2> /dev/null) && test -n "$version"; then
    echo "the new server keeps its $version"
  elif test "$(uname -m)" = {processor}; then
    exit {NEEDS_PROGRAM}
  else
    echo "nothing was copied, because the new server has the processor $(uname -m), and this picored is for {processor}." \
      {remedy} >&2
    exit 1
  fi"#
        ));
        let pack = shell_word(format!("tar -c -h -f - -C {folder} -- {name}"));
        let install = shell_word(format!(
            r#"set -e
  umask 022
  mkdir -p {folder}
  new=$(mktemp -d {folder}/.picored.XXXXXX)
  trap "rm -r \"\$new\"" EXIT
  tar -x -o -f - -C "$new"
  if ! "$new"/{name} --version > /dev/null; then
    echo "nothing was copied, because this picored does not run on the new server.{LIBRARY_HINT}" \
      {remedy} >&2
    exit 1
  fi
  mv -f "$new"/{name} {program}"#
        ));
        format!(
            "{{ on_new {probe} < /dev/null ||\n{{ test $? = {NEEDS_PROGRAM} && on_old {pack} < /dev/null |\n\
             on_new {install}; }}; }} &&"
        )
    }

    /// Stops unless the operator has installed picored in the same way as here.
    fn require_program(&self) -> String {
        let (has_unit, what) = match self.service {
            Some(_) => (format!("test -f {PACKAGED_UNIT} && "), "the package of picored"),
            None => (String::new(), "picored"),
        };
        let probe = shell_word(format!(
            r#"{has_unit}picored --version > /dev/null || {{
    echo "nothing was copied: install {what} for $(uname -m) on the new server, and run this again" >&2
    exit 1
  }}"#
        ));
        format!("on_new {probe} < /dev/null &&")
    }

    fn add_user(&self) -> String {
        let add = "id picored > /dev/null 2>&1 || useradd --system --user-group --no-create-home picored";
        format!("on_new {} < /dev/null &&", shell_word(add))
    }

    fn copy_files(&self) -> String {
        let picored = self.picored();
        let files = self.copied.iter().map(shell_word).collect::<Vec<_>>().join(" ");
        let arguments = format!("--config {} {files}", shell_word(&self.main));

        let export = shell_word(format!("{picored} config export-for-new-server {arguments}"));
        let import = shell_word(format!(
            r#"{picored} config --help > /dev/null 2>&1 || {{
    echo "nothing was copied, because the new server has an older picored. Upgrade it, see: picored help upgrade" >&2
    exit 1
  }}
  {picored} config import-on-new-server {arguments}"#
        ));
        format!("on_old {export} < /dev/null |\non_new {import} &&")
    }

    /// Makes the daemon wait for its first join. A server that has its drop-in was set up before, and may have joined since.
    ///
    /// The daemon refuses another user's state directory, so a new one gets the owner that it has on this server.
    fn mark_as_newcomer(&self) -> String {
        let own_path = shell_word(&self.own_path);
        let (folder, mark) = (shell_word(&self.state_dir), shell_word(self.state_dir.join(StateDir::NEWCOMER)));
        let usual_owner = if self.service.is_some() { "picored" } else { "" };

        let find_owner = shell_word(format!("stat -L -c %U {folder} 2> /dev/null || echo {usual_owner}"));
        let write = shell_word(format!(
            r#"set -e
  read -r owner
  if test -e {own_path}; then exit; fi
  if ! test -e {folder}; then
    install -d -m 700 {folder}
    if id "$owner" > /dev/null 2>&1; then chown "$owner" {folder}; fi
  fi
  install -m 644 /dev/null {mark}"#
        ));
        format!("on_old {find_owner} < /dev/null |\non_new {write} &&")
    }

    /// Changes `bind` in the file `$new` if the new server has its address, but would send from another one. A firewall that
    /// admits only the advertised addresses would drop that gossip.
    fn bind_secondary_address(&self) -> String {
        let from = self.from.ip();
        let to = self.to;
        if from.is_ipv4() != to.is_ipv4() {
            return String::new();
        }

        let host = if to.is_ipv4() { to.to_string() } else { format!("[{to}]") };
        format!(
            r#"
  if ip route get {to} 2> /dev/null | grep -q ^local && ip route get {from} | grep " src " | grep -qvwF "src {to}"; then
    sed -i "s/^{BIND}.*:/{BIND}\"{host}:/" "$new"
  fi"#
        )
    }

    /// Checks the config. A service is then started, and has joined once it sees a live server besides itself.
    fn start(&self) -> String {
        let from = self.from.ip();
        let port = self.from.port();
        let to = self.to;
        let picored = self.picored();
        let is_usual = self.main == Path::new(config_file::USUAL);
        let config = if is_usual { String::new() } else { format!(" --config {}", shell_word(&self.main)) };
        if self.service.is_none() {
            return format!(
                "on_new {} < /dev/null &&\n\
                 echo '{to} has not joined yet: start `picored run` there, in the same way as on {from}'",
                shell_word(format!("{picored} check{config}"))
            );
        }

        // The operator may run the script a second time only to add that flag, and a running daemon has not read the file.
        let reload = match self.refuses {
            true => format!("\n  if systemctl is-active --quiet picored; then {picored} reload{config}; fi"),
            false => String::new(),
        };
        let start = shell_word(format!(
            r#"set -e
  {picored} check{config}{reload}
  systemctl enable --now picored
  echo "waiting up to {JOIN_SECONDS} s for the join ..."
  for second in $(seq {JOIN_SECONDS}); do
    sleep 1
    if test "$({picored} members --json{config} 2> /dev/null | grep -Ec "^    .state.: .(alive|degraded)")" -gt 1; then
      echo "{to} has joined the cluster"
      exit
    fi
  done
  {picored} status{config} >&2 || journalctl --unit picored --lines 10 --no-pager >&2 || true
  echo "{to} is set up, but has not joined, and a new server publishes nothing before that." \
    "Check that picored runs on {from}," \
    "and that port {port} is open between the servers for UDP and TCP. Then run this again" >&2
  exit 1"#
        ));
        format!("on_new {start} < /dev/null")
    }

    /// The command that runs picored on either server.
    fn picored(&self) -> String {
        self.copied_program().map_or("picored".to_owned(), shell_word)
    }

    /// The program, if it belongs to a service that no package provides.
    fn copied_program(&self) -> Option<&Path> {
        self.service.as_ref()?.program.as_deref()
    }

    fn login(&self, address: IpAddr) -> String {
        shell_word(format!("{}@{address}", self.user.as_deref().unwrap_or("root")))
    }
}

/// Creates a drop-in, unless it exists. The commands in `adapt` may edit it as `$new`.
///
/// Its sum is compared first, because with an empty or partial file, the new server would start under this server's name.
fn write_drop_in(path: &Path, text: &str, adapt: &str) -> String {
    let folder = shell_word(path.parent().unwrap_or(path));
    let path = shell_word(path);
    let sum = Digest::of(text.as_bytes());

    let write = shell_word(format!(
        r#"set -e
  if test -e {path}; then exit; fi
  umask 022
  mkdir -p {folder}
  new=$(mktemp {folder}/.picored.XXXXXX)
  trap "rm -f \"\$new\"" EXIT
  cat > "$new"
  if test "$(sha256sum < "$new" | cut -c -64)" != {sum}; then
    echo {path} "was not written, because its text has changed on the way, or in this script. Save the script again" >&2
    exit 1
  fi{adapt}
  chmod 644 "$new"
  mv "$new" {path}"#
    ));
    format!("on_new {write} <<'END' &&\n{text}END")
}
