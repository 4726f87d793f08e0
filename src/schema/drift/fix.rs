//! Fixes schema drift where that is safe.

use std::collections::HashMap;

use sqlx::migrate::Migrate as _;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

use super::SETTINGS;
use super::compare::{Drift, Severity};
use super::drift;
use crate::model::check::DriftFixes;
use crate::schema::{self, defaults};
use crate::store::{Store, StoreError, failed};

const LOCK_NOT_AVAILABLE: &str = "55P03";

/// Restores what the migrations made, where that rewrites no table and loses no data. Each fix is one
/// transaction that waits at most 2 s for a lock, and a lock timeout ends the fixes. Does nothing unless the
/// schema has exactly this program's version. It does not work through a pooler in transaction mode.
///
/// # Errors
/// The schema could not be read. A fix that PostgreSQL rejects is in [`DriftFixes::remaining`] instead.
pub(crate) async fn fix_drift(store: &Store) -> Result<DriftFixes, StoreError> {
    let fixing = async {
        let drift = known_drift(store).await?;
        if drift.iter().all(|drift| drift.fix.is_none()) {
            return Ok(DriftFixes { fixed: Vec::new(), remaining: drift.iter().map(Drift::to_string).collect() });
        }
        // The lock of migrations: a fix must not undo what a newer program is applying.
        let mut lock = store.acquire().await?.detach();
        lock.lock().await?;
        let fixes = fix_all(store).await;
        lock.close().await?;
        fixes
    };
    Box::pin(fixing).await.map_err(failed("compare the schema with the migrations"))
}

async fn known_drift(store: &Store) -> Result<Vec<Drift>, sqlx::Error> {
    if schema::installed(store.executor()).await?.map(|schema| schema.version) != Some(schema::known_version()) {
        return Ok(Vec::new());
    }
    Ok(drift(store).await?.drift.into_iter().filter(|drift| drift.severity != Severity::Review).collect())
}

async fn fix_all(store: &Store) -> Result<DriftFixes, sqlx::Error> {
    let (mut tried, mut errors) = (Vec::new(), HashMap::new());

    // One fix can uncover another, as a view does its trigger.
    let remaining = 'rounds: loop {
        let (found, before) = (known_drift(store).await?, tried.len());
        for Drift { fault, fix, .. } in &found {
            let Some(fix) = fix.as_deref().filter(|_| !tried.contains(fault)) else { continue };
            tried.push(fault.clone());
            match apply_fix(store, fix).await {
                Err(sqlx::Error::Database(error)) => {
                    let is_locked_out = error.code().as_deref() == Some(LOCK_NOT_AVAILABLE);
                    errors.insert(fault.clone(), error);
                    // Producers would queue behind each further attempt.
                    if is_locked_out {
                        break 'rounds known_drift(store).await?;
                    }
                }
                other => other?,
            }
        }

        if tried.len() == before {
            break found;
        }
    };

    // Only the catalog proves a fix: a GRANT by the wrong role succeeds and grants nothing.
    tried.retain(|fault| remaining.iter().all(|drift| drift.fault != *fault));
    let describe = |drift: &Drift| match errors.get(&drift.fault) {
        Some(error) => {
            format!("{}: the repair failed ({}); resolve that, then {}", drift.fault, error.message(), drift.remedy)
        }
        None => drift.to_string(),
    };
    Ok(DriftFixes { fixed: tried, remaining: remaining.iter().map(describe).collect() })
}

async fn apply_fix(store: &Store, fix: &str) -> Result<(), sqlx::Error> {
    let mut tx = store.begin().await?;
    let path = sqlx::query_file_scalar!("src/schema/sql/search_path.sql").fetch_one(store.within(&mut tx)).await?;
    tx.execute(AssertSqlSafe(format!("{SETTINGS}; SET LOCAL search_path = {path}"))).await?;
    tx.execute(AssertSqlSafe(defaults::suspended(defaults::OUTBOX, fix))).await?;
    tx.commit().await
}
