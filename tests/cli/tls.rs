//! TLS to PostgreSQL: who is believed, and what is reported of who is not.

use test_support::program::{Outbox, TempFile, filtered, with_newest};

use crate::tls_server::{Authority, TlsServer};

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_server_is_believed_by_a_certificate_for_its_name_from_a_known_authority_and_by_nothing_else() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (known, unknown) = (TempFile::new(&authority.pem), TempFile::new(Authority::new().pem));
    let migrate = |host: &str, parameters: &str| {
        let url = format!("postgres://outbox:hunter2@{host}:{}/postgres?{parameters}", server.port);
        let told = Outbox::new().env("DATABASE_URL", &url).run(&["migrate"]).to_string();
        with_newest(&told.replace(&format!("localhost:{}", server.port), "localhost:PORT"))
    };
    let verified =
        |host: &str, file: &TempFile| migrate(host, &format!("sslmode=verify-full&sslrootcert={}", file.path()));
    filtered(|| {
        insta::assert_snapshot!(
            [
                verified("localhost", &known),
                verified("127.0.0.1", &known),
                verified("localhost", &unknown),
                migrate("localhost", "sslmode=verify-full"),
                migrate("localhost", "sslmode=verify-full&sslrootcert=/nowhere/ca.crt"),
                migrate("localhost", "sslmode=disable"),
            ]
            .join("\n"),
            @r#"
        migrated the schema from version 0 to NEWEST
        exit 0
        stderr: outbox: cannot connect to PostgreSQL at outbox@HOST:PORT/postgres: error communicating with database: invalid peer certificate: certificate not valid for name "127.0.0.1"; certificate is only valid for DnsName("localhost"); use the host name in the server's certificate, or set sslmode=verify-ca to verify only who signed it
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@localhost:PORT/postgres: error communicating with database: invalid peer certificate: UnknownIssuer; use the host name in the server's certificate, and set sslrootcert to the CA that signed it
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@localhost:PORT/postgres: error communicating with database: invalid peer certificate: UnknownIssuer; use the host name in the server's certificate, and set sslrootcert to the CA that signed it
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@localhost:PORT/postgres: error communicating with database: No such file or directory (os error 2); check that the files or the socket named in DATABASE_URL exist
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@localhost:PORT/postgres: no pg_hba.conf entry for host "127.0.0.1", user "outbox", database "postgres", no encryption; set sslmode=verify-full in DATABASE_URL
        exit 1
        "#
        );
    });
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_client_shows_a_certificate_where_the_server_wants_one() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (root, (certificate, key)) = (TempFile::new(&authority.pem), authority.sign("ann"));
    let (certificate, key) = (TempFile::new(certificate), TempFile::new(key));
    let url =
        format!("postgres://outbox@localhost:{}/postgres?sslmode=verify-full&sslrootcert={}", server.port, root.path());
    let create = "CREATE ROLE ann LOGIN; GRANT CREATE ON SCHEMA public TO ann";
    let store = ordered_outbox::Store::connect(&url, 1).await.unwrap();
    sqlx::raw_sql(create).execute(store.pool()).await.unwrap();
    let as_ann = url.replace("//outbox@", "//ann@");
    let shown = format!("{as_ann}&sslcert={}&sslkey={}", certificate.path(), key.path());
    let migrate = |url: &str| {
        let told = Outbox::new().env("DATABASE_URL", url).run(&["migrate"]).to_string();
        with_newest(&told.replace(&server.port.to_string(), "PORT"))
    };
    insta::assert_snapshot!([migrate(&as_ann), migrate(&shown)].join("\n"), @r"
    stderr: outbox: cannot connect to PostgreSQL at ann@localhost:PORT/postgres: connection requires a valid client certificate; provide one with sslcert and sslkey
    exit 1
    migrated the schema from version 0 to NEWEST
    exit 0
    ");
}

