//! The sites whose life is simulated, with the configs that their operators get from `init` or from the manual.

use picored_core::config::{Config, Seed};
use picored_sim::Template;

const INIT: &str = include_str!("init.toml");
const SETUPS: &str = include_str!("../../../docs/layouts.md");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Equal,
    /// The first server is the primary.
    Backup,
    Three,
    /// An autoscaling group.
    Fleet,
}

impl Layout {
    pub(super) const fn size(self) -> usize {
        match self {
            Self::Equal | Self::Backup => 2,
            Self::Three => 3,
            Self::Fleet => 5,
        }
    }

    pub(super) fn template(self) -> Template {
        let pair = Template::of(&Config::parse(INIT).unwrap());

        match self {
            Self::Equal => pair,
            // The servers are replaced in turn, so every second machine is a primary.
            Self::Backup => Template { priorities: [1, 2].repeat(100), ..pair },
            Self::Three => Template { expect: 3, witness: None, ..pair },
            Self::Fleet => Template { handlers: pair.handlers, ..fleet() },
        }
    }
}

fn fleet() -> Template {
    let (_, section) = SETUPS.split_once("## An autoscaling group").unwrap();
    let example = section.split("```").nth(1).unwrap().strip_prefix("toml").unwrap();
    let config = Config::parse(&example.replace("[node]", "[node]\nname = \"web1\"")).unwrap();
    let [Seed::Name(seed, _)] = &config.cluster.seeds[..] else { panic!("the seed of a fleet is one name") };

    Template { seed_name: Some(seed.clone()), leave_on_stop: config.node.leave_on_stop, ..Template::of(&config) }
}
