-- From now on, the response alone decides whether a message is done.
IF outbox_requires_apply() THEN
    DROP TRIGGER outbox_require_apply ON outbox;
END IF;
