//! Asks for the token, then continues to the page that was requested.

use axum::extract::Request;
use maud::html;

use crate::console::access::{SESSION_PATH, is_read};
use crate::console::ui::layout::{Page, Tone, notice};
use crate::console::ui::link::href;

/// Where a request leads, without its token.
pub(crate) struct Destination {
    path: String,
    parameters: Vec<(String, String)>,
    pub(crate) token: Option<String>,
}

impl Destination {
    pub(crate) fn of(request: &Request) -> Self {
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        if !is_read(request.method()) {
            return Self { path: "/".to_owned(), parameters: Vec::new(), token: None };
        }
        // The link may be from before a restart, or from someone else's console.
        let path = path
            .strip_prefix(SESSION_PATH)
            .map_or(path, |rest| rest.trim_start_matches(|c: char| c.is_ascii_hexdigit()));

        // A browser would read `//host` or `/\host` as another site.
        let name =
            path.strip_prefix('/').filter(|name| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'.'));
        let pairs: Vec<(String, String)> = serde_urlencoded::from_str(query).unwrap_or_default();
        let (mut tokens, parameters): (Vec<_>, _) = pairs.into_iter().partition(|(name, _)| name == "token");
        Self { path: format!("/{}", name.unwrap_or_default()), parameters, token: tokens.pop().map(|(_, token)| token) }
    }

    pub(crate) fn href(&self) -> String {
        let parameters: Vec<_> = self.parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        href(&self.path, &parameters)
    }

    pub(crate) fn page(&self) -> Page {
        let body = html! {
            section.card.narrow {
                h1 { "Sign in" }
                @if self.token.is_some() {
                    (notice(Tone::Bad, &html! { "That token is not valid. It changes whenever the console starts." }))
                }
                p { "Paste the link that " code { "outbox console" } " printed when it started, or its token." }
                form #sign-in action=(self.path) {
                    @for (name, value) in &self.parameters { input type="hidden" name=(name) value=(value); }
                    label.wide { span { "Link or token" } input type="password" name="token" required autocomplete="off"; }
                    div.buttons { button.primary { "Continue" } }
                }
            }
        };
        Page::new("", "Sign in", body)
    }
}
