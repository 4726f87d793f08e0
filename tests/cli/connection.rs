//! The way to the database, and what is refused there. A password is never printed.

use test_support::program::{Outbox, TempFile, filtered, with_newest};
use test_support::queue::Queue;
use test_support::{Database, Postgres, execute};

/// A port that was free a moment ago: nobody listens.
fn unreachable() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    format!("postgres://outbox:hunter2@{}/outbox", listener.local_addr().unwrap())
}

#[tokio::test]
async fn without_a_database_url_every_subcommand_says_how_to_give_one() {
    let queue = Queue::fifo().await;
    let commands: [&[&str]; 9] = [
        &["migrate"],
        &["run", "--queue-url", queue.url()],
        &["enqueue", "--aggregate-type=a", "--aggregate-id=b", "--event-type=c", "--payload=1"],
        &["status"],
        &["blocked"],
        &["show", "1"],
        &["retry", "1"],
        &["skip", "1", "--reason=x"],
        &["purge", "--older-than=1d"],
    ];
    let told = "outbox: DATABASE_URL is not set: set it to postgres://user:password@host:5432/database, or use --database-url-file\n";
    for command in commands {
        let ran = Outbox::new().with_aws().run(command);
        assert_eq!((ran.code, ran.stdout.as_str(), ran.stderr.as_str()), (2, "", told), "{command:?}");
    }
}

