//! The statements that write, each with parameters that match no row.

use chrono::{DateTime, Utc};
use serde_json::json;
use sqlx::error::BoxDynError;
use sqlx::postgres::PgArguments;
use sqlx::{Execute, Postgres, query_file};

use crate::inbox::effects::Effect;
use crate::model::server::ServerStart;
use crate::schema::RoleSet;
use crate::store::statement;

const NO_IDS: &[i64] = &[];
const NO_TEXTS: &[String] = &[];
const NO_FLAGS: &[bool] = &[];
const NO_DELAYS: &[f64] = &[];
const NO_TIMES: &[DateTime<Utc>] = &[];
const EPOCH: DateTime<Utc> = DateTime::UNIX_EPOCH;

/// No message and no resend has this id.
const UNUSED_ID: &[i64] = &[0];

/// `outbox_apply` raises an error for an unknown message, after it has run its statements.
const APPLY: &str = "DO $$ BEGIN
    PERFORM outbox_apply(coalesce((SELECT source FROM outbox_identity), outbox_audited_source()) || '-0');
EXCEPTION WHEN object_not_in_prerequisite_state THEN
    IF SQLERRM NOT LIKE 'message 0 is unknown%' THEN RAISE; END IF;
END $$";

/// A statement that changes nothing.
pub(super) struct Probe {
    pub(super) name: &'static str,
    pub(super) sql: String,
    pub(super) arguments: Result<Option<PgArguments>, BoxDynError>,
    /// Whether a dispatcher cannot deliver without it.
    pub(super) is_essential: bool,
}

fn run<'q>(name: &'static str, mut query: impl Execute<'q, Postgres>) -> Probe {
    Probe { name, arguments: query.take_arguments(), sql: query.sql().as_str().to_owned(), is_essential: false }
}

fn essential<'q>(name: &'static str, query: impl Execute<'q, Postgres>) -> Probe {
    Probe { is_essential: true, ..run(name, query) }
}

/// For a statement that writes, locks or moves a sequence whatever its parameters are. EXPLAIN starts the executor,
/// which checks privileges and replica identities, but fires no trigger.
fn explain<'q>(name: &'static str, query: impl Execute<'q, Postgres>) -> Probe {
    let probe = run(name, query);
    Probe { sql: format!("EXPLAIN\n{}", probe.sql), ..probe }
}

/// The statements of a kind of work in `check_work.sql`, by the name of the task that runs them.
pub(super) fn of(work: &str, roles: RoleSet) -> Vec<(&'static str, Vec<Probe>)> {
    let has_handler = !matches!(roles, RoleSet::Outbox);
    match work {
        "dispatcher" => {
            let tasks = [("dispatch", dispatcher()), ("delivery to handlers", handlers()), ("catch-up", catch_up())];
            tasks.into_iter().chain(has_handler.then(|| ("comparison with records", comparison()))).collect()
        }
        "operator" => {
            let gates = responder().into_iter().chain(operator()).collect();
            vec![
                ("gates and holds", gates),
                ("erase", erase()),
                ("move", moves()),
                ("resend", resend()),
                ("consumers", consumers()),
            ]
        }
        "responder" => vec![("retry and hold", responder())],
        "housekeeper" => vec![("purge", purge())],
        "producer" => vec![("enqueue", enqueue())],
        "receiver" if matches!(roles, RoleSet::Inbox) => {
            let receive = run("receive", query_file!("src/inbox/sql/receive.sql", "[]"));
            let store = run("store positions", query_file!("src/transport/kafka/sql/store.sql", "[]", json!([])));
            vec![("outbox_receive", vec![receive, store])]
        }
        "handler" if has_handler => vec![("outbox_apply", vec![run("apply", sqlx::query(APPLY))])],
        _ => Vec::new(),
    }
}

