//! Parts of forms.

use maud::{Markup, html};

use super::layout::empty;
use crate::console::connection::Live;
use crate::console::failure::{NEEDS_OPERATOR, READ_ONLY};

pub(crate) fn input(label: &str, name: &str, value: &str) -> Markup {
    html! { label { span { (label) } input name=(name) value=(value) autocomplete="off" autocapitalize="off"; } }
}

pub(crate) fn reason(value: &str) -> Markup {
    html! {
        label.wide {
            span { "Reason, for the audit log" }
            input name="reason" value=(value) required maxlength="1000" autocomplete="off";
        }
    }
}

/// The consent to admit a late message that cannot take its place.
pub(crate) fn out_of_order(is_checked: bool) -> Markup {
    html! {
        label.choice {
            input type="checkbox" name="out_of_order" value="true" checked[is_checked];
            span { "Where the order cannot be restored, apply out of order (" code { "--out-of-order" } ")" }
        }
    }
}

/// The submit button, then "Copy as command". The Enter key uses the first.
pub(crate) fn buttons(label: &str, class: &str) -> Markup {
    html! { div.buttons { button class=(class) { (label) } (copy_button()) } (copied()) }
}

/// Submits the form with `copy=true`, to which a handler responds with the command and nothing else.
pub(crate) fn copy_button() -> Markup {
    html! { button.link name="copy" value="true" formnovalidate { "Copy as command" } }
}

/// Where the script shows the command.
pub(crate) fn copied() -> Markup {
    html! { output {} }
}

/// Stands in for the forms that this user cannot submit.
pub(crate) fn not_offered(live: &Live) -> Markup {
    if live.is_for_viewer {
        empty("You are a viewer. Actions and payloads need an operator.")
    } else if live.allows_actions() {
        needs_operator()
    } else {
        empty(READ_ONLY)
    }
}

/// Stands where a responder is not offered a form.
pub(crate) fn needs_operator() -> Markup {
    empty(NEEDS_OPERATOR)
}
