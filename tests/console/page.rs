//! A response, and the forms in it. The parser knows only the HTML that the console writes.

use std::collections::BTreeMap;

pub(crate) struct Page {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

/// A form with the values that a browser would submit.
#[derive(Clone, Debug)]
pub(crate) struct Form {
    pub(crate) action: String,
    fields: Vec<(String, String)>,
}

impl Page {
    pub(crate) fn parse(response: &str) -> Self {
        let (head, body) = response.split_once("\r\n\r\n").expect("the console responds");
        Self { status: head.split(' ').nth(1).unwrap().parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[track_caller]
    pub(crate) fn location(&self) -> &str {
        self.is(303).header("location").unwrap()
    }

    /// The main content without its tags.
    pub(crate) fn text(&self) -> String {
        text(self.body.split_once("<main").map_or(&self.body, |(_, main)| main.split_once('>').unwrap().1))
    }

    /// The text of each cell of each table row.
    pub(crate) fn rows(&self) -> Vec<Vec<String>> {
        let cells = |row| elements(row, "td").map(|(_, cell)| text(cell)).collect::<Vec<_>>();
        elements(&self.body, "tr").map(|(_, row)| cells(row)).filter(|row| !row.is_empty()).collect()
    }

    pub(crate) fn column(&self, index: usize) -> Vec<String> {
        self.rows().into_iter().map(|mut row| row.swap_remove(index)).collect()
    }

    pub(crate) fn link(&self, label: &str) -> Option<String> {
        elements(&self.body, "a")
            .find(|(_, content)| text(content) == label)
            .and_then(|(tag, _)| attribute(tag, "href"))
    }

    /// The values of this attribute that lead to another address.
    pub(crate) fn addresses(&self, attribute: &str) -> Vec<String> {
        let start = format!(" {attribute}=\"");
        let values = self.body.split(&start).skip(1).map(|rest| rest.split(['"', '#']).next().unwrap());
        values.filter(|value| !value.is_empty()).map(unescaped).collect()
    }

    #[track_caller]
    pub(crate) fn is(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "{}", self.text());
        self
    }

    #[track_caller]
    pub(crate) fn has(&self, part: &str) -> &Self {
        assert!(self.text().contains(part), "{part:?} is not in: {}", self.text());
        self
    }

    /// Also searches attributes.
    #[track_caller]
    pub(crate) fn lacks(&self, part: &str) -> &Self {
        assert!(!self.body.contains(part), "{part:?} is in: {}", self.body);
        self
    }

    /// The first form that posts to this path.
    #[track_caller]
    pub(crate) fn form(&self, path: &str) -> Form {
        let found = elements(&self.body, "form").find_map(|(tag, content)| {
            Some((attribute(tag, "action").filter(|action| action.split('?').next() == Some(path))?, content))
        });
        let Some((action, content)) = found else { panic!("no form for {path} in: {}", self.text()) };
        let inputs = content.split("<input").skip(1).map(|rest| rest.split_once('>').unwrap().0);
        let inputs = inputs.filter(|tag| {
            tag.contains(" checked") || !matches!(attribute(tag, "type").as_deref(), Some("radio" | "checkbox"))
        });
        let inputs = inputs.map(|tag| (tag, attribute(tag, "value").unwrap_or_default()));
        let areas = elements(content, "textarea")
            .map(|(tag, value)| (tag, unescaped(value.strip_prefix('\n').unwrap_or(value))));
        let fields = inputs.chain(areas).map(|(tag, value)| (attribute(tag, "name").unwrap(), value)).collect();
        Form { action: action.split('#').next().unwrap().to_owned(), fields }
    }
}

impl Form {
    /// One that no page offered.
    pub(crate) fn to(action: &str) -> Self {
        Self { action: action.to_owned(), fields: Vec::new() }
    }

    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        self.fields.retain(|field| field.0 != name);
        self.fields.push((name.to_owned(), value.to_owned()));
        self
    }

    pub(crate) fn because(self, reason: &str) -> Self {
        self.with("reason", reason)
    }

    #[track_caller]
    pub(crate) fn edit(self, name: &str, from: &str, to: &str) -> Self {
        let value = self.fields.iter().find(|field| field.0 == name).unwrap().1.clone();
        assert!(value.contains(from), "{from:?} is not in {value:?}");
        self.with(name, &value.replace(from, to))
    }

    pub(crate) fn path(&self) -> &str {
        self.action.split('?').next().unwrap()
    }

    /// Its address, and its fields by name.
    pub(crate) fn contents(&self) -> (String, BTreeMap<String, String>) {
        (self.action.clone(), self.fields.iter().cloned().collect())
    }

    /// Browsers submit every line break as CRLF.
    pub(crate) fn encoded(&self) -> String {
        let crlf = |value: &str| value.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n");
        let fields: Vec<_> = self.fields.iter().map(|(name, value)| (name, crlf(value))).collect();
        serde_urlencoded::to_string(fields).unwrap()
    }
}

pub(crate) fn href(path: &str, parameters: &[(&str, &str)]) -> String {
    format!("{path}?{}", serde_urlencoded::to_string(parameters).unwrap())
}

/// The attributes and content of each element of this name.
fn elements<'a>(html: &'a str, name: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let (start, end) = (format!("<{name}"), format!("</{name}>"));
    let candidates = html.split(&start).skip(1).filter(|rest| rest.starts_with([' ', '>']));
    candidates.filter_map(|rest| rest.split_once(&end)?.0.split_once('>')).collect::<Vec<_>>().into_iter()
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    Some(unescaped(tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0))
}

fn text(html: &str) -> String {
    let parts: Vec<_> = html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect();
    unescaped(&parts.join(" ").split_whitespace().collect::<Vec<_>>().join(" "))
}

fn unescaped(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}