fn claims() -> Vec<Probe> {
    let claim = statement!(
        claim,
        owner = "",
        lease = 0.0,
        routes = json!({}),
        from_at = EPOCH,
        from_id = 0,
        window = 0,
        max_heads = 0,
        max_bytes = 0,
        run_length = 0,
        fill_up_to = 0,
        horizon = 0,
        horizon_server = EPOCH,
        excluded_retries = json!({})
    );
    let claim_lone = statement!(
        claim_lone,
        owner = "",
        lease = 0.0,
        routes = json!({}),
        from_at = EPOCH,
        from_id = 0,
        max_rows = 0,
        max_bytes = 0,
        horizon = 0,
        horizon_server = EPOCH
    );
    let extend = statement!(
        extend,
        owner_suffix = "",
        lease = 0.0,
        routes = json!({}),
        last_ids = NO_IDS,
        owners = NO_TEXTS,
        max_rows = NO_IDS,
        max_bytes = 0,
        horizon = 0,
        horizon_server = EPOCH
    );
    let take_over = statement!(
        take_over,
        owner = "",
        lease = 0.0,
        routes = json!({}),
        max_attempts = 0,
        max_rows = 0,
        max_bytes = 0,
        front = EPOCH
    );

    vec![
        essential("claim", claim),
        essential("claim lone messages", claim_lone),
        essential("extend lanes", extend),
        essential("take over", take_over),
    ]
}

fn dispatcher() -> Vec<Probe> {
    let finalize = statement!(
        finalize,
        ids = NO_IDS,
        lease_versions = NO_IDS,
        verdicts = NO_TEXTS,
        delays = NO_DELAYS,
        errors = NO_TEXTS,
        broker_message_ids = NO_TEXTS,
        broker_sequences = NO_TEXTS,
        queues = NO_TEXTS,
        ends_lane = NO_FLAGS,
        forced = NO_FLAGS,
        error_codes = NO_TEXTS,
        cause_keys = NO_TEXTS,
        servers = &[] as &[ServerStart],
    );
    let renew = query_file!(
        "src/registry/sql/route_lease_renew.sql",
        "",
        "",
        json!({}),
        "",
        0.0,
        None::<&str>,
        NO_TEXTS,
        json!({}),
        json!({}),
        json!([]),
        None::<&str>
    );

    let notices =
        statement!(skip_notices, routes = json!({}), ready = NO_TEXTS, forces_runs = false, after = 1, max_rows = 0);

    let others = [
        essential("finalize", finalize),
        essential("release", query_file!("src/dispatcher/sql/release.sql", NO_IDS, NO_IDS, NO_FLAGS)),
        Probe { is_essential: true, ..explain("renew the route lease", renew) },
        run("release the route lease", query_file!("src/registry/sql/route_lease_release.sql", "")),
        run("release lost claims", query_file!("src/dispatcher/sql/release_lost.sql", NO_TEXTS, 0.0)),
        run("park", query_file!("src/dispatcher/sql/park.sql", EPOCH, 0, 0, 0.0)),
        explain("sweep", query_file!("src/dispatcher/sql/sweep.sql", "", 0)),
        run("reap", query_file!("src/dispatcher/sql/reap.sql", 0, 0, EPOCH, NO_TEXTS)),
        explain("place late messages", query_file!("src/dispatcher/sql/place.sql")),
        explain("raise the horizon", query_file!("src/dispatcher/sql/horizon_raise.sql")),
        run("sample", query_file!("src/inspect/sql/sample_take.sql", None::<f64>, EPOCH, EPOCH)),
        explain("record the sample", query_file!("src/inspect/sql/sample_record.sql", 0)),
        explain("schedule a purge", query_file!("src/dispatcher/sql/purge_turn.sql", 0.0)),
        run("record destinations", query_file!("src/registry/sql/destinations_known.sql", NO_TEXTS, NO_TEXTS, "", "")),
        explain("expire destinations", query_file!("src/registry/sql/destinations_forgotten.sql")),
        explain("record an outage", query_file!("src/registry/sql/trouble_found.sql", "", "", "", "", "", 0.0, 0.0)),
        explain("list notices", notices),
        run("end notices", query_file!("src/dispatcher/sql/skip_notices_end.sql", NO_IDS)),
        explain("note a reader", query_file!("src/registry/sql/queue_reader_note.sql", "", "", "", "", EPOCH, 0.0)),
        run("end an outage", query_file!("src/registry/sql/trouble_over.sql", "", "", "")),
        explain("record a topic", query_file!("src/transport/kafka/sql/layout_record.sql", "", "", 0)),
    ];
    claims().into_iter().chain(others).collect()
}

