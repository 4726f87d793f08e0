from ordered_outbox.alembic import migrate_inbox, migrate_outbox

revision = "0002"
down_revision = "0001"


def upgrade():
    migrate_outbox("messages", version=68)
    migrate_inbox(version=68)
