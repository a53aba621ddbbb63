-- The Idempotency-Key of a submission is stored in its command's row, so that both are committed
-- and pruned together.
ALTER TABLE command ADD COLUMN idempotency_key TEXT NOT NULL DEFAULT '';
ALTER TABLE command ADD COLUMN request_digest TEXT NOT NULL DEFAULT '';
CREATE UNIQUE INDEX command_idempotency ON command (idempotency_key) WHERE idempotency_key <> '';