fn responder() -> Vec<Probe> {
    vec![
        run("retry", query_file!("src/operator/sql/retry.sql", NO_IDS, NO_IDS, "", "", "")),
        explain("hold", query_file!("src/operator/sql/hold.sql", "", "", "", "")),
        run("unhold", query_file!("src/operator/sql/unhold.sql", "", "", "", "", EPOCH)),
        run("unpark after unhold", query_file!("src/operator/sql/unpark_head.sql", "")),
    ]
}

fn operator() -> Vec<Probe> {
    vec![
        run("skip", query_file!("src/operator/sql/skip.sql", NO_IDS, NO_IDS, "", "", "")),
        run("unpark after skip", query_file!("src/operator/sql/unpark_next.sql", NO_IDS)),
        explain("recover", query_file!("src/operator/sql/recover.sql", "", "")),
        run("replace", query_file!("src/operator/sql/replace.sql", 0, 0, json!({}), "", "", false)),
        run("apply again", query_file!("src/operator/sql/apply_again.sql", UNUSED_ID, UNUSED_ID, "", "")),
        run("decide on a call", query_file!("src/operator/sql/decide_call.sql", NO_IDS, NO_IDS, "", "", "", "", "")),
        explain("begin a restore", query_file!("src/inbox/sql/begin_restore.sql", EPOCH, 0.0)),
        explain("end a restore", query_file!("src/inbox/sql/end_restore.sql", EPOCH)),
        run("unskip", query_file!("src/operator/sql/unskip.sql", 0, "", "")),
        run("reorder", query_file!("src/operator/sql/reorder.sql", "", "", "", true)),
        explain("stop waiting", query_file!("src/operator/sql/stop_waiting.sql", "", "", "")),
        explain("take a queue over", query_file!("src/inbox/sql/take_over.sql", "", "", "")),
        run("audit a view", query_file!("src/operator/sql/view.sql", 0, "")),
        run("acknowledge gaps", query_file!("src/inbox/sql/acknowledge.sql", "", "", "")),
        run("acknowledge discards", query_file!("src/inbox/sql/discards_acknowledge.sql", NO_TEXTS, "", "")),
        run("acknowledge events", query_file!("src/inbox/sql/unhandled_acknowledge.sql", NO_TEXTS, "", "")),
        run("repartition", query_file!("src/transport/kafka/sql/repartition.sql", "", "", "")),
    ]
}

fn handlers() -> Vec<Probe> {
    vec![
        run(
            "claim untried messages",
            statement!(
                claim_untried,
                owner = "",
                lease = 0.0,
                routes = json!({}),
                types = NO_TEXTS,
                max_rows = 0,
                max_bytes = 0,
                front = EPOCH
            ),
        ),
        run("release expired leases", query_file!("src/dispatcher/sql/release_expired.sql", NO_TEXTS, EPOCH, 0)),
        run(
            "begin a call alone",
            query_file!("src/dispatcher/sql/alone_begin.sql", 0, 0, 0.0, NO_TEXTS, false, NO_TEXTS),
        ),
        run("end a call alone", query_file!("src/dispatcher/sql/alone_end.sql", 0, 0)),
        run("mark a shutdown", query_file!("src/dispatcher/sql/mark_stopping.sql", NO_IDS, NO_IDS)),
        run("prolong a lease", query_file!("src/dispatcher/sql/prolong.sql", 0, 0, 0.0)),
        run("begin a call", query_file!("src/inbox/handler/sql/begin_call.sql", 0, 0, false, 0.0)),
        run("end a call", query_file!("src/inbox/handler/sql/end_call.sql", 0, 0, false, "", "")),
        run("declare remote types", query_file!("src/inbox/handler/sql/declare_remote_types.sql", NO_TEXTS, NO_TEXTS)),
        explain("admit a service", query_file!("src/registry/sql/service_admit.sql", "", NO_TEXTS, false)),
        explain(
            "declare handled types",
            query_file!("src/inbox/sql/declare_handled_types.sql", NO_TEXTS, NO_TEXTS, NO_TEXTS),
        ),
        run("read earlier tries", query_file!("src/dispatcher/sql/tries.sql", NO_IDS, NO_TIMES)),
    ]
}

