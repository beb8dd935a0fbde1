//! The one argument that a handler supplies. It is parsed into addresses, so none of its text reaches nftables.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::str::FromStr;

const FORM: &str =
    "write `off`, or `on at ADDRESSES except ADDRESSES [without reload]` with commas between the addresses";

/// What the handler has decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// Begin or renew a refusal.
    On {
        /// This server's addresses, as DNS has them.
        published: BTreeSet<IpAddr>,
        /// The sources whose connections are still accepted.
        exempt: BTreeSet<IpAddr>,
        /// Whether the web server may be reloaded, to move connected visitors.
        may_reload: bool,
    },
    /// End it.
    Off,
}

impl FromStr for Order {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let words: Vec<&str> = text.split(' ').collect();
        match words[..] {
            ["off"] => Ok(Self::Off),
            ["on", "at", published, "except", exempt, ref rest @ ..] if matches!(rest, [] | ["without", "reload"]) => {
                Ok(Self::On {
                    published: addresses(published)?,
                    exempt: addresses(exempt)?,
                    may_reload: rest.is_empty(),
                })
            }
            _ => Err(FORM),
        }
    }
}

fn addresses(list: &str) -> Result<BTreeSet<IpAddr>, &'static str> {
    list.split(',').map(|address| address.parse().map_err(|_| FORM)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_has_addresses_of_both_families() {
        let set = |list: &[&str]| list.iter().map(|address| address.parse().unwrap()).collect();
        let expected = |may_reload| {
            Ok(Order::On { published: set(&["192.0.2.1", "2001:db8::1"]), exempt: set(&["10.0.0.2"]), may_reload })
        };

        assert_eq!("on at 192.0.2.1,2001:db8::1 except 10.0.0.2".parse(), expected(true));
        assert_eq!("on at 192.0.2.1,2001:db8::1 except 10.0.0.2 without reload".parse(), expected(false));
        assert_eq!("off".parse(), Ok(Order::Off));
    }

    #[test]
    fn anything_but_addresses_is_rejected() {
        for text in [
            "",
            "on",
            "off ",
            "on at 192.0.2.1",
            "on at 192.0.2.1 except ",
            "on at 192.0.2.1, except 10.0.0.2",
            "on at 0.0.0.0/0 except 10.0.0.2",
            "on at example.org except 10.0.0.2",
            "on at 192.0.2.1 timeout 1d except 10.0.0.2",
            "on at 192.0.2.1 except 10.0.0.2};flush",
            "on at 192.0.2.1 except 10.0.0.2\n",
            "on at 192.0.2.1 except 10.0.0.2 without",
            "on at fe80::1%eth0 except 10.0.0.2",
        ] {
            assert_eq!(text.parse::<Order>(), Err(FORM), "{text:?}");
        }
    }
}
