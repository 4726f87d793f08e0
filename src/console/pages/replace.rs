//! Replaces a blocked message's contents: edit, then validate and review the diff, then apply.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use maud::{Markup, html};
use serde::Deserialize;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};

use super::resolve::{self, Seen};
use crate::config::input::payload::check_headers;
use crate::config::input::values::bare;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::ui::diff::{changes, diff};
use crate::console::ui::form::{buttons, input, out_of_order, reason};
use crate::console::ui::json::indented;
use crate::console::ui::layout::{Page, Tone, notice};
use crate::console::ui::link;
use crate::console::ui::text::{counted, name, prose};
use crate::display::gates::{override_warning, reordering_warning};
use crate::inbox::effects::Effect;
use crate::message::MessageId;
use crate::message::binary::BINARY_HEADER;
use crate::model::gate_kind::GateKind;
use crate::operator::overrides::overrides;
use crate::operator::replacement::NewFields;
use crate::operator::resolution::NewContents;
use crate::operator::{self, Action, CallDecision, OperatorError, OverridableGate, Preview, Viewed};
use crate::store::StoreError;
use crate::{inbox, inspect};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of an HTML form")]
pub(crate) struct Form {
    payload: String,
    headers: String,
    text: bool,
    /// Whether the payload is text whose line breaks are all CRLF.
    crlf: bool,
    /// Whether the editor started with the header that marks a binary body.
    binary: bool,
    aggregate_type: String,
    aggregate_id: String,
    event_type: String,
    reason: String,
    out_of_order: bool,
    not_delivered: bool,
    /// The kind of gate that it overrides, if any.
    overridden: String,
    /// What the operator has decided about its call to a provider.
    call: Option<CallChoice>,
    /// Digests of the payload and headers that the editor started with.
    old_payload: String,
    old_headers: String,
    /// The digest of the contents whose diff was shown.
    reviewed: String,
    copy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum CallChoice {
    KeepResult,
    DiscardResult,
    NotExecuted,
}

/// The choices that only some messages need.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each shows one control")]
struct Choices {
    is_late: bool,
    has_call_result: bool,
    may_be_executed: bool,
    may_have_arrived: bool,
    overridable: Option<OverridableGate>,
}

impl Choices {
    async fn of(live: &Live, id: MessageId) -> Result<Self, StoreError> {
        let kinds = inspect::gate_kinds(&live.store, &[id]).await?;
        Ok(Self {
            is_late: kinds.all(id).contains(&GateKind::LateArrival),
            has_call_result: inspect::calls::of(&live.store, &[id]).await?.values().any(|call| call.has_succeeded()),
            may_be_executed: kinds.all(id).contains(&GateKind::KeyExpired)
                || !inspect::calls::unconfirmed(&live.store, &[id]).await?.is_empty(),
            may_have_arrived: !operator::may_have_arrived(&live.store, &[id]).await?.is_empty(),
            overridable: kinds.all(id).iter().copied().find_map(OverridableGate::of),
        })
    }
}

/// Browsers submit every line break as CRLF.
fn with_lf(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn digest(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(with_lf(text)))
}

fn has_binary_header(headers: &str) -> bool {
    serde_json::from_str(headers).is_ok_and(|headers: serde_json::Value| headers.get(BINARY_HEADER).is_some())
}

impl Form {
    fn of(contents: &Viewed) -> Self {
        let payload = contents.payload.as_deref().unwrap_or_default();
        let payload = if contents.is_text { payload.to_owned() } else { indented(payload) };
        let headers = indented(&contents.headers);
        Self {
            text: contents.is_text && serde_json::from_str::<IgnoredAny>(&payload).is_err(),
            crlf: payload.contains("\r\n") && with_lf(&payload).replace('\n', "\r\n") == payload,
            binary: has_binary_header(&headers),
            old_payload: digest(&payload),
            old_headers: digest(&headers),
            payload,
            headers,
            ..Self::default()
        }
    }

    fn digest(&self) -> String {
        digest(&format!(
            "{:?}",
            (self.edited(), self.fields(), self.out_of_order, self.call, self.not_delivered, &self.overridden)
        ))
    }

    /// The payload and headers, where they were edited. What was not stays as it is, byte for byte.
    fn edited(&self) -> (Option<String>, Option<String>) {
        let edited = |text: &str, old: &str| (digest(text) != old).then(|| with_lf(text));
        let payload = edited(&self.payload, &self.old_payload);
        let payload = if self.crlf { payload.map(|payload| payload.replace('\n', "\r\n")) } else { payload };
        (payload, edited(&self.headers, &self.old_headers))
    }

    /// New headers alone keep a body binary, but here the operator saw that header and deleted it.
    fn removed_headers(&self) -> Vec<String> {
        Vec::from_iter((self.binary && !has_binary_header(&self.headers)).then(|| BINARY_HEADER.to_owned()))
    }

