//! What the client packages share with the program.

use ordered_outbox::internals::Script;

/// `make schema` regenerates them. A Go module can embed only its own files, so the other
/// packages copy them from there.
#[test]
fn their_schema_sql_is_current() {
    let script = Script::new(Some("OUTBOX_SCHEMA"), false);
    let migrations = [script.outbox(None), script.require_apply(Some(true)).inbox(None)];
    for placeholder in ["'OUTBOX_SCHEMA'", "last_version CONSTANT integer := "] {
        assert!(migrations.iter().all(|sql| sql.matches(placeholder).count() == 1), "{placeholder}");
    }
    let [outbox, inbox] = migrations;
    let table_states = std::fs::read_to_string("src/inbox/sql/table_states.sql").unwrap();
    for (name, sql) in [("outbox", outbox), ("inbox", inbox), ("table_states", table_states)] {
        let path = format!("clients/go/sql/{name}.sql");
        if std::env::var_os("UPDATE_SCHEMA").is_some() {
            std::fs::write(&path, &sql).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == sql, "{path} is stale: run `make schema`");
    }
}

#[test]
fn they_have_the_version_of_the_program() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, line) in [
        ("typescript/package.json", format!(r#""version": "{version}""#)),
        ("python/pyproject.toml", format!(r#"version = "{version}""#)),
        ("java/pom.xml", format!("<version>{version}</version>")),
        ("go/Makefile", format!("VERSION := v{version}")),
    ] {
        assert!(std::fs::read_to_string(format!("clients/{file}")).unwrap().contains(&line), "{file} lacks {line}");
    }
}
