//! `picored demo`: its parts, and the whole program.

mod desktop;
mod end_to_end;
mod parts;
mod playground;