#[tokio::test]
async fn a_server_without_tls_gets_nothing_from_who_wants_it_and_a_misspelled_wish_is_refused() {
    let database = test_support::Database::new().await;
    let status = |parameters: &str| {
        let url = format!("{}?{parameters}", database.url());
        Outbox::new().env("DATABASE_URL", &url).run(&["blocked"]).to_string()
    };
    filtered(|| {
        insta::assert_snapshot!(
            [status("sslmode=verify-full"), status("ssl_mode=verify-full"), status("sslmode=verify")].join("\n"),
            @"
        stderr: outbox: cannot connect to PostgreSQL at outbox@HOST:PORT/DATABASE: error occurred while attempting to establish a TLS connection: server does not support TLS; check that the server has ssl = on, and any certificate files in DATABASE_URL. A root certificate, channel_binding, gssencmode and require_auth each need TLS here, also in a PG* variable
        exit 1
        stderr: outbox: DATABASE_URL has the parameter `ssl_mode`, which is not supported: use sslmode, sslrootcert, sslcert and sslkey
        exit 2
        stderr: outbox: DATABASE_URL has an invalid value for `sslmode`: use disable, allow, prefer, require, verify-ca or verify-full
        exit 2
        "
        );
    });
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_token_of_rds_is_sent_through_tls_or_not_at_all() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let url = format!("postgres://outbox@localhost:{}/postgres", server.port);
    let store = ordered_outbox::Store::connect(&url, 1).await.unwrap();
    sqlx::raw_sql("CREATE ROLE bob LOGIN PASSWORD 'hunter2'").execute(store.pool()).await.unwrap();
    let plain = test_support::Database::new().await;
    let status = |url: &str, key: &str| {
        let outbox = Outbox::new()
            .env("DATABASE_URL", url)
            .env("OUTBOX_DATABASE_AUTH", "rds-iam")
            .env("AWS_REGION", "eu-west-1");
        let outbox = outbox.env("AWS_EC2_METADATA_DISABLED", "true").env("HOME", "/nowhere");
        let outbox = outbox.env("AWS_ACCESS_KEY_ID", key).env("AWS_SECRET_ACCESS_KEY", key);
        outbox.run(&["status"]).to_string().replace(&server.port.to_string(), "PORT")
    };
    filtered(|| {
        insta::assert_snapshot!(
            [
                status(&url.replace("//outbox@", "//bob@"), "test"),
                status(&format!("{}?sslmode=disable", plain.url()), "test"),
                status(&url, ""),
            ]
            .join("\n"),
            @r#"
        stderr: outbox: cannot connect to PostgreSQL at bob@localhost:PORT/postgres: password authentication failed for user "bob"; check user and password in DATABASE_URL; with RDS IAM authentication, check that the role is a member of rds_iam and that the AWS identity has rds-db:connect for it
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@HOST:PORT/DATABASE: error occurred while attempting to establish a TLS connection: server does not support TLS; check that the server has ssl = on, and any certificate files in DATABASE_URL. A root certificate, channel_binding, gssencmode and require_auth each need TLS here, also in a PG* variable
        exit 1
        stderr: outbox: cannot connect to PostgreSQL at outbox@localhost:PORT/postgres: no AWS credentials could be loaded: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or attach a role; `aws sts get-caller-identity` shows what is found
        exit 1
        "#
        );
    });
}

#[tokio::test]
async fn a_bundle_without_a_newline_is_a_warning() {
    let database = test_support::Database::new().await;
    let pem = Authority::new().pem;
    for (between, warns) in [("", true), ("\n", false)] {
        let bundle = TempFile::new(format!("{}{between}{pem}", pem.trim_end()));
        let url = format!("{}?sslmode=disable&sslrootcert={}", database.url(), bundle.path());
        let ran = Outbox::new().env("DATABASE_URL", &url).run(&["holds"]);
        assert_eq!((ran.code, ran.stderr.contains("BEGIN does not start a line")), (0, warns), "{ran}");
    }
}