/// What a dispatcher and a restore both need for an inbox that is behind.
fn debts() -> Vec<Probe> {
    vec![
        run(
            "record debts",
            query_file!("src/registry/consumers/sql/owe.sql", NO_TEXTS, NO_TEXTS, NO_TEXTS, NO_IDS, ""),
        ),
        explain("list debts", query_file!("src/registry/consumers/sql/list.sql", 0, 0)),
    ]
}

fn catch_up() -> Vec<Probe> {
    let own = [
        run("delete debts", query_file!("src/registry/consumers/sql/paid.sql", 0, NO_TEXTS, NO_IDS, EPOCH, "")),
        run("end a catch-up", query_file!("src/registry/consumers/sql/end.sql", 0)),
        run("record an inbox's source", query_file!("src/registry/consumers/sql/identify.sql", "", "")),
        run("record an inbox's trouble", query_file!("src/registry/consumers/sql/trouble.sql", 0, "")),
        run("take a turn", query_file!("src/registry/consumers/sql/turn.sql", 0, "", 0.0)),
        run("end a turn", query_file!("src/registry/consumers/sql/turn_end.sql", 0, "")),
        run("note a watermark", query_file!("src/registry/consumers/sql/heal_watermark.sql", 0, "", EPOCH)),
        run("note an inbox's answer", query_file!("src/registry/consumers/sql/heal_answer.sql", 0, "", EPOCH)),
        run("suspend an inbox", query_file!("src/registry/consumers/sql/heal_suspend.sql", 0, "", EPOCH, EPOCH, "")),
        run(
            "record lost messages",
            query_file!("src/registry/consumers/sql/heal_owe.sql", 0, "", EPOCH, EPOCH, NO_IDS),
        ),
        run("let an inbox wait", query_file!("src/registry/consumers/sql/heal_wait.sql", 0, "", EPOCH, EPOCH, "")),
        run(
            "accept a server",
            query_file!(
                "src/registry/consumers/sql/heal_accept.sql",
                0,
                "",
                EPOCH,
                EPOCH,
                "",
                EPOCH,
                serde_json::Value::Null,
                ""
            ),
        ),
    ];

    debts().into_iter().chain(own).collect()
}

fn consumers() -> Vec<Probe> {
    let own = [
        explain("add a consumer", query_file!("src/registry/consumers/sql/add.sql", "", NO_TEXTS, EPOCH, 0.0, "", "")),
        explain("remove a consumer", query_file!("src/registry/consumers/sql/remove.sql", "", NO_TEXTS, "", "")),
        run("delete a removed consumer's debts", query_file!("src/registry/consumers/sql/orphans.sql", 0)),
        explain(
            "audit a backfill",
            query_file!("src/repair/restore/sql/audit_backfill.sql", "", 0, "", "", None::<DateTime<Utc>>, NO_TEXTS),
        ),
        explain(
            "audit exclusions",
            query_file!("src/repair/restore/sql/audit_exclusions.sql", "", 0, "", "", NO_TEXTS),
        ),
        explain("rename a consumer", query_file!("src/registry/consumers/sql/rename.sql", "", "", "", "")),
    ];
    debts().into_iter().chain(own).collect()
}

fn comparison() -> Vec<Probe> {
    vec![
        run("compare responses", query_file!("src/inbox/sql/compare.sql", NO_IDS, NO_IDS, NO_TEXTS)),
        // As compare_done.sql, with an empty batch.
        run("compare done messages", sqlx::query("SELECT outbox_compare_done(0)")),
        run("find contradictions", query_file!("src/inbox/sql/contradicted.sql", UNUSED_ID, 0.0)),
    ]
}

