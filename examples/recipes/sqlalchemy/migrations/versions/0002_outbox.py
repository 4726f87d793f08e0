"""The outbox. outbox.sql is the output of `outbox migrate --print --schema messages`."""

from pathlib import Path

from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    sql = Path(__file__).with_name("outbox.sql").read_text(encoding="utf-8")
    # op.execute() would take `:name` for a parameter, and the driver `%`.
    op.get_bind().exec_driver_sql(sql, execution_options={"no_parameters": True})


def downgrade() -> None:
    """The outbox stays: it may have unsent messages."""