/// Why this host and these parameters do not connect. Empty if they do.
async fn refusal(server: &TlsServer, host: &str, parameters: &str) -> String {
    let url = format!("postgres://outbox@{host}:{}/postgres?{parameters}", server.port);
    ordered_outbox::Store::connect(&url, 1).await.err().map_or_default(|error| error.to_string())
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_named_root_certificate_is_verified_in_every_mode_also_by_address() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (right, wrong) = (TempFile::new(&authority.pem), TempFile::new(Authority::new().pem));

    for mode in ["allow", "prefer", "require", "verify-ca"] {
        for host in ["localhost", "127.0.0.1"] {
            let with = |root: &TempFile| format!("sslmode={mode}&sslrootcert={}", root.path());
            assert_eq!(refusal(&server, host, &with(&right)).await, "", "{mode} at {host}");

            let refused = refusal(&server, host, &with(&wrong)).await;
            assert!(refused.contains("set sslrootcert to the CA that signed it"), "{mode} at {host}: {refused}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_public_certificate_for_another_host_does_not_pass_for_a_named_root_certificate() {
    let public = Authority::new();
    let Some(server) = TlsServer::start(&public) else { return };
    let (system, own) = (TempFile::new(&public.pem), TempFile::new(Authority::new().pem));
    let parameters = format!("hostaddr=127.0.0.1&sslmode=require&sslrootcert={}", own.path());
    let url = format!("postgres://outbox:hunter2@db.invalid:{}/postgres?{parameters}", server.port);

    let ran = Outbox::new().env("DATABASE_URL", &url).env("SSL_CERT_FILE", system.path()).run(&["migrate"]);

    assert!(ran.code != 0 && ran.stderr.contains("or set sslmode=verify-ca"), "{ran}");
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn required_channel_binding_verifies_the_certificate_and_its_name() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let root = TempFile::new(&authority.pem);
    let bound = "sslmode=require&channel_binding=require";
    let with_root = format!("{bound}&sslrootcert={}", root.path());

    assert!(refusal(&server, "localhost", bound).await.contains("set sslrootcert to the CA that signed it"));
    assert!(refusal(&server, "127.0.0.1", &with_root).await.contains("use the host name in the server's certificate"));
    assert_eq!(refusal(&server, "localhost", &format!("{with_root}&hostaddr=127.0.0.1")).await, "");
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_service_verifies_the_root_certificate_that_its_pool_only_names() {
    let Some(server) = TlsServer::start(&Authority::new()) else { return };
    let wrong = TempFile::new(Authority::new().pem);
    let url = format!("postgres://outbox@localhost:{}/postgres?sslmode=require", server.port);
    let pool = sqlx::PgPool::connect(&format!("{url}&sslrootcert={}", wrong.path())).await.unwrap();

    let refused = ordered_outbox::service::Service::new("shop", pool).handle_own("order").migrate().await.unwrap_err();

    assert!(refused.to_string().contains("UnknownIssuer"), "{refused}");
}

/// What `outbox check` says of TLS. `authority` stands in for the system's CAs.
fn tls_findings(url: &str, authority: &TempFile) -> Vec<String> {
    let program = || Outbox::new().env("DATABASE_URL", url).env("SSL_CERT_FILE", authority.path());
    let ran = program().run(&["migrate"]);
    assert_eq!(ran.code, 0, "{ran}");
    let checked = program().run(&["check", "--json", "--to=stdout"]).json();
    let findings = checked["checks"].as_array().unwrap().iter().filter(|check| check["name"] == "TLS");
    findings.map(|check| check["finding"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn the_systems_authorities_are_trusted_for_the_right_host_only() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let system = TempFile::new(&authority.pem);
    let url = |host, mode| {
        format!("postgres://outbox:hunter2@{host}:{}/postgres?sslmode={mode}&sslrootcert=system", server.port)
    };
    assert_eq!(tls_findings(&url("localhost", "verify-full"), &system), [""; 0]);
    for mode in ["verify-full", "verify-ca"] {
        let program = Outbox::new().env("DATABASE_URL", &url("127.0.0.1", mode)).env("SSL_CERT_FILE", system.path());
        assert!(program.run(&["status"]).stderr.contains("certificate not valid for name"));
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn check_warns_of_the_systems_authorities_only_if_the_host_name_is_not_verified() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (system, own) = (TempFile::new(Authority::new().pem), TempFile::new(&authority.pem));
    let findings = |host: &str, mode: &str| {
        let parameters = format!("sslmode={mode}&sslrootcert={}", own.path());
        tls_findings(&format!("postgres://outbox:hunter2@{host}:{}/postgres?{parameters}", server.port), &system)
    };

    for mode in ["verify-full", "require"] {
        assert_eq!(findings("localhost", mode), [""; 0], "{mode}");
    }
    for (host, mode) in [("localhost", "verify-ca"), ("127.0.0.1", "require")] {
        let findings = findings(host, mode);
        assert!(findings.len() == 1 && findings[0].contains("a public certificate for any host"), "{findings:?}");
    }
}

/// The name looks remote, and `hostaddr` leads to the test's own server.
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn encryption_is_judged_by_our_own_connection() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let system = TempFile::new(&authority.pem);
    let encrypted = format!("postgres://outbox:hunter2@db.invalid:{}/postgres?hostaddr=127.0.0.1", server.port);
    assert_eq!(tls_findings(&encrypted, &system), [""; 0]);
    let plain = test_support::Database::new().await;
    let plain = format!("{}?hostaddr=127.0.0.1", plain.url().replace("127.0.0.1", "db.invalid"));
    assert!(tls_findings(&plain, &system)[0].contains("not encrypted"));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_new_connection_uses_a_renewed_certificate() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (certificate, key) = authority.sign("outbox");
    let files = [TempFile::new(certificate), TempFile::new(key)];
    let url = format!(
        "postgres://outbox@localhost:{}/postgres?sslmode=require&sslcert={}&sslkey={}",
        server.port,
        files[0].path(),
        files[1].path()
    );
    let store = ordered_outbox::Store::connect(&url, 1).await.unwrap();
    let name_of_next_connection = || async {
        store.check_writable().await.unwrap();
        let mut connection = store.pool().acquire().await.unwrap().detach();
        let name = sqlx::query_scalar::<_, String>("SELECT client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()");
        name.fetch_one(&mut connection).await.unwrap()
    };
    assert_eq!(name_of_next_connection().await, "/CN=outbox");
    let (certificate, key) = authority.sign("renewed");
    std::fs::write(files[0].path(), certificate).unwrap();
    std::fs::write(files[1].path(), key).unwrap();
    test_support::eventually("it is used", || async { name_of_next_connection().await == "/CN=renewed" }).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_services_new_connections_use_a_renewed_certificate_of_its_pool() {
    let authority = Authority::new();
    let Some(server) = TlsServer::start(&authority) else { return };
    let (certificate, key) = authority.sign("outbox");
    let files = [TempFile::new(certificate), TempFile::new(key)];
    let url = format!(
        "postgres://outbox@localhost:{}/postgres?sslmode=require&sslcert={}&sslkey={}",
        server.port,
        files[0].path(),
        files[1].path()
    );
    let pool = sqlx::PgPool::connect(&url).await.unwrap();
    let service = ordered_outbox::service::Service::new("shop", pool.clone()).handle_own("order");
    service.migrate().await.unwrap();

    // It ends the sessions that have another name, so that they are opened again.
    let has_session = async |name: &str| {
        let sessions = "SELECT client_dn = $1, client_dn = $1 OR pg_terminate_backend(pid) \
                        FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) \
                        WHERE application_name = 'outbox' AND EXISTS (SELECT FROM outbox_destination)";
        let found: Vec<bool> = sqlx::query_scalar(sessions).bind(name).fetch_all(&pool).await.unwrap();
        found.contains(&true)
    };
    let renewal = async {
        test_support::eventually("it runs", || has_session("/CN=outbox")).await;
        let (certificate, key) = authority.sign("renewed");
        std::fs::write(files[0].path(), certificate).unwrap();
        std::fs::write(files[1].path(), key).unwrap();
        test_support::eventually("the new one is used", || has_session("/CN=renewed")).await;
    };
    service.run(renewal).await.unwrap();
}
