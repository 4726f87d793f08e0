//! The generated pages of `docs/reference` are current. `make reference` writes them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::read_to_string;

use clap::{Arg, Command};
use ordered_outbox::internals::metrics::{CATALOG, Family, Kind, Label, Values};
use ordered_outbox::internals::{aws_error_class, command_line, gate_kinds, kafka_error_class};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::types::RDKafkaRespErr;

/// What is above it is written by hand.
const MARKER: &str = "<!-- `make reference` generates the rest. -->\n";

fn path(page: &str) -> String {
    format!("docs/reference/{page}.md")
}

fn introduction(page: &str) -> String {
    read_to_string(path(page)).unwrap().split_once(MARKER).unwrap().0.to_owned()
}

fn assert_current(page: &str, introduction: &str, generated: &str) {
    let text = [introduction, MARKER, generated].concat();
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(path(page), &text).unwrap();
    }
    assert!(read_to_string(path(page)).unwrap() == text, "{} is stale: run `make reference`", path(page));
}

fn quoted(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    names.into_iter().map(|name| format!("`{}`", name.as_ref())).collect::<Vec<_>>().join(", ")
}

/// Keeps Markdown from reading a table's cell as markup, and from joining an option's two hyphens.
fn cell(text: &str) -> String {
    let word = |word: &str| {
        let name = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        if word.starts_with("--") { format!("`{name}`{}", &word[name.len()..]) } else { word.replace('*', "\\*") }
    };
    let part = |(place, part): (usize, &str)| match place % 2 {
        0 => part.replace('<', "&lt;").split(' ').map(word).collect::<Vec<_>>().join(" "),
        _ => part.to_owned(),
    };
    text.replace('\n', " ").split('`').enumerate().map(part).collect::<Vec<_>>().join("`").replace('|', "\\|")
}

fn row(arg: &Arg) -> String {
    let takes_values = arg.get_action().takes_values();
    let value = arg.get_value_names().filter(|_| takes_values).map(|names| names[0].to_string());
    let usage = arg.get_long().map(|name| format!("--{name}")).into_iter().chain(value).collect::<Vec<_>>().join(" ");
    let mut help = arg.get_help().map_or_default(ToString::to_string);
    let choices: Vec<_> = arg.get_possible_values().iter().map(|it| it.get_name().to_owned()).collect();
    if takes_values && !choices.is_empty() {
        write!(help, ". One of {}", quoted(choices)).unwrap();
    }
    if let Some(aliases) = arg.get_visible_aliases().filter(|aliases| !aliases.is_empty()) {
        write!(help, ". Also named {}", quoted(aliases.iter().map(|name| format!("--{name}")))).unwrap();
    }
    let default = quoted(arg.get_default_values().iter().filter(|_| takes_values).map(|it| it.to_string_lossy()));
    let variable = quoted(arg.get_env().map(|it| it.to_string_lossy()));
    format!("| {} | {variable} | {default} | {} |\n", cell(&format!("`{usage}`")), cell(&help))
}

#[derive(Default)]
struct Commands {
    page: String,
    /// The command under which each table was printed.
    printed: BTreeMap<String, String>,
}

impl Commands {
    fn add_options(&mut self, name: &str, command: &Command) {
        let mut groups: Vec<(&str, String)> = Vec::new();
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let heading = arg.get_help_heading().unwrap_or("Options");
            match groups.iter_mut().find(|(known, _)| *known == heading) {
                Some((_, rows)) => *rows += &row(arg),
                None => groups.push((heading, row(arg))),
            }
        }
        for (heading, rows) in groups {
            match self.printed.get(&rows).filter(|_| rows.lines().count() > 2) {
                Some(first) => writeln!(self.page, "\n{heading}: as for [`{first}`](#{}).", first.replace(' ', "-")),
                None => write!(self.page, "\n| {heading} | variable | default | meaning |\n|---|---|---|---|\n{rows}"),
            }
            .unwrap();
            self.printed.entry(rows).or_insert_with(|| name.to_owned());
        }
    }

    fn add(&mut self, parent: &str, command: &Command) {
        let name = format!("{parent} {}", command.get_name());
        writeln!(self.page, "\n### {name}\n\n{}.", cell(&command.get_about().unwrap().to_string())).unwrap();
        self.add_options(&name, command);
        for inner in command.get_subcommands() {
            self.add(&name, inner);
        }
    }
}

#[test]
fn the_json_schema_is_current() {
    let (path, text) = ("deploy/outbox.schema.json", format!("{:#}\n", ordered_outbox::internals::system_schema()));
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    assert!(read_to_string(path).unwrap() == text, "{path} is stale: run `make reference`");
}

#[test]
fn commands_are_current() {
    let ((program, tasks), mut commands) = (command_line(), Commands::default());
    commands.page += "\n| task | commands |\n|---|---|\n";
    for (task, names) in tasks {
        let links: Vec<_> = names.iter().map(|name| format!("[`{name}`](#outbox-{name})")).collect();
        writeln!(commands.page, "| {task} | {} |", links.join(", ")).unwrap();
    }
    commands.add_options("outbox", &program);
    let mut page = std::mem::take(&mut commands.page);
    // `check` borrows the options of `run` and `receive`, so it comes last and refers to theirs.
    let mut names: Vec<_> = tasks.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    names.sort_by_key(|name| *name == "check");
    let section = |name| {
        commands.add("outbox", program.find_subcommand(name).unwrap());
        (name, std::mem::take(&mut commands.page))
    };
    let sections: BTreeMap<_, _> = names.into_iter().map(section).collect();
    for (task, names) in tasks {
        writeln!(page, "\n## {task}").unwrap();
        page.extend(names.iter().map(|name| sections[name].as_str()));
    }
    assert_current("commands", &introduction("commands"), &page);
}

