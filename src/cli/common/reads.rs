//! Shows the lines that mark a publisher's reads, for `status` and `handler add`.

use crate::terminal::View;

/// The `lines` for the section of `handler`, with their place and their condition.
pub(in crate::cli) fn view(handler: &str, lines: &str, is_signed: bool) -> View {
    let step = if is_signed {
        format!("Then sign it with `picored handler upgrade {handler} --cluster --section FILE`.")
    } else {
        "Then push the config: see `picored help push`.".to_owned()
    };

    let mut view = View::default();
    view.paragraph(format!(
        "To let each server verify {handler}, mark its reads: add these lines to its section, after its keys and before \
         any other [[handler.http]]. {step} The lines are right only if these requests change nothing, because every \
         server then sends them in dry runs."
    ));
    view.gap();
    view.code(2, lines);
    view
}
