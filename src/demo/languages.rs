//! The step that shows handlers in three languages: Rust writes DNS, and JavaScript and C report the same failure.

use std::time::SystemTime;

use super::receiver::Post;
use super::report::{Reaction, Step};
use super::script::{self, ALERT, ORIGINAL, PAGER};
use super::testbed::Testbed;

/// Adds the script and the handler in C to the running nodes. `settings` are for the script's later versions.
pub(super) async fn install(testbed: &mut Testbed, settings: &str) -> anyhow::Result<()> {
    let sections = script::alert_sections(testbed, settings) + &script::pager_sections(testbed);
    testbed.reload_with(|_| sections.clone()).await?;
    script::wait_until_running(testbed, ORIGINAL).await?;

    // A new handler hears only of the changes after its start, which its first `reconcile` marks.
    testbed.chat.next_in(ALERT).await?;
    Ok(())
}

/// Stops the website of `site`, and waits until each handler has acted on that.
pub(super) async fn report_failure(testbed: &mut Testbed, site: usize) -> anyhow::Result<Step> {
    let (name, address) = (testbed.sites[site].name, testbed.sites[site].address);
    let others = testbed.addresses_without(site);

    let begin = SystemTime::now();
    testbed.stop_web(site).await;
    testbed.wait_for_record(begin, &others).await?;

    let (mut alert, mut page): (Option<Post>, Option<Post>) = (None, None);
    let (alert, page) = loop {
        let post = testbed.chat.next().await?;
        if post.is_about("app-down", name) && post.body.contains(name) {
            match post.channel.as_str() {
                ALERT => alert = Some(post),
                PAGER => page = Some(post),
                _ => {}
            }
        }
        if let (Some(alert), Some(page)) = (&alert, &page)
            && alert.event_id == page.event_id
        {
            break (alert, page);
        }
    };

    let handlers = vec![
        Reaction { language: "Rust", action: format!("removed {address} from DNS") },
        Reaction { language: "JavaScript", action: format!("posted {:?} to a chat", alert.body) },
        Reaction { language: "C", action: format!("posted {:?}", page.body) },
    ];
    let seconds = begin.elapsed().unwrap_or_default();
    Ok(Step { node: Some(name), seconds, addresses: Some(others), handlers, ..Step::default() })
}
