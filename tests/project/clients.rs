//! What the client packages share with the program.

use ordered_outbox::migrate::Script;

/// `make schema` regenerates them.
#[test]
fn their_schema_sql_is_current() {
    let script = Script::new(Some("OUTBOX_SCHEMA"), false);
    for (name, sql) in [("outbox", script.outbox(false, None)), ("inbox", script.require_apply(Some(true)).inbox(None))]
    {
        let path = format!("clients/go/sql/{name}.sql");
        if std::env::var_os("UPDATE_SCHEMA").is_some() {
            std::fs::write(&path, &sql).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == sql, "{path} is stale: run `make schema`");
        for placeholder in ["'OUTBOX_SCHEMA'", "last_version CONSTANT integer := "] {
            assert_eq!(sql.matches(placeholder).count(), 1, "{placeholder}");
        }
    }
}

#[test]
fn their_rollback_check_schema_sql_is_current() {
    let (original, copy) = ("src/inbox/sql/table_states.sql", "clients/go/sql/table_states.sql");
    if std::env::var_os("UPDATE_SCHEMA").is_some() {
        std::fs::copy(original, copy).unwrap();
    }
    assert!(std::fs::read(original).unwrap() == std::fs::read(copy).unwrap(), "{copy} is stale: run `make schema`");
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
