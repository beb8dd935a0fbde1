//! A terminal with somebody at it: waits for a prompt, types the answer, and sees what is shown.

use std::ffi::CStr;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::{Child, Command, Stdio};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, kill_process};
use rustix::termios::{Winsize, tcsetwinsize};

/// How long the next prompt may take, with trials before it, on a busy machine.
const PATIENCE: Timespec = Timespec { tv_sec: 180, tv_nsec: 0 };

pub(crate) struct Terminal {
    keyboard: File,
    program: Child,
    shown: String,
    /// How much of it was there when the last answer was typed.
    answered: usize,
}

/// How the program ended.
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    /// Prompts, answers and remarks.
    pub(crate) shown: String,
    /// Its standard output.
    pub(crate) result: String,
}

impl Terminal {
    /// Starts the program with a terminal as its standard input and standard error. It is so wide that no line wraps.
    pub(crate) fn start(command: &mut Command) -> Self {
        Self::with_width(command, 1000)
    }

    pub(crate) fn with_width(command: &mut Command, columns: u16) -> Self {
        let open = |path: &str| File::options().read(true).write(true).open(path).unwrap();
        let keyboard = open("/dev/ptmx");
        tcsetwinsize(&keyboard, Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 }).unwrap();
        let end = open(&other_end(&keyboard));
        let copy = || Stdio::from(OwnedFd::from(end.try_clone().unwrap()));
        let program = command.stdin(copy()).stderr(copy()).stdout(Stdio::piped()).spawn().unwrap();
        // The command has copies of the terminal, which would keep it open.
        command.stdin(Stdio::null()).stderr(Stdio::null());
        Self { keyboard, program, shown: String::new(), answered: 0 }
    }

    /// Types `answer` when the program shows `prompt`.
    pub(crate) fn answer(&mut self, prompt: &str, answer: &str) {
        self.wait_for(prompt);
        writeln!(self.keyboard, "{answer}").unwrap();
    }

    /// Sends the signal of Ctrl-C when the program shows `prompt`, and waits for the end.
    pub(crate) fn interrupt(mut self, prompt: &str) -> Ended {
        self.wait_for(prompt);
        kill_process(Pid::from_child(&self.program), Signal::INT).unwrap();
        self.end()
    }

    fn wait_for(&mut self, prompt: &str) {
        while !self.shown[self.answered..].contains(prompt) {
            assert!(self.look(), "it ended before {prompt:?}:\n{}", self.shown);
        }
        self.answered = self.shown.len();
    }

    /// Waits for the end.
    pub(crate) fn end(mut self) -> Ended {
        while self.look() {}
        let output = self.program.wait_with_output().unwrap();
        let result = String::from_utf8(output.stdout).unwrap();
        Ended { code: output.status.code(), shown: self.shown, result }
    }

    /// Reads what is shown next. Nothing more comes once the program has closed the terminal.
    fn look(&mut self) -> bool {
        let mut ready = [PollFd::new(&self.keyboard, PollFlags::IN)];
        let count = rustix::io::retry_on_intr(|| poll(&mut ready, Some(&PATIENCE))).unwrap();
        assert!(count > 0, "it waits for something else:\n{}", self.shown);
        let mut buffer = [0; 4096];
        match self.keyboard.read(&mut buffer) {
            Ok(0) => false,
            Ok(length) => {
                self.shown += &String::from_utf8_lossy(&buffer[..length]).replace('\r', "");
                true
            }
            // Linux says so when the other end is closed.
            Err(error) if error.raw_os_error() == Some(5) => false,
            Err(error) if error.kind() == ErrorKind::Interrupted => true,
            Err(error) => panic!("{error}"),
        }
    }
}

/// The path of the terminal that belongs to this keyboard.
#[allow(unsafe_code)]
fn other_end(keyboard: &File) -> String {
    let mut name = [0; 64];
    // SAFETY: the descriptor is open, and the name fits or is refused.
    let done =
        unsafe { libc::unlockpt(keyboard.as_raw_fd()) | libc::ptsname_r(keyboard.as_raw_fd(), name.as_mut_ptr(), 64) };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
    // SAFETY: the system ended the name with a zero.
    unsafe { CStr::from_ptr(name.as_ptr()) }.to_str().unwrap().to_owned()
}