#[test]
fn metrics_are_current() {
    let label = |label: &Label| match label.values {
        Values::Known(values) if !values.is_empty() => format!("`{}`: {}", label.name, quoted(values)),
        _ => format!("`{}`", label.name),
    };
    let mut page = String::new();
    for (family, heading) in [(Family::Process, "Process metrics"), (Family::Table, "Table metrics")] {
        writeln!(page, "\n## {heading}\n\n| metric | type | labels | meaning |\n|---|---|---|---|").unwrap();
        for metric in CATALOG.iter().filter(|metric| metric.family == family) {
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram(_) => "histogram",
            };
            let labels = metric.labels.iter().map(label).collect::<Vec<_>>().join("; ");
            writeln!(page, "| `{}` | {kind} | {labels} | {} |", metric.name, cell(metric.help)).unwrap();
        }
    }
    assert_current("metrics", &introduction("metrics"), &page);
}

fn by_class(heading: &str, codes: impl Iterator<Item = (&'static str, String)>) -> String {
    let mut classes = BTreeMap::<_, BTreeSet<_>>::new();
    for (class, code) in codes {
        classes.entry(class).or_default().insert(code);
    }
    let rows: Vec<_> =
        classes.into_iter().map(|(class, codes)| format!("| `{class}` | {} |\n", quoted(codes))).collect();
    format!("\n## {heading}\n\n| class | codes |\n|---|---|\n{}", rows.concat())
}

fn gates() -> String {
    let mut page = String::new();
    for kind in gate_kinds() {
        let text = |key: &str| cell(kind[key].as_str().unwrap());
        let promise = if kind["guards_promise"] == true { " **This gate keeps a promise.**" } else { "" };
        write!(page, "\n### {}\n\n{}{promise}\n\n| step | advice |\n|---|---|\n", text("kind"), text("meaning"))
            .unwrap();
        for (step, key) in
            [("check first", "check"), ("`retry`", "retry"), ("`replace`", "replace"), ("`skip`", "skip")]
        {
            writeln!(page, "| {step} | {} |", text(key)).unwrap();
        }
    }
    format!("\n## Kinds of gate\n{page}")
}

#[test]
fn the_manual_says_what_to_check_for_each_gate_that_guards_a_promise() {
    let page = read_to_string("docs/operations/blocked.md").unwrap();
    for kind in gate_kinds().iter().filter(|kind| kind["guards_promise"] == true) {
        let text = |key: &str| kind[key].as_str().unwrap();
        let link = format!("../reference/error-codes.md#{}", text("kind").to_lowercase());
        let row = format!("| [`{}`]({link}) | {} | {} |", text("kind"), text("retry"), text("check"));
        assert!(page.contains(&row), "blocked.md lacks the row {row}");
    }
}

#[test]
fn error_codes_are_current() {
    let source = read_to_string("src/transport/aws/classify.rs").unwrap();
    let (_, arms) = source.split_once("Some(match code {").unwrap();
    let codes = arms.split_once("\n}\n").unwrap().0.split('"').skip(1).step_by(2);
    let aws = by_class("SQS and SNS", codes.map(|code| (aws_error_class(code), code.to_owned())));

    let source = read_to_string("src/transport/kafka/fault.rs").unwrap();
    let named: BTreeSet<_> =
        source.split("Code::").filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next()).collect();
    let codes = (-200..200).filter_map(|number| RDKafkaRespErr::try_from(number).ok()).map(RDKafkaErrorCode::from);
    let codes = codes.map(|code| (kafka_error_class(code), format!("{code:?}")));
    let kafka = by_class("Kafka", codes.filter(|(_, name)| named.contains(name.as_str())));
    assert_current("error-codes", &introduction("error-codes"), &[gates(), aws, kafka].concat());
}

/// The signature of each function in a script, by name.
fn signatures(script: &str) -> impl Iterator<Item = (&str, String)> {
    script.split("\nCREATE OR REPLACE FUNCTION ").skip(1).map(|rest| {
        let signature = rest.split_once("LANGUAGE").unwrap().0.split_whitespace().collect::<Vec<_>>().join(" ");
        let signature = signature.replace("timestamp with time zone", "timestamptz").replace("( ", "(");
        let lines = if signature.len() > 90 {
            signature.replacen('(', "(\n    ", 1).replace(", ", ",\n    ")
        } else {
            signature
        };
        (rest.split_once('(').unwrap().0, lines)
    })
}

/// Each heading that names a function is followed by its signature. All others are internal.
#[test]
fn sql_functions_are_current() {
    let scripts = ["schema.sql", "src/without_inbox/schema.sql"].map(|file| read_to_string(file).unwrap());
    let mut functions: BTreeMap<_, _> = scripts.iter().flat_map(|script| signatures(script)).collect();
    let written = introduction("sql-functions");
    let sections = written.split("\n### ").enumerate().map(|(place, section)| {
        if place == 0 {
            return section.to_owned();
        }
        let (name, rest) = section.split_once("\n\n```sql\n").unwrap();
        let signature = functions.remove(name).unwrap_or_else(|| panic!("{name} does not exist"));
        format!("{name}\n\n```sql\n{signature}\n```{}", rest.split_once("```").unwrap().1)
    });
    let written = sections.collect::<Vec<_>>().join("\n### ");
    assert_current("sql-functions", &written, &format!("\n{}\n", quoted(functions.keys()).replace(", ", ",\n")));
}