fn erase() -> Vec<Probe> {
    vec![
        run("select for erasure", query_file!("src/operator/sql/erasable.sql", UNUSED_ID)),
        run("lock for erasure", query_file!("src/operator/sql/erase_lock.sql", UNUSED_ID)),
        run("erase", query_file!("src/operator/sql/erase.sql", UNUSED_ID, "", "")),
    ]
}

fn moves() -> Vec<Probe> {
    vec![
        run("plan a move", query_file!("src/operator/sql/move_standings.sql", NO_TEXTS)),
        run("hold for a move", query_file!("src/operator/sql/move_hold.sql", NO_TEXTS, "", "", "", "")),
        run("unhold after a move", query_file!("src/operator/sql/move_unhold.sql", NO_TEXTS, "", "", "", false)),
        run("raise ids", query_file!("src/operator/sql/move_raise_ids.sql", 0, "", "")),
    ]
}

fn resend() -> Vec<Probe> {
    vec![
        run("select for a resend", query_file!("src/repair/resend/sql/candidates.sql", UNUSED_ID, "")),
        explain("draft a resend", query_file!("src/repair/resend/sql/create.sql", "", "", "", false, 0, "", "")),
        run("add to a resend", query_file!("src/repair/resend/sql/add.sql", 0, NO_TEXTS, NO_IDS)),
        run("reopen a resend", query_file!("src/repair/resend/sql/reopen.sql", 0, NO_TEXTS, NO_IDS, &[false][..0])),
        run("start a resend", query_file!("src/repair/resend/sql/start.sql", 0, json!({}), EPOCH)),
        run("lease a resend", query_file!("src/repair/resend/sql/acquire.sql", 0, 0.0, 0)),
        run("renew a resend", query_file!("src/repair/resend/sql/renew.sql", 0, 0, 0.0)),
        run("hold for a resend", query_file!("src/repair/resend/sql/hold.sql", NO_TEXTS, 0)),
        run("copy messages", query_file!("src/repair/resend/sql/copy.sql", 0, UNUSED_ID)),
        run("record a resend", query_file!("src/repair/resend/sql/record.sql", 0, NO_IDS, NO_TEXTS, NO_IDS)),
        run("unhold after a resend", query_file!("src/repair/resend/sql/unhold.sql", NO_TEXTS, 0)),
        run("unpark after a resend", query_file!("src/repair/resend/sql/unpark.sql", NO_TEXTS)),
        run("finish a resend", query_file!("src/repair/resend/sql/finish.sql", 0)),
        run("fence a resend", query_file!("src/repair/resend/sql/revoke.sql", 0)),
        run("cancel a resend", query_file!("src/repair/resend/sql/cancel.sql", 0, "", "")),
    ]
}

fn purge() -> Vec<Probe> {
    vec![
        run("purge", query_file!("src/dispatcher/sql/purge.sql", 0.0, 0, EPOCH, 0, NO_IDS, EPOCH)),
        run("read schedules", query_file!("src/repair/reconcile/sql/schedules_for_purge.sql", None::<f64>)),
        explain("count purged rows", query_file!("src/dispatcher/sql/purge_count.sql", 0)),
        run("purge records", query_file!("src/inbox/sql/purge.sql", 0.0, 0)),
        run("purge resends", query_file!("src/repair/resend/sql/purge.sql", 0.0, 0)),
    ]
}

fn enqueue() -> Vec<Probe> {
    let many = query_file!(
        "src/enqueue/sql/enqueue.sql",
        NO_TEXTS,
        NO_TEXTS,
        NO_TEXTS,
        NO_TEXTS,
        NO_TEXTS,
        NO_TIMES,
        NO_FLAGS
    );
    vec![
        explain("enqueue", query_file!("src/enqueue/sql/enqueue_one.sql", "", "", "", "{}", "{}", EPOCH, true)),
        explain("enqueue a batch", many),
    ]
}