    fn fields(&self) -> NewFields<'_> {
        let mut fields = NewFields::default();
        [fields.aggregate_type, fields.aggregate_id, fields.event_type] =
            self.names().map(|(_, name)| Some(name).filter(|name| !name.is_empty()));
        fields.is_text = self.text;
        fields
    }

    fn names(&self) -> [(&'static str, &str); 3] {
        [
            ("aggregate-type", &self.aggregate_type),
            ("aggregate-id", &self.aggregate_id),
            ("event-type", &self.event_type),
        ]
        .map(|(option, value)| (option, bare(value)))
    }

    fn call_choice(&self) -> Markup {
        html! {
            fieldset {
                legend { "Its call to the provider has succeeded" }
                label.choice {
                    input type="radio" name="call" value="keep-result" required checked[self.call == Some(CallChoice::KeepResult)];
                    span { "Keep the result, and run only the second step (" code { "--keep-result" } ")" }
                }
                label.choice {
                    input type="radio" name="call" value="discard-result" checked[self.call == Some(CallChoice::DiscardResult)];
                    span { "Discard the result, and call the provider again (" code { "--discard-result" } ")" }
                }
            }
        }
    }

    fn render(&self, seen: &Seen, reviewed: Option<String>, choices: Choices) -> Markup {
        let has_names = self.names().iter().any(|(_, value)| !value.is_empty());

        html! {
            form.stack method="post" action=(seen.href("/message/replace")) aria-label="Replace" {
                input type="hidden" name="old_payload" value=(self.old_payload);
                input type="hidden" name="old_headers" value=(self.old_headers);
                input type="hidden" name="crlf" value=(self.crlf);
                input type="hidden" name="binary" value=(self.binary);
                // HTML drops a line break right after the start tag.
                label.wide { span { "Payload" } textarea name="payload" rows="12" spellcheck="false" { "\n" (self.payload) } }
                label.wide { span { "Headers" } textarea name="headers" rows="4" spellcheck="false" { "\n" (self.headers) } }
                label.choice {
                    input type="checkbox" name="text" value="true" checked[self.text];
                    span { "The payload is not JSON: send it as it is (" code { "--text" } ")" }
                }
                details open[has_names] {
                    summary { "Change its type or aggregate" }
                    div.filters {
                        (input("New aggregate type", "aggregate_type", &self.aggregate_type))
                        (input("New aggregate id", "aggregate_id", &self.aggregate_id))
                        (input("New event type", "event_type", &self.event_type))
                    }
                }
                @if choices.is_late { (out_of_order(self.out_of_order)) }
                @if choices.may_have_arrived {
                    label.choice {
                        input type="checkbox" name="not_delivered" value="true" checked[self.not_delivered];
                        span { "No consumer and no queue has the original (" code { "--not-delivered" } ")" }
                    }
                }
                @if let Some(kind) = choices.overridable.map(|gate| gate.kind().code()) {
                    label.choice {
                        input type="checkbox" name="overridden" value=(kind) checked[self.overridden == kind];
                        span { "Apply it, although that can repeat an effect (" code { "--override " (kind) } ")" }
                    }
                }
                @if choices.has_call_result { (self.call_choice()) }
                @if choices.may_be_executed {
                    label.choice {
                        input type="checkbox" name="call" value="not-executed" checked[self.call == Some(CallChoice::NotExecuted)];
                        span { "The provider has executed none of its calls (" code { "--not-executed" } ")" }
                    }
                }
                (reason(&self.reason))
                @if let Some(reviewed) = reviewed {
                    input type="hidden" name="reviewed" value=(reviewed);
                    (buttons("Replace and retry", "primary"))
                    p.detail { "If you edit it again, you review the new diff first." }
                } @else { (buttons("Validate and review", "primary")) }
                p.detail { "For the command, save edited contents as " code { "payload.json" } " and " code { "headers.json" } "." }
            }
        }
    }
}

pub(super) fn editor(seen: &Seen, contents: &Viewed) -> Markup {
    // The review offers any further choice.
    Form::of(contents).render(seen, None, Choices::default())
}

pub(crate) async fn submit(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(seen): Params<Seen>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = app.operable(&seen.outbox)?;

    let (payload, headers) = form.edited();
    let removed = form.removed_headers();
    let contents = NewContents { payload: payload.as_deref(), headers: headers.as_deref(), without_headers: &removed };
    let is_refused = inbox::receipts(&live.store, &[seen.id]).await?.values().any(|it| it.effect == Effect::Refused);

    if form.copy {
        return Ok(command(&live, &seen, &form, contents).flag("apply-again", is_refused).into_response());
    }

    let choices = Choices::of(&live, seen.id).await?;
    let (action, Preview { moved, reordered }) = match validate(&live, &user, &seen, &form, contents, is_refused).await
    {
        Ok(valid) => valid,
        // The form stays, so that the edit is not lost.
        Err(failure) => {
            let problem = notice(Tone::Bad, &html! { span { strong { "Not replaced. " } (prose(&failure.text)) } });
            return Ok(
                (failure.status, page(&live, &seen, &problem, &form.render(&seen, None, choices))).into_response()
            );
        }
    };

    if form.reviewed == form.digest() {
        return Ok(resolve::apply(&live, &seen, action).await?.into_response());
    }

    // The diff discloses the old contents, so it is audited like any view.
    let old = Form::of(&operator::view(&live.store, seen.id, &user.name).await?);
    let overrides = overrides(&live.store, action.resolution(), &[seen.id], |_| reordered.is_some()).await?;

    let review = html! {
        (notice(Tone::Good, &html! { "The new contents are valid. Nothing has changed yet." }))
        @for it in &overrides { (notice(Tone::Bad, &html! { span { (prose(&override_warning(it))) } })) }
        section.card {
            h2 { "Changes" }
            @if let Some(payload) = &payload {
                @if form.text { (diff("Payload", &old.payload, payload)) } @else { (changes("Payload", &old.payload, payload)) }
            }
            @if let Some(headers) = &headers { (changes("Headers", &old.headers, headers)) }
            ul.notes {
                @if form.text { li { "The payload is sent as text." } }
                @for (option, value) in form.names() { @if !value.is_empty() { li { "New " (option.replace('-', " ")) ": " (name(value)) } } }
                @if let Some(warning) = reordering_warning(reordered.as_slice()) { li { (warning) "." } }
                @if !moved.is_empty() { li { "The new aggregate id also applies to " (counted(moved.len(), "message")) " behind it." } }
                @if is_refused { li { strong { "It is applied again" } ", although its handler recorded it. Check first that its effect is missing." } }
                li { "The old contents are archived." }
            }
        }
    };

    Ok(page(&live, &seen, &review, &form.render(&seen, Some(form.digest()), choices)).into_response())
}

/// The action, and what it would do to other messages.
async fn validate<'a>(
    live: &Live,
    user: &'a User,
    seen: &Seen,
    form: &'a Form,
    contents: NewContents<'a>,
    applies_again: bool,
) -> Result<(Action<'a>, Preview), Failure> {
    if contents == NewContents::default() && form.fields() == NewFields::default() {
        let text = "Nothing was edited. To send it unchanged, retry it.";
        return Err(Failure::new(StatusCode::UNPROCESSABLE_ENTITY, text));
    }
    if let Some(headers) = contents.headers {
        check_headers(headers).map_err(|cause| Failure::new(StatusCode::UNPROCESSABLE_ENTITY, cause))?;
    }
    let build: fn(_, _, _, _) -> Result<_, OperatorError> =
        if live.is_inbox { Action::replace_received } else { Action::replace_fields };
    let action = build(contents, form.fields(), user.name.as_str(), extract::reason(&form.reason)?)?;
    let action = if applies_again { action.applying_again() } else { action };
    let action = if form.out_of_order { action.allowing_out_of_order() } else { action };
    let action = if form.not_delivered { action.confirming_not_delivered() } else { action };
    let action = OverridableGate::parse(&form.overridden).map_or(action, |gate| action.overriding(gate));
    let action = match form.call {
        Some(CallChoice::KeepResult) => action.deciding(CallDecision::KeepResult)?,
        Some(CallChoice::DiscardResult) => action.deciding(CallDecision::DiscardResult)?,
        Some(CallChoice::NotExecuted) => action.deciding(CallDecision::NotExecuted)?,
        None => action,
    };
    Ok((action, seen.fence(action)?.preview(&live.store, seen.id).await?))
}

