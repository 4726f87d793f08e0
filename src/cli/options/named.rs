//! `NAME[,KEY=VALUE]...`, by which an option names another database.

use crate::config::input::values::bare;

/// Returns the name, and each of the `keys` that is given, with its value.
pub(super) fn split<'t>(text: &'t str, keys: &[&'static str]) -> (&'t str, Result<Settings<'t>, String>) {
    let mut parts = bare(text).split(',').map(str::trim);
    let name = parts.next().unwrap_or_default();
    (name, settings(parts, keys))
}

pub(super) type Settings<'t> = Vec<(&'static str, &'t str)>;

fn settings<'t>(parts: impl Iterator<Item = &'t str>, keys: &[&'static str]) -> Result<Settings<'t>, String> {
    let mut settings = Vec::new();
    for part in parts {
        let (key, value) = part.split_once('=').map_or((part, ""), |(key, value)| (key.trim(), bare(value)));
        let Some(key) = keys.iter().copied().find(|known| *known == key) else {
            return Err(format!("expected KEY=VALUE after each comma, with a key of {}", keys.join(", ")));
        };
        if value.is_empty() {
            return Err(format!("`{key}` has no value: give it one, or leave it out"));
        }
        if key.starts_with("url-") && value.contains("://") {
            return Err(format!("`{key}` names where the URL is: other users of the machine can read arguments"));
        }
        settings.push((key, value));
    }
    if ["url-file", "url-env"].iter().all(|wanted| settings.iter().any(|(key, _)| key == wanted)) {
        return Err("give `url-file` or `url-env`, not both".to_owned());
    }
    Ok(settings)
}
