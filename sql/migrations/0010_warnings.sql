-- The warnings of a background command, as a JSON array.
ALTER TABLE command ADD COLUMN warnings TEXT NOT NULL DEFAULT '';