fn command(live: &Live, seen: &Seen, form: &Form, contents: NewContents<'_>) -> Command {
    let command = Command::for_message(live, "replace", seen.id)
        .option("payload-file", contents.payload.map_or("", |_| "payload.json"))
        .option("headers-file", contents.headers.map_or("", |_| "headers.json"))
        .option("remove-header", contents.without_headers.first().map_or("", String::as_str))
        .flag("text", form.text)
        .flag("out-of-order", form.out_of_order)
        .flag("not-delivered", form.not_delivered)
        .option("override", &form.overridden)
        .flag("keep-result", form.call == Some(CallChoice::KeepResult))
        .flag("discard-result", form.call == Some(CallChoice::DiscardResult))
        .flag("not-executed", form.call == Some(CallChoice::NotExecuted));
    let names = form.names().into_iter();
    names.fold(command, |command, (option, value)| command.option(&format!("set-{option}"), value)).reason(&form.reason)
}

fn page(live: &Live, seen: &Seen, result: &Markup, form: &Markup) -> Page {
    let body = html! {
        p.crumbs { (live.name) " / " (link::message(&live.name, seen.id)) " / replace" }
        h1 { "Replace the contents" }
        (result)
        section.card { (form) }
    };
    Page::new("", &format!("Replace message {}", seen.id), body)
}
