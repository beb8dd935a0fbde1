//! Prints the lines of a drill, and its countdown.
//!
//! A thread does that and ignores errors, so that a paused or lost terminal cannot keep the site from being restored.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use picored_core::types::text::printable;
use picored_core::types::uptime::length;

use crate::terminal::{Screen, View};

const TICK: Duration = Duration::from_millis(250);

enum Message {
    Lines(View),
    Countdown(String, Instant),
}

pub(super) struct Printer {
    sender: Sender<Message>,
    thread: JoinHandle<()>,
}

impl Printer {
    pub(super) fn new(screen: Screen) -> Self {
        let (sender, messages) = mpsc::channel();
        Self { sender, thread: thread::spawn(move || print_all(&screen, &messages)) }
    }

    /// Prints `view`, and ends the countdown.
    pub(super) fn print(&self, view: View) {
        let _ = self.sender.send(Message::Lines(view));
    }

    /// On a terminal, shows `text` with the time that is left until `end`.
    pub(super) fn count_down(&self, text: &str, end: Instant) {
        let _ = self.sender.send(Message::Countdown(printable(text).into_owned(), end));
    }

    /// Waits until everything is printed.
    pub(super) fn flush(self) {
        drop(self.sender);
        let _ = self.thread.join();
    }
}

fn print_all(screen: &Screen, messages: &Receiver<Message>) {
    let mut countdown = None;
    loop {
        match messages.recv_timeout(TICK) {
            Ok(Message::Lines(view)) => {
                countdown = None;
                let _ = screen.replace_progress(&view.render(screen.layout()));
            }
            Ok(Message::Countdown(text, end)) => countdown = Some((text, end)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }

        if let Some((text, end)) = &countdown {
            let _ = match end.checked_duration_since(Instant::now()) {
                Some(left) => screen.progress(&format!("{text} ({} left)", length(left))),
                None => screen.progress(text),
            };
        }
    }
}