#[test]
fn a_database_url_that_cannot_be_used_is_reported_without_its_password() {
    let refused = |url: &str| Outbox::new().env("DATABASE_URL", url).run(&["status"]).to_string();
    let told = [
        refused(""),
        refused("hunter2"),
        refused("mysql://outbox:hunter2@host/db"),
        refused("postgres://outbox:hunter2@host:port/db"),
        refused(&unreachable()),
    ]
    .join("\n");
    assert!(!told.contains("hunter2"), "{told}");
    filtered(|| {
        insta::assert_snapshot!(told, @"
        stderr: outbox: DATABASE_URL is not set: set it to postgres://user:password@host:5432/database, or use --database-url-file
        exit 2
        stderr: outbox: DATABASE_URL is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database (percent-encode special characters of the password)
        exit 2
        stderr: outbox: DATABASE_URL is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database (percent-encode special characters of the password)
        exit 2
        stderr: outbox: DATABASE_URL is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database (percent-encode special characters of the password)
        exit 2
        stderr: outbox: cannot connect to PostgreSQL at outbox@HOST:PORT/outbox: error communicating with database: Connection refused (os error 111); check host and port, and that the server is running
        exit 1
        ");
    });
}

#[tokio::test]
async fn a_wrong_password_is_reported_and_not_repeated() {
    let database = Database::new().await;
    let url = database.url().replacen(":outbox@", ":hunter2@", 1);
    let ran = Outbox::new().env("DATABASE_URL", &url).run(&["status", "--json"]);
    assert!(!ran.stderr.contains("hunter2"), "{ran}");
    filtered(|| {
        insta::assert_snapshot!(ran, @r#"
        stderr: {"error":"cannot connect to PostgreSQL at outbox@HOST:PORT/DATABASE: password authentication failed for user \"outbox\"; check user and password in DATABASE_URL; with RDS IAM authentication, check that the role is a member of rds_iam and that the AWS identity has rds-db:connect for it"}
        exit 1
        "#);
    });
}

#[tokio::test]
async fn the_url_can_come_from_a_file_which_goes_before_the_variable() {
    let database = Database::new().await;
    let file = TempFile::new(format!("{}\n", database.url()));
    let by_flag =
        Outbox::new().env("DATABASE_URL", &unreachable()).run(&["blocked", "--database-url-file", file.path()]);
    let by_variable = Outbox::new().env("DATABASE_URL_FILE", file.path()).run(&["blocked"]);
    for ran in [by_flag, by_variable] {
        assert!(ran.code == 0 && ran.stdout.starts_with("no aggregate is blocked"), "{ran}");
    }
    let set_to_nothing = Outbox::on(&database).env("DATABASE_URL_FILE", "").run(&["blocked"]);
    assert_eq!(set_to_nothing.code, 0, "{set_to_nothing}");
}

#[tokio::test]
async fn the_url_is_read_from_a_file_however_it_was_saved() {
    let database = Database::new().await;
    let url = database.url();
    for contents in [
        format!("\u{feff}DATABASE_URL={url}\r\n"),
        format!("\"{url}\"\n"),
        format!("  {url}  \n\n"),
        format!("# the shop's\nexport DATABASE_URL='{url}'\n"),
    ] {
        let file = TempFile::new(&contents);
        let ran = Outbox::new().run(&["blocked", "--database-url-file", file.path()]);
        assert_eq!(ran.code, 0, "{contents:?}: {ran}");
    }
}

#[tokio::test]
async fn a_file_of_services_that_powershell_has_written_is_read() {
    let database = Database::new().await;
    let text = "\u{feff}[service.shop.outbox]\r\nroute.order = 'webhook:http://127.0.0.1:1'\r\n";
    let file = TempFile::new(text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());

    let ran = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", database.url()).run(&["holds"]);

    assert_eq!(ran.code, 0, "{ran}");
}

#[tokio::test]
async fn a_failed_login_of_a_service_names_the_setting_that_was_read() {
    let database = Database::new().await;
    let wants_tls = format!("{}?sslmode=require", database.url());
    let services = TempFile::new("[service.shop.outbox]\nroute.order = 'webhook:http://127.0.0.1:1'");
    let file = TempFile::new(&wants_tls);

    for (variable, value, named) in [
        ("SHOP_DATABASE_URL", wants_tls.as_str(), "files in SHOP_DATABASE_URL".to_owned()),
        ("SHOP_DATABASE_URL", "mysql://db/shop", "SHOP_DATABASE_URL is not a PostgreSQL URL".to_owned()),
        ("SHOP_DATABASE_URL_FILE", file.path(), format!("files in the file {}", file.path())),
    ] {
        for command in [&["status"][..], &["migrate"], &["run", "--drain"]] {
            let ran = Outbox::new().env("OUTBOX_CONFIG", services.path()).env(variable, value).run(command);
            assert!(ran.stderr.contains(&named), "{command:?}: {ran}");
        }
    }
}

#[test]
fn a_url_file_that_cannot_be_used_is_named_with_what_is_wrong_in_it_and_without_the_url() {
    let told = |contents: Vec<u8>| {
        let file = TempFile::new(contents);
        let ran = Outbox::new().env("DATABASE_URL_FILE", file.path()).run(&["status"]);
        assert!(!ran.to_string().contains("hunter2"), "{ran}");
        ran.to_string().replace(file.path(), "FILE")
    };
    let utf_16 = "postgres://ann:hunter2@db/shop".encode_utf16().flat_map(u16::to_le_bytes).collect();
    insta::assert_snapshot!(
        [
            told("mysql://ann:hunter2@db/shop".into()),
            told("postgres://ann:12/hunter2@db/shop".into()),
            told("postgres://ann:hunter2@db/shop?sslmod=require".into()),
            told("PGHOST=db\nPGPASSWORD=hunter2\n".into()),
            told(utf_16),
        ]
        .join("\n"),
        @"
    stderr: outbox: the database URL in FILE is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database (percent-encode special characters of the password)
    exit 2
    stderr: outbox: the database URL in FILE is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database (percent-encode special characters of the password)
    exit 2
    stderr: outbox: the database URL in FILE has the parameter `sslmod`, which is not supported: use sslmode, sslrootcert, sslcert and sslkey
    exit 2
    stderr: outbox: FILE has more than one line: it must contain only the database URL
    exit 2
    stderr: outbox: FILE is UTF-16 without a byte order mark, or no text: save it as UTF-8
    exit 2
    "
    );
}

#[test]
fn a_url_file_that_is_missing_or_empty_is_reported() {
    let ran = Outbox::new().run(&["status", "--database-url-file", "/nowhere/url"]);
    insta::assert_snapshot!(ran, @r"
    stderr: outbox: cannot read the database URL from /nowhere/url: No such file or directory (os error 2)
    exit 2
    ");
    let file = TempFile::new("\n");
    let ran = Outbox::new().run(&["status", "--database-url-file", file.path()]);
    insta::assert_snapshot!(ran.to_string().replace(file.path(), "FILE"), @r"
    stderr: outbox: FILE is empty: write the database URL into it
    exit 2
    ");
}

#[tokio::test]
async fn an_unmigrated_database_is_refused_until_it_is_migrated() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let queue = Queue::fifo().await;
    let outbox = |args: &[&str]| {
        with_newest(&Outbox::on(&database).with_aws().run(args).to_string()).replace(database.name(), "DATABASE")
    };
    insta::assert_snapshot!(
        [
            outbox(&["status"]),
            outbox(&["run", "--drain", "--queue-url", queue.url()]),
            outbox(&["migrate"]),
            outbox(&["migrate"]),
            outbox(&["migrate", "--json"]),
            outbox(&["blocked", "--dead"]),
        ]
        .join("\n"),
        @r#"
    stderr: outbox: database DATABASE has no outbox in schema public: run `outbox migrate` first
    exit 1
    stderr: outbox: database DATABASE has no outbox in schema public: run `outbox migrate` first
    exit 1
    migrated the schema from version 0 to NEWEST
    exit 0
    the schema is up to date at version NEWEST
    exit 0
    {"from":NEWEST,"to":NEWEST}
    exit 0
    no blocked aggregate matches: `outbox blocked` lists all
    exit 0
    "#
    );
}

#[tokio::test]
async fn a_newer_schema_is_refused_even_by_migrate() {
    let database = Database::new().await;
    let newer = "INSERT INTO outbox_migrations (version, description, success, checksum, execution_time)
                 VALUES (99, 'newer', true, '', 0)";
    execute(&database.store().await, newer).await;
    execute(&database.store().await, "DROP FUNCTION outbox_oldest_program").await;
    let outbox = |args: &[&str]| with_newest(&Outbox::on(&database).run(args).to_string());
    insta::assert_snapshot!([outbox(&["status"]), outbox(&["migrate"])].join("\n"), @r"
    stderr: outbox: the database has schema version 99, this program supports up to NEWEST: use the newer program
    exit 1
    stderr: outbox: the database has schema version 99, this program supports up to NEWEST: use the newer program, migrations only go forward
    exit 1
    ");
}
